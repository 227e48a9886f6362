"""SLOs on one node: the meter of its requests, the workers behind it, and what waits for a budget."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from dwd.alerting.engine.desk import AlertDesk
from dwd.base.ids import CONTROL_GROUP
from dwd.node.background import Background
from dwd.placement.topology import DeviceHealth
from dwd.slo.admission import Admission
from dwd.slo.collector import Collector, Sender
from dwd.slo.core.meter import SloMeter
from dwd.slo.core.report import Report
from dwd.slo.months import Closer
from dwd.slo.outreach import exclusions, message_of
from dwd.slo.samplers import Samplers
from dwd.slo.spool import Spool
from dwd.slo.watch import Watch


@asynccontextmanager
async def counting(background: Background, alerts: AlertDesk) -> AsyncIterator[SloMeter]:
    """Yields the meter for the listeners. They have to close first, so that their last requests are saved."""
    essentials, workers = background.essentials, background.workers
    meta, host, clock = background.metadata.client, background.metadata.host, essentials.clock
    spool = Spool(essentials.files, essentials.paths.slo, f"{clock.unix_ms():012x}-{meta.random_id():016x}")
    await spool.load()
    walker, lag = background.healing.walker, background.regions.parts.lag
    collector = Collector(
        node=essentials.identity.node_id,
        meta=meta,
        clock=clock,
        spool=spool,
        sample=Samplers(meta=meta, host=host, clock=clock, blocks=walker.counting, lag=lag, uncounted=walker.uncounted),
        maintenance=lambda: exclusions(meta.view).values(),
    )
    collector.sealed = partial(workers.wake, Sender.name)
    collector.begin()
    sender = Sender(meta=meta, clock=clock, spool=spool, led=lambda: bool(host.leader_node(CONTROL_GROUP)))
    watch = Watch(
        meta=meta, clock=clock, maintenance=partial(exclusions, meta.view), hold=partial(_hold_moves, background)
    )
    closer = Closer(meta=meta, clock=clock, send=partial(_send, alerts))
    background.jobs.runner.admission = Admission(meta, clock).blocker_of_job
    async with AsyncExitStack() as stack:
        stack.push_async_callback(collector.close)
        stack.enter_context(watch.exported(spool))
        for worker in (sender, collector, watch, closer):
            workers.add(worker)
            stack.push_async_callback(workers.remove, worker.name)
        yield collector.meter


async def _send(alerts: AlertDesk, report: Report) -> None:
    message = await message_of(report)
    _ = await alerts.send(message.dedup_key, message)


def _hold_moves(background: Background, low: bool) -> None:
    """Moves are never held while a device is to be emptied, for it may be about to fail."""
    devices = background.topology.devices().values() if low else ()
    background.healing.queue.moves_held = low and all(one.writable for one in devices if one.health is DeviceHealth.UP)
