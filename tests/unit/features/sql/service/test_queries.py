"""The steps of a query between its door and the engine, in virtual time."""

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack
from typing import Any, cast

import pytest
from structlog.testing import capture_logs

from dwd.base.errors import DwError, PermissionDenied, Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.units import DAY_SECONDS, MIB
from dwd.features.intrusion.core.detectors import Detector
from dwd.features.intrusion.core.lockouts import Allowance
from dwd.features.sql.api import servicer
from dwd.features.sql.core.findings import InjectionFinding, Technique
from dwd.features.sql.core.statements import Mode, Statement
from dwd.features.sql.service import unsent
from dwd.features.sql.service.injection_reporter import PERIOD_SECONDS, USERS_MAX
from dwd.features.sql.service.usage import DAYS_KEPT, Charge
from dwd.net.middleware.request import Request
from dwd.pb.admin.v1.sql_pb2 import RunQueryRequest
from tests.support.fakes.sql_service import Node
from tests.support.fakes.virtual_time import VirtualClock, run_virtually

CLOCK = VirtualClock()
IN_TEXT = (InjectionFinding(technique=Technique.TAUTOLOGY),)
IN_PARAMETER = (InjectionFinding(technique=Technique.UNION, parameter="name"),)


def on_a_node(test: Callable[[Node], Coroutine[Any, Any, None]]) -> Callable[[], None]:
    async def main() -> None:
        node = Node(CLOCK)
        await test(node)
        await asyncio.sleep(0.001)
        assert (node.engine.running, node.queries.list_open(), len(node.tasks)) == (0, [], 0)

    return lambda: run_virtually(main())


def acts(node: Node, action: str = "sql:Query") -> list[AuditEvent]:
    return [act for act in node.trail.acts if act.action == action]


async def timed(asking: Coroutine[Any, Any, str]) -> tuple[str, float]:
    began = CLOCK.monotonic()
    return await asking, round(CLOCK.monotonic() - began, 3)


@on_a_node
async def test_query_is_recorded_with_its_shape_and_its_figures(node: Node) -> None:
    text = node.script("select * from t where a = 'x' and b > 7 and c = $c", reads=(100, 20), batches=(b"[1]\n[2]\n",))
    assert await node.ask(text, parameters={"c": "y"}) == "done"
    (act,), (entry,) = acts(node), node.queries.history
    assert (act.kind, act.outcome, act.user, act.request_id) == (Kind.READ, Outcome.OK, "user/ann", entry.id)
    assert act.target == entry.shape == "select * from t where a = '?' and b > ? and c = $c"
    assert act.detail == "bytes=120 mode=run parameters=1 rows=2"
    assert (entry.state, entry.rows, entry.scanned_bytes) == ("done", 2, 120)


@on_a_node
async def test_no_literal_and_no_value_is_kept_however_a_query_ends(node: Node) -> None:
    quoting = DwError("sql.conversion", "could not convert 'hunter2'")
    with capture_logs() as logs:
        for text in (
            node.script("select 'hunter2' -- hunter2"),
            node.script('select "hunter2", $$hunter2$$', error=quoting),
            node.script("select 'it's hunter2 o'clock'", parses=False),
            node.script(
                "select 'hunter2' or 1=1",
                findings=(*IN_TEXT, InjectionFinding(technique=Technique.TIME, parameter="hunter2")),
            ),
        ):
            await node.ask(text, parameters={"hunter2": "hunter2"})
        await node.reporter.work()
    assert len(acts(node)) == 4
    assert logs
    assert node.control.events
    assert "hunter2" not in repr((node.trail.acts, node.queries.history, node.control.commands, logs))


@on_a_node
async def test_text_that_is_no_query_is_in_neither_the_trail_nor_the_history(node: Node) -> None:
    for text in ("hunter2", "Set!my-password", "correct horse", "/* x */ select my pass word"):
        await node.ask(node.script(text, parses=False))
    await node.ask(node.script("select xK9mQ2vLp7RtZw4B", error=DwError("sql.no_such_column", "none")))
    shapes = ["?", "?", "?", "/*?*/ select ...", "select [redacted]"]
    assert [one.shape for one in node.queries.history] == [act.target for act in acts(node)] == shapes


@on_a_node
async def test_query_reads_nothing_when_a_check_of_the_seam_refuses_it(node: Node) -> None:
    def refuse(_request: Request) -> None:
        raise PermissionDenied("access.test", "no")

    node.middleware.checks.append(refuse)
    assert await node.ask() == "access.test"
    assert not node.askers
    assert [act.outcome for act in acts(node)] == [Outcome.REFUSED]


@on_a_node
async def test_bug_ends_only_its_query_and_tells_nothing_of_itself(node: Node) -> None:
    with pytest.raises(DwError, match=r"sql\.internal") as caught:
        async with node.queries.run(
            node.requester(), Statement(text=node.script("x", error=KeyError("/srv")))
        ) as parts:
            _ = [part async for part in parts]
    assert "/srv" not in str(caught.value)
    assert await node.ask() == "done"


@on_a_node
async def test_settings_become_the_limits_of_the_next_query(node: Node) -> None:
    node.control.settings |= {"sql.timeout": "5s", "sql.memory": "128MiB", "sql.rows": "9", "sql.threads": "7"}
    node.control.settings |= {"sql.temporary_space": "0", "sql.scanned_bytes": "1MiB"}
    await node.ask()
    found = node.engine.asked[0][1]
    assert (found.seconds, found.memory_bytes, found.rows, found.threads) == (5, 128 * MIB, 9, 7)
    assert (found.temporary_bytes, found.scanned_bytes) == (0, MIB)


@pytest.mark.parametrize(
    ("harm", "code", "seconds"),
    [
        (lambda node: node.revoked.add("ann"), "rest.revoked_token", 1.1),
        (lambda node: node.control.settings.update({"sql.enabled": "off"}), "sql.disabled", 1.1),
        (lambda _: None, "sql.timeout", 32.1),
    ],
)
def test_query_gives_up_its_worker_while_its_client_does_not_read(
    harm: Callable[[Node], None], code: str, seconds: float
) -> None:
    @on_a_node
    async def play(node: Node) -> None:
        text = node.script("x", batches=(b"[1]\n", b"[2]\n"))
        async with node.queries.run(node.requester(), Statement(text=text)) as parts:
            await anext(parts)
            harm(node)
            await asyncio.sleep(seconds / 2)
            assert node.engine.running == 1
            await asyncio.sleep(seconds / 2)
            assert (node.engine.running, node.queries.history[0].code) == (0, code)
            with pytest.raises(DwError, match=code):
                await anext(parts)  # not even the batch that was ready

    play()


def test_rows_that_clients_do_not_take_are_bounded_after_their_queries_have_ended(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name, size in {"SMALL_BYTES": 4, "USER_BYTES_MAX": 20, "BYTES_MAX": 30}.items():
        monkeypatch.setattr(unsent, name, size)

    @on_a_node
    async def play(node: Node) -> None:
        large = node.script("large", batches=(b"[1234567]\n",))
        async with AsyncExitStack() as stack:
            for user, code in (("ann", "done"), ("ann", "sql.busy"), ("bob", "sql.busy")):
                parts = await stack.enter_async_context(node.queries.run(node.requester(user), Statement(text=large)))
                _ = await anext(parts), await anext(parts)
                assert await node.ask(large, user) == code
            assert node.queries.history[-1].code == "sql.busy"
            assert await node.ask(user="bob") == "done"
        assert await node.ask(large) == "done"

    play()


@on_a_node
async def test_revoked_user_gets_no_query_started(node: Node) -> None:
    node.revoked.add("ann")
    assert await node.ask() == "rest.revoked_token"
    assert not node.engine.asked


@on_a_node
async def test_client_that_leaves_cancels_its_query_and_has_not_failed(node: Node) -> None:
    node.control.settings["sql.watch.failures"] = "1"
    slow = node.script("x", seconds=20)
    for steps in range(12):
        asking = asyncio.gather(node.ask(slow))
        for _ in range(steps):
            await asyncio.sleep(0)
        asking.cancel()
        await asyncio.gather(asking, return_exceptions=True)
    assert {entry.state for entry in node.queries.history} == {"cancelled"}
    assert await timed(node.ask()) == ("done", 0)


@on_a_node
async def test_query_is_cancelled_by_its_id_and_only_for_its_user(node: Node) -> None:
    node.control.settings["sql.slots"] = "1"
    both = asyncio.gather(*(node.ask(node.script("x", seconds=9)) for _ in range(2)))
    await asyncio.sleep(2)
    first, second = node.queries.list_open()
    assert (first.state, second.state, first.seconds) == ("running", "waiting", pytest.approx(2))
    assert await node.queries.cancel(first.id, user="user/bob") is None
    assert await node.queries.cancel(second.id, user="user/ann")
    assert await node.queries.cancel(first.id)
    assert list(await both) == ["sql.cancelled"] * 2


@on_a_node
async def test_queries_end_with_an_error_when_the_node_stops(node: Node) -> None:
    asking = asyncio.gather(node.ask(node.script("x", seconds=9)))
    await asyncio.sleep(1)
    await node.tasks.close()
    assert list(await asking) == ["sql.stopping"]


@on_a_node
async def test_hundred_queries_at_once_are_answered_or_told_busy(node: Node) -> None:
    text = node.script("x", seconds=0.9)
    answers = await asyncio.gather(*(timed(node.ask(text, f"u{number % 5}")) for number in range(100)))
    assert Counter(code for code, _ in answers) == {"done": 92, "sql.busy": 8}
    assert max(seconds for _, seconds in answers) < 21
    assert node.engine.running_max == 4


@pytest.mark.parametrize("slots", ["1", "2", "4"])
def test_user_with_a_flood_holds_up_another_for_two_turns_at_most(slots: str) -> None:
    @on_a_node
    async def play(node: Node) -> None:
        node.control.settings["sql.slots"] = slots
        text = node.script("x", seconds=1)
        flood = asyncio.gather(*(node.ask(text, "eve") for _ in range(500)))
        await asyncio.sleep(0.5)
        assert len(node.queries.list_open()) == 64 + min(2, int(slots))
        for _ in range(4):
            code, seconds = await timed(node.ask(text, "ann"))
            assert code == "done"
            assert seconds <= 3
        await flood

    play()


@on_a_node
async def test_newcomer_may_wait_when_a_few_users_have_crowded_the_line(node: Node) -> None:
    text = node.script("x", seconds=1)
    flood = asyncio.gather(*(node.ask(text, f"u{number % 9}") for number in range(600)))
    await asyncio.sleep(0.5)
    assert [await node.ask(text, "u1"), await node.ask(text, "ann")] == ["sql.busy", "done"]
    await flood


@on_a_node
async def test_typos_cost_nothing_and_probing_is_delayed_more_and_more(node: Node) -> None:
    typo = node.script("selct", parses=False)
    delays = [(await timed(node.ask(typo)))[1] for _ in range(32)]
    assert delays[:21] == [0] * 21
    assert delays[21:] == sorted(delays[21:])
    assert delays[21] <= 0.1
    assert 5 < delays[-1] <= 10
    assert Counter(await asyncio.gather(*(node.ask(typo) for _ in range(50))))["sql.too_many_failures"] >= 48
    await asyncio.sleep(300)
    assert await timed(node.ask()) == ("done", 0)


@on_a_node
async def test_address_is_delayed_when_it_spreads_its_failures_over_users(node: Node) -> None:
    typo = node.script("selct", parses=False)
    for number in (1, 1, 1, *range(62)):
        await node.ask(typo, f"u{number}")
    assert await timed(node.ask(user="bob")) == ("done", 0), "a neighbour who has not failed"
    assert await timed(node.ask(user="u2")) == ("done", 0), "a neighbour who has made a typo"
    assert (await timed(node.ask(user="u1")))[1] > 1
    assert await timed(node.ask(user="u1", address="10.0.0.2")) == ("done", 0)


@on_a_node
async def test_failures_of_the_cluster_are_not_held_against_the_user(node: Node) -> None:
    text = node.script("x", error=Unavailable("meta.no_leader", "no leader"))
    assert {await timed(node.ask(text)) for _ in range(40)} == {("meta.no_leader", 0)}


@pytest.mark.parametrize(
    ("answer", "codes"),
    [("alert", ["done", "done"]), ("", ["sql.injection", "done"]), ("refuse-all", ["sql.injection"] * 2)],
)
def test_suspicious_query_is_always_told_of_and_refused_as_the_setting_says(answer: str, codes: list[str]) -> None:
    @on_a_node
    async def play(node: Node) -> None:
        node.control.settings["sql.watch.answer"] = answer
        in_text, in_parameter = node.script("a", findings=IN_TEXT), node.script("b", findings=IN_PARAMETER)
        assert [await node.ask(in_text, "ann"), await node.ask(in_parameter, "bob")] == codes
        assert [act.detail.partition("suspicious=")[2] for act in acts(node)] == ["tautology", "union"]
        assert [(act.user, act.code, act.after == "refuse") for act in acts(node, "security:Finding")] == [
            (user, "sql_injection", code != "done") for user, code in zip(("user/ann", "user/bob"), codes, strict=True)
        ]

    play()


@on_a_node
async def test_suspicious_query_is_only_marked_when_the_allow_list_names_its_caller(node: Node) -> None:
    node.allowances += [
        Allowance(target="user/ann", detectors=(Detector.SQL_INJECTION,)),
        Allowance(target="10.1.0.0/16"),
        Allowance(target="user/cat", detectors=(Detector.RATE,)),
        Allowance(target="user/dan", until_ms=1),
    ]
    await asyncio.sleep(1)
    text = node.script("a", findings=IN_TEXT)
    assert [await node.ask(text, "ann"), await node.ask(text, "bob", "10.1.2.3")] == ["done"] * 2
    assert [await node.ask(text, user) for user in ("cat", "dan")] == ["sql.injection"] * 2
    assert [act.user for act in acts(node, "security:Finding")] == ["user/cat", "user/dan"]
    assert [act.detail.partition("suspicious=")[2] for act in acts(node)] == ["tautology"] * 4


@on_a_node
async def test_flood_of_suspicious_queries_floods_neither_control_nor_the_findings(node: Node) -> None:
    node.control.settings["sql.watch.failures"] = "off"
    text = node.script("a", findings=IN_TEXT)
    for number in range(400):
        await node.ask(text, f"u{number % 100}")
    assert (len(acts(node, "security:Finding")), node.control.commands) == (USERS_MAX, [])
    await asyncio.sleep(PERIOD_SECONDS + 1)
    await node.reporter.work()
    assert [event.about for event in node.control.events] == [("user/u0",)]
    assert acts(node, "security:Finding")[-1].detail.endswith("count=3")


@on_a_node
async def test_event_waits_while_control_has_no_quorum(node: Node) -> None:
    await node.ask(node.script("a", findings=IN_TEXT))
    node.control.quorum = False
    with pytest.raises(Unavailable):
        await node.reporter.work()
    node.control.quorum = True
    for _ in range(2):
        await node.reporter.work()
    assert [event.kind for event in node.control.events] == ["sql.suspicious"]


@on_a_node
async def test_charges_add_up_over_nodes_and_restarts_with_one_write_each(node: Node) -> None:
    await node.usage.work()
    assert not node.control.commands, "an idle node writes nothing"
    for one in (node, Node(CLOCK, node.control)):
        await one.ask(one.script("good", reads=(100,)))
        await one.ask(one.script("bad", reads=(10,), error=DwError("sql.invalid_data", "no")))
        await one.ask(one.script("look", reads=(1,)), mode=Mode.DESCRIBE)
        await one.usage.work()
        await one.usage.work()
    assert len(node.control.commands) == 2
    for one in (node, Node(CLOCK, node.control)):
        assert list((await one.usage.report(1)).values()) == [Charge(queries=4, scanned_bytes=222)]


@on_a_node
async def test_charges_are_saved_later_when_control_has_no_quorum_and_go_after_a_month(node: Node) -> None:
    await node.ask()
    node.control.quorum = False
    with pytest.raises(Unavailable):
        await node.usage.work()
    node.control.quorum = True
    await node.usage.work()
    (first,) = node.control.rows
    await asyncio.sleep(DAYS_KEPT * DAY_SECONDS)
    await node.ask()
    await node.usage.work()
    (last,) = node.control.rows
    assert last != first


@on_a_node
async def test_allowance_stops_a_query_in_the_middle_and_holds_on_other_nodes_for_the_day(node: Node) -> None:
    node.control.settings["sql.daily_bytes"] = "1KiB"
    assert await node.ask(node.script("a", reads=(600,))) == "done"
    await node.usage.work()
    other = Node(CLOCK, node.control)
    assert await other.ask(other.script("b", reads=(300,) * 9)) == "sql.allowance"
    assert other.queries.history[0].scanned_bytes == 600
    assert [await other.ask(), await other.ask(user="bob")] == ["sql.allowance", "done"]
    await asyncio.sleep(DAY_SECONDS)
    assert await other.ask() == "done"


@on_a_node
async def test_lockout_ends_a_query_that_runs(node: Node) -> None:
    def locked(_request: object) -> None:
        raise PermissionDenied("test.locked", "the key is locked")

    asyncio.get_running_loop().call_later(2, node.middleware.checks.append, locked)
    assert await node.ask(node.script("x", seconds=20)) == "test.locked"


def test_last_room_for_large_rows_is_for_a_user_who_has_none(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, size in {"SMALL_BYTES": 4, "USER_BYTES_MAX": 20, "BYTES_MAX": 40}.items():
        monkeypatch.setattr(unsent, name, size)

    @on_a_node
    async def play(node: Node) -> None:
        large = node.script("large", batches=(b"[1234567]\n",))
        async with AsyncExitStack() as stack:
            for user in ("ann", "ann", "bob"):
                parts = await stack.enter_async_context(node.queries.run(node.requester(user), Statement(text=large)))
                _ = await anext(parts), await anext(parts)
            assert [await node.ask(large, user) for user in ("bob", "eve")] == ["sql.busy", "done"]

    play()


def test_stalled_client_gives_way_when_the_node_is_full(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, size in {"SMALL_BYTES": 4, "USER_BYTES_MAX": 20, "BYTES_MAX": 40}.items():
        monkeypatch.setattr(unsent, name, size)

    @on_a_node
    async def play(node: Node) -> None:
        monkeypatch.setattr(servicer, "peer_of", str)
        monkeypatch.setattr(servicer, "operator_requester", lambda _, user: node.requester(user))
        large = node.script("large", batches=(b"[1234567]\n",))
        grpc: Any = servicer.SqlServicer(cast("Any", None), node.queries)
        calls = [grpc.RunQuery(RunQueryRequest(text=large), user) for user in ("bob", "ann", "ann", "eve")]
        for call in calls:
            _ = await anext(call), await anext(call)
        assert await node.ask(large, "joe") == "sql.busy", "nobody has stalled yet"
        await asyncio.sleep(10)
        assert [await node.ask(large, user) for user in ("ann", "bob", "joe")] == ["sql.busy", "sql.busy", "done"]
        with pytest.raises(DwError, match="needed for other queries"):
            await anext(calls.pop(1))
        for call in calls:
            assert [reply.summary.rows async for reply in call] == [1]

    play()
