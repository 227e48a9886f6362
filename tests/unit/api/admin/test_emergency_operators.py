"""Operators that `dwd operator-issue` creates while the control group has no quorum."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin import operators, scopes
from dwd.api.admin.emergency_operators import ENTRIES_MAX, EmergencyOperators
from dwd.base.errors import Busy, Conflict, PermissionDenied, SafetyRefused, Unavailable
from dwd.base.formats.audit.events import Outcome
from dwd.base.ids import NodeId, stamp_from_unix_ms
from dwd.meta.core.control.rows import Role, Standing
from dwd.net.pki.credentials import generate_key_and_csr
from dwd.node.membership.directory import Membership
from dwd.runtime.os_files import OsFiles
from tests.unit.api.admin.conftest import CLOCK
from tests.unit.api.admin.test_operators import DAY_MS, NODE, added, caller, context, control, row  # noqa: F401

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
def survivor(context, tmp_path):  # noqa: F811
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
    request, survivor.control.active = generate_key_and_csr().request, scopes.VERSION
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
