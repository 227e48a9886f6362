"""Represents time series as columns of numbers, with one number for each time slot.

A series has several named columns, called parts:

| metric | parts | value for one slot |
| --- | --- | --- |
| gauge | `mean`, `min`, `max` | the values seen in the slot; `min` and `max` are omitted if they equal `mean` |
| counter | `count` | the increase during the slot, not the total, so a restart loses nothing |
| histogram | `count`, `sum`, and one for each bucket that was used | each part's increase during the slot |

NaN marks a slot in which nothing was recorded. If a gauge disappears, its downsampled series gets the extra part
`ended`. That part is 1 for each slot at whose end the gauge was absent.
"""

import math
from array import array
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import pairwise

from dwd.runtime.observability.query import Labels

GAP = math.nan
MEAN, MIN, MAX, COUNT, SUM = "mean", "min", "max", "count", "sum"
ENDED = "ended"
_BUCKET = ".."

type Column = "array[float]"
Parts = dict[str, Column]
Sample = dict[Labels, dict[str, float]]
"""One metric's values in one time slot. It maps each series's labels to its parts, such as `count` and `sum`."""


@dataclass(slots=True, kw_only=True)
class Chunk:
    """The series of one metric over a stretch of time. Slot i begins at `start + i * step`, in seconds since 1970.

    A column may be shorter than the chunk: the slots that it lacks are gaps.
    """

    start: int
    step: int
    slots: int = 0
    series: dict[Labels, Parts] = field(default_factory=dict)

    @property
    def end(self) -> int:
        return self.start + self.slots * self.step

    def put(self, at: int, sample: Sample) -> None:
        """Stores a sample in the slot that contains the second `at`.

        An increase is added to the slot's value. A gauge's value replaces the slot's value.
        """
        slot = (at - self.start) // self.step
        self.slots = max(self.slots, slot + 1)
        for labels, values in sample.items():
            parts = self.series.setdefault(labels, {})
            for part, value in values.items():
                column = parts.get(part)
                if column is None:
                    column = parts[part] = empty_column(0)
                if len(column) <= slot:
                    if len(column) < slot:
                        column.extend(empty_column(slot - len(column)))
                    column.append(value)
                elif part == MEAN or math.isnan(column[slot]):
                    column[slot] = value
                else:
                    column[slot] += value

    def repeat(self, sample: Sample, times: int) -> None:
        """Fills `times` more slots with `sample`, which must be the sample in the last slot."""
        self.slots += times
        for labels, values in sample.items():
            for part, value in values.items():
                self.series[labels][part].extend((value,) * times)


def empty_column(slots: int) -> Column:
    return array("d", (GAP,)) * slots


def without_gaps(values: Sequence[float]) -> Sequence[float]:
    """Returns the values that are not gaps."""
    return [value for value in values if not math.isnan(value)] if math.isnan(sum(values)) else values


def last_value(parts: Parts, slot: int) -> float:
    """Returns a gauge's value in a time slot, or GAP if the series no longer existed at the end of that slot."""
    if slot >= len(parts[MEAN]) or (ENDED in parts and without_gaps(parts[ENDED][slot : slot + 1])):
        return GAP
    return parts[MEAN][slot]


@lru_cache(maxsize=64)
def bucket_parts(bounds: tuple[float, ...]) -> tuple[str, ...]:
    """Returns the column name of each histogram bucket.

    A name contains the lower and the upper bound, so that histograms with different bounds can still be merged.
    """
    return tuple(f"{float(low)!r}{_BUCKET}{float(high)!r}" for low, high in pairwise((0, *bounds, math.inf)))


def is_bucket(part: str) -> bool:
    return _BUCKET in part


def bucket_bounds(part: str) -> tuple[float, float]:
    low, _, high = part.partition(_BUCKET)
    return float(low), float(high)
