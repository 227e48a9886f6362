"""Queries the metrics history for graphs, over a time range that the user selects."""

from collections.abc import Iterable, Mapping
from typing import Any

from dwd.api.console.page import View
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import DAY_SECONDS

SPANS = {"15m": 900, "1h": 3_600, "6h": 21_600, "24h": DAY_SECONDS, "7d": 7 * DAY_SECONDS, "30d": 30 * DAY_SECONDS}
"""The time ranges that the `span` query parameter can select, with their lengths in seconds."""
SPAN_DEFAULT = "1h"
POINTS = 120
STEP_SECONDS_MIN = 10


@frozen
class Recorded:
    """The results of metric queries. Every series has a value, or None for a gap, at each time in `unix_ms`."""

    unix_ms: list[int]
    results: list[Any]
    unreachable: list[str]

    def series(self, query: int) -> dict[str, list[float | None]]:
        """Returns the series of the query at index `query`. Each key is a series' label values, joined by spaces."""
        by_label = {}
        for series in self.results[query].series:
            points = {point.unix_ms: point.value for point in series.points}
            by_label[" ".join(series.labels[name] for name in sorted(series.labels))] = [
                points.get(time_ms) for time_ms in self.unix_ms
            ]
        return by_label

    def values(self, query: int) -> list[float | None]:
        """Returns the single series of the query at index `query`, which must not group by any label."""
        return self.series(query).get("") or [None] * len(self.unix_ms)


def parse_time_range(view: View) -> str:
    """Returns the selected time range, or the default. Raises InvalidArgument."""
    span = view.arguments["span"] or SPAN_DEFAULT
    if span not in SPANS:
        raise InvalidArgument("console.span", "unknown time range", hint=f"choose one of {', '.join(SPANS)}")
    return span


async def query_history(
    view: View, queries: Iterable[Mapping[str, object]], seconds: int, step_seconds: int = 0
) -> Recorded:
    """Queries all nodes' metrics for the last `seconds`. If `seconds` is 0, it queries the current values.

    Each query has the fields of MetricQuery.
    """
    step = step_seconds or (max(STEP_SECONDS_MIN, seconds // POINTS) if seconds else 0)
    reply = await view.read("Metrics/QueryMetrics", queries=list(queries), seconds=seconds, step_seconds=step)
    times = list(range(reply.start_unix_ms, reply.end_unix_ms + 1, reply.step_seconds * 1_000))
    return Recorded(unix_ms=times, results=list(reply.results), unreachable=list(reply.unreachable))
