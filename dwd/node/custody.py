"""The keeping of the audit trail on one node: its parts, and the workers that seal and anchor."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

from dwd.admin.recoveries import records as recovery_records
from dwd.audit.founding import Restart
from dwd.base.ids import CONTROL_GROUP
from dwd.custody.anchors.book import BEHIND
from dwd.custody.parts import Custody
from dwd.meta.core.trail.commands import RENEWAL_VERSION
from dwd.node.background import Background
from dwd.objects.service import ObjectService
from dwd.siem.store import oldest_needed


@asynccontextmanager
async def keeping(background: Background) -> AsyncIterator[Custody]:
    metadata, workers = background.metadata, background.workers

    restart = Restart(meta=metadata.client, clock=background.essentials.clock)

    def recoveries() -> int:
        if metadata.client.version(CONTROL_GROUP) < RENEWAL_VERSION:
            return 0
        return len(recovery_records(metadata.client.view.topology())) + restart.count()

    async def needed_from() -> int | None:
        """Couriers of 1.1 cannot read sealed segments, so their records stay while one may still run."""
        if metadata.client.version(CONTROL_GROUP) >= RENEWAL_VERSION:
            return None
        return await oldest_needed(metadata.client, background.essentials.clock)

    custody = Custody(
        cluster=background.essentials.identity.cluster_id,
        trail=metadata.trail,
        reader=metadata.trail_reader,
        meta=metadata.client,
        objects=ObjectService(replace(background.dr.objects, screen=None)),  # no rule on data may stop the sealing
        remotes=background.dr.remotes,
        links=background.regions.parts.links,
        clock=background.essentials.clock,
        recoveries=recoveries,
        needed_from=needed_from,
    )
    async with AsyncExitStack() as stack:
        stack.callback(BEHIND.watch(custody.anchors.behind))
        for worker in (custody.sealer, custody.anchors):
            workers.add(worker)
            stack.push_async_callback(workers.remove, worker.name)
        yield custody
