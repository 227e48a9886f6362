"""The keeping of the audit trail on one node: its parts, and the workers that seal and anchor."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

from dwd.api.admin.recoveries import records as recovery_records
from dwd.base.ids import CONTROL_GROUP
from dwd.features.audit.recording.bootstrap import Restart
from dwd.features.audit.retention.anchors.registry import BEHIND
from dwd.features.audit.retention.context import RetentionContext
from dwd.features.audit.siem.store import oldest_needed
from dwd.meta.core.audit.commands import RENEWAL_VERSION
from dwd.node.background import Background
from dwd.objects.service import ObjectService


@asynccontextmanager
async def retention_context(background: Background) -> AsyncIterator[RetentionContext]:
    metadata, workers = background.metadata, background.workers

    restart = Restart(meta=metadata.client, clock=background.node_context.clock)

    def recoveries() -> int:
        if metadata.client.version(CONTROL_GROUP) < RENEWAL_VERSION:
            return 0
        return len(recovery_records(metadata.client.view.topology())) + restart.count()

    async def needed_from() -> int | None:
        """Couriers of 1.1 cannot read sealed segments, so their records stay while one may still run."""
        if metadata.client.version(CONTROL_GROUP) >= RENEWAL_VERSION:
            return None
        return await oldest_needed(metadata.client, background.node_context.clock)

    custody = RetentionContext(
        cluster=background.node_context.identity.cluster_id,
        trail=metadata.trail,
        reader=metadata.trail_reader,
        meta=metadata.client,
        objects=ObjectService(replace(background.dr.objects, screen=None)),  # no rule on data may stop the sealing
        remotes=background.dr.remotes,
        links=background.regions.parts.links,
        clock=background.node_context.clock,
        recoveries=recoveries,
        needed_from=needed_from,
    )
    async with AsyncExitStack() as stack:
        stack.callback(BEHIND.watch(custody.anchors.behind))
        for worker in (custody.archiver, custody.anchors):
            workers.add(worker)
            stack.push_async_callback(workers.remove, worker.name)
        yield custody
