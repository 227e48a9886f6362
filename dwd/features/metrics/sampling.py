"""Reads the metrics of this process: where gauges stand, and what counters and histograms gained since last time."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import cast

from dwd.base.work import Work
from dwd.features.metrics.columns import COUNT, MEAN, SUM, Sample, bucket_parts
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import Labels

SERIES_MAX = 10_000
SERIES_A_PIECE = 500

_NOTHING = {COUNT: 0.0}


class Sampler:
    """A counter's first value counts as gained, so nothing between a start and the first sample is lost."""

    def __init__(self, instruments: Callable[[], Iterable[metrics.Instrument]]) -> None:
        self.left_out = 0
        """How many series the last sample had no room for."""
        self._instruments = instruments
        self._sums: dict[str, dict[metrics.Key, float]] = {}
        self._shapes: dict[str, dict[metrics.Key, metrics.Distribution]] = {}

    def take(self) -> Work[dict[str, Sample]]:
        """Returns a sample of each metric. Beyond SERIES_MAX series, the metrics that have the most lose some."""
        found, effort = {}, 0
        for one in self._instruments():
            if sample := self._sample(one):
                found[one.name] = sample
            if (effort := effort + len(sample) + 1) >= SERIES_A_PIECE:
                effort = 0
                yield
        room, self.left_out = SERIES_MAX, 0
        for done, name in enumerate(sorted(found, key=lambda name: len(found[name]))):
            share = room // (len(found) - done)
            if len(found[name]) > share:
                self.left_out += len(found[name]) - share
                found[name] = dict(list(found[name].items())[:share])
            room -= len(found[name])
        return found

    def _sample(self, one: metrics.Instrument) -> Sample:
        if isinstance(one, metrics.Counter):
            return self._counter(one)
        if isinstance(one, metrics.Histogram):
            return self._histogram(one)
        return gauge_sample(one) if isinstance(one, metrics.Gauge) else {}

    def _counter(self, counter: metrics.Counter) -> Sample:
        before, sample = self._sums.get(counter.name, {}), Sample()
        self._sums[counter.name] = counter.values()
        for key, value in self._sums[counter.name].items():
            gained = value - before.get(key, 0)
            # A series that fell has ended and begun anew, as those of buckets do.
            sample[_labels(key)] = {COUNT: gained if gained > 0 else value} if gained else _NOTHING
        return sample

    def _histogram(self, histogram: metrics.Histogram) -> Sample:
        before, sample = self._shapes.get(histogram.name, {}), Sample()
        self._shapes[histogram.name] = histogram.values()
        buckets = bucket_parts(histogram.bounds)
        for key, shape in self._shapes[histogram.name].items():
            counts, total, old = shape.counts, shape.total, before.get(key)
            if old is not None and old.counts == counts:
                sample[_labels(key)] = _NOTHING
                continue
            if old is not None and min(gains := [a - b for a, b in zip(counts, old.counts, strict=True)]) >= 0:
                counts, total = gains, total - old.total
            used = {part: count for part, count in zip(buckets, counts, strict=True) if count}
            sample[_labels(key)] = {COUNT: sum(counts), SUM: total, **used}
        return sample


def gauge_sample(gauge: metrics.Gauge) -> Sample:
    """Reads the gauge now. Call it on the event loop."""
    return {_labels(key): {MEAN: value} for value, key in gauge.readings() if math.isfinite(value)}


def _labels(key: metrics.Key) -> Labels:
    """Instruments hand out their keys sorted, and with text for values."""
    return cast("Labels", key)
