"""Starts counting this node's requests against SLOs, and delays risky work while an error budget is low."""

from contextlib import suppress
from functools import partial
from pathlib import Path

from dwd.api.s3.server import S3Server
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP
from dwd.blocks.placement.topology import DeviceHealth
from dwd.features.context import FeatureContext
from dwd.features.slo.admission import Admission
from dwd.features.slo.collector import Collector, Sender
from dwd.features.slo.core.periods import Exclusion
from dwd.features.slo.core.uptime import Moment
from dwd.features.slo.outage_recorder import OutageRecorder
from dwd.features.slo.reader import read_maintenance_exclusions
from dwd.features.slo.samplers import Samplers
from dwd.features.slo.spool import Spool
from dwd.features.slo.uptime_sampler import UptimeSampler, can_vouch_for_shards
from dwd.features.slo.watch import BudgetWatch
from dwd.meta.core.control.rows import NodeAddresses
from dwd.meta.core.control.state import Part
from dwd.meta.jobs.runner import JobRunner
from dwd.runtime.clock import read_boot_seconds
from dwd.runtime.resources import read_kernel_file

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


async def start(context: FeatureContext) -> None:
    workers = context.workers
    meta, host, clock = context.meta, context.host, context.clock
    spool = Spool(context.files, context.paths.slo, f"{clock.unix_ms():012x}-{meta.random_id():016x}")
    await spool.load()
    walker, lag = context.healing.walker, context.regions.lag
    collector = Collector(
        node=context.node,
        meta=meta,
        clock=clock,
        spool=spool,
        meter=context.get(S3Server).meter,
        sample=Samplers(
            meta=meta, host=host, clock=clock, blocks=walker.sum_counts, lag=lag, uncounted=walker.list_uncounted_shards
        ),
        maintenance=lambda: read_maintenance_exclusions(meta.view).values(),
        on_sealed=partial(workers.wake, Sender.name),
        quiet_at=lambda: workers.quiet.confirmed_at,
    )
    collector.load_objectives()
    workers.quiet.add_condition(lambda: not collector.meter.has_counts())
    sender = Sender(meta=meta, clock=clock, spool=spool, led=lambda: bool(host.leader_node(CONTROL_GROUP)))
    watch = BudgetWatch(
        meta=meta,
        clock=clock,
        maintenance=partial(read_maintenance_exclusions, meta.view),
        hold=partial(_update_rebalance_pause, context),
    )
    context.get(JobRunner).admission = Admission(meta, clock).blocker_of_job
    context.stack.push_async_callback(collector.close)
    context.stack.enter_context(watch.export_gauges(spool))
    for worker in (sender, collector, watch, await _start_measuring_downtime(context)):
        workers.add(worker)
        context.stack.push_async_callback(workers.remove, worker.name)
    _log_maintenance_at_once(context)


def _log_maintenance_at_once(context: FeatureContext) -> None:
    """Wakes the leader's `BudgetWatch` when a maintenance window changes, because the cluster may be stopped next."""
    known: dict[str, Exclusion] = {}

    def wake_if_changed() -> None:
        nonlocal known
        with suppress(DwError):
            if context.meta.leads(CONTROL_GROUP) and (new := read_maintenance_exclusions(context.meta.view)) != known:
                known = new
                context.workers.wake(BudgetWatch.name)

    context.stack.callback(context.meta.view.watch(wake_if_changed, frozenset({Part.RECORDS})))


async def _start_measuring_downtime(context: FeatureContext) -> OutageRecorder:
    """Starts sampling this node's readiness, and returns the worker that records outages."""
    boot = read_kernel_file(BOOT_ID).strip() or context.rng.token_bytes(16).hex()

    def is_quiet() -> bool:
        return context.workers.quiet.period is not None

    def is_serving() -> bool:
        # The addresses are known once the listeners are open. Until then, some checks are missing.
        is_ready = NodeAddresses in context.components and context.health.check_readiness().passed
        return is_ready and can_vouch_for_shards(context.meta.view.topology(), context.host.leader_node)

    def read_moment() -> Moment:
        return Moment(unix_seconds=context.host.unix_ms() // 1000, boot=boot, boot_seconds=read_boot_seconds())

    sampler = UptimeSampler(
        context.files,
        context.paths.uptime,
        read_moment=read_moment,
        is_ready=is_serving,
        is_leader=partial(context.meta.leads, CONTROL_GROUP),
    )
    await sampler.load()
    context.stack.push_async_callback(sampler.close)
    context.stack.callback(context.tasks.spawn(sampler.sample_forever(), name="uptime samples").cancel)
    context.stack.callback(context.tasks.spawn(sampler.save_forever(is_quiet), name="uptime file").cancel)
    return OutageRecorder(meta=context.meta, clock=context.clock, uptime=lambda: sampler.uptime, is_quiet=is_quiet)


def _update_rebalance_pause(context: FeatureContext, low: bool) -> None:
    """Pauses rebalancing while an error budget is low.

    Rebalancing continues if a device must be emptied, because that device may be about to fail.
    """
    devices = context.topology.devices().values() if low else ()
    context.healing.queue.moves_held = low and all(
        device.writable for device in devices if device.health is DeviceHealth.UP
    )
