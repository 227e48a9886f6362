"""The newest samples, in memory. Alerts are judged from them, whether or not the disk works."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.features.metrics.columns import Chunk, Column, Sample
from dwd.features.metrics.resolutions import FINEST
from dwd.features.metrics.sampling import SERIES_A_PIECE

CLOSED_STRETCHES = 3
"""So many are kept beside the open one: half an hour."""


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
