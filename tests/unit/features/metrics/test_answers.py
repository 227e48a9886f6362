"""What queries say about what one node recorded."""

from collections.abc import Callable

import pytest

from dwd.base.errors import InvalidArgument, NotFound
from dwd.features.metrics import evaluation, recent
from dwd.features.metrics.promql import to_promql
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import Combine, Match, Matcher, Query, Read, Span
from tests.support.fakes.history_node import HistoryNode


async def test_gauge_is_read_live_when_the_query_is_about_now(node: HistoryNode) -> None:
    node.levels = {"a": 1, "b": 2}
    await node.tick()
    node.levels = {"a": 7, "c": float("nan")}
    found = await node.ask(Query(metric="level", by=("tank", "node")))
    assert [(one.labels, one.last) for one in found] == [({"node": "n1", "tank": "a"}, 7)]


@pytest.mark.parametrize(
    ("read", "combine", "expected"),
    [
        (Read.MIN, Combine.SUM, 11),
        (Read.MAX, Combine.MAX, 60),
        (Read.MAX, Combine.MIN, 6),
        (Read.MEAN, Combine.MEAN, 16.5),
    ],
)
async def test_each_series_is_read_over_the_window_before_they_are_combined(
    node: HistoryNode, read: Read, combine: Combine, expected: float
) -> None:
    for a, b in ((99, 0), (1, 60), (2, 20), (6, 10)):
        node.levels = {"a": a, "b": b}
        await node.tick()
    assert await node.values(Query(metric="level", read=read, window_seconds=30, combine=combine)) == [expected]


@pytest.mark.parametrize(
    ("matcher", "expected"),
    [
        (Matcher("status", "200"), [1]),
        (Matcher("status", "200", Match.NOT_EQUAL), [6]),
        (Matcher("status", "5..", Match.PATTERN), [6]),
        (Matcher("status", "5", Match.PATTERN), []),
        (Matcher("status", "50[0-2]", Match.NOT_PATTERN), [5]),
        (Matcher("node", "n2"), []),
        (Matcher("absent", ""), [7]),
    ],
)
async def test_only_series_that_match_count(node: HistoryNode, matcher: Matcher, expected: list[int]) -> None:
    for amount, status in ((1, 200), (2, 500), (4, 503)):
        node.requests.add(amount, status=status)
    await node.tick()
    assert await node.values(Query(metric="requests", read=Read.INCREASE, where=(matcher,))) == expected


async def test_idle_counter_is_zero_and_time_without_samples_is_a_gap(node: HistoryNode) -> None:
    await node.serve(1, 50)
    await node.tick()
    node.requests.add(20)
    await node.tick(30)
    rates = await node.values(Query(metric="requests", read=Read.RATE), Span(seconds=50, step_seconds=10))
    assert rates == [None, 5, 0, None, None, 2]


async def test_rate_holds_when_the_step_is_not_made_of_whole_slots(node: HistoryNode) -> None:
    await node.serve(12, 30)
    for step in (4, 15):
        rates = await node.values(Query(metric="requests", read=Read.RATE), Span(seconds=60, step_seconds=step))
        assert rates == pytest.approx([3] * (60 // step + 1))


async def test_rate_holds_when_a_sample_is_just_due(node: HistoryNode) -> None:
    await node.serve(6, 30)
    node.clock.advance(10.01)
    assert await node.values(Query(metric="requests", read=Read.RATE, window_seconds=30)) == [3]


async def test_histogram_gives_quantile_mean_and_count(node: HistoryNode) -> None:
    node.duration.record(5.0)
    await node.tick()
    for value in (0.05, 0.05, 0.4, 0.5, 99):
        node.duration.record(value)
    await node.tick()

    async def read(how: Read, quantile: float = 0.99) -> list[float | None]:
        return await node.values(Query(metric="duration", read=how, quantile=quantile, window_seconds=10))

    assert await read(Read.QUANTILE, 0.6) == pytest.approx([0.55])
    assert await read(Read.QUANTILE, 1) == [10]
    assert (await read(Read.MEAN), await read(Read.INCREASE)) == (pytest.approx([20]), [5])
    await node.tick()
    assert (await read(Read.QUANTILE), await read(Read.MEAN), await read(Read.RATE)) == ([], [], [0])


async def test_largest_metric_loses_series_when_there_are_too_many(
    node: HistoryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recent, "SERIES_MAX", 10)
    node.levels = {"a": 1, "b": 1}
    for bucket in range(50):
        node.requests.add(bucket=bucket)
    await node.tick()
    assert await node.values(Query(metric="level", read=Read.MAX)) == [2]
    assert await node.values(Query(metric="requests", read=Read.INCREASE)) == [8]
    assert node.local.sampler.left_out == 42


async def test_query_is_refused_when_its_answer_would_be_too_large(
    node: HistoryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(evaluation, "VALUES_MAX", 100)
    node.levels = {str(tank): 1 for tank in range(50)}
    await node.tick()
    with pytest.raises(InvalidArgument, match="too large"):
        await node.ask(Query(metric="level"), Span(seconds=100))


@pytest.mark.parametrize(("tanks", "queries"), [(100, 20), (0, 500)])
async def test_queries_of_one_call_share_one_bound_on_memory(node: HistoryNode, tanks: int, queries: int) -> None:
    node.levels = {str(tank): 1 for tank in range(tanks)}
    await node.tick()
    asked, span = [Query(metric="level")] * queries, Span(seconds=19_990, step_seconds=10)
    with pytest.raises(InvalidArgument, match="too large"):
        await node.local.evaluate_partials("n1", asked, span, node.clock.unix_ms(), node.clock.monotonic() + 5)


@pytest.mark.parametrize(
    "make",
    [
        lambda: Query(metric=""),
        lambda: Query(metric="m", quantile=float("nan")),
        lambda: Query(metric="m", window_seconds=-1),
        lambda: Query(metric="m", by=("a) or (b",)),
        lambda: Matcher("a", "(", Match.PATTERN),
        lambda: Matcher("a", ".{1000}" * 36, Match.PATTERN),
        lambda: Matcher("a", r"(?i)\PL{0}", Match.PATTERN),
        lambda: Matcher("a", "x" * 1000),
        lambda: Span(seconds=86_400, step_seconds=1),
        lambda: Span(seconds=500 * 86_400),
    ],
)
def test_bad_query_is_refused_with_a_hint(make: Callable[[], object]) -> None:
    with pytest.raises(InvalidArgument) as refused:
        make()
    assert refused.value.hint


def test_queries_are_written_as_promql() -> None:
    sent, took = metrics.counter("test.promql.sent", "Sent", "By"), metrics.histogram("test.promql.took", "Took")
    where = (Matcher("key", 'a"\\', Match.NOT_EQUAL),)
    assert (
        to_promql(Query(metric=sent.name, read=Read.RATE, where=where, window_seconds=300), by=["cluster"])
        == r'sum by (cluster) (rate(test_promql_sent_bytes_total{key!="a\"\\"}[5m]))'
    )
    assert (
        to_promql(Query(metric=took.name, read=Read.QUANTILE, by=("node",)), window="$w")
        == "histogram_quantile(0.99, sum by (node, le) (rate(test_promql_took_seconds_bucket[$w])))"
    )
    with pytest.raises(NotFound):
        to_promql(Query(metric="test.promql.none"))
