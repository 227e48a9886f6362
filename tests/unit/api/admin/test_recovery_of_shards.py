"""A recovery does not replace a newer replica unasked, and does not call a closed shard recovered."""

from contextlib import nullcontext
from dataclasses import replace
from itertools import count
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.api.admin.rpc import recovery
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import hex_id
from dwd.cluster.sharding.map_repairer import REPAIR_VERSION, RETRY_SECONDS, SKIPPED_IDS, MapRepairer
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.control.shard_map import Resharding, ShardMap
from dwd.meta.freshness import Freshness
from dwd.raft.quorum_loss.plan import BROKEN, GroupMember, RecoveryOrder, RecoveryPlan
from tests.support.fakes.manual_clock import ManualClock
from tests.support.node.recovery import ASKED, GONE, MOVED, Finder, context, report


async def test_replica_that_was_set_aside_replaces_a_failed_one_only_by_force(monkeypatch):
    node, old, failed = context(monkeypatch, Finder(), tells=False), report(ASKED), report(MOVED)
    node.known_nodes = lambda: (ASKED, MOVED)
    answers = [
        recovery._Answer(report=replace(old, replicas=(), set_aside=old.replicas), orders=()),
        recovery._Answer(report=replace(failed, replicas=(replace(failed.replicas[0], unfit=BROKEN),)), orders=()),
    ]
    assert "replace the failed one" in recovery._explain_refusal(node, recovery._build_plan(node, answers), answers)


@pytest.mark.parametrize(("closed_for", "unrecovered"), [(0, []), (7, [1])])
async def test_shard_that_closed_for_a_split_on_the_lost_voter_is_not_recovered(monkeypatch, closed_for, unrecovered):
    node, held = context(monkeypatch, Finder(), tells=False), report(ASKED)
    parent = replace(held.replicas[0], group=1, leads=True, members=(GroupMember(node=ASKED, replica=101, votes=True),))
    node.recovery.report, node.deadline = lambda: replace(held, replicas=(parent,)), float
    node.clock = SimpleNamespace(monotonic=count(step=recovery.RESHARDING_SECONDS + 1).__next__)
    split = Resharding(id=7, job=1, parents=(1,), start=b"", cut=b"m", end=b"", voters=(GONE,))
    shard_map = SimpleNamespace(ranges=[SimpleNamespace(group=1)], reshardings=[split])
    node.meta.read = AsyncMock(return_value=SimpleNamespace(shard_map=shard_map))
    node.meta.read_group = AsyncMock(return_value=SimpleNamespace(closed_for=closed_for))
    unfinished = await recovery._wait_for_reshardings(node, SimpleNamespace(find_installation=bool))
    assert await recovery._list_unrecovered_shards(node, unfinished) == unrecovered


async def test_no_shard_ids_are_skipped_while_a_survivor_is_silent(monkeypatch):
    node = context(monkeypatch, Finder(), tells=False)
    node.clock = SimpleNamespace(monotonic=count(step=RETRY_SECONDS + 1).__next__)
    shard_map = ShardMap(epoch=1, ranges=(ShardRange(start=b"", group=1),))
    node.meta.read = AsyncMock(return_value=SimpleNamespace(shard_map=shard_map))
    node.meta.control, node.meta.version = AsyncMock(), lambda _: REPAIR_VERSION
    plan = SimpleNamespace(nodes=(ASKED, GONE), groups=[SimpleNamespace(group=0, losses_possible=True)])
    node.known_nodes = lambda: (ASKED, GONE)
    with pytest.raises(Unavailable, match="shard map"):
        await recovery.repair_shard_map(node, SimpleNamespace(plan=plan, epoch=0))
    node.meta.control.assert_not_called()
    node.known_nodes = lambda: (ASKED,)
    with pytest.raises(Unavailable, match="shard map"):  # it answers, but has not executed the order
        await recovery.repair_shard_map(node, SimpleNamespace(plan=plan, epoch=7))
    await recovery.repair_shard_map(node, SimpleNamespace(plan=plan, epoch=0))
    node.meta.control.assert_called_once()


@pytest.mark.parametrize(("lost", "error"), [((), "down"), ((ASKED,), "not a survivor that was lost"), ((GONE,), "")])
async def test_repeated_recovery_gives_up_on_a_silent_survivor_only_if_it_is_named(monkeypatch, lost, error):
    node = context(monkeypatch, Finder(), tells=False)
    plan = RecoveryPlan(epoch=0, nodes=(ASKED, GONE), gone=(), alive=(), groups=())
    order = RecoveryOrder(epoch=7, plan=plan, installations=(), ordered_by="admin", ordered_unix_ms=0)
    answer = recovery._Answer(report=replace(report(ASKED), epoch=7), orders=(order,))
    monkeypatch.setattr(recovery, "_inspect_all_nodes", AsyncMock(return_value=[answer]))
    monkeypatch.setattr(recovery, "stub_of", Mock(side_effect=Unavailable("rpc.unreachable", "down")))
    topology = SimpleNamespace(shard_map=ShardMap(epoch=1, ranges=(ShardRange(start=b"", group=1),)))
    node.clock, node.deadline = SimpleNamespace(monotonic=count(step=RETRY_SECONDS + 1).__next__), float
    node.meta.read, node.meta.view.topology = AsyncMock(return_value=topology), lambda: topology
    node.meta.control, node.meta.version = AsyncMock(), lambda _: REPAIR_VERSION
    node.known_nodes, node.meta.refresh_view = lambda: (ASKED, GONE), AsyncMock()
    options = {"ordered_by": "admin", "force": True, "without": list(map(hex_id, lost))}
    with pytest.raises(DwError, match=error) if error else nullcontext():
        steps = [step async for step in recovery.apply_recovery(node, plan.hash, (), **options)]
        assert "counts as lost" in steps[-1].warnings[-1]
    assert node.meta.control.called == (not error)


async def test_recovery_finishes_only_when_its_node_accepts_calls_again(monkeypatch):
    node = context(monkeypatch, Finder(), tells=False)
    plan = RecoveryPlan(epoch=0, nodes=(ASKED,), gone=(GONE,), alive=(), groups=())
    order = RecoveryOrder(epoch=7, plan=plan, installations=(), ordered_by="admin", ordered_unix_ms=0)
    answer = recovery._Answer(report=replace(report(ASKED), epoch=7), orders=(order,))
    monkeypatch.setattr(recovery, "_inspect_all_nodes", AsyncMock(return_value=[answer]))
    nothing_to_repair = recovery.RepairReport(warnings=(), unavailable=())
    monkeypatch.setattr(recovery, "repair_shard_map", AsyncMock(return_value=nothing_to_repair))
    topology = SimpleNamespace(shard_map=ShardMap(epoch=1, ranges=(ShardRange(start=b"", group=1),)))
    node.clock, node.deadline = ManualClock(), float
    node.meta.read, node.meta.view.topology = AsyncMock(return_value=topology), lambda: topology
    freshness = Freshness(SimpleNamespace(read_index=AsyncMock(), serves=lambda _: True), node.clock)
    node.meta.control, node.meta.refresh_view = AsyncMock(), freshness.refresh
    freshness.explain_unfit = lambda: "" if node.meta.control.called else "the recovery is not recorded yet"
    steps = recovery.apply_recovery(node, plan.hash, (), ordered_by="admin")
    assert [freshness.is_fresh() async for step in steps if step.finished] == [True]


async def test_shard_ids_are_skipped_although_the_recovery_emptied_this_nodes_replica():
    topology = SimpleNamespace(shard_map=ShardMap(epoch=1, last_group=1, ranges=(ShardRange(start=b"", group=1),)))
    meta = SimpleNamespace(read=AsyncMock(return_value=topology), control=AsyncMock(), refresh_view=AsyncMock())
    meta.version = lambda _: REPAIR_VERSION if meta.refresh_view.await_count else 1
    await MapRepairer(meta, ManualClock(), AsyncMock(return_value=[report(ASKED)])).run(skip_ids=True)
    assert [call.args[0].last_group for call in meta.control.await_args_list] == [1 + SKIPPED_IDS]
