"""Transfers metrics from a node's other processes to the process that exports them.

Counters and histograms are sent as increments, so that totals never fall when a process is replaced. Gauges cannot be
summed in general. Each gauge therefore gets a label that names its process, and is removed when that process exits.
"""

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
    """The increases of counters and histograms, and the current values of gauges."""

    counters: list[tuple[Declaration, Key, float]] = field(default_factory=list)
    histograms: list[tuple[Declaration, tuple[float, ...], Key, Distribution]] = field(default_factory=list)
    gauges: list[tuple[Declaration, list[tuple[float, Key]]]] = field(default_factory=list)


class IncrementTracker:
    """Computes how much this process's metrics have grown since it last reported them."""

    def __init__(self) -> None:
        self._sums: dict[str, dict[Key, float]] = {}
        self._distributions: dict[str, dict[Key, Distribution]] = {}

    def collect_increments(self) -> Increments:
        """Returns the growth of counters and histograms since the last call, and the current gauge values."""
        increments = Increments()
        for metric in metrics.instruments():
            if isinstance(metric, Counter):
                reported, self._sums[metric.name] = self._sums.get(metric.name, {}), metric.values()
                for key, value in self._sums[metric.name].items():
                    if gained := value - reported.get(key, 0):
                        increments.counters.append((metric.declared, key, gained))
            elif isinstance(metric, Histogram):
                before, self._distributions[metric.name] = self._distributions.get(metric.name, {}), metric.values()
                for key, distribution in self._distributions[metric.name].items():
                    if distribution != before.get(key):
                        increments.histograms.append(
                            (metric.declared, metric.bounds, key, _compute_increase(before.get(key), distribution))
                        )
            elif isinstance(metric, Gauge) and (readings := list(metric.readings())):
                increments.gauges.append((metric.declared, readings))
        return increments


class IncrementMerger:
    """Adds the increments of one other process to the local metrics. Adds `labels` to that process's gauges."""

    def __init__(self, **labels: Label) -> None:
        self._labels = labels
        self._unwatch: list[Callable[[], None]] = []

    def merge_increments(self, told: Increments) -> None:
        """Adds the process's counter and histogram increments to the local metrics, and replaces its gauge readings."""
        for declared, key, gained in told.counters:
            requests = gained if declared.unit == "{request}" else 0
            metrics.declare(Counter(declared)).add(gained, **dict(_limit_bucket_label(key, requests)))
        for declared, bounds, key, distribution in told.histograms:
            metrics.declare(Histogram(declared, bounds)).merge(_limit_bucket_label(key, 0), distribution)
        self.close()
        self._unwatch = [
            metrics.declare(Gauge(declaration)).watch(partial(self._add_labels, readings))
            for declaration, readings in told.gauges
        ]

    def close(self) -> None:
        """Removes the process's gauges."""
        while self._unwatch:
            self._unwatch.pop()()

    def _add_labels(self, readings: list[tuple[float, Key]]) -> metrics.Reading:
        return [(value, dict(key) | self._labels) for value, key in readings]


def register_gatherer(gatherer: Callable[[], Awaitable[None]]) -> Callable[[], None]:
    """Registers a callback for `gather_process_metrics`, and returns a function that unregisters it."""
    _gatherers.append(gatherer)
    return partial(_gatherers.remove, gatherer)


async def gather_process_metrics() -> None:
    """Collects the latest metrics from other processes."""
    _ = await asyncio.gather(*(gatherer() for gatherer in _gatherers))


def _compute_increase(before: Distribution | None, now: Distribution) -> Distribution:
    if before is None:
        return now
    counts = [a - b for a, b in zip(now.counts, before.counts, strict=True)]
    exemplars = {
        bucket: exemplar for bucket, exemplar in now.exemplars.items() if exemplar != before.exemplars.get(bucket)
    }
    return Distribution(counts, now.total - before.total, exemplars)


def _limit_bucket_label(key: Key, requests: float) -> Key:
    """Replaces the S3 bucket name in a label set with "other", unless the bucket is among the whole node's busiest.

    This limits the number of time series. Each process applies the same limit, but only to the buckets that it serves.
    The merged metrics could therefore exceed it.
    """
    return tuple(
        (name, BUCKETS.count_and_label(str(value), requests) if name == BUCKETS.name else value) for name, value in key
    )
