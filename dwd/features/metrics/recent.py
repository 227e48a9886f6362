"""Samples this process's metrics, and keeps the newest samples in memory, so alerts need no disk reads."""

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
"""The number of completed ten-minute ranges kept in memory, in addition to the current range."""
SERIES_MAX = 10_000
SERIES_A_PIECE = 500

_NOTHING = {COUNT: 0.0}


class Sampler:
    """Samples all metrics. A counter's first value counts as an increase, so nothing since startup is lost."""

    def __init__(self, instruments: Callable[[], Iterable[metrics.Instrument]]) -> None:
        self.left_out = 0
        """The number of series omitted from the last sample because of SERIES_MAX."""
        self._instruments = instruments
        self._sums: dict[str, dict[metrics.Key, float]] = {}
        self._shapes: dict[str, dict[metrics.Key, metrics.Distribution]] = {}

    def sample_all(self) -> Work[dict[str, Sample]]:
        """Returns a sample of each metric.

        If there are more than SERIES_MAX series in total, series are dropped from the metrics that have the most.
        """
        samples, effort = {}, 0
        for instrument in self._instruments():
            if sample := self._sample(instrument):
                samples[instrument.name] = sample
            if (effort := effort + len(sample) + 1) >= SERIES_A_PIECE:
                effort = 0
                yield
        room, self.left_out = SERIES_MAX, 0
        if sum(map(len, samples.values())) <= room:
            return samples
        for done, name in enumerate(sorted(samples, key=lambda name: len(samples[name]))):
            share = room // (len(samples) - done)
            if len(samples[name]) > share:
                self.left_out += len(samples[name]) - share
                samples[name] = dict(list(samples[name].items())[:share])
            room -= len(samples[name])
        return samples

    def _sample(self, instrument: metrics.Instrument) -> Sample:
        if isinstance(instrument, metrics.Counter):
            return self._sample_counter(instrument)
        if isinstance(instrument, metrics.Histogram):
            return self._sample_histogram(instrument)
        return gauge_sample(instrument) if isinstance(instrument, metrics.Gauge) else {}

    def _sample_counter(self, counter: metrics.Counter) -> Sample:
        before = self._sums.get(counter.name, {})
        sums = self._sums[counter.name] = counter.values()
        sample = _create_empty_sample(sums)
        for key, value in () if sums == before else sums.items():
            if gained := value - before.get(key, 0):
                # A decrease means that the series was reset, as happens with per-bucket series.
                sample[_as_labels(key)] = {COUNT: gained if gained > 0 else value}
        return sample

    def _sample_histogram(self, histogram: metrics.Histogram) -> Sample:
        before = self._shapes.get(histogram.name, {})
        shapes = self._shapes[histogram.name] = histogram.snapshot_values(before)
        sample = _create_empty_sample(shapes)
        for key, shape in shapes.items():
            if (old := before.get(key)) is shape:
                continue
            counts, total, buckets = shape.counts, shape.total, bucket_parts(histogram.bounds)
            if old is not None and min(gains := [a - b for a, b in zip(counts, old.counts, strict=True)]) >= 0:
                counts, total = gains, total - old.total
            used = {part: count for part, count in zip(buckets, counts, strict=True) if count}
            sample[_as_labels(key)] = {COUNT: sum(counts), SUM: total, **used}
        return sample


def gauge_sample(gauge: metrics.Gauge) -> Sample:
    """Reads the gauge now. Call it on the event loop."""
    return {_as_labels(key): {MEAN: value} for value, key in gauge.readings() if math.isfinite(value)}


def _create_empty_sample(keys: Iterable[metrics.Key]) -> Sample:
    return cast("Sample", dict.fromkeys(keys, _NOTHING))


def _as_labels(key: metrics.Key) -> Labels:
    """Casts a key to labels. Instruments already return sorted keys with string values."""
    return cast("Labels", key)


@frozen
class Stretch:
    """The chunks of all metrics in one time range. It runs from its first sample to a ten-minute boundary."""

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
    """Holds the newest samples in memory, in ten-minute ranges (`Stretch`).

    A completed range never changes, so another thread may read it.
    """

    def __init__(self) -> None:
        self.end = 0
        """When the newest slot ends."""
        self._stretches: deque[Stretch] = deque(maxlen=CLOSED_STRETCHES + 1)
        self._last: dict[str, tuple[Sample, int]] = {}
        """Each metric's newest sample, and the number of its repeats not yet written to the chunk."""

    @property
    def start(self) -> float:
        return self._stretches[0].start if self._stretches else math.inf

    def put(self, at: int, samples: Mapping[str, Sample]) -> Work[None]:
        """Stores the samples in the time slot that begins at `at`. That slot must not be older than the newest slot."""
        if at != self.end or not self._stretches or at >= self._stretches[-1].end:
            yield from self.flush()
        if not self._stretches or at >= self._stretches[-1].end:
            if self._stretches:
                yield from _share_columns(self._stretches[-1])
            self._stretches.append(Stretch(start=at))
        changed = {}
        for metric in self._last.keys() - samples.keys():
            self._write_repeats(metric)
            del self._last[metric]
        for metric, sample in samples.items():
            last = self._last.get(metric)
            if last is not None and last[0] == sample:
                self._last[metric] = last[0], last[1] + 1
            else:
                self._write_repeats(metric)
                changed[metric], self._last[metric] = sample, (sample, 0)
        yield from self._stretches[-1].put(at, changed)
        self.end = at + FINEST.step

    def newest(self) -> dict[str, Sample]:
        """Returns the newest sample of each metric.

        An unchanged sample is the same object as before, so keeping many results costs little memory.
        """
        return {metric: sample for metric, (sample, _) in self._last.items()}

    def flush(self) -> Work[None]:
        """Completes the current chunks by writing the pending repeats of unchanged samples."""
        effort = 0
        for metric in list(self._last):
            self._write_repeats(metric)
            if (effort := effort + len(self._last.pop(metric)[0])) >= SERIES_A_PIECE:
                effort = 0
                yield

    def _write_repeats(self, metric: str) -> None:
        sample, repeats = self._last.get(metric) or ({}, 0)
        if repeats:
            self._stretches[-1].chunks[metric].repeat(sample, repeats)
            self._last[metric] = sample, 0

    def stretches(self) -> list[Stretch]:
        """Returns the ten-minute ranges that are in memory, oldest first.

        Only the last range still receives samples, and its chunks are incomplete until `flush` is called.
        """
        return list(self._stretches)

    def chunks(self, metric: str, since: float) -> list[Chunk]:
        """Returns the metric's chunks that begin at `since` or later, the oldest first."""
        self._write_repeats(metric)
        return [
            stretch.chunks[metric] for stretch in self._stretches if stretch.start >= since and metric in stretch.chunks
        ]


def _share_columns(stretch: Stretch) -> Work[None]:
    """Deduplicates equal columns. Most series are constant, and then use almost no memory."""
    seen: dict[bytes, Column] = {}
    effort = 0
    for chunk in stretch.chunks.values():
        for parts in chunk.series.values():
            for part, column in parts.items():
                parts[part] = seen.setdefault(column.tobytes(), column)
        if (effort := effort + len(chunk.series)) >= SERIES_A_PIECE:
            effort = 0
            yield
