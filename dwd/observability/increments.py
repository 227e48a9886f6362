"""Carries the metrics of other processes into the one that exports them.

Counters and histograms travel as increments, so totals never fall when a process is replaced. Gauges cannot be summed
in general: they get a label that names their process, and go with it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

from dwd.observability import metrics
from dwd.observability.metrics import Counter, Declaration, Distribution, Gauge, Histogram, Key, Label

_gatherers: list[Callable[[], Awaitable[None]]] = []


@dataclass(frozen=True, slots=True)
class Increments:
    """What counters and histograms have gained, and where gauges stand."""

    counters: list[tuple[Declaration, Key, float]] = field(default_factory=list)
    histograms: list[tuple[Declaration, tuple[float, ...], Key, Distribution]] = field(default_factory=list)
    gauges: list[tuple[Declaration, list[tuple[float, Key]]]] = field(default_factory=list)


class Tally:
    """Remembers what this process has told already."""

    def __init__(self) -> None:
        self._sums: dict[tuple[str, Key], float] = {}
        self._shapes: dict[tuple[str, Key], Distribution] = {}

    def take(self) -> Increments:
        """Returns what was recorded since the last call."""
        found = Increments()
        for one in metrics.instruments():
            definition = one.declared
            if isinstance(one, metrics.Counter):
                for key, value in one.values().items():
                    if gained := value - self._sums.get((one.name, key), 0):
                        self._sums[one.name, key] = value
                        found.counters.append((definition, key, gained))
            elif isinstance(one, metrics.Histogram):
                for key, shape in one.values().items():
                    if shape != (before := self._shapes.get((one.name, key))):
                        self._shapes[one.name, key] = shape
                        found.histograms.append((definition, one.bounds, key, _gained(before, shape)))
            elif isinstance(one, metrics.Gauge) and (readings := list(one.readings())):
                found.gauges.append((definition, readings))
        return found


class Absorber:
    """Adds what one other process tells to the metrics here. Its gauges get `labels`."""

    def __init__(self, **labels: Label) -> None:
        self._labels = labels
        self._unwatch: list[Callable[[], None]] = []

    def absorb(self, told: Increments) -> None:
        for definition, key, gained in told.counters:
            metrics.declare(Counter(definition)).add(gained, **dict(key))
        for definition, bounds, key, shape in told.histograms:
            metrics.declare(Histogram(definition, bounds)).merge(key, shape)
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
    return Distribution([a - b for a, b in zip(now.counts, before.counts, strict=True)], now.total - before.total)
