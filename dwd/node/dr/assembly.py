"""Disaster recovery on one node: its kinds of jobs, its workers, and what the admin API uses of it."""

from __future__ import annotations

from collections.abc import Callable

from dwd.admin.settings.catalogue import CATALOGUE, PORTABLE
from dwd.dr.parts import DrParts
from dwd.dr.schedules import Scheduler
from dwd.jobs.book import JobBook
from dwd.node.dr.backup import backup_workers
from dwd.node.dr.drills import drill_workers
from dwd.node.dr.upkeep import upkeep_workers
from dwd.node.essentials import Essentials
from dwd.objects.context import Context
from dwd.runtime.worker import Worker
from dwd.transfer.remotes import Remotes


def dr_parts(essentials: Essentials, objects: Context, remotes: Remotes, jobs: Callable[[], JobBook]) -> DrParts:
    return DrParts(
        portable=PORTABLE,
        local=frozenset(CATALOGUE) - PORTABLE,
        cluster=essentials.identity.cluster_id,
        node=essentials.identity.node_id,
        objects=objects,
        ring=essentials.keyring,
        remotes=remotes,
        scratch=essentials.paths.scratch,
        own_directories=(
            essentials.paths.data,
            essentials.paths.identity,
            *(one.path for one in essentials.settings.devices),
        ),
        jobs=jobs,
    )


def dr_workers(parts: DrParts) -> tuple[Worker, ...]:
    return (Scheduler(parts), *drill_workers(parts), *backup_workers(parts), *upkeep_workers(parts))
