"""SLOs on one node: the meter of its requests, the workers behind it, and what waits for a budget."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.base.slo.meter import SloMeter
from dwd.blocks.placement.topology import DeviceHealth
from dwd.features.alerting.engine.service import AlertService
from dwd.features.slo.admission import Admission
from dwd.features.slo.alert_bridge import exclusions, message_of
from dwd.features.slo.collector import Collector, Sender
from dwd.features.slo.core.report import Report
from dwd.features.slo.months import ReportWorker
from dwd.features.slo.samplers import Samplers
from dwd.features.slo.spool import Spool
from dwd.features.slo.watch import BudgetWatch
from dwd.node.background import Background


@asynccontextmanager
async def counting(background: Background, alerts: AlertService) -> AsyncIterator[SloMeter]:
    """Yields the meter for the listeners. They have to close first, so that their last requests are saved."""
    node_context, workers = background.node_context, background.workers
    meta, host, clock = background.metadata.client, background.metadata.host, node_context.clock
    spool = Spool(node_context.files, node_context.paths.slo, f"{clock.unix_ms():012x}-{meta.random_id():016x}")
    await spool.load()
    walker, lag = background.healing.walker, background.regions.parts.lag
    collector = Collector(
        node=node_context.identity.node_id,
        meta=meta,
        clock=clock,
        spool=spool,
        sample=Samplers(meta=meta, host=host, clock=clock, blocks=walker.counting, lag=lag, uncounted=walker.uncounted),
        maintenance=lambda: exclusions(meta.view).values(),
    )
    collector.sealed = partial(workers.wake, Sender.name)
    collector.begin()
    sender = Sender(meta=meta, clock=clock, spool=spool, led=lambda: bool(host.leader_node(CONTROL_GROUP)))
    watch = BudgetWatch(
        meta=meta, clock=clock, maintenance=partial(exclusions, meta.view), hold=partial(_hold_moves, background)
    )
    closer = ReportWorker(meta=meta, clock=clock, send=partial(_send, alerts))
    background.jobs.runner.admission = Admission(meta, clock).blocker_of_job
    async with AsyncExitStack() as stack:
        stack.push_async_callback(collector.close)
        stack.enter_context(watch.exported(spool))
        for worker in (sender, collector, watch, closer):
            workers.add(worker)
            stack.push_async_callback(workers.remove, worker.name)
        yield collector.meter


async def _send(alerts: AlertService, report: Report) -> None:
    message = await message_of(report)
    _ = await alerts.send(message.dedup_key, message)


def _hold_moves(background: Background, low: bool) -> None:
    """Moves are never held while a device is to be emptied, for it may be about to fail."""
    devices = background.topology.devices().values() if low else ()
    background.healing.queue.moves_held = low and all(one.writable for one in devices if one.health is DeviceHealth.UP)
