"""Builds what looks after repositories."""

from __future__ import annotations

from dwd.dr.parts import DrParts
from dwd.dr.upkeep.lock_job import LockKind
from dwd.dr.upkeep.prune_job import PruneKind
from dwd.dr.upkeep.verify_job import BackupVerifyKind
from dwd.dr.upkeep.watch import VerdictWatch
from dwd.jobs.kinds import JobKind
from dwd.runtime.worker import Worker


def upkeep_kinds(parts: DrParts) -> tuple[JobKind, ...]:
    return (BackupVerifyKind(parts), PruneKind(parts), LockKind(parts))


def upkeep_workers(parts: DrParts) -> tuple[Worker, ...]:
    return (VerdictWatch(parts),)
