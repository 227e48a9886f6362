"""Implements the SQL table `metrics`. Rows come grouped by metric, newest first.

Each row summarizes one series over a time interval.

Invariant: the length of that interval depends only on the row's age, not on the queried time range. A WHERE clause
therefore selects rows but never changes their values.
"""

from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.units import DAY_SECONDS
from dwd.features.metrics import catalogue
from dwd.features.metrics.resolutions import RESOLUTIONS
from dwd.features.metrics.wiring import cluster_history
from dwd.features.sql.core.errors import unreachable_nodes_error
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.ranges import ranges_contain
from dwd.features.sql.core.scans import OperatorTable, Scan
from dwd.features.sql.core.tables import INTEGER, MAP, NUMBER, TEXT, TIME, table
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import NODE, Answer, MetricHistory, Query, Read, Span

MINUTES, HOURS = RESOLUTIONS[1:]
MINUTES_SECONDS = MINUTES.kept - DAY_SECONDS
POINTS_A_CALL = 360
CALL_SECONDS = 8.0
_METRIC_COLUMNS = frozenset({"name", "kind"})
_SERIES_COLUMNS = _METRIC_COLUMNS | {"node", "labels"}
"""The columns that identify a series. A SELECT DISTINCT of only these columns gets one row for each series."""
_READS: Mapping[str, Mapping[str, tuple[Read, float]]] = {
    "counter": {"value": (Read.RATE, 0), "increase": (Read.INCREASE, 0)},
    "gauge": {"value": (Read.MEAN, 0), "min": (Read.MIN, 0), "max": (Read.MAX, 0)},
    "histogram": {
        "increase": (Read.INCREASE, 0),
        "value": (Read.MEAN, 0),
        "p50": (Read.QUANTILE, 0.5),
        "p99": (Read.QUANTILE, 0.99),
    },
}
"""The read function and quantile of each column, by kind of metric.

A kind's first column is always read, and a row exists wherever that column has a value.
"""

METRICS = table(
    "metrics",
    "Metrics history. Each series has one row per minute for 14 days, and one row per hour before that.",
    ("time", TIME, "End of the minute or hour."),
    ("name", TEXT, "Metric name, as shown by `dwctl metrics list`."),
    ("node", TEXT, "Name of the node that recorded the metric."),
    ("labels", MAP, "The other labels of the series."),
    ("kind", TEXT, "counter, gauge or histogram."),
    ("seconds", INTEGER, "Length of the row's interval in seconds: 60 or 3600."),
    ("value", NUMBER, "Mean of a gauge or histogram, or per-second rate of a counter."),
    ("increase", NUMBER, "Increase of a counter, or number of values that a histogram recorded."),
    ("min", NUMBER, "The minimum of a gauge."),
    ("max", NUMBER, "The maximum of a gauge."),
    ("p50", NUMBER, "The median of a histogram."),
    ("p99", NUMBER, "The 99th percentile of a histogram."),
    pushed_down=("time", "name", "node"),
)


async def metric_rows(history: MetricHistory, clock: Clock, scan: Scan) -> AsyncGenerator[Iterable[Row]]:
    """Yields the table's rows in batches. Raises Unavailable if a node that matches the filter does not respond."""
    names, now_ms = scan.ranges("name"), clock.unix_ms()

    async def fetch(queries: Iterable[Query], span: Span) -> Answer:
        answer = await history.ask(tuple(queries), span, clock.monotonic() + CALL_SECONDS)
        if missing := [node for node in answer.unreachable if ranges_contain(scan.ranges("node"), node)]:
            raise unreachable_nodes_error(missing)
        return answer

    for instrument in (metric for metric in catalogue.instruments().values() if ranges_contain(names, metric.name)):
        queries = _build_queries(instrument, scan)
        first = next(iter(queries.values()))
        if scan.distinct and _SERIES_COLUMNS.issuperset(scan.columns):
            span = _build_point_span(HOURS.step if _METRIC_COLUMNS.issuperset(scan.columns) else HOURS.kept, now_ms)
            if not (answer := await fetch([first], span)).results[0]:
                answer = await fetch([first], span := _build_point_span(HOURS.kept, now_ms))
            yield _build_rows(instrument, list(queries), span, answer)
            continue
        waiting, in_gap = list(split_into_query_spans(*scan.period(), now_ms=now_ms))[::-1], False
        while waiting:
            span = waiting.pop()
            try:
                answer = await fetch(queries.values(), span)
            except InvalidArgument:  # the metric has too many series for so many points
                if span.point_count == 1:
                    raise
                waiting += _split_span(span)
                continue
            yield _build_rows(instrument, list(queries), span, answer)
            if waiting and not answer.results[0] and not in_gap:  # one query may rule out all older spans
                older = _build_point_span(HOURS.kept, waiting[-1].end_unix_ms)
                waiting = waiting if (await fetch([first], older)).results[0] else []
            in_gap = not answer.results[0]


def _build_point_span(seconds: int, until_ms: int) -> Span:
    """Returns a single-point span of `seconds` that ends at the last whole minute up to `until_ms`."""
    return Span(step_seconds=seconds, end_unix_ms=until_ms - until_ms % (MINUTES.step * 1000))


def split_into_query_spans(since_ms: int, until_ms: int, *, now_ms: int) -> Iterator[Span]:
    """Yields time spans that cover all rows in [since_ms, until_ms), newest first."""
    now = now_ms // 1000
    border = (now - MINUTES_SECONDS) // HOURS.step * HOURS.step
    for step, oldest, newest in ((MINUTES.step, border + 1, now), (HOURS.step, now - HOURS.kept, border)):
        first, last = max(oldest, -(-since_ms // 1000)), min(newest, (until_ms - 1) // 1000) // step * step
        for end in range(last, first - 1, -step * POINTS_A_CALL):
            seconds = min(POINTS_A_CALL - 1, (end - first) // step) * step
            yield Span(seconds=seconds, step_seconds=step, end_unix_ms=end * 1000)


def _split_span(span: Span) -> tuple[Span, Span]:
    """Splits a time span in two, and returns the older half first."""
    newer = span.point_count // 2 * span.step
    older = replace(span, seconds=span.seconds - newer, end_unix_ms=span.end_unix_ms - newer * 1000)
    return older, replace(span, seconds=newer - span.step)


def _build_queries(instrument: metrics.Instrument, scan: Scan) -> dict[str, Query]:
    by = (*instrument.labels, *catalogue.ADDED_LABELS, NODE)
    return {
        column: Query(metric=instrument.name, read=read, quantile=quantile, by=by)
        for number, (column, (read, quantile)) in enumerate(_READS[catalogue.kind(instrument)].items())
        if not number or column in scan.columns
    }


def _build_rows(instrument: metrics.Instrument, columns: list[str], span: Span, answer: Answer) -> Iterator[Row]:
    read = [{frozenset(entry.labels.items()): entry.values for entry in result} for result in answer.results]
    for series in answer.results[0]:
        labels = dict(series.labels)
        common: Row = {
            "name": instrument.name,
            "node": labels.pop(NODE),
            "labels": labels,
            "kind": catalogue.kind(instrument),
            "seconds": span.step,
        }
        values = [by_labels.get(frozenset(series.labels.items())) for by_labels in read]
        for point in reversed(range(span.point_count)):
            if series.values[point] is not None:
                numbers = {column: points[point] for column, points in zip(columns, values, strict=True) if points}
                yield {**common, **numbers, "time": answer.times_ms[point]}


TABLE = OperatorTable(
    METRICS, "Metrics/QueryMetrics", lambda context, scan: metric_rows(cluster_history(context), context.clock, scan)
)
