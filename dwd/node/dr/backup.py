"""Builds what takes backups and archives changes."""

from __future__ import annotations

from functools import partial

from dwd.features.backup.capture.archiver import Archiver
from dwd.features.backup.capture.deleted_buckets import keep_key
from dwd.features.backup.capture.run_job import RunKind
from dwd.features.backup.capture.status import BackupWatch
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.context import DrContext
from dwd.meta.jobs.kinds import JobKind
from dwd.runtime.worker import Worker


def backup_kinds(parts: DrContext) -> tuple[JobKind, ...]:
    """Returns the kinds of jobs, and has deletions of buckets leave the keys that archives need."""
    parts.meta.deletion_finalizers.append(partial(keep_key, parts))
    return (RunKind(parts),)


def backup_workers(parts: DrContext) -> tuple[Worker, ...]:
    return (Archiver(parts), HoldSweeper(parts), BackupWatch(parts))
