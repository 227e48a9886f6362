"""Counts requests against the objectives. It is on the path of every request, and reads no clock.

Invariant: its size depends on the objectives alone, however many buckets there are.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from dwd.base.slo.objectives import Objective, RequestClass, Unit
from dwd.base.units import MIB

NAMES_MAX = 32
"""So many buckets and error codes are told apart between two takings."""
NAME_CHARACTERS_MAX = 64

_SMALL, _LARGE = RequestClass.SMALL, RequestClass.LARGE


@dataclass(slots=True, kw_only=True)
class Count:
    """What was counted of one series. `buckets` and `codes` tell some of the bad apart."""

    series: str
    total: int = 0
    bad: int = 0
    buckets: dict[str, int] = field(default_factory=dict)
    codes: dict[str, int] = field(default_factory=dict)

    def miss(self, bucket: str, code: str) -> None:
        self.bad += 1
        _name(self.buckets, bucket, 1)
        _name(self.codes, code, 1)

    def add(self, other: Count) -> None:
        self.total += other.total
        self.bad += other.bad
        for mine, theirs in ((self.buckets, other.buckets), (self.codes, other.codes)):
            for name, bad in theirs.items():
                _name(mine, name, bad)


_Lanes = Mapping[RequestClass | None, tuple[tuple[Count, float], ...]]
"""The counts that a bucket's requests go into, with their bounds: by class, and under None for availability."""


class SloMeter:
    """One for each process. It counts nothing before it is told the objectives."""

    def __init__(self) -> None:
        self.objectives: tuple[Objective, ...] = ()
        self._counts: dict[str, Count] = {}
        self._others = self._lanes_of("")
        self._by_bucket: dict[str, _Lanes] = {}

    def follow(self, objectives: tuple[Objective, ...]) -> None:
        """Counts against these from now on. The counts of those that stay are kept."""
        if objectives == self.objectives:
            return
        self.objectives = objectives
        own = [one for one in objectives if one.unit is Unit.REQUESTS]
        self._counts = {one.series: self._counts.get(one.series) or Count(series=one.series) for one in own}
        self._others = self._lanes_of("")
        self._by_bucket = {one.bucket: self._lanes_of(one.bucket) for one in own if one.bucket}

    def failed(self, bucket: str, code: str) -> None:
        """Counts a valid request that the cluster did not carry out."""
        for count, _ in self._by_bucket.get(bucket, self._others)[None]:
            count.total += 1
            count.miss(bucket, code)

    def served(self, bucket: str, operation: str, kind: RequestClass | None, size: int, seconds: float) -> None:
        """Counts a valid request that got its answer. SMALL becomes LARGE by `size`; None is not timed."""
        lanes = self._by_bucket.get(bucket, self._others)
        for count, _ in lanes[None]:
            count.total += 1
        if kind is None:
            return
        if size > MIB and kind is _SMALL:
            kind, seconds = _LARGE, seconds * MIB / size
        for count, bound in lanes[kind]:
            count.total += 1
            if seconds > bound:
                count.miss(bucket, operation)

    def has_counts(self) -> bool:
        return any(count.total for count in self._counts.values())

    def take(self) -> list[Count]:
        """Returns what was counted since the last call."""
        taken = []
        for one in self._counts.values():
            if one.total:
                taken.append(
                    Count(series=one.series, total=one.total, bad=one.bad, buckets=one.buckets, codes=one.codes)
                )
                one.total, one.bad, one.buckets, one.codes = 0, 0, {}, {}
        return taken

    def absorb(self, counts: Iterable[Count]) -> None:
        """Adds what the meter of another process has counted."""
        for count in counts:
            if count.series in self._counts:
                self._counts[count.series].add(count)

    def _lanes_of(self, bucket: str) -> _Lanes:
        own = [one for one in self.objectives if one.unit is Unit.REQUESTS and one.bucket in {"", bucket}]
        return {
            kind: tuple((self._counts[one.series], one.bound_seconds) for one in own if one.request_class is kind)
            for kind in (None, *RequestClass)
        }


def _name(names: dict[str, int], name: str, bad: int) -> None:
    """A request can fail before its bucket's name was checked, so a name may be anything."""
    if name in names:
        names[name] += bad
    elif len(names) < NAMES_MAX and 0 < len(name) <= NAME_CHARACTERS_MAX and name.isascii() and name.isprintable():
        names[name] = bad
