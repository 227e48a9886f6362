"""Several monitors over the real metadata of one node. Tests run each worker by hand."""

from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from dwd.api.admin import users
from dwd.base.errors import DwError, InvalidArgument, NotFound, OutcomeUnknown, Unavailable
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.features.intrusion import api
from dwd.features.intrusion.core.activity import Report
from dwd.features.intrusion.core.detectors import Action, Detector
from dwd.features.intrusion.core.directory import KnownNetworks, Network
from dwd.features.intrusion.core.lockouts import Allowance, Lockout, Subject
from dwd.features.intrusion.detection_log import DetectionLog
from dwd.features.intrusion.lockout_filter import LOCKED_OUT
from dwd.features.intrusion.rpc.reports import decode_report, encode_report
from dwd.features.intrusion.worker import IntrusionWorker
from dwd.meta.core.control.commands import ControlCommand, CreateAccessKey, CreateUser, SetSetting, SetUserState
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.versions import NEWEST
from dwd.meta.records import Records
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Interface, Request
from tests.support.fakes.iam import iam_world
from tests.support.fakes.intrusion import WRONG, knock
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_nodes import CLOCK, Node, running, soon

AWAY = "203.0.113.7"


class Nodes:
    """It is also the `Leaders` of its monitors."""

    def __init__(self, nodes: dict[NodeId, Node]) -> None:
        self.meta, self.trail = nodes[NodeId(1)].client, MemoryAuditLog()
        self.findings, self.told = DetectionLog(self.trail, self.trail), 0
        self.trouble: DwError | None = None
        self.monitors: list[IntrusionWorker] = []
        self.seams: list[Middleware] = []

    def start(self, *, leading: bool) -> IntrusionWorker:
        """All monitors share one copy of control. Those that are not `leading` are told that another node leads."""
        meta = self.meta if leading else _Following(self.meta)
        monitor = IntrusionWorker(
            meta=meta, leader=lambda: NodeId(1), leaders=self, findings=self.findings, clock=CLOCK
        )  # type: ignore[arg-type]
        self.monitors.append(monitor)
        self.seams.append(Middleware())
        monitor.intrusion.install(self.seams[-1])
        monitor.follow()
        return monitor

    async def tell(self, node: NodeId, report: Report) -> None:
        self.told += 1
        if not isinstance(self.trouble, Unavailable):
            self.monitors[0].receive(decode_report(encode_report(report)))
        if self.trouble:
            raise self.trouble

    async def failing(self, node: NodeId) -> list[tuple[str, int]]:
        return await self.monitors[0].list_failing_addresses(ask=False)

    async def change(self, *commands: ControlCommand) -> None:
        for command in commands:
            await self.meta.control(command, deadline=soon())
        self.follow()

    async def work(self) -> None:
        for monitor in reversed(self.monitors):
            await monitor.work()
        self.follow()

    def follow(self) -> None:
        for monitor in self.monitors:
            monitor.follow()

    def send(self, at: int, key: str = "KEYU", failure: str = "", *, canary: bool = False) -> str:
        request = Request(door=Interface.S3, address=AWAY, credential=key, canary=canary)
        return knock(self.seams[at], request, "user/u", failure)

    async def guess(self, times: int, key: str = "KEYU") -> None:
        for number in range(times):
            self.send(number % len(self.monitors), key, WRONG)
        await self.work()


class _Following:
    def __init__(self, meta: object) -> None:
        self._meta = meta

    def leads(self, group: object) -> bool:
        return False

    def __getattr__(self, name: str) -> object:
        return getattr(self._meta, name)


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[Nodes]:
    async with running(tmp_path, 1) as found:
        made = Nodes(found)
        for version in range(made.meta.version(CONTROL_GROUP) + 1, NEWEST + 1):
            await made.meta.set_version(CONTROL_GROUP, version, deadline=soon())
        made.start(leading=True)
        made.start(leading=False)
        made.start(leading=False)
        await made.change(CreateAccessKey(access_key="KEYU", user="u", sealed_secret=b""))
        yield made


async def test_failures_at_all_nodes_add_up_to_a_lockout_that_outlasts_a_restart(nodes: Nodes) -> None:
    await nodes.guess(6)
    assert await nodes.monitors[2].list_failing_addresses(ask=True) == [(AWAY, 6)]
    nodes.start(leading=False)
    assert [nodes.send(at) for at in range(4)] == [LOCKED_OUT] * 4
    (record,), more = await nodes.findings.list_recent(since_ms=0, detector=Detector.BRUTE_FORCE, limit=1)
    assert (record.act.user, record.act.address, record.act.after[:10], more) == ("user/u", AWAY, "lock until", False)
    assert await nodes.findings.list_recent(since_ms=0, detector=Detector.RATE, limit=1) == ([], False)


async def test_idle_nodes_send_nothing_and_steady_traffic_writes_nothing(nodes: Nodes) -> None:
    knock(nodes.seams[1], Request(door=Interface.S3, address=AWAY), "")  # a load balancer's probe
    await nodes.work()
    assert not nodes.told
    positions = []
    for _ in range(2):
        nodes.send(1)
        await nodes.work()
        positions.append(nodes.meta.position(CONTROL_GROUP))
    assert (nodes.told, positions[0], nodes.trail.acts) == (2, positions[1], [])


@pytest.mark.parametrize("trouble", [Unavailable("test.down", "not sent"), OutcomeUnknown("test.lost", "no answer")])
async def test_report_is_counted_exactly_once_when_its_call_fails(nodes: Nodes, trouble: DwError) -> None:
    nodes.send(1, failure=WRONG)
    nodes.trouble = trouble
    await nodes.work()
    nodes.trouble = None
    await nodes.work()
    assert await nodes.monitors[0].list_failing_addresses(ask=True) == [(AWAY, 1)]


async def test_finding_claims_no_lockout_when_control_did_not_take_it(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise Unavailable("test.down", "no quorum")

    monkeypatch.setattr(nodes.monitors[0].store, "write", fail)
    with pytest.raises(Unavailable):
        await nodes.guess(6)
    assert [act.after for act in nodes.trail.acts] == ["alert"]


async def test_admin_is_the_last_when_the_other_is_disabled(nodes: Nodes) -> None:
    for name in "ab":
        await nodes.change(
            CreateUser(name=name, admin=True), CreateAccessKey(access_key=name, user=name, sealed_secret=b"")
        )
    await nodes.guess(6, "a")
    await api.unlock(nodes.monitors[1].store, "user/a", CLOCK.unix_ms())
    await nodes.change(SetUserState(name="b", standing=Standing.DISABLED))
    await nodes.guess(6, "a")
    assert [act.after[:4] for act in nodes.trail.acts] == ["lock", "slow"]


async def test_lockout_is_lifted_by_the_switch_by_the_allow_list_and_by_unlock(nodes: Nodes) -> None:
    store, now_ms = nodes.monitors[1].store, CLOCK.unix_ms()
    allow = partial(api.add_allowance, store, detectors=(), until_ms=0, comment="why", author="op", now_ms=now_ms)
    await nodes.guess(6)
    await nodes.change(SetSetting(name="security.monitor", value="off"))
    assert nodes.send(1, failure=WRONG) == WRONG
    await nodes.change(SetSetting(name="security.monitor", value=""))
    assert (await allow("203.0.113.9/24")).target == "203.0.113.0/24"
    nodes.follow()
    assert nodes.send(1, failure=WRONG) == WRONG
    await api.remove_allowance(store, "203.0.113.0/24")
    nodes.follow()
    assert nodes.send(1) == LOCKED_OUT
    with pytest.raises(NotFound):
        await api.unlock(store, "203.0.114.0/24", now_ms)
    assert len(await api.unlock(store, "0.0.0.0/0", now_ms)) == 1
    nodes.follow()
    assert not nodes.send(1)
    for bad in (allow("ann"), allow("a\n"), allow("KEYU", comment=""), allow("KEYU", detectors=["nothing"])):
        with pytest.raises(InvalidArgument):
            await bad
    assert not store.allowances()


async def test_allowance_for_sql_is_kept_where_a_release_without_sql_does_not_read(nodes: Nodes) -> None:
    store = nodes.monitors[1].store
    allow = partial(api.add_allowance, store, "user/ann", until_ms=0, comment="why", author="op", now_ms=1)
    for detectors in (["ransomware"], ["sql_injection"], ["ransomware"], ["ransomware", "sql_injection"]):
        made = await allow(detectors=detectors)
        earlier = Records("security.allowed", Allowance, meta=nodes.meta, clock=CLOCK)
        assert [kept.value async for kept in earlier.each()] == ([] if "sql_injection" in detectors else [made])
        assert store.allowances() == [made]
    assert await api.remove_allowance(store, "user/ann") == made
    assert not store.allowances()


async def test_accounts_that_are_not_used_any_more_are_forgotten(nodes: Nodes) -> None:
    store = nodes.monitors[0].store
    await store.write(
        {}, {"user/ux": KnownNetworks(since_ms=1, networks=(Network(network="a", first_ms=1, last_ms=1),))}
    )
    assert (store.familiar("user/ux").since_ms, store.familiar("user/u").since_ms) == (1, 0)
    nodes.send(1)
    await nodes.work()
    assert store.familiar("user/ux") == KnownNetworks()


async def test_rehearsal_locks_the_canary_at_once_and_leaves_no_trace(nodes: Nodes) -> None:
    with nodes.monitors[1].simulate_lockouts("CANARY"):
        assert [nodes.send(1, "CANARY", WRONG, canary=True) for _ in range(7)] == [WRONG] * 6 + [LOCKED_OUT]
    assert not nodes.send(1, "CANARY", canary=True)
    await nodes.work()
    assert (nodes.told, nodes.trail.acts) == (0, [])


async def test_lockout_for_misuse_covers_child_keys_but_one_for_guessing_does_not(tmp_path: Path) -> None:
    async with iam_world(tmp_path) as world:
        parent, other = (await world.key("owner")).key, (await world.key("owner")).key
        child = (await users.create_access_key(world.context, "owner", parent=f":{parent}")).id
        nodes = Nodes({NodeId(1): SimpleNamespace(client=world.context.meta)})
        store, until_ms = nodes.start(leading=True).store, CLOCK.unix_ms() + 600_000
        for place, detector, expected in ((AWAY, Detector.BRUTE_FORCE, ""), ("", Detector.RATE, LOCKED_OUT)):
            subject = Subject(who="user/owner", credential=parent, place=place)
            lockout = Lockout(subject=subject, answer=Action.LOCK, detector=detector, since_ms=0, until_ms=until_ms)
            await store.write({subject.name: lockout}, {})
            nodes.follow()
            assert [nodes.send(0, key) for key in (parent, child, other)] == [LOCKED_OUT, expected, ""]
