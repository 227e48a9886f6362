"""The newest samples, in memory. Alerts are judged from them, whether or not the disk works."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field

from dwd.base.work import Work
from dwd.observability.history.columns import Block, Column, Sample
from dwd.observability.history.sampling import SERIES_A_PIECE
from dwd.observability.history.tiers import FINEST

CLOSED_STRETCHES = 3
"""So many are kept beside the open one: half an hour."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stretch:
    """The blocks of all metrics from `start` to `end`. It begins with its first sample, and ends on the tier's grid."""

    start: int
    blocks: dict[str, Block] = field(default_factory=dict)

    @property
    def end(self) -> int:
        return self.start - self.start % FINEST.stretch + FINEST.stretch

    def put(self, at: int, samples: Mapping[str, Sample]) -> Work[None]:
        effort = 0
        for metric, sample in samples.items():
            if metric not in self.blocks:
                self.blocks[metric] = Block(start=self.start, step=FINEST.step)
            self.blocks[metric].put(at, sample)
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

    def closed(self) -> list[Stretch]:
        return list(self._stretches)[:-1]

    def blocks(self, metric: str, since: float) -> list[Block]:
        """Returns the metric's blocks that begin at `since` or later, the oldest first."""
        return [one.blocks[metric] for one in self._stretches if one.start >= since and metric in one.blocks]


def _share_columns(stretch: Stretch) -> Work[None]:
    """Lets equal columns be one. Most series of a node stand still, and then cost next to nothing."""
    seen: dict[bytes, Column] = {}
    effort = 0
    for block in stretch.blocks.values():
        for parts in block.series.values():
            for part, column in parts.items():
                parts[part] = seen.setdefault(column.tobytes(), column)
        if (effort := effort + len(block.series)) >= SERIES_A_PIECE:
            effort = 0
            yield
