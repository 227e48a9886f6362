"""Operators as a node's admin service admits, renews and issues them."""

import asyncio
from dataclasses import dataclass, field, replace
from datetime import timedelta
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin import operators, scopes
from dwd.api.admin.emergency_operators import ENTRIES_MAX, EmergencyOperators
from dwd.base.errors import Busy, Conflict, DwError, InvalidArgument, PermissionDenied, SafetyRefused, Unavailable
from dwd.base.formats.audit.events import Outcome
from dwd.base.ids import NodeId, Stamp, stamp_from_unix_ms
from dwd.meta.core.command_versions import require_version
from dwd.meta.core.control.commands import AddOperator, RenewOperator, RevokeOperator
from dwd.meta.core.control.queries import OperatorsAnswer
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.rows import OperatorRow, Role, Standing
from dwd.meta.core.versions import NEWEST
from dwd.net.keys.keyring import new_keyring
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.net.pki.authority import Authority, create_authority, encrypt_authority_key
from dwd.net.pki.credentials import KeyRequest, generate_key_and_csr
from dwd.net.pki.peers import Peer, PeerKind, parse_identity
from dwd.node.membership.directory import Membership
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.meta_group import CLUSTER
from tests.unit.api.admin.conftest import CLOCK

DAY_MS = 86_400_000
NODE = Peer(kind=PeerKind.NODE, name="1", node_id=NodeId(1), expires_unix_ms=0)


@dataclass
class Control:
    """Control as one node knows it. `refusal`: what every proposal comes to."""

    authority: Authority
    rows: dict[str, OperatorRow] = field(default_factory=dict)
    proposed: list[Any] = field(default_factory=list)
    refusal: DwError | None = None
    active: int = NEWEST
    nodes: tuple[Any, ...] = (SimpleNamespace(version_newest=NEWEST),)

    @property
    def view(self) -> Control:
        return self

    def version(self, _group: int) -> int:
        return self.active

    def topology(self) -> Any:
        ring = self.ring
        row = SimpleNamespace(
            cluster=CLUSTER,
            authority_certificate=self.authority.certificate,
            sealed_authority_key=encrypt_authority_key(ring, self.authority),
            name="lab",
        )
        return SimpleNamespace(
            cluster=row, nodes=self.nodes, setting=lambda _name: "", authorities=lambda: (self.authority.certificate,)
        )

    def topology_or_none(self) -> Any:
        return self.topology()

    def records(self, prefix: str) -> list[SetRecord]:
        last = {one.path: one for one in self.proposed if isinstance(one, SetRecord)}
        return [one for path, one in last.items() if path.startswith(prefix) and one.body]

    def operators(self) -> OperatorsAnswer:
        return OperatorsAnswer(operators=tuple(self.rows.values()), known=True)

    async def read(self, _query: Any, *, deadline: float) -> OperatorsAnswer:
        assert deadline
        return self.operators()

    async def control(self, command: Any, *, deadline: float, **_: Any) -> Any:
        assert deadline
        require_version(command, self.active)
        if self.refusal is not None:
            raise self.refusal
        self.proposed.append(command)
        if isinstance(command, AddOperator):
            self.rows[command.name] = row(
                command.name, command.role, key=command.key, expires_unix_ms=command.expires_unix_ms
            )
        elif isinstance(command, RenewOperator):
            self.rows[command.name] = replace(self.rows[command.name], expires_unix_ms=command.expires_unix_ms)
        elif isinstance(command, RevokeOperator):
            self.rows[command.name] = replace(self.rows[command.name], standing=Standing.DISABLED)
        return SimpleNamespace(index=len(self.proposed), existed=False)

    ring: Any = field(default_factory=new_keyring)


def row(name: str, role: Role = Role.ADMIN, **changes: Any) -> OperatorRow:
    facts: dict[str, Any] = {"key": b"", "expires_unix_ms": 0, "standing": Standing.ENABLED, "added_by": "x"}
    return OperatorRow(name=name, role=role, created=Stamp(0), changed=Stamp(0), **{**facts, **changes})


@pytest.fixture
def control() -> Control:
    return Control(create_authority(CLUSTER, clock=CLOCK))


@pytest.fixture
def context(control: Control) -> Any:
    return SimpleNamespace(
        node=NodeId(1),
        cluster=CLUSTER,
        clock=CLOCK,
        meta=control,
        keyring=lambda: control.ring,
        operator_life=timedelta(days=30),
        deadline=lambda seconds=5.0: CLOCK.monotonic() + seconds,
        role_of=lambda peer: control.rows[peer.name].role,
    )


def caller(issued: operators.Issued) -> Peer:
    return parse_identity(issued.certificate, CLUSTER)


async def added(context: Any, wanted: KeyRequest, name: str = "ann") -> operators.Issued:
    return await operators.add_operator(context, name, Role.AUDITOR, wanted.request, added_by="operator/root")


async def test_added_operator_is_known_by_its_key_and_lasts_as_long_as_the_settings_say(
    context: Any, control: Control
) -> None:
    issued = await added(context, generate_key_and_csr())
    peer = caller(issued)
    (command,) = control.proposed
    assert (command.key, command.expires_unix_ms, command.replace) == (peer.key, peer.expires_unix_ms, False)
    assert command.added_by == "operator/root"
    assert abs(peer.expires_unix_ms - CLOCK.unix_ms() - 30 * DAY_MS) < 60_000


async def test_operator_whose_certificate_ran_out_is_added_anew(context: Any, control: Control) -> None:
    await added(context, generate_key_and_csr())
    assert not control.proposed[-1].replace
    await added(context, generate_key_and_csr())
    assert not control.proposed[-1].replace, "control refuses to replace one who can still call"
    control.rows["ann"] = replace(control.rows["ann"], expires_unix_ms=CLOCK.unix_ms() - 1)
    await added(context, generate_key_and_csr())
    assert control.proposed[-1].replace


async def test_renewal_is_for_the_key_that_calls(context: Any, control: Control) -> None:
    wanted = generate_key_and_csr()
    peer = caller(await added(context, wanted))
    renewed = await operators.renew_operator(context, peer, wanted.request)
    assert caller(renewed).key == peer.key
    with pytest.raises(InvalidArgument):
        await operators.renew_operator(context, peer, generate_key_and_csr().request)
    assert [type(command) for command in control.proposed] == [AddOperator, RenewOperator]


async def test_issuing_is_for_this_node_itself(context: Any) -> None:
    other = replace(NODE, node_id=NodeId(2))
    with pytest.raises(PermissionDenied):
        await operators.issue_operator(context, other, "ann", "admin", generate_key_and_csr().request)


async def test_issued_operator_keeps_its_role_and_its_former_key_is_replaced(context: Any, control: Control) -> None:
    await added(context, generate_key_and_csr())
    issued = await operators.issue_operator(context, NODE, "ann", "", generate_key_and_csr().request)
    assert issued.row.role is Role.AUDITOR
    assert control.proposed[-1].replace
    assert control.proposed[-1].added_by.startswith("dwd operator-issue on node")
    with pytest.raises(InvalidArgument):
        await operators.issue_operator(context, NODE, "nobody", "", generate_key_and_csr().request)


async def test_scope_outlives_a_lost_key(context: Any, control: Control) -> None:
    async def add() -> None:
        request = generate_key_and_csr().request
        await operators.add_operator(context, "ann", Role.OPERATOR, request, added_by="x", buckets=["team-*"])

    await add()
    key = (await operators.issue_operator(context, NODE, "ann", "", generate_key_and_csr().request)).row.key

    def may(action: str, effect: Effect, bucket: str, target: str = "") -> bool:
        request = Request(door=Interface.GRPC, who="operator/ann", certificate=key.hex(), action=action, effect=effect)
        request.bucket, request.target = bucket, target
        try:
            scopes.require_scope(context.meta.view, request)
        except PermissionDenied:
            return False
        return True

    assert [may("Admin/GetObject", Effect.READ, bucket) for bucket in ("team-a", "team", "")] == [True, False, False]
    assert [may("Jobs/StartJob", Effect.ADMIN, "team-a", kind) for kind in ("bucket.empty", "bucket.mirror")] == [1, 0]
    assert not may("Geo/SyncRegions", Effect.ADMIN, "team-a")
    assert [may("sql:Query", Effect.QUERY, ""), may("sql:Query", Effect.READ, "other")] == [True, False]


async def test_operator_gets_a_day_when_control_does_not_answer_and_the_key_is_as_it_was(
    context: Any, control: Control
) -> None:
    wanted = generate_key_and_csr()
    await added(context, wanted)
    control.refusal = Unavailable("meta.no_quorum", "nobody leads")
    issued = await operators.issue_operator(context, NODE, "ann", "", wanted.request)
    left_ms = caller(issued).expires_unix_ms - CLOCK.unix_ms()
    assert 0 < left_ms <= DAY_MS
    for request, standing in ((generate_key_and_csr(), Standing.ENABLED), (wanted, Standing.DISABLED)):
        control.rows["ann"] = replace(control.rows["ann"], standing=standing)
        with pytest.raises(Unavailable):
            await operators.issue_operator(context, NODE, "ann", "", request.request)
    control.refusal = SafetyRefused("meta.last_admin", "the last admin")
    with pytest.raises(SafetyRefused):
        await operators.issue_operator(context, NODE, "ann", "", wanted.request)


@pytest.mark.parametrize(
    ("life", "left", "told"),
    [
        (90, 22, ""),
        (90, 20, "expires in 20 days"),
        (90, 6, "expires in 6 days"),
        (30, 10, ""),
        (30, 6, "expires in 6 days"),
        (30, -1, "has expired"),
        (30, -40, ""),
    ],
)
def test_alarm_says_which_certificate_ends_soon(life: int, left: int, told: str) -> None:
    now = CLOCK.unix_ms()
    ends = now + left * DAY_MS
    known = row("ann", expires_unix_ms=ends)
    known = replace(known, changed=Stamp(stamp_from_unix_ms(ends - life * DAY_MS)))
    found = operators.list_operator_warnings([known], now)
    assert (told in found[0]) if told else not found
    assert not operators.list_operator_warnings([replace(known, standing=Standing.DISABLED)], now)
    assert operators.get_operator_state(known, now) == ("expired" if left < 0 else "active")


def test_role_is_one_of_four() -> None:
    assert {operators.parse_role(name) for name in ("admin", "operator", "auditor", "backup")} == set(Role)
    with pytest.raises(InvalidArgument, match="root"):
        operators.parse_role("root")


async def confined(context: Any, wanted: KeyRequest, *buckets: str) -> bytes:
    issued = await operators.add_operator(context, "ann", Role.OPERATOR, wanted.request, added_by="x", buckets=buckets)
    return issued.row.key


@pytest.mark.parametrize(("first", "second"), [(["ours"], ["theirs"]), (["ours"], []), ([], ["theirs"])])
async def test_adding_an_operator_again_changes_no_scope(context: Any, first: list[str], second: list[str]) -> None:
    wanted = generate_key_and_csr()
    key = await confined(context, wanted, *first)
    with pytest.raises(Conflict, match="a different bucket scope"):
        await confined(context, wanted, *second)
    await confined(context, wanted, *first)
    assert scopes.scope_of(context.meta.view, "ann", key) == tuple(first)


async def test_revoked_operator_comes_back_with_the_scope_and_an_admin_has_none(
    context: Any, control: Control, monkeypatch
) -> None:
    monkeypatch.setattr(operators, "end_links_of", AsyncMock())
    await confined(context, generate_key_and_csr(), "ours")
    await operators.revoke_operator(context, "ann", by="x")
    wanted = generate_key_and_csr()
    key = (await operators.issue_operator(context, NODE, "ann", "", wanted.request)).row.key
    assert scopes.scope_of(context.meta.view, "ann", key) == ("ours",)
    await operators.issue_operator(context, NODE, "ann", "admin", wanted.request)
    assert not control.records(scopes.KIND)


NO_QUORUM = Unavailable("meta.no_quorum", "nobody leads")


class Survivor:
    def __init__(self, admin_context, path) -> None:
        self.context, self.control, self.path, self.events = admin_context, admin_context.meta, path, []
        self.now_ms = CLOCK.unix_ms()
        self.clock = SimpleNamespace(unix_ms=lambda: self.now_ms)
        admin_context.note_event, self.control.refresh_view = self.events.append, AsyncMock()
        self.restart()

    def restart(self) -> None:
        self.emergency = EmergencyOperators(OsFiles(), self.path, self.clock)

    async def issue(self, name, role="admin", request=None, peer=NODE):
        self.control.refusal = NO_QUORUM
        request = request or generate_key_and_csr().request
        return caller(await operators.issue_operator(self.context, peer, name, role, request, self.emergency))

    def role_of(self, peer) -> Role:
        membership = Membership(NodeId(1), {}, emergency=self.emergency)
        membership.update_operators(self.control.operators())
        return membership.role_of(peer)

    async def regain_quorum(self) -> None:
        self.control.refusal = None
        async with asyncio.timeout(10), asyncio.TaskGroup() as tasks:
            task = tasks.create_task(self.emergency.register_all(self.context))
            while b'"name"' in self.path.read_bytes():  # noqa: ASYNC110
                await asyncio.sleep(0)
            task.cancel()


@pytest.fixture
def survivor(context, tmp_path):
    return Survivor(context, tmp_path / "emergency-operators.json")


@pytest.mark.parametrize("standing", [None, Standing.ENABLED, Standing.DISABLED])
async def test_operator_works_without_quorum_and_becomes_ordinary(survivor, standing) -> None:
    if standing is not None:
        survivor.control.rows["ann"] = row("ann", key=b"k" * 32, standing=standing)
    peer = await survivor.issue("ann")
    survivor.restart()
    assert survivor.role_of(peer) is Role.ADMIN
    with pytest.raises(PermissionDenied):
        survivor.role_of(replace(peer, key=b"x" * 32))
    await survivor.regain_quorum()
    assert survivor.control.rows["ann"].key == peer.key
    survivor.now_ms += 2 * DAY_MS
    assert survivor.role_of(peer) is Role.ADMIN
    assert peer.expires_unix_ms > survivor.now_ms
    assert [(event.outcome, event.target) for event in survivor.events] == [
        (Outcome.BEGUN, "operator/ann"),
        (Outcome.OK, "operator/ann"),
    ]


async def test_operator_becomes_ordinary_although_the_recovery_emptied_its_nodes_replica(survivor) -> None:
    peer, control = await survivor.issue("ann"), survivor.control
    control.active = 1
    control.refresh_view.side_effect = lambda **_: setattr(control, "active", NEWEST)
    await survivor.regain_quorum()
    assert survivor.role_of(peer) is Role.ADMIN
    assert survivor.events[-1].outcome is Outcome.OK


async def test_operator_ends_after_a_day_without_quorum(survivor) -> None:
    peer = await survivor.issue("ann")
    survivor.now_ms += DAY_MS + 60_000
    with pytest.raises(PermissionDenied):
        survivor.role_of(peer)
    await survivor.regain_quorum()
    assert not survivor.control.rows
    assert survivor.events[-1].outcome is Outcome.FAILED


async def test_later_revocation_by_the_cluster_stands(survivor) -> None:
    peer = await survivor.issue("ann")
    revoked = row("ann", key=b"k" * 32, standing=Standing.DISABLED)
    survivor.control.rows["ann"] = revoked = replace(revoked, changed=stamp_from_unix_ms(CLOCK.unix_ms() + 1_000))
    with pytest.raises(PermissionDenied):
        survivor.role_of(peer)
    await survivor.regain_quorum()
    assert survivor.control.rows["ann"] == revoked


async def test_what_the_cluster_would_refuse_is_refused_at_once(survivor) -> None:
    key = generate_key_and_csr()
    await added(survivor.context, key)
    survivor.control.rows["ann"] = replace(survivor.control.rows["ann"], standing=Standing.DISABLED)
    survivor.control.rows["bob"] = row("bob", key=b"k" * 32)
    with pytest.raises(Conflict, match="revoked"):
        await survivor.issue("ann", request=key.request)
    with pytest.raises(SafetyRefused, match="last admin"):
        await survivor.issue("bob", "auditor")
    with pytest.raises(PermissionDenied):
        await survivor.issue("cat", peer=replace(NODE, node_id=NodeId(2)))
    assert not survivor.path.exists()


async def test_restricted_operator_does_not_lose_the_restriction(survivor) -> None:
    request = generate_key_and_csr().request
    await operators.add_operator(survivor.context, "ann", Role.OPERATOR, request, added_by="x", buckets=["team"])
    with pytest.raises(Conflict, match="restricted"):
        await survivor.issue("ann", "")


async def test_number_of_operators_is_bounded(survivor) -> None:
    for number in range(ENTRIES_MAX):
        await survivor.issue(f"n{number}")
    with pytest.raises(Busy):
        await survivor.issue("more")
    assert survivor.role_of(await survivor.issue("n0")) is Role.ADMIN


async def test_damaged_file_admits_nobody(survivor) -> None:
    peer = await survivor.issue("ann")
    survivor.path.write_bytes(b"{")
    survivor.restart()
    with pytest.raises(PermissionDenied):
        survivor.role_of(peer)
