"""Builds what looks after repositories."""

from __future__ import annotations

from dwd.features.backup.context import DrContext
from dwd.features.backup.maintenance.lock_job import LockKind
from dwd.features.backup.maintenance.prune_job import PruneKind
from dwd.features.backup.maintenance.verify_job import BackupVerifyKind
from dwd.features.backup.maintenance.watch import VerifyWatch
from dwd.meta.jobs.kinds import JobKind
from dwd.runtime.worker import Worker


def upkeep_kinds(parts: DrContext) -> tuple[JobKind, ...]:
    return (BackupVerifyKind(parts), PruneKind(parts), LockKind(parts))


def upkeep_workers(parts: DrContext) -> tuple[Worker, ...]:
    return (VerifyWatch(parts),)
