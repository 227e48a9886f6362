"""Counts requests against the service level objectives.

The meter runs for every request, so it must be cheap. It never reads a clock: the caller passes in each duration.
Invariant: the meter's memory use depends only on the objectives, and does not grow with the number of buckets.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from dwd.base.slo.objectives import Objective, RequestClass, Unit
from dwd.base.units import MIB

NAMES_MAX = 32
"""The maximum number of distinct buckets, and of error codes, tracked between two calls to `take`."""
NAME_CHARACTERS_MAX = 64

_SMALL, _LARGE = RequestClass.SMALL, RequestClass.LARGE


@dataclass(slots=True, kw_only=True)
class Count:
    """The request counts of one objective.

    `buckets` and `codes` count the bad requests by bucket and by error code. For a latency objective, `codes` holds
    operation names instead. Each mapping tracks at most NAMES_MAX names.
    """

    series: str
    total: int = 0
    bad: int = 0
    buckets: dict[str, int] = field(default_factory=dict)
    codes: dict[str, int] = field(default_factory=dict)

    def record_bad(self, bucket: str, code: str) -> None:
        self.bad += 1
        _count_by_name(self.buckets, bucket, 1)
        _count_by_name(self.codes, code, 1)

    def add(self, other: Count) -> None:
        self.total += other.total
        self.bad += other.bad
        for target, source in ((self.buckets, other.buckets), (self.codes, other.codes)):
            for name, bad in source.items():
                _count_by_name(target, name, bad)


_CountersByClass = Mapping[RequestClass | None, tuple[tuple[Count, float], ...]]
"""A bucket's counters and their latency bounds, by request class. The key None holds the availability counters."""


class SloMeter:
    """The request counters of one process. It counts nothing until `set_objectives` sets the objectives."""

    def __init__(self) -> None:
        self.objectives: tuple[Objective, ...] = ()
        self._counts: dict[str, Count] = {}
        self._others = self._select_counters("")
        self._by_bucket: dict[str, _CountersByClass] = {}

    def set_objectives(self, objectives: tuple[Objective, ...]) -> None:
        """Sets the objectives to count against. An objective keeps its counts if its `series` key is unchanged."""
        if objectives == self.objectives:
            return
        self.objectives = objectives
        request_slos = [slo for slo in objectives if slo.unit is Unit.REQUESTS]
        self._counts = {slo.series: self._counts.get(slo.series) or Count(series=slo.series) for slo in request_slos}
        self._others = self._select_counters("")
        self._by_bucket = {slo.bucket: self._select_counters(slo.bucket) for slo in request_slos if slo.bucket}

    def failed(self, bucket: str, code: str) -> None:
        """Counts a valid request that the cluster did not carry out."""
        for count, _ in self._by_bucket.get(bucket, self._others)[None]:
            count.total += 1
            count.record_bad(bucket, code)

    def record_success(self, bucket: str, operation: str, kind: RequestClass | None, size: int, seconds: float) -> None:
        """Counts a successful request for the availability and latency objectives.

        A SMALL request of more than 1 MiB is counted as LARGE. If `kind` is None, only availability is counted.
        """
        counters = self._by_bucket.get(bucket, self._others)
        for count, _ in counters[None]:
            count.total += 1
        if kind is None:
            return
        if size > MIB and kind is _SMALL:
            kind, seconds = _LARGE, seconds * MIB / size
        for count, bound in counters[kind]:
            count.total += 1
            if seconds > bound:
                count.record_bad(bucket, operation)

    def has_counts(self) -> bool:
        return any(count.total for count in self._counts.values())

    def take(self) -> list[Count]:
        """Returns the counts since the last call, and resets the counters."""
        counts = []
        for count in self._counts.values():
            if count.total:
                counts.append(
                    Count(
                        series=count.series, total=count.total, bad=count.bad, buckets=count.buckets, codes=count.codes
                    )
                )
                count.total, count.bad, count.buckets, count.codes = 0, 0, {}, {}
        return counts

    def merge_counts(self, counts: Iterable[Count]) -> None:
        """Adds what the meter of another process has counted."""
        for count in counts:
            if count.series in self._counts:
                self._counts[count.series].add(count)

    def _select_counters(self, bucket: str) -> _CountersByClass:
        slos = [slo for slo in self.objectives if slo.unit is Unit.REQUESTS and slo.bucket in {"", bucket}]
        return {
            kind: tuple((self._counts[slo.series], slo.bound_seconds) for slo in slos if slo.request_class is kind)
            for kind in (None, *RequestClass)
        }


def _count_by_name(names: dict[str, int], name: str, bad: int) -> None:
    """Adds to a name's count, skipping invalid names: a request can fail before its bucket name is validated."""
    if name in names:
        names[name] += bad
    elif len(names) < NAMES_MAX and 0 < len(name) <= NAME_CHARACTERS_MAX and name.isascii() and name.isprintable():
        names[name] = bad
