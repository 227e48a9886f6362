"""Disaster recovery on one node: its kinds of jobs, its workers, and what the admin API uses of it."""

from __future__ import annotations

from collections.abc import Callable

from dwd.api.admin.settings.catalogue import CATALOGUE, PORTABLE
from dwd.features.backup.context import DrContext
from dwd.features.backup.schedules import Scheduler
from dwd.features.drills.wiring import drill_workers
from dwd.meta.jobs.store import JobStore
from dwd.node.context import NodeContext
from dwd.node.dr.backup import backup_workers
from dwd.node.dr.upkeep import upkeep_workers
from dwd.objects.context import Context
from dwd.objects.transfer.remotes import Remotes
from dwd.runtime.worker import Worker


def dr_context(
    node_context: NodeContext, objects: Context, remotes: Remotes, jobs: Callable[[], JobStore]
) -> DrContext:
    return DrContext(
        portable=PORTABLE,
        local=frozenset(CATALOGUE) - PORTABLE,
        cluster=node_context.identity.cluster_id,
        node=node_context.identity.node_id,
        objects=objects,
        ring=node_context.keyring,
        remotes=remotes,
        scratch=node_context.paths.scratch,
        own_directories=(
            node_context.paths.data,
            node_context.paths.identity,
            *(one.path for one in node_context.settings.devices),
        ),
        jobs=jobs,
    )


def dr_workers(parts: DrContext) -> tuple[Worker, ...]:
    return (Scheduler(parts), *drill_workers(parts), *backup_workers(parts), *upkeep_workers(parts))
