"""The tables whose rows lie on each node: none is lost or doubled between pages, and none is missing in silence."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import closing
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.ids import BlockId, GroupId, NodeId
from dwd.base.units import DAY_MS, UNIX_MS_MAX
from dwd.blocks.healing.repair_log import Entry, RepairLog, RepairState
from dwd.features.audit.sql_table import scan_audit_rows
from dwd.features.metrics import catalogue
from dwd.features.metrics.sql_table import metric_rows, split_into_query_spans
from dwd.features.sql.api import repair_history
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.ranges import Range, complement, encode_time_bound, point
from dwd.features.sql.core.scans import Scan
from dwd.features.sql.tables import system_tables
from dwd.runtime.observability.query import Answer, Query, Span
from tests.support.fakes.history_node import MIDNIGHT_MS, HistoryNode
from tests.support.fakes.manual_clock import ManualClock

REPAIR = Entry(
    at_ms=0,
    block=BlockId(bytes(16)),
    group=GroupId(1),
    bucket="b",
    key="k",
    state=RepairState.DONE,
    cause="missing",
    margin=1,
    reason="",
    decoded=False,
    read=(),
    written=(),
    read_bytes=0,
    written_bytes=0,
    waited_ms=0,
    took_ms=0,
    tries=0,
)


async def every(batches: AsyncIterator[Iterable[Row]]) -> list[Row]:
    return [row async for batch in batches for row in batch]


def times(since: int, until: int, now: int) -> list[tuple[int, int]]:
    return [
        (at, span.step)
        for span in split_into_query_spans(since, until, now_ms=now)
        for at in reversed(span.times_ms(now))
    ]


def test_period_chooses_rows_of_metrics_and_never_changes_them() -> None:
    now = MIDNIGHT_MS + 1_234_567
    whole = times(0, UNIX_MS_MAX, now)

    assert all(at - step * 1000 == before for (at, step), (before, _) in pairwise(whole))
    for since, until in (
        (now - 60_000, now),
        (MIDNIGHT_MS - 15 * DAY_MS, MIDNIGHT_MS),
        (MIDNIGHT_MS + 1, now + DAY_MS),
    ):
        assert times(since, until, now) == [row for row in whole if since <= row[0] < until]


class OneHistory:
    """Answers for `n1`, and only for two points at a time. `n2` is silent."""

    def __init__(self, node: HistoryNode) -> None:
        self._node = node
        self.calls = 0

    async def ask(self, queries: tuple[Query, ...], span: Span, deadline: float) -> Answer:
        self.calls += 1
        await asyncio.sleep(0)  # the history counts a read as over in the next turn
        if span.point_count > 2:
            raise InvalidArgument("metrics.query", "too large")
        results = tuple([await self._node.ask(query, span) for query in queries])
        return Answer(times_ms=span.times_ms(0), results=results, unreachable=("n2",))


async def test_metrics_have_a_row_a_minute_and_need_every_node_that_is_asked_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = HistoryNode(tmp_path / "history")
    monkeypatch.setattr(catalogue, "instruments", lambda: {node.requests.name: node.requests})
    period = {"time": (Range(encode_time_bound(MIDNIGHT_MS + 1), encode_time_bound(UNIX_MS_MAX)),)}
    scan = Scan(table="metrics", columns=("increase",), filter=(period | {"node": complement((point(b"n2"),))},))
    with closing(node.archive):
        await node.local.begin()
        for requests in range(1, 6):
            await node.serve(6, requests)

        rows = await every(metric_rows(OneHistory(node), node.clock, scan))
        with pytest.raises(Unavailable, match="unreachable nodes: n2"):
            await every(metric_rows(OneHistory(node), node.clock, replace(scan, filter=(period,))))

    assert [(row["time"], row["node"], row["increase"], row["value"]) for row in rows] == [
        (MIDNIGHT_MS + minute * 60_000, "n1", minute * 6, pytest.approx(minute / 10)) for minute in range(5, 0, -1)
    ]


async def test_names_of_metrics_and_an_empty_past_cost_few_calls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = HistoryNode(tmp_path / "history")
    monkeypatch.setattr(catalogue, "instruments", lambda: {one.name: one for one in (node.requests, node.level)})
    scan = Scan(table="metrics", columns=("name",), filter=({"node": (point(b"n1"),)},))
    with closing(node.archive):
        await node.local.begin()
        await node.serve(6)
        await node.tick(2 * 3_600)
        for asked, calls_max in ((replace(scan, distinct=True), 4), (scan, 400)):
            history = OneHistory(node)
            rows = await every(metric_rows(history, node.clock, asked))

            assert {row["name"] for row in rows} == {node.requests.name}
            assert history.calls <= calls_max


async def test_ledger_gives_each_repair_once_when_pages_end_inside_a_millisecond(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repair_history, "LIMIT_MAX", 5)
    clock, topology = ManualClock(), SimpleNamespace(nodes=[SimpleNamespace(node=NodeId(1), name="n1")])
    with closing(RepairLog(tmp_path / "heal.sqlite")) as kept:
        for number in range(20):
            kept.record(replace(REPAIR, at_ms=clock.unix_ms() + 1 + number // 3, tries=number))
        meta = SimpleNamespace(view=SimpleNamespace(topology=lambda: topology))
        context: Any = SimpleNamespace(node=NodeId(1), clock=clock, meta=meta, healing=SimpleNamespace(ledger=kept))
        scan = Scan(table="ledger", columns=("tries",))

        assert [row["tries"] for row in await every(repair_history.repair_rows(context, scan))] == list(
            range(19, -1, -1)
        )

        monkeypatch.setattr(repair_history, "LIMIT_MAX", 2)
        with pytest.raises(Unavailable, match="more repairs in one millisecond"):
            await every(repair_history.repair_rows(context, scan))


async def test_audit_and_events_are_refused_when_their_copy_may_be_old(monkeypatch: pytest.MonkeyPatch) -> None:
    async def stale(*_: object) -> tuple[None, bool]:
        return None, True

    monkeypatch.setattr(system_tables, "read_history", stale)
    scan = SimpleNamespace(period=lambda: (0, 1), only=lambda _: "")
    for rows in (system_tables.event_rows(None, scan), scan_audit_rows(SimpleNamespace(head=stale), {}, scan)):
        with pytest.raises(Unavailable, match="may be missing its newest rows"):
            await every(rows)
