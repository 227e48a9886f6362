"""dwctl metrics list, query and graph: list the metrics that the nodes record, and show their stored history."""

import re
import sys
from typing import Annotated

import typer

from dwctl.commands.features.metrics.figures import choose_step_seconds, format_exact_value, format_metric_value
from dwctl.credentials import now_unix_ms
from dwctl.gaps import require_responses
from dwctl.output import Output, print_line
from dwctl.session import STATUS_SECONDS, Client, ContextOption, admin, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.instants import parse_since
from dwd.base.quantities import parse_duration
from dwd.base.terminal import has_colours, terminal_width
lazy from dwctl.commands.features.metrics.graph import render_graph as drawn
lazy from dwd.pb.admin.v1 import metrics_pb2

app = typer.Typer()

DAYS_MAX = 400
TABLE_POINTS = 30
AXIS_CHARS = 12
_MATCHER = re.compile(r"(\w+)(=~|!~|!=|=)(.*)", re.DOTALL)
_PERCENTILE = re.compile(r"p(\d{1,2}(?:\.\d+)?)")

MetricArgument = Annotated[str, typer.Argument(help="Metric name, such as gateway.requests.")]
StepOption = Annotated[str, typer.Option(help="Interval between data points, such as 1m.")]
UntilOption = Annotated[str, typer.Option(help="End time, such as 2h or 2026-03-01T22:00Z.")]


@frozen
class Selection:
    """The options that select and aggregate a metric's series."""

    read: Annotated[
        str,
        typer.Option(
            help=(
                "For a gauge: value, min, mean, max. For a counter: rate, increase. For a histogram: p99, another "
                "percentile, mean, rate, increase. The first of each is the default."
            )
        ),
    ] = ""
    where: Annotated[
        list[str] | None,
        typer.Option(help="Filter series by label, such as node=n1, status!=200 or status=~5..; repeatable."),
    ] = None
    by: Annotated[list[str] | None, typer.Option(help="Group by this label; repeatable.")] = None
    combine: Annotated[str, typer.Option(help="How to aggregate the series in a group: sum, max, min or mean.")] = "sum"
    window: Annotated[str, typer.Option(help="Time window that each point covers, such as 5m; default: the step.")] = ""


@app.command("list", epilog="Example: dwctl metrics list; dwctl metrics list raft")
def list_(
    client: Client,
    sink: Output,
    text: Annotated[str, typer.Argument(help="Only metrics whose name or description contains this text.")] = "",
) -> None:
    """List the metrics that the nodes record."""
    reply = client.ask(client.metrics.ListMetrics, client.metrics_pb.ListMetricsRequest(containing=text))
    columns = ("metric", Column(name="kind", rank=1), Column(name="unit", rank=3), Column(name="labels", rank=2))
    rows = ((m.name, m.kind, m.unit, " ".join(m.labels) or "-", m.description) for m in reply.metrics)
    sink.table(table("metrics", (*columns, "meaning"), rows), as_document(reply))


@app.command(epilog="Example: dwctl metrics query gateway.requests --by status --window 5m")
def query(
    client: Client,
    sink: Output,
    metric: MetricArgument,
    selection: Selection = Selection(),
    since: Annotated[str, typer.Option(help="Start time, such as 3h; default: only the latest point.")] = "",
    until: UntilOption = "",
    step: StepOption = "",
    promql: Annotated[bool, typer.Option("--promql", help="Print the equivalent PromQL query.")] = False,
) -> None:
    """Query a metric from the history of all nodes."""
    span = _parse_time_range(since, until, step, TABLE_POINTS)
    reply = _run_query(client, _build_query(client, metric, selection), span)
    if promql:
        sink.print_result(as_document(reply), reply.results[0].promql)
        return
    sink.table(_build_value_table(reply, for_people=sink.on_terminal), as_document(reply))
    if selection.where and not reply.results[0].series:
        sink.note("no series matches --where; use --by LABEL to see a label's values")
    require_responses(reply.unreachable)


@app.command(epilog="Example: dwctl metrics graph gateway.request.duration --by node --since 3h")
def graph(
    sink: Output,
    metric: MetricArgument,
    selection: Selection = Selection(),
    since: Annotated[str, typer.Option(help="Start time, such as 3h, 30d or 2026-03-01.")] = "1h",
    until: UntilOption = "",
    step: StepOption = "",
    height: Annotated[int, typer.Option(min=4, max=100, help="Maximum height of the plot in lines.")] = 13,
    context: ContextOption = None,
) -> None:
    """Plot a metric over time. Gaps in the line mean that no data was recorded."""
    width = terminal_width(sys.stdout)
    span = _parse_time_range(since or "1h", until, step, 2 * (width - AXIS_CHARS))
    with admin(context) as client:
        reply = _run_query(client, _build_query(client, metric, selection), span)
    if sink.as_json:
        sink.table(_build_value_table(reply, for_people=False), as_document(reply))
    elif reply.results[0].series:
        sink.lines(drawn(reply, width=width, rows=height, coloured=has_colours(sys.stdout)))
    else:
        print_line("no data in this time range")
    require_responses(reply.unreachable)


def parse_history_duration(text: str) -> int:
    """Parses a duration such as "3h" into seconds, or returns 0 for empty text. Raises InvalidArgument."""
    return _check_within_history(text, parse_duration(text)) if text else 0


def seconds_since(text: str) -> int:
    """Returns the seconds since a time such as "3h" or "2026-03-01", or 0 for empty text. Raises InvalidArgument."""
    now = now_unix_ms()
    return _check_within_history(text, (now - parse_since(text, now, code="units.duration")) // 1000) if text else 0


def _check_within_history(text: str, seconds: int) -> int:
    if seconds > DAYS_MAX * 86_400:
        raise InvalidArgument("dwctl.usage", f"{text} is too long", hint=f"the history covers at most {DAYS_MAX} days")
    return seconds


def _parse_time_range(since: str, until: str, step: str, points: int) -> dict[str, int]:
    start_age, end_age = seconds_since(since), seconds_since(until)
    if since and start_age <= end_age:
        raise InvalidArgument(
            "dwctl.usage", "the time range is empty", hint="set --since to an earlier time than --until"
        )
    return {
        "seconds": start_age - end_age if since else 0,
        "step_seconds": parse_history_duration(step)
        or (choose_step_seconds(start_age - end_age, points) if since else 0),
        "end_unix_ms": now_unix_ms() - end_age * 1000 if end_age else 0,
    }


def _build_query(client: Client, metric: str, selection: Selection) -> metrics_pb2.MetricQuery:
    metric_query: metrics_pb2.MetricQuery = client.metrics_pb.MetricQuery(
        metric=metric,
        read=selection.read,
        by=[label for labels in selection.by or () for label in labels.split(",")],
        combine=selection.combine,
        window_seconds=parse_history_duration(selection.window),
    )
    if percentile := _PERCENTILE.fullmatch(selection.read):
        metric_query.read, metric_query.quantile = "quantile", round(float(percentile[1]) / 100, 9)
    for text in selection.where or ():
        matcher = _MATCHER.fullmatch(text)
        if matcher is None:
            hint = "use the form node=n1, status!=200 or status=~5.."
            raise InvalidArgument("dwctl.usage", f"{text[:64]!r} is not a valid label matcher", hint=hint)
        value = re.sub(r'^"(.*)"$', r"\1", matcher[3])  # accept PromQL-style quotes
        metric_query.where.add(label=matcher[1].lower(), match=matcher[2], value=value)
    return metric_query


def _run_query(
    client: Client, metric_query: metrics_pb2.MetricQuery, span: dict[str, int]
) -> metrics_pb2.QueryMetricsReply:
    request = client.metrics_pb.QueryMetricsRequest(queries=[metric_query], **span)
    return client.ask(client.metrics.QueryMetrics, request, seconds=STATUS_SECONDS)


def _build_value_table(reply: metrics_pb2.QueryMetricsReply, *, for_people: bool) -> Table:
    """Returns a table with a row per point. Unless `for_people` is set, values are exact and unscaled."""
    result = reply.results[0]
    labels = list(result.query.by)
    rows = (
        (
            *(series.labels.get(label, "-") for label in labels),
            format_utc(point.unix_ms),
            format_metric_value(point.value, result.unit) if for_people else format_exact_value(point.value),
        )
        for series in result.series
        for point in series.points
    )
    return table("recorded values", (*labels, "time", Column(name="value", is_number=True)), rows)
