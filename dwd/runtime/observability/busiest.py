"""Limits the cardinality of a metric label whose values clients choose, such as the S3 bucket name.

The values with the most requests get their own time series. The rest share the value "other".

Invariants:
* At most NAMED_MAX values have their own series, and request counts are kept for at most CANDIDATES_MAX others.
* No series ever decreases. When a busier value replaces another, the replaced value's series ends. That series cannot
  start again from zero for ABSENT_SECONDS. By then Prometheus considers the old series stale.

Source: Misra and Gries, "Finding repeated elements" (1982), with the decrements done in batches.
"""

from heapq import nlargest
from statistics import median_high

from dwd.runtime.observability import metrics

OTHER = "other"
NAMED_MAX = 100
CANDIDATES_MAX = 2_000
REVIEW_SECONDS = 60.0
"""The interval at which the busiest values are chosen again and all request counts are halved."""
CHANGES_MAX = 20
"""The most label values that one ranking may replace. Each replacement creates new series in every metrics store."""
ABSENT_SECONDS = 300.0
"""How long an evicted label value must wait to get its own series again.

Prometheus considers a series stale after this long.
"""
LEAD_FACTOR, LEAD_REQUESTS = 1.25, 2.0
"""How much busier a value must be to replace another value. The margin keeps similarly busy values from alternating."""


class Busiest:
    """Decides which values of the label `name` get their own series in counters and histograms.

    Use it from a single event loop.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self._named: dict[str, float] = {}
        self._candidates: dict[str, float] = {}
        self._absent_until: dict[str, float] = {}
        self._review_at: float | None = None

    def count_and_label(self, value: str, requests: float = 1) -> str:
        """Counts requests for a label value. Returns the value to record them under: either `value` itself or "other".

        If `requests` is 0, nothing is counted or remembered. Pass 0 for untrusted values, so that they cannot create
        series.
        """
        if value in self._named:
            self._named[value] += requests
            return value
        if not requests or value == OTHER:
            return OTHER
        if len(self._named) < NAMED_MAX:
            self._named[value] = requests
            return value
        if value not in self._candidates and len(self._candidates) >= CANDIDATES_MAX:
            middle = median_high(self._candidates.values())
            self._candidates = {name: weight - middle for name, weight in self._candidates.items() if weight > middle}
        self._candidates[value] = self._candidates.get(value, 0) + requests
        return OTHER

    def is_tracked(self, value: str) -> bool:
        """Returns whether requests were counted for the value, and are still remembered."""
        return value in self._named or value in self._candidates

    def rerank_if_due(self, now: float) -> None:
        """Ends the series of the least busy values, so that busier values can have their own.

        It acts at most once per REVIEW_SECONDS. `now` is a monotonic time.
        """
        if self._review_at is not None and now < self._review_at:
            return
        self._review_at = now + REVIEW_SECONDS
        self._absent_until = {value: until for value, until in self._absent_until.items() if until > now}
        named, candidates = self._named, self._candidates
        challengers = nlargest(CHANGES_MAX, candidates.keys() - self._absent_until.keys(), key=candidates.__getitem__)
        losers = set()
        for challenger, idlest in zip(challengers, sorted(named, key=named.__getitem__), strict=False):
            if candidates[challenger] > LEAD_FACTOR * named[idlest] + LEAD_REQUESTS:
                named[challenger], candidates[idlest] = candidates.pop(challenger), named.pop(idlest)
                losers.add(idlest)
        self._named = {value: weight / 2 for value, weight in named.items()}
        self._candidates = {value: weight / 2 for value, weight in candidates.items()}
        self._absent_until.update(dict.fromkeys(losers, now + ABSENT_SECONDS))
        for instrument in metrics.instruments() if losers else ():
            if isinstance(instrument, metrics.Cumulative) and self.name in instrument.labels:
                instrument.remove_series(self.name, losers)


BUCKETS = Busiest("bucket")
