"""Accumulates one node's SLO counts by minute, until they are sent to the control Raft group as one batch."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from dwd.base.frozen import frozen
from dwd.base.slo.meter import Count
from dwd.meta.core.control.slo_counters.commands import MINUTE, Dimension, TallyCause, TallyCell

CAUSES_SENT = 8
CAUSES_KEPT = 64
"""The most causes that are kept in memory for one series and minute.

A cause is a node, bucket or error code to which bad events are attributed. CAUSES_SENT limits how many causes are sent.
Both limits apply separately to each of the three kinds. The causes with the highest counts are kept.
"""


@frozen
class Sample:
    """The current state of an indicator that is measured in seconds rather than requests.

    The state is bad if `codes` is not empty. The codes give the reasons.
    """

    codes: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    buckets: tuple[str, ...] = ()
    late_seconds: int = 0
    """The number of earlier seconds that the sample also covers, because the state could not be known then."""


@dataclass(slots=True)
class _Cell:
    total: int = 0
    bad: int = 0
    seen: int = 0
    hit: int = 0
    causes: dict[Dimension, Counter[str]] = field(default_factory=dict)

    def add_causes(self, dimension: Dimension, names: Mapping[str, int]) -> None:
        known = self.causes.setdefault(dimension, Counter())
        known.update(names)
        if len(known) > CAUSES_KEPT:
            self.causes[dimension] = Counter(dict(known.most_common(CAUSES_KEPT // 2)))


class Batch:
    """One node's counts, by minute. Times are Unix seconds, and `excluded` marks a maintenance window."""

    def __init__(self) -> None:
        self._cells: dict[tuple[str, int, bool], _Cell] = {}
        self.telling = False
        """True if the batch has request counts or bad seconds. False if it has only seconds that met objectives."""

    def __len__(self) -> int:
        return len(self._cells)

    def add_count(self, count: Count, *, node: str, now: int, excluded: bool) -> None:
        cell = self._ensure_cell(count.series, now, excluded=excluded)
        cell.total += count.total
        cell.bad += count.bad
        if count.bad:
            cell.add_causes(Dimension.NODE, {node: count.bad})
            cell.add_causes(Dimension.BUCKET, count.buckets)
            cell.add_causes(Dimension.CODE, count.codes)
        self.telling = True

    def add_time(self, series: str, sample: Sample, seconds: Iterable[int], *, excluded: bool) -> None:
        """Records the sample for each of the given seconds."""
        for second in seconds:
            cell, bit = self._ensure_cell(series, second, excluded=excluded), 1 << second % MINUTE
            cell.seen |= bit
            if sample.codes and not cell.hit & bit:
                cell.hit |= bit
                cell.add_causes(Dimension.NODE, dict.fromkeys(sample.nodes, 1))
                cell.add_causes(Dimension.BUCKET, dict.fromkeys(sample.buckets, 1))
                cell.add_causes(Dimension.CODE, dict.fromkeys(sample.codes, 1))
                self.telling = True

    def misses_target(self, allowed: Mapping[str, float]) -> bool:
        """Returns whether any series has bad seconds, or more than its `allowed` share of bad requests."""
        return any(
            cell.hit or cell.bad > cell.total * allowed.get(series, 1.0) for (series, _, _), cell in self._cells.items()
        )

    def cells(self) -> tuple[TallyCell, ...]:
        return tuple(
            TallyCell(
                series=series,
                start=start,
                excluded=excluded,
                total=cell.total,
                bad=cell.bad,
                seen=cell.seen,
                hit=cell.hit,
                causes=tuple(
                    TallyCause(dimension=dimension, name=name, bad=bad)
                    for dimension, names in cell.causes.items()
                    for name, bad in names.most_common(CAUSES_SENT)
                ),
            )
            for (series, start, excluded), cell in self._cells.items()
        )

    def _ensure_cell(self, series: str, second: int, *, excluded: bool) -> _Cell:
        key = (series, second // MINUTE * MINUTE, excluded)
        if key not in self._cells:
            self._cells[key] = _Cell()
        return self._cells[key]
