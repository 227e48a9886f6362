"""Carries the metrics of other processes into the one that exports them.

Counters and histograms travel as increments, so totals never fall when a process is replaced. Gauges cannot be summed
in general: they get a label that names their process, and go with it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import field
from functools import partial

from dwd.base.frozen import frozen
from dwd.runtime.observability import metrics
from dwd.runtime.observability.busiest import BUCKETS
from dwd.runtime.observability.metrics import Counter, Declaration, Distribution, Gauge, Histogram, Key, Label

_gatherers: list[Callable[[], Awaitable[None]]] = []


@frozen(kw_only=False)
class Increments:
    """What counters and histograms have gained, and where gauges stand."""

    counters: list[tuple[Declaration, Key, float]] = field(default_factory=list)
    histograms: list[tuple[Declaration, tuple[float, ...], Key, Distribution]] = field(default_factory=list)
    gauges: list[tuple[Declaration, list[tuple[float, Key]]]] = field(default_factory=list)


class IncrementTracker:
    """Remembers what this process has already reported."""

    def __init__(self) -> None:
        self._sums: dict[str, dict[Key, float]] = {}
        self._shapes: dict[str, dict[Key, Distribution]] = {}

    def take(self) -> Increments:
        """Returns what was recorded since the last call."""
        found = Increments()
        for one in metrics.instruments():
            if isinstance(one, Counter):
                told, self._sums[one.name] = self._sums.get(one.name, {}), one.values()
                for key, value in self._sums[one.name].items():
                    if gained := value - told.get(key, 0):
                        found.counters.append((one.declared, key, gained))
            elif isinstance(one, Histogram):
                before, self._shapes[one.name] = self._shapes.get(one.name, {}), one.values()
                for key, shape in self._shapes[one.name].items():
                    if shape != before.get(key):
                        found.histograms.append((one.declared, one.bounds, key, _gained(before.get(key), shape)))
            elif isinstance(one, Gauge) and (readings := list(one.readings())):
                found.gauges.append((one.declared, readings))
        return found


class IncrementMerger:
    """Adds the increments of one other process to the local metrics. Its gauges get `labels`."""

    def __init__(self, **labels: Label) -> None:
        self._labels = labels
        self._unwatch: list[Callable[[], None]] = []

    def absorb(self, told: Increments) -> None:
        for declared, key, gained in told.counters:
            requests = gained if declared.unit == "{request}" else 0
            metrics.declare(Counter(declared)).add(gained, **dict(_within_bounds(key, requests)))
        for declared, bounds, key, shape in told.histograms:
            metrics.declare(Histogram(declared, bounds)).merge(_within_bounds(key, 0), shape)
        self.close()
        self._unwatch = [
            metrics.declare(Gauge(which)).watch(partial(self._labelled, found)) for which, found in told.gauges
        ]

    def close(self) -> None:
        """Takes the gauges of the process away."""
        while self._unwatch:
            self._unwatch.pop()()

    def _labelled(self, readings: list[tuple[float, Key]]) -> metrics.Reading:
        return [(value, dict(key) | self._labels) for value, key in readings]


def before_export(gatherer: Callable[[], Awaitable[None]]) -> Callable[[], None]:
    """Has `gather` await this too. Returns what ends that."""
    _gatherers.append(gatherer)
    return partial(_gatherers.remove, gatherer)


async def gather() -> None:
    """Brings in what other processes have recorded until now."""
    _ = await asyncio.gather(*(gatherer() for gatherer in _gatherers))


def _gained(before: Distribution | None, now: Distribution) -> Distribution:
    if before is None:
        return now
    counts = [a - b for a, b in zip(now.counts, before.counts, strict=True)]
    exemplars = {bucket: one for bucket, one in now.exemplars.items() if one != before.exemplars.get(bucket)}
    return Distribution(counts, now.total - before.total, exemplars)


def _within_bounds(key: Key, requests: float) -> Key:
    """Each process names its own busiest buckets. Only those of the whole node keep their names here."""
    return tuple((name, BUCKETS.label(str(value), requests) if name == BUCKETS.name else value) for name, value in key)
