"""Samples this process's metrics, and keeps the newest samples in memory, so alerts are judged without the disk."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import field
from typing import cast

from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.features.metrics.columns import COUNT, MEAN, SUM, Chunk, Column, Sample, bucket_parts
from dwd.features.metrics.resolutions import FINEST
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import Labels

CLOSED_STRETCHES = 3
"""So many are kept beside the open one: half an hour."""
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


@frozen
class Stretch:
    """The chunks of all metrics from `start` to `end`. It begins with its first sample, and ends on the grid."""

    start: int
    chunks: dict[str, Chunk] = field(default_factory=dict)

    @property
    def end(self) -> int:
        return self.start - self.start % FINEST.stretch + FINEST.stretch

    def put(self, at: int, samples: Mapping[str, Sample]) -> Work[None]:
        effort = 0
        for metric, sample in samples.items():
            if metric not in self.chunks:
                self.chunks[metric] = Chunk(start=self.start, step=FINEST.step)
            self.chunks[metric].put(at, sample)
            if (effort := effort + len(sample)) >= SERIES_A_PIECE:
                effort = 0
                yield


class Recent:
    """A stretch that is closed never changes again, so another thread may read it."""

    def __init__(self) -> None:
        self.end = 0
        """When the newest slot ends."""
        self._stretches: deque[Stretch] = deque(maxlen=CLOSED_STRETCHES + 1)

    @property
    def start(self) -> float:
        return self._stretches[0].start if self._stretches else math.inf

    def put(self, at: int, samples: Mapping[str, Sample]) -> Work[None]:
        """Fills the slot that begins at `at`, which is not before the newest."""
        if not self._stretches or at >= self._stretches[-1].end:
            if self._stretches:
                yield from _share_columns(self._stretches[-1])
            self._stretches.append(Stretch(start=at))
        yield from self._stretches[-1].put(at, samples)
        self.end = at + FINEST.step

    def stretches(self) -> list[Stretch]:
        """Returns them, the oldest first. All but the last are closed."""
        return list(self._stretches)

    def chunks(self, metric: str, since: float) -> list[Chunk]:
        """Returns the metric's chunks that begin at `since` or later, the oldest first."""
        return [one.chunks[metric] for one in self._stretches if one.start >= since and metric in one.chunks]


def _share_columns(stretch: Stretch) -> Work[None]:
    """Lets equal columns be one. Most series of a node stand still, and then cost next to nothing."""
    seen: dict[bytes, Column] = {}
    effort = 0
    for chunk in stretch.chunks.values():
        for parts in chunk.series.values():
            for part, column in parts.items():
                parts[part] = seen.setdefault(column.tobytes(), column)
        if (effort := effort + len(chunk.series)) >= SERIES_A_PIECE:
            effort = 0
            yield
