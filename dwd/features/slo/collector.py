"""Collects a node's SLO counts from memory into batches on disk, and sends them to the control Raft group.

Invariant: new counts are saved to disk every TICK_SECONDS, so a crash loses only the newest ones. Seconds in which all
objectives were met are an exception, because they do not trigger a save. They stay in memory until other counts are
saved or the batch is closed.
"""

import math
from collections.abc import Callable, Iterable
from itertools import groupby
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.ids import NodeId
from dwd.base.limits import CALL_SECONDS
from dwd.base.slo.meter import SloMeter
from dwd.base.slo.objectives import Objective, Unit
from dwd.features.slo.catalogue import Catalogue
from dwd.features.slo.core.batch import Batch, Sample
from dwd.features.slo.core.periods import Exclusion
from dwd.features.slo.spool import Spool
from dwd.meta.client import MetaClient
from dwd.meta.core.control.lookup import node_name
from dwd.runtime import changes
from dwd.runtime.worker import Progress

TICK_SECONDS = 2.0
SAMPLE_SECONDS_MAX = 10
"""The longest time that one sample may cover.

A sample covers the time since the previous sample. Any time beyond this limit counts as time without data.
"""
BURNING_SECONDS = 5.0
BUSY_SECONDS = 60.0
QUIET_SECONDS = 3_600.0
"""The ages at which a batch is closed for sending.

BURNING_SECONDS applies to a batch that misses a target, and BUSY_SECONDS to a batch with requests. QUIET_SECONDS
applies to a batch that records only time without violations.
"""
BURNING_BATCHES_PER_SECOND = 20
"""The cluster-wide rate limit for batches that miss a target. Nodes of a larger cluster send less often."""
CELLS_MAX = 250


class Sampler(Protocol):
    def __call__(self, objective: Objective, /) -> Sample | None:
        """Samples a time-based objective, or returns None if this node has no data for it."""
        ...


class Collector:
    """The worker that collects SLO counts into batches.

    It adds each closed batch to the spool, which is the on-disk queue of unsent batches, and then calls `on_sealed`.

    `quiet_at` returns when the node was last confirmed to be idle. If a sample shows a violation, the time before that
    moment is not counted as bad.
    """

    name = "slo.count"
    idle_seconds = TICK_SECONDS

    def __init__(
        self,
        *,
        node: NodeId,
        meta: MetaClient,
        clock: Clock,
        spool: Spool,
        sample: Sampler,
        maintenance: Callable[[], Iterable[Exclusion]],
        meter: SloMeter | None = None,
        on_sealed: Callable[[], None] = lambda: None,
        quiet_at: Callable[[], float] = lambda: -math.inf,
    ) -> None:
        self._node, self._view, self._clock, self._spool = node, meta.view, clock, spool
        self._catalogue, self._sample, self._maintenance = Catalogue(meta, clock), sample, maintenance
        self._batch = Batch()
        self._ticked_at = clock.monotonic()
        self._sealed_at = -math.inf
        self.meter = meter or SloMeter()
        self._on_sealed, self._quiet_at = on_sealed, quiet_at

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep while the node is idle.

        The value is 0 while constant polling is needed, for example to sample replication lag or to follow maintenance
        windows.
        """
        must_poll = self._batch.telling or self._view.federation() is not None or any(self._maintenance())
        return 0.0 if must_poll else SAMPLE_SECONDS_MAX - TICK_SECONDS

    async def work(self) -> Progress:
        """Adds new counts to the current batch, and queues the batch for sending once it is due."""
        if (topology := self._view.topology_or_none()) is None:
            return Progress.IDLE
        news = self._collect_counts(node_name(topology, self._node))
        if news:
            changes.notify()
        self.meter.set_objectives(self._catalogue.read_local())
        if self._batch and self._is_due(len(topology.nodes)):
            await self._spool.seal(self._batch.cells())
            self._batch, self._sealed_at = Batch(), self._clock.monotonic()
            self._on_sealed()
            await self._spool.trim()
        elif news:
            await self._spool.save(self._batch.cells())
        return Progress.IDLE

    def load_objectives(self) -> None:
        """Passes the active objectives to the request meter. Call it before the first request is served."""
        if self._view.topology_or_none() is not None:
            self.meter.set_objectives(self._catalogue.read_local())

    async def close(self) -> None:
        """Saves the last counts for the next start. Call it once no request is served and `work` has ended."""
        if (topology := self._view.topology_or_none()) is not None:
            _ = self._collect_counts(node_name(topology, self._node), sampling=False)
        if self._batch:
            await self._spool.save(self._batch.cells())

    def _collect_counts(self, node: str, *, sampling: bool = True) -> bool:
        """Adds new counts and samples to the batch, and returns whether any of them must survive a crash."""
        now, ticked_at = self._clock.unix_ms() // 1000, self._clock.monotonic()
        # The length is monotonic time: a wall clock that jumps must not make up seconds.
        length = min(max(1, math.ceil(ticked_at - self._ticked_at)), SAMPLE_SECONDS_MAX)
        first = first_charged = now - length + 1
        if self._ticked_at < self._quiet_at() and ticked_at - self._ticked_at > TICK_SECONDS + 1:
            first_charged = max(first, now - int(ticked_at - self._quiet_at()))
        self._ticked_at = ticked_at
        windows = tuple(self._maintenance())

        def is_excluded(second: int) -> bool:
            return any(window.start <= second < window.end for window in windows)

        excluded = is_excluded(now)
        counts = self.meter.take()
        for count in counts:
            self._batch.add_count(count, node=node, now=now, excluded=excluded)
        news = bool(counts)
        for objective in self.meter.objectives if sampling else ():
            if objective.unit is Unit.SECONDS and (sample := self._sample(objective)) is not None:
                self._batch.add_time(objective.series, Sample(), range(first, first_charged), excluded=excluded)
                self._batch.add_time(objective.series, sample, range(first_charged, now + 1), excluded=excluded)
                for inside, seconds in groupby(range(now - sample.late_seconds + 1, first_charged), is_excluded):
                    self._batch.add_time(objective.series, sample, seconds, excluded=inside)
                news |= bool(sample.codes)
        return news

    def _is_due(self, nodes: int) -> bool:
        age = self._clock.monotonic() - self._sealed_at
        if len(self._batch) >= CELLS_MAX or age >= (BUSY_SECONDS if self._batch.telling else QUIET_SECONDS):
            return True
        # Unsent batches mean that the control group is unreachable, so closing early would only add files.
        hurry = age >= urgent_batch_seconds(nodes) and not self._spool
        return hurry and self._batch.misses_target(
            {objective.series: objective.error_budget for objective in self.meter.objectives}
        )


class Sender:
    """The worker that sends spooled batches to the control group. `led` returns whether the group has a leader."""

    name = "slo.send"
    idle_seconds = 60.0

    def __init__(self, *, meta: MetaClient, clock: Clock, spool: Spool, led: Callable[[], bool]) -> None:
        self._meta, self._clock, self._spool, self._led = meta, clock, spool, led

    async def work(self) -> Progress:
        """Sends the oldest spooled batch. Drops it if the control group rejects it as invalid."""
        if not self._spool:
            return Progress.IDLE
        if not self._led():
            return Progress.THROTTLED  # failing would back off, and keep the counts from the new leader for a minute
        batch, dropped = self._spool.oldest(), ""
        try:
            _ = await self._meta.control(batch, deadline=self._clock.monotonic() + CALL_SECONDS)
        except InvalidArgument:
            dropped = "refused"  # it would block all later batches for ever
        await self._spool.remove(batch, dropped=dropped)
        return Progress.BUSY


def urgent_batch_seconds(nodes: int) -> float:
    """Returns how long a node waits before sending a batch that misses a target, for this cluster size."""
    return max(BURNING_SECONDS, nodes / BURNING_BATCHES_PER_SECOND)
