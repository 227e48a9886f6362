"""A recovery that may cost audit records says so, in the audit log and in its result."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin.rpc import recovery
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP
from dwd.raft.quorum_loss.plan import GroupMember
from tests.support.fakes.manual_clock import ManualClock
from tests.support.node.recovery import ASKED, MEMBERS, Finder, context, report


@pytest.mark.parametrize(("voters", "said"), [(MEMBERS, "will be reused"), (MEMBERS[:2], ""), ((), "audit restart")])
async def test_gap_is_noted_when_records_may_be_lost(
    monkeypatch: pytest.MonkeyPatch, voters: tuple[GroupMember, ...], said: str
) -> None:
    node, events, held = context(monkeypatch, Finder(), tells=False), [], report(ASKED)
    if voters:
        held = replace(held, replicas=(*held.replicas, replace(held.replicas[0], group=AUDIT_GROUP, members=voters)))
    node.recovery = SimpleNamespace(report=lambda: held, orders=tuple, prepare=AsyncMock(), obey=AsyncMock())
    topology = SimpleNamespace(nodes=(), shard_map=SimpleNamespace(ranges=(), reshardings=()))
    node.meta.view.topology = node.meta.view.topology_or_none = lambda: topology
    node.meta.groups, node.meta.control = lambda: (CONTROL_GROUP, AUDIT_GROUP), AsyncMock()
    node.meta.read, node.meta.refresh_view = AsyncMock(return_value=topology), AsyncMock()
    node.clock, node.deadline, node.note_event = ManualClock(), float, events.append
    nothing_to_repair = recovery.RepairReport(warnings=(), unavailable=())
    monkeypatch.setattr(recovery, "repair_shard_map", AsyncMock(return_value=nothing_to_repair))
    plan = await recovery.plan_recovery(node, ())
    *_, last = [one async for one in recovery.apply_recovery(node, plan.hash, (), ordered_by="ann")]
    assert [said in one for one in last.warnings] == ([True] if said else [])
    assert [(act.action, act.detail) for act in events] == [("audit:ActsMayBeLost", one) for one in last.warnings]
