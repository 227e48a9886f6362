"""dwctl metrics, and dwctl top --since."""

from collections.abc import Callable
from typing import Any

import pytest

from dwctl.commands.features.metrics.figures import format_metric_value
from dwctl.commands.features.metrics.graph import Curve, plot, render_graph
from dwctl.top import past
from dwd.pb.admin.v1 import events_pb2
from dwd.pb.admin.v1 import metrics_pb2 as pb

START_MS = 1_772_366_400_000
Dwctl = Callable[..., Any]


def series(node: str, *values: float | None) -> pb.MetricSeries:
    points = [pb.MetricPoint(unix_ms=START_MS + 60_000 * n, value=v) for n, v in enumerate(values) if v is not None]
    return pb.MetricSeries(labels={"node": node}, points=points)


def reply(*found: pb.MetricSeries, points: int = 3, unreachable: tuple[str, ...] = ()) -> pb.QueryMetricsReply:
    query = pb.MetricQuery(metric="dwd.gateway.sent", read="rate", by=["node"])
    return pb.QueryMetricsReply(
        results=[pb.MetricResult(query=query, unit="By/s", promql="sum(x)", series=found)],
        start_unix_ms=START_MS,
        end_unix_ms=START_MS + 60_000 * (points - 1),
        step_seconds=60,
        unreachable=unreachable,
    )


def texts(lines: list[list[tuple[str, str]]]) -> list[str]:
    return ["".join(text for text, _ in line) for line in lines]


def test_list_shows_labels_and_meaning(dwctl: Dwctl, node: Any) -> None:
    info = pb.MetricInfo(name="dwd.geo.sent", kind="counter", unit="By", labels=["region"], description="Sent")
    node.answers["ListMetrics"] = pb.ListMetricsReply(metrics=[info])
    assert dwctl("metrics", "list", "geo").out.splitlines()[1] == "dwd.geo.sent\tcounter\tBy\tregion\tSent"
    assert node.asked[0][1].containing == "geo"


def test_query_sends_its_options_and_prints_exact_values_into_a_pipe(dwctl: Dwctl, node: Any) -> None:
    node.answers["QueryMetrics"] = reply(series("n1", 1_234_567.5, None, 0), unreachable=("n2",))
    words = "--read p99.9 --where status=~5.. --where key!=a=b --by node,status --window 5m --since 1h --step 1m"
    ran = dwctl("metrics", "query", "gateway.sent", *words.split())
    asked = node.asked[0][1]
    (query,) = asked.queries
    assert (asked.seconds, asked.step_seconds, query.window_seconds) == (3_600, 60, 300)
    assert (query.read, query.quantile, query.by) == ("quantile", 0.999, ["node", "status"])
    assert [(m.label, m.match, m.value) for m in query.where] == [("status", "=~", "5.."), ("key", "!=", "a=b")]
    assert ran.out.splitlines()[1:] == ["n1\t2026-03-01 12:00:00Z\t1234567.5", "n1\t2026-03-01 12:02:00Z\t0"]
    assert "no response from n2" in ran.err
    assert dwctl("metrics", "query", "gateway.sent", "--promql").out == "sum(x)\n"


@pytest.mark.parametrize("words", ["--where status", "--since 1h --until 2h", "--since 999d", "--window soon"])
def test_nothing_is_asked_when_an_option_makes_no_sense(dwctl: Dwctl, node: Any, words: str) -> None:
    ran = dwctl("metrics", "graph", "gateway.sent", *words.split())
    assert (ran.code, "next:" in ran.err, node.asked) == (2, True, [])


def test_graph_says_so_when_nothing_was_recorded(dwctl: Dwctl, node: Any) -> None:
    node.answers["QueryMetrics"] = reply()
    assert dwctl("metrics", "graph", "gateway.sent").out == "no data in this time range\n"


def test_line_breaks_at_a_gap() -> None:
    curve = Curve(values=[2048] * 4 + [None] * 4 + [0] * 4)
    drawn = texts(plot([curve], "By", (START_MS, START_MS + 60_000), width=13, rows=3))
    assert drawn[:3] == ["2 KiB ┤⠤⠤", "1 KiB ┤", "    0 ┤    ⠤⠤"]


@pytest.mark.parametrize("width", [20, 80, 200])
@pytest.mark.parametrize("values", [(0, 0, 0), (-5, 1e-9, 3e15), (None, 7, None), (-1, -1, -1), (1e-12, 0, 0)])
def test_graph_fits_the_terminal_whatever_the_values(width: int, values: tuple[float | None, ...]) -> None:
    found = reply(*(series(f"n{number}\x1b[2J", *values) for number in range(8)))
    for coloured in (True, False):
        drawn = texts(render_graph(found, width=width, rows=13, coloured=coloured))
        assert max(map(len, drawn)) <= width
        assert ("\x1b" in "".join(drawn), drawn[-1][:19]) == (False, "2 series with lower")


@pytest.mark.parametrize(
    ("value", "unit", "text"),
    [(0.01234, "s", "12.3 ms"), (1536, "By/s", "1.5 KiB/s"), (120_000, "{x}", "120k"), (0.004, "1/s", "0.004/s")],
)
def test_figure_has_three_digits_and_its_unit(value: float, unit: str, text: str) -> None:
    assert format_metric_value(value, unit) == text


def test_top_sums_up_the_past_and_leaves_blank_where_a_node_did_not_run(dwctl: Dwctl, node: Any) -> None:
    class Answers(dict[str, Any]):
        def __missing__(self, _method: str) -> pb.QueryMetricsReply:
            made = reply()
            del made.results[:]
            for query in node.asked[-1][1].queries:
                values = {"dwd.process.cpu": (0.1, None, 0.1), "dwd.gateway.requests": (None, None, 40)}
                wanted = query.by == ["node"] and not query.where and query.metric in values
                made.results.add(series=[series("n2", *values[query.metric])] if wanted else [])
            return made

    node.answers = Answers(ListEvents=events_pb2.ListEventsReply())
    assert dwctl("top", "--since", "3m", "--json").document["nodes"] == [{"node": "n2", "requests": 40, "cores": 0.1}]
    assert past.panels(past.fetch_history(node, 180, 80))[0].rows[0].cells[-1].text == "▁ █"
