"""The histories of several nodes, asked as one."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Busy, DeadlineExceeded, DwError
from dwd.base.ids import NodeId
from dwd.features.metrics.api.cluster import PROBE_SECONDS, ClusterHistory
from dwd.features.metrics.api.servicer import MetricsServicer
from dwd.features.metrics.local import RANGES_AT_ONCE
from dwd.pb.admin.v1 import metrics_pb2 as pb
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import NOW, Answer, Combine, Query, Read, Span
from tests.support.fakes.history_node import HistoryNode

NAMES = {NodeId(number): f"n{number}" for number in (1, 2, 3)}
NO_CONTEXT: Any = None


class Three:
    """`calls` has the node and the patience of each call."""

    def __init__(self, folder: Path) -> None:
        self.nodes = {name: HistoryNode(folder / name) for name in NAMES.values()}
        self.dead: set[str] = set()
        self.calls: list[tuple[str, float]] = []
        self.histories = {
            name: ClusterHistory(one.local, node=node, names=lambda: NAMES, calls=self._call, clock=one.clock)
            for (node, name), one in zip(NAMES.items(), self.nodes.values(), strict=True)
        }

    async def ask(self, *queries: Query) -> Answer:
        self.calls.clear()
        return await self.histories["n1"].ask(queries, NOW, self.nodes["n1"].clock.monotonic() + 600)

    async def _call(self, node: NodeId, request: pb.TellMetricsRequest, seconds: float) -> pb.TellMetricsReply:
        name = NAMES[node]
        self.calls.append((name, seconds))
        if name in self.dead:
            raise DeadlineExceeded("rpc.deadline", "no answer")
        return await self.histories[name].answer_peer(request, self.nodes[name].clock.monotonic() + seconds)


@pytest.fixture
async def three(tmp_path: Path) -> AsyncIterator[Three]:
    made = Three(tmp_path)
    yield made
    for node in made.nodes.values():
        node.archive.close()


async def test_quantiles_and_means_are_those_of_all_values_with_one_call_a_node(three: Three) -> None:
    for node, (times, value) in zip(three.nodes.values(), ((90, 0.05), (8, 0.5), (2, 5.0)), strict=True):
        for _ in range(times):
            node.duration.record(value)
        node.levels = {str(tank): value for tank in range(times)}
        await node.tick()
    answer = await three.ask(
        Query(metric="duration", read=Read.QUANTILE, quantile=0.94),
        Query(metric="duration", read=Read.MEAN),
        Query(metric="level", combine=Combine.MEAN),
        Query(metric="level", combine=Combine.MAX, by=("node",)),
    )
    assert [one.last for found in answer.results for one in found] == pytest.approx([0.55, 0.185, 0.185, 0.05, 0.5, 5])
    assert ([name for name, _ in three.calls], answer.unreachable) == (["n2", "n3"], ())


async def test_dead_node_is_named_and_only_probed_until_it_is_back(three: Three) -> None:
    for node in three.nodes.values():
        node.levels = {"a": 1}
    three.dead = {"n2"}
    await three.ask(Query(metric="level"))
    answer = await three.ask(Query(metric="level"))
    assert (answer.results[0][0].last, answer.unreachable) == (2, ("n2",))
    assert [seconds for name, seconds in three.calls if name == "n2"] == [PROBE_SECONDS]
    three.dead = set()
    answer = await three.ask(Query(metric="level"))
    assert (answer.results[0][0].last, answer.unreachable) == (3, ())


@pytest.mark.parametrize(
    ("query", "hint"),
    [
        ({"metric": "test.history.sen"}, "did you mean dwd.test.history.sent"),
        ({"metric": "test.history.sent", "read": "value"}, "rate, increase"),
        ({"metric": "dwd_test_history_sent_bytes_total", "read": "value"}, "rate, increase"),
        ({"metric": "test.history.sent", "read": "median"}, "quantile"),
        ({"metric": "test.history.sent", "by": ["regoin"]}, "region, node"),
        ({"metric": "test.history.sent", "where": [{"label": "node", "match": "<"}]}, "=~"),
        ({"metric": "m", "where": [{"label": "a", "match": "=~", "value": str(n)} for n in range(33)]}, "32 distinct"),
    ],
)
async def test_refusal_says_what_can_be_asked(
    three: Three, query: dict[str, Any], hint: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metrics, "_instruments", {})
    metrics.counter("dwd.test.history.sent", "Sent", "By", labels=("region",))
    servicer = MetricsServicer(three.histories["n1"], three.nodes["n1"].clock)
    with pytest.raises(DwError) as refused:
        await servicer.QueryMetrics(pb.QueryMetricsRequest(queries=[pb.MetricQuery(**query)]), NO_CONTEXT)
    assert (hint in refused.value.hint, three.calls) == (True, [])


async def test_few_ranges_are_evaluated_at_once_and_alerts_wait_for_none(three: Three, monkeypatch) -> None:
    node, running, go_on = three.nodes["n1"], [], asyncio.Event()

    async def evaluate(_node, _queries, span, *_):
        running.append(span)
        return [] if span is NOW or await go_on.wait() else None

    def tell(span, seconds):
        return node.local.evaluate_partials("n1", (), span, 0, node.clock.monotonic() + seconds)

    monkeypatch.setattr(node.local, "_evaluate", evaluate)
    hour = Span(seconds=3_600)
    waiting = asyncio.gather(*(tell(hour, 600) for _ in range(RANGES_AT_ONCE + 1)))
    await asyncio.sleep(0)
    with pytest.raises(Busy):
        await tell(hour, 0)
    assert (await tell(NOW, 0), len(running)) == ([], RANGES_AT_ONCE + 1)
    go_on.set()
    assert len(await waiting) == RANGES_AT_ONCE + 1


async def test_result_is_merged_again_only_when_a_value_has_changed(three: Three) -> None:
    three.nodes["n2"].levels = {"a": 1}
    first, second = [(await three.ask(Query(metric="level"))).results[0] for _ in range(2)]
    assert second is first
    three.nodes["n2"].levels = {"a": 2}
    assert (await three.ask(Query(metric="level"))).results[0][0].last == 2
    three.nodes["n2"].levels = {}
    assert (await three.ask(Query(metric="level"))).results[0] == ()
