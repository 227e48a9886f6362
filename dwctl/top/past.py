"""Implements `dwctl top --since`, which summarizes node and S3 activity over a past period from stored metrics."""

from collections.abc import Iterator, Sequence
from typing import Any

from dwctl.commands.features.metrics.figures import choose_step_seconds, values_per_step
from dwctl.session import STATUS_SECONDS, Client, as_document
from dwctl.tables import Column, Line, format_utc
from dwctl.top import cells
from dwctl.top.cells import Cell
from dwctl.top.panels import EVENT_COLUMNS, Panel, Row, event_row, numeric_column
from dwd.base.frozen import frozen
from dwd.base.units import natural_sort_key
lazy from dwd.pb.admin.v1 import events_pb2, metrics_pb2

SECONDS_MIN = 10
EVENTS_MAX = 20
LABEL_CHARS = 24
NODE_CELLS = 24
_REQUESTS, _DURATION = "dwd.gateway.requests", "dwd.gateway.request.duration"
_MEASURES: dict[str, dict[str, Any]] = {
    "requests": {"metric": _REQUESTS},
    "failed": {"metric": _REQUESTS, "where": [{"label": "status", "match": "=~", "value": "5.."}]},
    "p50": {"metric": _DURATION, "quantile": 0.5},
    "p99": {"metric": _DURATION, "quantile": 0.99},
    "received": {"metric": "dwd.gateway.received"},
    "sent": {"metric": "dwd.gateway.sent"},
    "cores": {"metric": "dwd.process.cpu"},
    "memory": {"metric": "dwd.process.memory", "read": "max"},
}
_GATEWAY = ("requests", "failed", "p50", "p99")
_TOTAL_QUERIES = [(name, by) for by in ("", "node") for name in _MEASURES] + [(name, "operation") for name in _GATEWAY]
_SERIES_QUERIES = [(name, "") for name in _MEASURES] + [("requests", "node"), ("cores", "node")]
_HEAD = (
    ("requests", "requests", cells.count, "/s", "cyan"),
    ("5xx", "failed", cells.count, "/s", "red"),
    ("p99", "p99", cells.seconds, "", "magenta"),
    ("in", "received", cells.size, "/s", "green"),
    ("out", "sent", cells.size, "/s", "green"),
    ("cpu", "cores", cells.percentage, "", "yellow"),
)
_FIGURES = (numeric_column("req/s", 0), numeric_column("5xx/s", 2), numeric_column("p50", 6), numeric_column("p99", 1))
NODE_COLUMNS = (
    *(Column(name="node"), *_FIGURES, numeric_column("in/s", 5), numeric_column("out/s", 5)),
    *(numeric_column("cpu", 3), numeric_column("peak mem", 4), Column(name="requests", rank=2)),
)


@frozen
class Past:
    """The metrics and events of a past period.

    `whole` holds aggregates over the period, in the order of _TOTAL_QUERIES. `courses` holds time series, in the order
    of _SERIES_QUERIES.
    """

    seconds: int
    whole: metrics_pb2.QueryMetricsReply
    courses: metrics_pb2.QueryMetricsReply
    events: Sequence[events_pb2.Event]

    def totals_by(self, by: str) -> dict[str, dict[str, float]]:
        """Returns the period's aggregated metrics, grouped by the label `by` ("node" or "operation").

        If `by` is empty, the cluster's totals are returned under the key "".
        """
        by_label: dict[str, dict[str, float]] = {}
        for (name, label), result in zip(_TOTAL_QUERIES, self.whole.results, strict=False):
            for series in result.series if label == by else ():
                by_label.setdefault(series.labels.get(by, ""), {})[name] = series.points[-1].value
        return by_label

    def timeline(self, name: str, node: str = "") -> list[float | None]:
        """Returns the time series of the measure `name` for one node, or for the cluster if `node` is empty.

        A value is 0 where the node was idle, and None where it was not running.
        """
        ran, values = self._get_series("cores", node), self._get_series(name, node)
        return [None if up is None else (values[n] if values else None) or 0.0 for n, up in enumerate(ran)]

    def document(self) -> dict[str, Any]:
        return {
            "seconds": self.seconds,
            "total": self.totals_by("").get("", {}),
            "nodes": [{"node": name} | figures for name, figures in self.totals_by("node").items()],
            "operations": [{"operation": name} | figures for name, figures in self.totals_by("operation").items()],
            "events": [as_document(event) for event in self.events],
            "unreachable": list(self.whole.unreachable),
        }

    def _get_series(self, name: str, node: str) -> list[float | None]:
        results = dict(zip(_SERIES_QUERIES, self.courses.results, strict=False))
        result = results.get((name, "node" if node else ""))
        matches = [series for series in result.series if series.labels.get("node", "") == node] if result else []
        return values_per_step(matches[0], self.courses) if matches else []


def fetch_history(client: Client, seconds: int, width: int) -> Past:
    def run_queries(which: list[tuple[str, str]], window: int, **span: int) -> metrics_pb2.QueryMetricsReply:
        queries = [_MEASURES[name] | {"by": [by] * bool(by), "window_seconds": window} for name, by in which]
        request = client.metrics_pb.QueryMetricsRequest(queries=queries, **span)
        return client.ask(client.metrics.QueryMetrics, request, seconds=STATUS_SECONDS)

    step = choose_step_seconds(seconds, max(NODE_CELLS, width - LABEL_CHARS - 1))
    whole = run_queries(_TOTAL_QUERIES, seconds)
    courses = run_queries(_SERIES_QUERIES, 0, seconds=max(0, seconds - step), step_seconds=step)
    since = max(1, whole.end_unix_ms - seconds * 1000)
    request = client.events_pb.ListEventsRequest(since_unix_ms=since, latest=True, limit=EVENTS_MAX)
    return Past(
        seconds=seconds, whole=whole, courses=courses, events=client.ask(client.events.ListEvents, request).events
    )


def title(past: Past) -> str:
    return (
        f"averages from {format_utc(past.whole.end_unix_ms - past.seconds * 1000)} "
        f"to {format_utc(past.whole.end_unix_ms)}"
    )


def render_history_header(past: Past, width: int) -> Iterator[Line]:
    yield [(f" {title(past)}", "bold")]
    total = past.totals_by("").get("", {})
    for label, name, render, unit, style in _HEAD:
        cell = render(total.get(name, None if name == "p99" else 0.0))
        drawn = _draw_peaks(past.timeline(name), width - LABEL_CHARS - 1)
        yield [(f" {label:<10}", "dim"), (f"{cell.text:>7}", "bold"), (f"{unit:<6}", "dim"), (drawn, style)]


def panels(past: Past) -> tuple[Panel, ...]:
    nodes = []
    for name, stats in sorted(past.totals_by("node").items(), key=lambda item: natural_sort_key(item[0])):
        row = (
            *(
                Cell(name, "bold"),
                *_render_request_cells(stats),
                cells.size(stats.get("received", 0)),
                cells.size(stats.get("sent", 0)),
            ),
            *(cells.percentage(stats.get("cores")), cells.size(stats.get("memory"))),
            Cell(_draw_peaks(past.timeline("requests", name), NODE_CELLS), "cyan"),
        )
        nodes.append(Row(key=name, cells=row))
    operations = (
        Row(key=name, cells=(Cell(name, "bold"), *_render_request_cells(stats)))
        for name, stats in past.totals_by("operation").items()
    )
    events = (event_row(number, event) for number, event in enumerate(past.events))
    return (
        Panel(name="nodes", columns=NODE_COLUMNS, rows=tuple(nodes)),
        Panel(name="traffic", columns=(Column(name="operation"), *_FIGURES), rows=tuple(operations), order=1),
        Panel(name="events", columns=EVENT_COLUMNS, rows=tuple(events), headed=False),
    )


def _render_request_cells(stats: dict[str, float]) -> tuple[Cell, ...]:
    return (
        *(cells.count(stats.get("requests", 0)), cells.count(stats.get("failed", 0), alarming=True)),
        *(cells.seconds(stats.get("p50")), cells.seconds(stats.get("p99"))),
    )


def _draw_peaks(values: list[float | None], room: int) -> str:
    """Draws a sparkline of at most `room` cells, each showing the peak of its interval. Gaps are left blank."""
    if room < 1 or not values:
        return ""
    room = min(room, len(values))
    groups = (values[n * len(values) // room : (n + 1) * len(values) // room] for n in range(room))
    peaks = [max((value for value in group if value is not None), default=None) for group in groups]
    marks = cells.sparkline((peak or 0.0 for peak in peaks), room)
    return "".join(" " if peak is None else mark for peak, mark in zip(peaks, marks, strict=True))
