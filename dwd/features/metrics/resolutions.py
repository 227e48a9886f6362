"""Defines the resolutions of the metrics history, and downsamples finer ones into coarser ones.

Each resolution divides time into fixed ranges, called stretches. A chunk holds one metric's values for one stretch.
When a coarse stretch ends, its chunks are built from the finer chunks on disk. Coarse data is not accumulated in
memory, because a crash would lose it there.
"""

import math
import operator
from array import array
from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS
from dwd.features.metrics.columns import (
    COUNT,
    ENDED,
    GAP,
    MAX,
    MEAN,
    MIN,
    SUM,
    Chunk,
    Column,
    Parts,
    empty_column,
    last_value,
    without_gaps,
)


@frozen
class Resolution:
    """One resolution of the metrics history.

    `step` is the time per stored value, `stretch` is the time per chunk, and `kept` is the retention, all in seconds.
    `share` is the fraction of the history file that this resolution may use when space is short.
    """

    step: int
    stretch: int
    kept: int
    share: float


RESOLUTIONS = (
    Resolution(step=10, stretch=600, kept=3 * HOUR_SECONDS, share=0.15),
    Resolution(step=60, stretch=2 * HOUR_SECONDS, kept=15 * DAY_SECONDS, share=0.55),
    Resolution(step=HOUR_SECONDS, stretch=2 * DAY_SECONDS, kept=400 * DAY_SECONDS, share=0.30),
)
FINEST = RESOLUTIONS[0]

for _finer, _coarser in pairwise(RESOLUTIONS):
    if _coarser.stretch % _finer.stretch or _finer.stretch % _coarser.step or _coarser.stretch > _finer.kept:
        raise InvariantViolation(
            "each resolution's intervals must consist of whole finer intervals that are still retained"
        )


def resolution_for(step_seconds: float) -> Resolution:
    """Returns the coarsest resolution whose slots are at most `step_seconds` long, or else the finest resolution."""
    return next((resolution for resolution in reversed(RESOLUTIONS) if resolution.step <= step_seconds), FINEST)


def downsample(chunks: Iterable[Chunk], resolution: Resolution, start: int) -> Chunk:
    """Combines finer chunks into one chunk of `resolution` that begins at `start`.

    Increases are summed. Gauges keep their minimum, mean and maximum.
    """
    coarse = Chunk(start=start, step=resolution.step, slots=resolution.stretch // resolution.step)
    for chunk in chunks:
        slices = _map_slots(chunk, coarse)
        for labels, parts in chunk.series.items():
            into = coarse.series.setdefault(labels, {})
            for part, column, reduce, fold in _list_reductions(parts):
                _reduce_into_slots(into.setdefault(part, empty_column(coarse.slots)), column, slices, reduce, fold)
            if MEAN in parts:
                _mark_series_ends(into.setdefault(ENDED, empty_column(coarse.slots)), parts, slices)
    for parts in coarse.series.values():
        _convert_sums_to_means(parts)
    return coarse


_Reduce = Callable[[Sequence[float]], float]
_Fold = Callable[[float, float], float]


def _map_slots(fine: Chunk, coarse: Chunk) -> list[tuple[int, slice]]:
    """Returns each coarse slot that the fine chunk touches, with the fine slots in it."""
    factor, offset = coarse.step // fine.step, (fine.start - coarse.start) // fine.step
    touched = range(offset // factor, min(coarse.slots, -(-(offset + fine.slots) // factor)))
    return [(slot, slice(max(0, slot * factor - offset), (slot + 1) * factor - offset)) for slot in touched]


def _list_reductions(parts: Parts) -> list[tuple[str, Column, _Reduce, _Fold]]:
    if MEAN not in parts:
        return [(part, column, sum, operator.add) for part, column in parts.items()]
    means = parts[MEAN]
    return [
        (MEAN, means, sum, operator.add),
        (COUNT, means, len, operator.add),
        (MIN, parts.get(MIN, means), min, min),
        (MAX, parts.get(MAX, means), max, max),
    ]


def _reduce_into_slots(
    into: Column, column: Column, slices: list[tuple[int, slice]], reduce: _Reduce, fold: _Fold
) -> None:
    for slot, inside in slices:
        if values := without_gaps(column[inside]):
            into[slot] = reduce(values) if math.isnan(into[slot]) else fold(into[slot], reduce(values))


def _mark_series_ends(into: Column, parts: Parts, slices: list[tuple[int, slice]]) -> None:
    for slot, inside in slices:
        if not math.isnan(last_value(parts, inside.stop - 1)):
            into[slot] = GAP
        elif without_gaps(parts[MEAN][inside]):
            into[slot] = 1


def _convert_sums_to_means(parts: Parts) -> None:
    """Turns the sums of a downsampled gauge into means.

    Means and histogram sums are rounded to about seven digits, which halves their size on disk. The means stay exact if
    each minimum equals its maximum.
    """
    if SUM in parts:
        parts[SUM] = _round_to_float32(parts[SUM])
    if MEAN not in parts:
        return
    if not without_gaps(parts[ENDED]):
        del parts[ENDED]
    counts = parts.pop(COUNT)
    if parts[MIN].tobytes() == parts[MAX].tobytes():
        parts[MEAN] = parts.pop(MIN)
        del parts[MAX]
    else:
        means = _round_to_float32(array("d", map(operator.truediv, parts[MEAN], counts, strict=True)))
        parts[MEAN] = array("d", map(min, map(max, means, parts[MIN], strict=True), parts[MAX], strict=True))


def _round_to_float32(column: Column) -> Column:
    return array("d", array("f", column))
