"""A recovery is recorded even if its command never finishes."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.api.admin.recoveries import MAP_CHECK_MS, list_recovery_records
from dwd.base.errors import Unavailable
from dwd.node.membership import recovery_record
from dwd.raft.quorum_loss.plan import RecoveryOrder, RecoveryPlan

PLAN = RecoveryPlan(epoch=0, nodes=(1,), gone=(2,), alive=(), groups=())
ORDER = RecoveryOrder(epoch=7, plan=PLAN, installations=(), ordered_by="admin", ordered_unix_ms=0)


@pytest.mark.parametrize(("age_ms", "recorded"), [(MAP_CHECK_MS, []), (MAP_CHECK_MS + 1, [7])])
async def test_abandoned_recovery_is_recorded_once_when_clients_no_longer_wait(monkeypatch, age_ms, recorded):
    topology, failures = SimpleNamespace(settings=[]), [Unavailable("raft.no_leader", "no leader")]

    async def commit(command, **_):
        if failures:
            raise failures.pop()
        topology.settings.append(command)

    meta = Mock(control=commit, view=Mock(topology_or_none=lambda: topology))
    monkeypatch.setattr(recovery_record, "asyncio", Mock(sleep=AsyncMock(side_effect=[None] * 4)))
    with pytest.raises(StopAsyncIteration):  # after four rounds
        await recovery_record.record_abandoned_recoveries(
            Mock(meta=meta, clock=Mock(unix_ms=lambda: age_ms)), Mock(last_executed_order=ORDER)
        )
    assert [record.epoch for record in list_recovery_records(topology)] == recorded
