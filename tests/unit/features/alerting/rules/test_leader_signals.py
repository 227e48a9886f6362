"""What the leader of control reports of things that it has not seen itself."""

from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, MagicMock

import pytest

from dwd.api.admin.rpc import raft_status
from dwd.base.ids import NodeId, stamp_from_unix_ms
from dwd.features.alerting.signals import gauges, watch
from dwd.features.alerting.signals.watch import StateWatch
from dwd.meta.core.control.commands import SetNodeLiveness
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.rows import Liveness
from dwd.pb.admin.v1 import consensus_pb2 as pb
from tests.support.fakes.meta_nodes import CLOCK, add_node, soon
from tests.support.fakes.object_node import object_node


@pytest.fixture
async def context(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Any]:
    """A leader with a real control, and no replica of any shard."""
    monkeypatch.setattr(watch, "of_certificate", lambda *_: ())
    async with object_node(tmp_path) as real:
        yield MagicMock(meta=real.meta, clock=CLOCK, blocks=AsyncMock(), **{"workers.quiet.period": None})


async def reported(watch: StateWatch, gauge: Any) -> float:
    await watch.work()
    await watch.work()
    return watch._seen[gauge][0][0]


async def test_leader_reports_the_signals_of_other_features(context: Any) -> None:
    assert await reported(StateWatch(context, waiting_jobs=()), gauges.UPGRADE_HALTED) == 0


async def test_new_leader_knows_how_long_a_job_has_stood_still(context: Any) -> None:
    job = SimpleNamespace(job=1, kind="k", state=JobState.RUNNING, step=0, done=0, cursor=b"c")
    context.jobs.live.return_value = [job]
    for renewed_hours_ago, job.done, stalled_hours in ((2, 0, 2), (0, 0, 2), (0, 1, 0)):
        job.updated = stamp_from_unix_ms(CLOCK.unix_ms() - renewed_hours_ago * 3_600_000)
        assert await reported(StateWatch(context, waiting_jobs=()), gauges.JOB_STALLED) // 3_600 == stalled_hours


async def test_shard_without_a_living_replica_is_leaderless(context: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    watch, answer = StateWatch(context, waiting_jobs=()), pb.RaftStatusReply()
    monkeypatch.setattr(raft_status, "_fetch_node_statuses", AsyncMock(return_value={NodeId(1): answer}))
    shards = [one.group for one in context.meta.view.topology().shard_map.ranges]
    assert await reported(watch, gauges.LEADERLESS) == 0
    await context.meta.control(add_node(2), deadline=soon())
    await context.meta.control(SetNodeLiveness(node=NodeId(2), liveness=Liveness.DOWN), deadline=soon())
    with monkeypatch.context() as silent:
        silent.setattr(raft_status, "_fetch_node_statuses", AsyncMock(return_value={}))
        assert await reported(watch, gauges.LEADERLESS) == 0
    assert await reported(watch, gauges.LEADERLESS) == len(shards) > 0
    assert await reported(watch, gauges.UNCOUNTED) == len(shards)
    answer.replicas.extend(pb.RaftReplica(group=group) for group in shards)
    assert await reported(watch, gauges.LEADERLESS) == 0


async def test_dead_shards_are_counted_when_a_node_stays_silent(context: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    watch, ask = StateWatch(context, waiting_jobs=()), AsyncMock()
    monkeypatch.setattr(raft_status, "_fetch_node_statuses", ask)
    shards = [pb.RaftReplica(group=one.group) for one in context.meta.view.topology().shard_map.ranges]
    await context.meta.control(add_node(2), deadline=soon())
    await context.meta.control(SetNodeLiveness(node=NodeId(2), liveness=Liveness.DOWN), deadline=soon())
    context.clock = MagicMock(wraps=CLOCK)
    held = {NodeId(1): pb.RaftStatusReply(replicas=shards)}
    for seconds, answer, dead in ((100, {}, 0), (159, {}, 0), (160, {}, len(shards)), (165, held, 0)):
        context.clock.monotonic.return_value, ask.return_value = seconds, answer
        assert await reported(watch, gauges.LEADERLESS) == dead
