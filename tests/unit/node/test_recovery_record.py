"""A recovery is finished even if its command never ends, and clients wait until its shard map is right."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.api.admin.recoveries import explain_unchecked_map, list_recovery_records
from dwd.base.errors import Unavailable
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.control.shard_map import ShardMap
from dwd.node.membership import recovery_record
from dwd.node.membership.recovery_record import ABANDONED_SECONDS
from dwd.raft.quorum_loss.plan import Installation, RecoveryOrder, RecoveryPlan

PLAN = RecoveryPlan(epoch=0, nodes=(1, 3), gone=(2,), alive=(), groups=())
REPLACED, MAPPED, UNMAPPED = 1, 3, 4
SILENT = Unavailable("recover.survivor_silent", "a survivor is down")
NO_LEADER = Unavailable("raft.no_leader", "no leader")


async def run_rounds(monkeypatch, *, age, repairs, kept=UNMAPPED, installs=True):
    """Returns how often the recovery was recorded in four rounds, and whether clients still wait."""
    installations = (Installation(group=0, node=1, replica=1, term=2),) if installs else ()
    plan = replace(PLAN, alive=(kept,))
    order = RecoveryOrder(epoch=7, plan=plan, installations=installations, ordered_by="admin", ordered_unix_ms=0)
    shard_map = ShardMap(epoch=1, ranges=(ShardRange(start=b"", group=MAPPED),), last_group=MAPPED)
    topology = SimpleNamespace(settings=[], shard_map=shard_map)
    meta = Mock(view=Mock(topology_or_none=lambda: topology))
    meta.control = AsyncMock(side_effect=lambda command, **_: topology.settings.append(command))
    monkeypatch.setattr(recovery_record, "repair_shard_map", AsyncMock(side_effect=repairs))
    monkeypatch.setattr(recovery_record, "asyncio", Mock(sleep=AsyncMock(side_effect=[None] * 3)))
    context = Mock(meta=meta, node=1, clock=Mock(unix_ms=lambda: age * 1000))
    with pytest.raises(StopAsyncIteration):
        await recovery_record.finish_abandoned_recoveries(context, Mock(last_executed_order=order))
    return len(list_recovery_records(topology)), bool(explain_unchecked_map(order, meta.view))


@pytest.mark.parametrize(("age", "outcome"), [(ABANDONED_SECONDS, (0, True)), (ABANDONED_SECONDS + 1, (1, False))])
async def test_recovery_is_finished_once_when_its_command_has_had_its_time(monkeypatch, age, outcome):
    assert await run_rounds(monkeypatch, age=age, repairs=[NO_LEADER, None]) == outcome


@pytest.mark.parametrize(("kept", "outcome"), [(UNMAPPED, (0, True)), (MAPPED, (1, False)), (REPLACED, (1, False))])
async def test_silent_survivor_delays_only_a_map_that_lacks_a_shard(monkeypatch, kept, outcome):
    assert await run_rounds(monkeypatch, age=10**6, repairs=SILENT, kept=kept) == outcome


async def test_restore_is_finished_at_once(monkeypatch):
    assert await run_rounds(monkeypatch, age=0, repairs=[None], installs=False) == (1, False)


async def test_repair_is_retried_after_an_early_record(monkeypatch):
    assert await run_rounds(monkeypatch, age=10**6, repairs=[SILENT, SILENT, None], kept=MAPPED) == (1, False)
    assert recovery_record.repair_shard_map.await_count == 3
