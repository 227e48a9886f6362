"""Answers a query: each node reduces its own blocks to a partial answer, and whoever asked merges those.

A partial answer holds what can be merged without error: sums and counts for means, buckets for quantiles.

Source: quantiles are interpolated inside their bucket as Prometheus's `histogram_quantile` does it.
"""

from __future__ import annotations

import math
import operator
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from dwd.base.errors import InvalidArgument
from dwd.observability.history.columns import (
    COUNT,
    GAP,
    MAX,
    MEAN,
    MIN,
    SUM,
    Block,
    Column,
    Parts,
    bucket_bounds,
    gaps,
    is_bucket,
    known,
)
from dwd.observability.history.query import NODE, Combine, Labels, Query, Read, Series

VALUES_MAX = 250_000
"""The most numbers that one answer may hold: 2 MB."""

Partial = dict[Labels, Parts]
"""For each group, columns with one number for each point of the span."""
Fold = Callable[[float, float], float]
_Range = tuple[int, int, int]
"""A point, and the first and the one after the last of the slots in its window."""


@dataclass(slots=True, kw_only=True)
class Evaluation:
    """Reduces the blocks of one node, which are given one after the other, the oldest first.

    Each window is a pair of seconds since 1970. A slot belongs to a window when its middle lies in it.
    """

    query: Query
    node: str
    windows: Sequence[tuple[float, float]]
    _read: dict[Labels, Parts] = field(default_factory=dict)
    _values: int = 0

    def take(self, block: Block, since: float = 0, until: float = math.inf) -> None:
        """Reads the slots of the block between two times. Raises InvalidArgument when the answer grows too large."""
        ranges = list(self._ranges(block, since, until))
        if not ranges:
            return
        for labels, parts in block.series.items():
            if labels in self._read or self._matches(labels):
                self._take_series(labels, parts, ranges)

    def partial(self) -> Partial:
        """Combines the series that were read into their groups."""
        query, groups = self.query, Partial()
        for labels, parts in self._read.items():
            named = {NODE: self.node, **dict(labels)}
            group = tuple((name, named[name]) for name in sorted(set(query.by)) if named.get(name))
            _merge_parts(groups.setdefault(group, {}), self._contribution(parts), query)
        return groups

    def _matches(self, labels: Labels) -> bool:
        named = {NODE: self.node, **dict(labels)}
        return all(matcher.holds(named.get(matcher.label, "")) for matcher in self.query.where)

    def _ranges(self, block: Block, since: float, until: float) -> Iterator[_Range]:
        first_middle, step = block.start + block.step / 2, block.step
        since, until = max(since, block.start), min(until, block.end)
        for point, (begin, end) in enumerate(self.windows):
            if end > since and begin < until:
                low = math.floor((max(begin, since) - first_middle) / step) + 1
                high = math.floor((min(end, until) - first_middle) / step) + 1
                if low < high:
                    yield point, low, high

    def _take_series(self, labels: Labels, parts: Parts, ranges: list[_Range]) -> None:
        read = self.query.read
        if MEAN in parts:
            if read is Read.VALUE:
                self._fold(labels, MEAN, parts[MEAN], ranges, operator.itemgetter(-1), lambda _, later: later)
            elif read is Read.MIN:
                self._fold(labels, MEAN, parts.get(MIN, parts[MEAN]), ranges, min, min)
            elif read is Read.MAX:
                self._fold(labels, MEAN, parts.get(MAX, parts[MEAN]), ranges, max, max)
            elif read is Read.MEAN:
                self._fold(labels, MEAN, parts[MEAN], ranges, sum, operator.add)
                self._fold(labels, COUNT, parts[MEAN], ranges, len, operator.add)
            return
        for part, column in parts.items():
            if _is_wanted(read, part, parts):
                self._fold(labels, part, column, ranges, sum, operator.add)

    def _fold(
        self,
        labels: Labels,
        part: str,
        column: Column,
        ranges: list[_Range],
        reduce: Callable[[Sequence[float]], float],
        fold: Fold,
    ) -> None:
        parts = self._read.setdefault(labels, {})
        if part not in parts:
            self._values += len(self.windows)
            if self._values > 4 * VALUES_MAX:
                raise too_large(self.query)
            parts[part] = gaps(len(self.windows))
        into = parts[part]
        for point, low, high in ranges:
            if values := known(column[low:high]):
                value, before = reduce(values), into[point]
                into[point] = value if math.isnan(before) else fold(before, value)

    def _contribution(self, parts: Parts) -> Parts:
        """Returns what one series adds to its group."""
        read = self.query.read
        if read is Read.QUANTILE or SUM in parts:
            return parts
        if read is Read.RATE:
            values = array("d", map(_ratio, parts[COUNT], (end - begin for begin, end in self.windows)))
        elif read is Read.MEAN:
            values = array("d", map(_ratio, parts[MEAN], parts[COUNT]))
        else:
            values = parts[COUNT if read is Read.INCREASE else MEAN]
        if self.query.combine is Combine.MEAN:
            return {SUM: values, COUNT: array("d", (GAP if math.isnan(value) else 1 for value in values))}
        return {MEAN: values}


def merge(query: Query, partials: Iterable[Partial]) -> tuple[Series, ...]:
    """Makes the answer from the partial answers of the nodes."""
    groups = Partial()
    for partial in partials:
        for group, parts in partial.items():
            _merge_parts(groups.setdefault(group, {}), parts, query)
    found = (_series(query, group, groups[group]) for group in sorted(groups))
    return tuple(series for series in found if any(value is not None for value in series.values))


def size(partial: Partial) -> int:
    """Counts the numbers in a partial answer."""
    return sum(len(column) for parts in partial.values() for column in parts.values())


def too_large(query: Query) -> InvalidArgument:
    return InvalidArgument(
        "metrics.too_large",
        f"the answer about {query.metric} would be too large",
        hint="choose a longer step, fewer labels to group by, or only some series",
    )


def _is_wanted(read: Read, part: str, parts: Parts) -> bool:
    """Whether a part of a counter or a histogram is needed."""
    if read is Read.QUANTILE:
        return is_bucket(part)
    if read is Read.MEAN:
        return SUM in parts and part in {SUM, COUNT}
    return read in {Read.RATE, Read.INCREASE} and part == COUNT


def _merge_parts(into: Parts, more: Parts, query: Query) -> None:
    extremes: dict[Combine, Fold] = {Combine.MAX: max, Combine.MIN: min}
    for part, column in more.items():
        if part not in into:
            into[part] = column
            continue
        fold = extremes.get(query.combine, operator.add) if part == MEAN else operator.add
        pairs = zip(into[part], column, strict=True)
        into[part] = array("d", [b if math.isnan(a) else a if math.isnan(b) else fold(a, b) for a, b in pairs])


def _series(query: Query, group: Labels, parts: Parts) -> Series:
    values: Iterable[float]
    if query.read is Read.QUANTILE:
        names = sorted(parts, key=lambda part: bucket_bounds(part)[::-1])
        bounds, columns = [bucket_bounds(name) for name in names], [parts[name] for name in names]
        values = (_quantile(query.quantile, bounds, counts) for counts in zip(*columns, strict=True))
    else:
        values = parts[MEAN] if MEAN in parts else map(_ratio, parts[SUM], parts[COUNT])
    return Series(labels=dict(group), values=tuple(value if math.isfinite(value) else None for value in values))


def _quantile(quantile: float, bounds: Sequence[tuple[float, float]], counts: Sequence[float]) -> float:
    rank, below = quantile * sum(known(counts)), 0.0
    for (low, high), count in zip(bounds, counts, strict=True):
        if count > 0:
            if below + count >= rank:
                return low if math.isinf(high) else low + (high - low) * (rank - below) / count
            below += count
    return GAP


def _ratio(above: float, below: float) -> float:
    return above / below if below else GAP
