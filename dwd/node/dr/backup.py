"""Builds what takes backups and archives changes."""

from __future__ import annotations

from functools import partial

from dwd.dr.backup.archiver import Archiver
from dwd.dr.backup.deleted_buckets import keep_key
from dwd.dr.backup.run_job import RunKind
from dwd.dr.backup.status import Watch
from dwd.dr.backup.sweeper import HoldSweeper
from dwd.dr.parts import DrParts
from dwd.jobs.kinds import JobKind
from dwd.runtime.worker import Worker


def backup_kinds(parts: DrParts) -> tuple[JobKind, ...]:
    """Returns the kinds of jobs, and has deletions of buckets leave the keys that archives need."""
    parts.meta.deletion_finalizers.append(partial(keep_key, parts))
    return (RunKind(parts),)


def backup_workers(parts: DrParts) -> tuple[Worker, ...]:
    return (Archiver(parts), HoldSweeper(parts), Watch(parts))
