"""The guard and its alerts, on a real control group with a clock that the tests advance."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from google.protobuf.message_factory import GetMessageClass

import dwd.node.features  # noqa: F401 - registers the settings
from dwctl.views.status_page import alerts_line, title
from dwd.api.admin import remotes
from dwd.api.plugins.registry import CATALOGUE, method_descriptor
from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, OutcomeUnknown, SafetyRefused, Unavailable
from dwd.base.exits import Exit
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.base.settings.proposal import Proposal
from dwd.features.alerting.api.queries import count_alerts
from dwd.features.alerting.engine.core.values import Alert, State
from dwd.features.approvals import guard, store
from dwd.features.approvals.core.operation import ALERT_MS, RUNNING_MS_MAX, USABLE_MS
from dwd.features.approvals.identities import read_identities
from dwd.features.approvals.sharing import Sharing
from dwd.features.approvals.signals import export_gauges
from dwd.meta.core.control.api_tokens import SIGN_ON_RECORDS
from dwd.meta.core.control.commands import AddOperator, SetSetting
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.rows import Role
from dwd.net.keys.keyring import new_keyring
from dwd.net.middleware.request import Interface, Request
from dwd.node.setup import provisioning
from dwd.pb.admin.v1.admin_pb2 import ClusterStatusReply, CreateJoinTokenRequest
from dwd.pb.admin.v1.backups_pb2 import RemoveBackupPolicyRequest
from dwd.runtime.tasks import Tasks
from tests.support.fakes.alert_bench import RULE, Bench
from tests.support.fakes.audit_nodes import audit_nodes, raise_control
from tests.support.fakes.proofs import proves
from tests.support.features.alerts import alerts  # noqa: F401 - a fixture

DELAY_MS = 3_600_000
RING = new_keyring()


class Node:
    def __init__(self, node, stack: AsyncExitStack) -> None:
        self.meta, self.clock = node.node.client, node.clock
        self.context = SimpleNamespace(
            meta=self.meta,
            clock=self.clock,
            cluster="c",
            stack=stack,
            tasks=Tasks("test", lambda _, error: pytest.fail(str(error))),
            keyring=lambda: RING,
            deadline=lambda seconds=20: self.clock.monotonic() + seconds,
        )
        stack.push_async_callback(self.context.tasks.close)
        self.guard, self.store = (
            guard.ApprovalGuard(self.context, Sharing(self.context)),
            store.OperationStore(self.context),
        )

    async def commit(self, command) -> None:
        await self.meta.control(command, deadline=self.context.deadline())

    async def set_delay(self) -> None:
        proposal = Proposal(CATALOGUE, {}, {"approvals.delay": "1h"})
        async with self.guard.wrap(Request(door=Interface.GRPC), proposal):
            await self.commit(SetSetting(name="approvals.delay", value="1h"))

    def guard_removal(self, name: str = "nightly", who: str = "operator/ann", certificate: str = "aa"):
        call = {"action": "Backups/RemoveBackupPolicy", "message": RemoveBackupPolicyRequest(name=name)}
        return self.guard.wrap(Request(door=Interface.GRPC, who=who, certificate=certificate, **call))

    async def remove(self, error: DwError | None = None, **call: str) -> str:
        """Returns the code of the error, or "" if the call went through."""
        try:
            async with self.guard_removal(**call):
                if error:
                    raise error
        except DwError as raised:
            return raised.code
        return ""

    async def call(self, action: str, message: object) -> None:
        async with self.guard.wrap(Request(door=Interface.GRPC, who="operator/ann", action=action, message=message)):
            pass

    async def add_admin(self, name: str, by: str = "") -> None:
        key, expires = name.encode().ljust(32), self.clock.unix_ms() + DELAY_MS
        await self.commit(AddOperator(name=name, role=Role.ADMIN, key=key, expires_unix_ms=expires, added_by=by))

    def list_states(self) -> list[str]:
        return sorted(kept.value.state_at(self.clock.unix_ms()) for kept in self.store.list_all())


@pytest.fixture
async def node(tmp_path: Path, monkeypatch) -> AsyncIterator[Node]:
    monkeypatch.setattr(guard, "RECORD_SECONDS", 20)
    async with audit_nodes(tmp_path, 1, founded=False) as nodes, AsyncExitStack() as stack:
        await raise_control(nodes)
        yield Node(nodes[0], stack)


@proves("DestructionRequested", "ProtectionRemoved")
async def test_request_and_operation_raise_alerts(alerts: Bench, node: Node) -> None:  # noqa: F811
    export_gauges(node.context)
    await node.set_delay()
    await alerts.is_quiet("DestructionRequested", "ProtectionRemoved")
    assert await node.remove() == "approval.required"
    await alerts.fires("DestructionRequested")
    node.clock.ahead_ms += DELAY_MS
    assert await node.remove() == ""
    labels = dict((await alerts.fires("ProtectionRemoved")).labels)
    assert (labels["who"], labels["what"]) == ("operator/ann", "remove backup policy nightly")
    await alerts.resolves("DestructionRequested")
    node.clock.ahead_ms += ALERT_MS
    await alerts.resolves("ProtectionRemoved")


async def test_ready_request_serves_its_own_call_once(node: Node) -> None:
    await node.set_delay()
    assert [await node.remove(), await node.remove()] == ["approval.required"] * 2
    assert node.list_states() == ["waiting"]
    node.clock.ahead_ms += DELAY_MS
    for other in ({"name": "weekly"}, {"who": "operator/bob"}, {"certificate": "bb"}):
        assert await node.remove(**other) == "approval.required"
    assert await node.remove(NotFound("refused", "")) == "refused"
    assert (await asyncio.gather(*(node.remove() for _ in range(4)))).count("") == 1
    node.clock.ahead_ms += DELAY_MS + USABLE_MS
    assert await node.remove(name="weekly") == "approval.required"


async def test_operation_counts_as_done_unless_it_was_certainly_refused(node: Node) -> None:
    await node.remove(NotFound("refused", ""))
    await node.remove(OutcomeUnknown("unknown", ""))
    async with node.guard_removal():
        assert node.list_states() == ["done", "failed", "running"]
        node.clock.ahead_ms += RUNNING_MS_MAX
        assert node.list_states() == ["done", "done", "failed"]


async def test_failure_to_record_stops_an_operation_only_under_a_delay(node: Node, monkeypatch) -> None:
    async def fail(*_) -> None:
        raise Unavailable("down", "")

    monkeypatch.setattr(store.OperationStore, "put_if_newer", fail)
    assert await node.remove() == ""
    await node.set_delay()
    assert await node.remove() == "down"


async def test_records_are_bounded_and_failures_displace_nothing_else(node: Node, monkeypatch) -> None:
    monkeypatch.setattr(store, "RECORDS_MAX", 3)
    monkeypatch.setattr(guard, "OPEN_PER_CALLER_MAX", 1)
    await node.remove(name="\u00e9" * 5_000)
    for _ in range(4):
        await node.remove(InvalidArgument("refused", ""))
    assert node.list_states() == ["done", "failed", "failed"]
    await node.set_delay()
    codes = [await node.remove(name=name) for name in ("x" * 700, "a", "b")]
    assert codes == ["approval.too_long", "approval.required", "approval.too_many"]


async def test_delay_is_refused_on_a_witness(node: Node, monkeypatch) -> None:
    regions = (Region(number=1, name="eu", witness=True), Region(number=2, name="us"))
    federation = Federation(own=regions[0], charter=FederationConfig(identity="f", revision=1, regions=regions))
    monkeypatch.setattr(node.meta.view, "federation", lambda: federation)
    with pytest.raises(DwError, match="a witness cannot set a delay"):
        await node.set_delay()


async def test_sign_on_stops_counting_when_its_rules_change_under_a_delay(node: Node) -> None:
    rules, identities = SetRecord(path=f"{SIGN_ON_RECORDS}/corp", body=b"{}"), read_identities(node.meta.view)
    await node.commit(rules)
    await node.set_delay()
    assert identities.find_person("oidc/corp/bob") == "oidc/corp/bob"
    await node.commit(rules)
    await node.set_delay()
    assert identities.find_person("oidc/corp/bob") == ""


async def test_quickstart_store_starts_when_its_file_must_wait(node: Node, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(provisioning, "issue_operator_certificate", AsyncMock())
    monkeypatch.setattr(provisioning, "_run_dwctl", AsyncMock(return_value=Exit.SAFETY_REFUSED))
    monkeypatch.setattr(provisioning, "_create_buckets", AsyncMock())
    desired = provisioning.DesiredState(file=tmp_path / "cluster.yaml")
    with pytest.raises(InvalidArgument):
        await provisioning.provision(tmp_path, None, desired, node.context)
    await node.set_delay()
    await provisioning.provision(tmp_path, None, desired, node.context)


async def test_cluster_stays_healthy_after_a_destructive_operation() -> None:
    firing = [
        Alert(rule=name, labels=(), severity=RULE[name].severity, since_unix_ms=0, state=State.FIRING)
        for name in ("ProtectionRemoved", "DestructionRequested")
    ]
    snapshot = SimpleNamespace(
        alerts=firing,
        muting=SimpleNamespace(find_mute_reason=lambda _: ""),
        stored=SimpleNamespace(deliveries={}),
        config=SimpleNamespace(rules=RULE, channels=["pager"]),
    )
    counts = await count_alerts(SimpleNamespace(snapshot=AsyncMock(return_value=snapshot)))
    status = ClusterStatusReply(cluster_name="c", health="healthy", alerts=counts)
    assert (title(status), counts.critical) == ("cluster c is healthy", 0)
    assert alerts_line(status) == "alerts: 2 about destructive operations (dwctl alert list)"


async def test_outage_neither_holds_up_an_operation_nor_loses_its_alert(node: Node, monkeypatch) -> None:
    recovered, stored, put = asyncio.Event(), asyncio.Semaphore(0), store.OperationStore.put_if_newer

    async def stall(*arguments) -> bool:
        if not recovered.is_set():
            await recovered.wait()
            raise Unavailable("down", "")
        is_newer = await put(*arguments)
        stored.release()
        return is_newer

    monkeypatch.setattr(store.OperationStore, "put_if_newer", stall)
    monkeypatch.setattr(guard, "RECORD_SECONDS", 0.01)
    monkeypatch.setattr(guard, "RECORD_PAUSES_SECONDS", (0, 0))
    async with asyncio.timeout(10):
        assert await node.remove() == ""
        recovered.set()
        await stored.acquire()
        await stored.acquire()
    assert node.list_states() == ["done"]


async def test_calls_in_progress_do_not_displace_an_alert(node: Node, monkeypatch) -> None:
    monkeypatch.setattr(store, "RECORDS_MAX", 3)
    await node.remove()
    with pytest.raises(NotFound):
        async with node.guard_removal("a"), node.guard_removal("b"), node.guard_removal("c"):
            raise NotFound("refused", "")
    assert "done" in node.list_states()


async def test_more_credentials_give_no_more_open_requests(node: Node, monkeypatch) -> None:
    monkeypatch.setattr(guard, "OPEN_PER_CALLER_MAX", 1)
    await node.add_admin("ann")
    await node.set_delay()
    await node.add_admin("puppet", by="operator/ann")
    codes = [await node.remove(who=who) for who in ("user/a", "user/b", "operator/ann", "operator/puppet")]
    assert codes == ["approval.required", "approval.too_many"] * 2


async def test_delay_guards_the_ways_to_gain_authority(node: Node) -> None:
    refusals = (
        ("Admin/CreateJoinToken", CreateJoinTokenRequest(), "must wait"),
        ("Regions/JoinRegion", None, "might not enforce"),
        ("Operators/AddOperator", SimpleNamespace(name="bob"), "expired operator cannot be replaced"),
    )
    await node.add_admin("bob")
    node.clock.ahead_ms += 2 * DELAY_MS
    for action, message, _ in refusals:
        await node.call(action, message)
    assert node.list_states() == []
    await node.set_delay()
    for action, message, reason in refusals:
        with pytest.raises(SafetyRefused, match=reason):
            await node.call(action, message)


async def test_operator_issued_on_a_node_counts_as_a_second_person(node: Node) -> None:
    await node.set_delay()
    await node.add_admin("rescue", by="dwd operator-issue on node 1")
    assert read_identities(node.meta.view).find_person("operator/rescue") == "operator/rescue"


async def send(node: Node, method: str, **fields: object) -> None:
    await node.call(method, GetMessageClass(method_descriptor(method).input_type)(**fields))


@pytest.mark.parametrize(
    ("method", "url"), [("Siem/AddSink", "endpoint"), ("AlertChannels/AddAlertChannel", "secret_url")]
)
async def test_approval_binds_the_whole_address_and_secret(node: Node, method: str, url: str, monkeypatch) -> None:
    monkeypatch.setattr(guard, "DirectNotice", lambda *_: SimpleNamespace(send=lambda _: None))
    node.context.servicer = AsyncMock(return_value=SimpleNamespace(describe_replacement=AsyncMock(return_value="a")))
    fields = {"name": "a", "replace": True, url: "https://127.0.0.1/hush", "secret": "hush"}
    await node.set_delay()
    for change in ({}, {url: "https://127.0.0.1/other"}, {"secret": "other"}):
        with pytest.raises(SafetyRefused):
            await send(node, method, **fields | change)
        node.clock.ahead_ms += DELAY_MS
    await send(node, method, **fields)
    assert node.list_states() == ["done", "ready", "ready"]
    assert "hush" not in str(node.store.list_all())


async def test_stopping_a_backup_always_alerts_and_never_waits(node: Node) -> None:
    async def ask(kind: str, action: str) -> int:
        node.context.jobs = SimpleNamespace(get=AsyncMock(return_value=SimpleNamespace(kind=kind, is_finished=False)))
        await send(node, "Jobs/SetJob", job="j1", action=f"JOB_ACTION_{action}")
        return node.list_states().count("done")

    assert await ask("backup.prune", "CANCEL") == 0
    assert [await ask("backup.run", action) for action in ("PAUSE", "RESUME", "CANCEL")] == [1, 1, 2]
    await node.set_delay()
    assert await ask("backup.run", "CANCEL") == 3


async def test_redirecting_the_remote_of_backups_alerts_without_a_delay(node: Node, monkeypatch) -> None:
    fields = {"name": "far", "endpoint": "https://127.0.0.1:1", "access_key": "a", "secret_key": "old"}
    fields |= {"region": "", "virtual_host": False, "authority": b""}
    await remotes.set_remote(node.context, remotes.RemoteSpec(source=remotes.parse_source("stored"), **fields), by="")
    monkeypatch.setattr(remotes, "require_unused_by_features", check := AsyncMock())

    async def change(**changes: str) -> int:
        await send(node, "Remotes/SetRemote", source="stored", **fields | changes)
        return node.list_states().count("done")

    assert await change(region="other") == 0
    check.side_effect = Conflict("meta.remote_in_use", "a repository uses it")
    assert await change(secret_key="new") == await change(endpoint="") == 0
    assert await change(region="other") == 1
    assert await change(access_key="b") == 2
    assert await change(endpoint="https://127.0.0.1:2") == 3
