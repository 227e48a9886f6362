"""The worker that updates the cluster state gauges. Scrapes and queries read its last sample."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

from dwd.api.admin.rpc.raft_status import count_missing_groups
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.features.alerting.points import LEADER_SIGNALS
from dwd.features.alerting.signals import control, gauges, node
from dwd.features.alerting.signals.gauges import Values
from dwd.features.context import FeatureContext
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness
from dwd.objects.transfer.mirrors import list_mirrors
from dwd.runtime.observability.metrics import Gauge, Label, Reading
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import Progress

SAVE_SECONDS = 1.0
SILENT_SECONDS = 60.0
"""How long to wait for unresponsive nodes that may hold a missing shard. After that, the shard counts as dead."""
QUIET_SECONDS = 30.0
"""The refresh interval of the gauges on an idle node.

Devices are checked more often, because only their state can change without a notification.
"""
STALE_SECONDS = 60.0
"""The maximum age of a reported sample. Without this limit, a paused worker would keep reporting good health."""


class StateWatch:
    """Samples the cluster's state. Wake it when the cluster topology changes, so that a dead node shows at once."""

    name = "alerts.signals"
    idle_seconds = 5.0

    def __init__(self, context: FeatureContext, *, waiting_jobs: Collection[str]) -> None:
        self._context, self._added = context, LEADER_SIGNALS.load_all()
        self._stalls = control.Stalls(waiting_jobs, context.meta, context.clock)
        self._dead_shards = 0
        self._asked_about: object = None
        self._unsure_since: float | None = None
        self._once_paused: set[str] = set()
        self._seen: Mapping[Gauge, list[tuple[float, Mapping[str, Label]]]] = {}
        self._sampled_at = 0.0
        self._quiet_period: object | None = None
        self._device_states: object = None

    @contextmanager
    def export_gauges(self) -> Iterator[None]:
        """Exports the gauges during the block."""
        with ExitStack() as stack:
            for instrument in (*gauges.OF_THE_LEADER, *gauges.OF_EACH_NODE):
                stack.callback(instrument.watch(partial(self._get_last_sample, instrument)))
            yield

    async def work(self) -> Progress:
        """Samples the state gauges, unless the cluster is idle and the last sample is still current."""
        context, samples = self._context, defaultdict(list)
        devices = list(node.device_gauges(await context.blocks.devices(recount=False)))
        period, is_recent = context.workers.quiet.period, context.clock.monotonic() - self._sampled_at < QUIET_SECONDS
        if is_recent and devices == self._device_states and period is not None and period is self._quiet_period:
            return Progress.IDLE
        self._quiet_period, self._device_states = period, devices
        topology, walker = context.meta.view.topology_or_none(), context.healing.walker
        down = {row.node for row in topology.nodes if row.liveness is Liveness.DOWN} if topology else set()
        groups = await run_in_steps(
            node.group_gauges(context.host, down, len(walker.list_uncounted_shards()), self._dead_shards)
        )
        for instrument, value, labels in (*groups, *devices, *self._sample_other_gauges(topology)):
            samples[instrument].append((float(value), labels))
        self._seen, self._sampled_at = dict(samples), context.clock.monotonic()
        if topology is not None and context.host.leads(CONTROL_GROUP):  # last, so that no gauge waits for others
            await self._update_dead_shards(topology, down)
            with suppress(DwError, TimeoutError):  # the next round tries again
                async with asyncio.timeout(SAVE_SECONDS):
                    await self._stalls.save(context.clock.unix_ms())
        else:
            self._dead_shards, self._asked_about, self._unsure_since = 0, None, None
        return Progress.IDLE

    async def _update_dead_shards(self, topology: Topology, down: set[NodeId]) -> None:
        """Counts the shards that have no live replica.

        Other nodes are queried again only while a shard is missing, or when one of two sets changes: the nodes that are
        down, or the shards that have no replica on this node.
        """
        shards = frozenset(shard.group for shard in topology.shard_map.ranges if down)
        elsewhere = shards.difference(self._context.host.groups())
        if self._dead_shards or self._asked_about != (elsewhere, down):
            living = [row.node for row in topology.nodes if row.node not in down]
            missing, unsure = await count_missing_groups(self._context, elsewhere, living)
            now = self._context.clock.monotonic()
            since = now if self._unsure_since is None else self._unsure_since
            self._unsure_since = since if unsure else None
            if unsure and now - since < SILENT_SECONDS:
                self._dead_shards, self._asked_about = min(self._dead_shards, missing), None
            else:
                self._dead_shards, self._asked_about = missing, (elsewhere, down)

    def _sample_other_gauges(self, topology: Topology | None) -> Values:
        context, now_ms = self._context, self._context.clock.unix_ms()
        yield from node.block_gauges(context.healing.walker)
        yield from node.of_certificate(context.certificate().life, now_ms)
        yield from node.worker_gauges(context.workers.snapshot(), self._once_paused)
        if topology is not None and context.host.leads(CONTROL_GROUP):
            yield from control.member_gauges(topology, now_ms)
            yield from control.operator_gauges(context.meta.view.operators().operators, now_ms)
            yield from control.mirror_gauges(list_mirrors(context.meta.view), now_ms)
            for signals in self._added:
                yield from signals(context)
            yield from self._stalls.compute_job_gauges(context.jobs.live(), now_ms)

    def _get_last_sample(self, instrument: Gauge) -> Reading:
        deposed = instrument in gauges.OF_THE_LEADER and not self._context.host.leads(CONTROL_GROUP)
        if deposed or self._context.clock.monotonic() - self._sampled_at > STALE_SECONDS:
            return ()
        return self._seen.get(instrument, ())
