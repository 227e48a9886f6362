"""A node is ready once its replicas hold what was committed while it was away."""

import asyncio
from pathlib import Path

import pytest

from dwd.node.serving import readiness
from dwd.node.serving.readiness import CatchUpCheck
from dwd.runtime.clock import SystemClock
from tests.support.fakes.raft_cluster import FAST, TestCluster


async def test_node_is_caught_up_only_when_it_has_applied_what_it_missed(tmp_path: Path) -> None:
    async with TestCluster(tmp_path, 3, options=FAST) as cluster:
        away = (await cluster.followers())[0]
        await away.stop()
        await cluster.put("missed", "1")
        await away.start()
        check = CatchUpCheck(away.host, SystemClock())
        assert "catching up in 1 of its groups" in check.why_not_ready()
        async with asyncio.timeout(60):
            await check.run(lambda: True)
        assert (check.why_not_ready(), away.value("missed")) == ("", "1")


async def test_group_is_given_up_when_it_has_no_leader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness, "LEADERLESS_SECONDS", 0.05)
    monkeypatch.setattr(readiness, "ANSWER_SECONDS", 0.05)
    async with TestCluster(tmp_path, 3, options=FAST) as cluster:
        alone = cluster.nodes[0]
        await alone.stop()
        cluster.network.isolate(alone.id)
        await alone.start()
        check = CatchUpCheck(alone.host, SystemClock())
        async with asyncio.timeout(60):
            await check.run(lambda: True)
        assert check.why_not_ready() == ""
