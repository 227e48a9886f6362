"""Evaluates a query on the metrics history.

Each node reduces its own stored series to a partial answer, and the querying node merges these answers. A partial
answer holds values that can be merged exactly: sums and counts for means, and histogram buckets for quantiles.

Source: quantiles are interpolated inside their bucket as Prometheus's `histogram_quantile` does it.
"""

import math
import operator
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from dwd.base.errors import InvalidArgument
from dwd.base.work import Work
from dwd.features.metrics.columns import (
    COUNT,
    GAP,
    MAX,
    MEAN,
    MIN,
    SUM,
    Chunk,
    Column,
    Parts,
    bucket_bounds,
    empty_column,
    is_bucket,
    last_value,
    without_gaps,
)
from dwd.runtime.observability.query import NODE, Combine, Labels, Query, Read, Series

VALUES_MAX = 250_000
"""The most numbers that one node's partial answers may hold: 2 MB."""
VALUES_A_PIECE = 2_000
"""The number of values processed before yielding to the event loop."""

Partial = dict[Labels, Parts]
"""One node's result for a query, before it is merged with the results of the other nodes.

It maps the labels of each group of series to columns, which hold one number for each point in time.
"""
Fold = Callable[[float, float], float]
_Range = tuple[int, int, int, float, float]
"""Describes which time slots of a chunk overlap the window of one result point.

The fields are the point's index, the first slot, the slot after the last, and the fractions of the first and last slots
that lie outside the window.
"""


@dataclass(slots=True)
class Held:
    """Counts the values in memory across all evaluations of one call, to enforce a shared limit."""

    values: int = 0


@dataclass(slots=True, kw_only=True)
class Evaluation:
    """Reduces one node's chunks (a metric's values over a time range) to a partial answer.

    Pass the chunks in order, oldest first. `windows` has the start and end, in Unix seconds, of each point of the
    result. If a time slot lies partly inside a window, its counter increase is counted in proportion to the overlap.
    """

    query: Query
    node: str
    windows: Sequence[tuple[float, float]]
    held: Held = field(default_factory=Held)
    newest: float = math.inf
    """When the node's newest sample ends."""
    _read: dict[Labels, Parts] = field(default_factory=dict)
    _effort: int = 0

    def add_chunk(self, chunk: Chunk, until: float = math.inf) -> Work[None]:
        """Adds the chunk's values up to the time `until` to the result.

        Raises InvalidArgument if the result grows too large.
        """
        ranges = list(self._find_slot_ranges(chunk, min(until, chunk.end)))
        if not ranges:
            return
        ends = (
            list(self._find_window_end_slots(chunk, min(until, chunk.end), ranges))
            if self._is_sum_across_nodes()
            else None
        )
        for labels, parts in list(chunk.series.items()):
            if labels in self._read or self._matches(labels):
                if ends is None:
                    self._accumulate_series(labels, parts, ranges, chunk.step)
                elif MEAN in parts:
                    self._read_window_ends(labels, parts, ends)
            if self._count_work_and_check_yield(len(ranges) * len(parts)):
                yield

    def build_partial(self) -> Work[Partial]:
        """Aggregates the series read so far by the query's `by` labels, and returns this node's partial answer."""
        groups, names = Partial(), sorted(set(self.query.by))
        for labels, parts in self._read.items():
            named = {**dict(labels), NODE: self.node}
            group = tuple((name, named[name]) for name in names if named.get(name))
            _merge_parts(groups.setdefault(group, {}), self._compute_contribution(parts), self.query)
            if self._count_work_and_check_yield(len(self.windows) * len(parts)):
                yield
        return groups

    def _count_work_and_check_yield(self, values: int) -> bool:
        self._effort += values + 4
        if self._effort < VALUES_A_PIECE:
            return False
        self._effort = 0
        return True

    def _matches(self, labels: Labels) -> bool:
        named = {**dict(labels), NODE: self.node}
        return all(matcher.matches(named.get(matcher.label, "")) for matcher in self.query.where)

    def _find_slot_ranges(self, chunk: Chunk, until: float) -> Iterator[_Range]:
        for point, (begin, end) in enumerate(self.windows):
            if end > chunk.start and begin < until:
                first, last = max(0, begin - chunk.start) / chunk.step, (min(end, until) - chunk.start) / chunk.step
                low, high = math.floor(first), math.ceil(last)
                yield point, low, high, first - low, high - last

    def _is_sum_across_nodes(self) -> bool:
        """Returns whether the query sums gauge values across nodes.

        Such a sum must read all series at the same moment. Otherwise a quantity that moved from one node to another
        within the window would be counted on both nodes.
        """
        return self.query.read is Read.VALUE and self.query.combine is Combine.SUM and NODE not in self.query.by

    def _find_window_end_slots(self, chunk: Chunk, until: float, ranges: list[_Range]) -> Iterator[tuple[int, int]]:
        """Yields the index of each result point whose window ends in this chunk, with the slot in which it ends."""
        for point, *_ in ranges:
            begin, end = self.windows[point]
            moment = min(end, self.newest) if begin < self.newest else end
            if chunk.start < moment <= until:
                yield point, math.ceil((moment - chunk.start) / chunk.step) - 1

    def _read_window_ends(self, labels: Labels, parts: Parts, ends: list[tuple[int, int]]) -> None:
        into = self._ensure_column(labels, MEAN)
        for point, slot in ends:
            if not math.isnan(value := last_value(parts, slot)):
                into[point] = value

    def _accumulate_series(self, labels: Labels, parts: Parts, ranges: list[_Range], step: int) -> None:
        read = self.query.read
        if MEAN not in parts:
            for part, column in parts.items():
                if _is_wanted(read, part, parts):
                    _add_increases(self._ensure_column(labels, part), column, ranges)
        elif read is Read.VALUE:
            _fold_windows(
                self._ensure_column(labels, MEAN), parts[MEAN], ranges, operator.itemgetter(-1), lambda _, later: later
            )
        elif read is Read.MIN:
            _fold_windows(self._ensure_column(labels, MEAN), parts.get(MIN, parts[MEAN]), ranges, min, min)
        elif read is Read.MAX:
            _fold_windows(self._ensure_column(labels, MEAN), parts.get(MAX, parts[MEAN]), ranges, max, max)
        elif read is Read.MEAN:
            # Slots weigh by their length, for a window may span resolutions.
            _fold_windows(
                self._ensure_column(labels, MEAN), parts[MEAN], ranges, lambda values: step * sum(values), operator.add
            )
            _fold_windows(
                self._ensure_column(labels, COUNT), parts[MEAN], ranges, lambda values: step * len(values), operator.add
            )

    def _ensure_column(self, labels: Labels, part: str) -> Column:
        parts = self._read.setdefault(labels, {})
        if part not in parts:
            self.held.values += len(self.windows)
            if self.held.values > 4 * VALUES_MAX:
                raise result_too_large_error(self.query)
            parts[part] = empty_column(len(self.windows))
        return parts[part]

    def _compute_contribution(self, parts: Parts) -> Parts:
        """Returns what one series adds to its group."""
        read = self.query.read
        if read is Read.QUANTILE or SUM in parts:
            return parts
        if read is Read.RATE:
            values = array("d", map(_divide, parts[COUNT], (end - begin for begin, end in self.windows), strict=True))
        elif read is Read.MEAN:
            values = array("d", map(_divide, parts[MEAN], parts[COUNT], strict=True))
        else:
            values = parts[COUNT if read is Read.INCREASE else MEAN]
        if self.query.combine is Combine.MEAN:
            return {SUM: values, COUNT: array("d", (GAP if math.isnan(value) else 1 for value in values))}
        return {MEAN: values}


def merge(query: Query, partials: Iterable[Partial]) -> Work[tuple[Series, ...]]:
    """Merges the nodes' partial answers into the query's result series."""
    groups, merged, effort = Partial(), [], 0
    for partial in partials:
        for group, parts in partial.items():
            _merge_parts(groups.setdefault(group, {}), parts, query)
            if (effort := effort + sum(map(len, parts.values())) + 4) >= VALUES_A_PIECE:
                effort = 0
                yield
    for group in sorted(groups):
        series = _build_series(query, group, groups[group])
        if any(value is not None for value in series.values):
            merged.append(series)
        if (effort := effort + len(series.values) * len(groups[group]) + 4) >= VALUES_A_PIECE:
            effort = 0
            yield
    return tuple(merged)


def count_values(partial: Partial) -> int:
    """Counts the numbers in a partial answer."""
    return sum(len(column) for parts in partial.values() for column in parts.values())


def result_too_large_error(query: Query) -> InvalidArgument:
    return InvalidArgument(
        "metrics.too_large",
        f"the result for {query.metric} would be too large",
        hint="use a longer step, group by fewer labels, or filter the series",
    )


def _is_wanted(read: Read, part: str, parts: Parts) -> bool:
    """Returns whether the read function needs the column named `part` of a counter or histogram."""
    if read is Read.QUANTILE:
        return is_bucket(part)
    if read is Read.MEAN:
        return SUM in parts and part in {SUM, COUNT}
    return read in {Read.RATE, Read.INCREASE} and part == COUNT


def _fold_windows(
    into: Column, column: Column, ranges: list[_Range], reduce: Callable[[Sequence[float]], float], fold: Fold
) -> None:
    for point, low, high, _, _ in ranges:
        if values := without_gaps(column[low:high]):
            value, before = reduce(values), into[point]
            into[point] = value if math.isnan(before) else fold(before, value)


def _add_increases(into: Column, column: Column, ranges: list[_Range]) -> None:
    for point, low, high, first_outside, last_outside in ranges:
        if values := without_gaps(column[low:high]):
            gained = sum(values)
            if first_outside or last_outside:
                gained -= first_outside * sum(without_gaps(column[low : low + 1]))
                gained -= last_outside * sum(without_gaps(column[high - 1 : high]))
            into[point] = gained if math.isnan(into[point]) else into[point] + gained


def _merge_parts(into: Parts, more: Parts, query: Query) -> None:
    extremes: dict[Combine, Fold] = {Combine.MAX: max, Combine.MIN: min}
    for part, column in more.items():
        if part not in into:
            into[part] = column
            continue
        fold = extremes.get(query.combine, operator.add) if part == MEAN else operator.add
        pairs = zip(into[part], column, strict=True)
        into[part] = array("d", [b if math.isnan(a) else a if math.isnan(b) else fold(a, b) for a, b in pairs])


def _build_series(query: Query, group: Labels, parts: Parts) -> Series:
    values: Iterable[float]
    if query.read is Read.QUANTILE:
        names = sorted(parts, key=lambda part: bucket_bounds(part)[::-1])
        bounds, columns = [bucket_bounds(name) for name in names], [parts[name] for name in names]
        values = (_estimate_quantile(query.quantile, bounds, counts) for counts in zip(*columns, strict=True))
    else:
        values = parts[MEAN] if MEAN in parts else map(_divide, parts[SUM], parts[COUNT], strict=True)
    return Series(labels=dict(group), values=tuple(value if math.isfinite(value) else None for value in values))


def _estimate_quantile(quantile: float, bounds: Sequence[tuple[float, float]], counts: Sequence[float]) -> float:
    rank, below = quantile * sum(without_gaps(counts)), 0.0
    for (low, high), count in zip(bounds, counts, strict=True):
        if count > 0:
            if below + count >= rank:
                return low if math.isinf(high) else low + (high - low) * (rank - below) / count
            below += count
    return GAP


def _divide(numerator: float, denominator: float) -> float:
    return numerator / denominator if denominator else GAP
