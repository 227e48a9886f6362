"""A sampled block counts as sound only if it was decoded."""

import os
from unittest.mock import Mock

import pytest

from dwd.base.ids import NodeId
from dwd.blocks.healing import sample
from dwd.blocks.reports import Reports
from dwd.meta.core.shard.rows import OwnedBlock
from tests.support.blocks.fragments import put
from tests.support.fakes.memory_blocks import MemoryCluster


@pytest.mark.parametrize(("dead_nodes", "outcome"), [((), "sound"), ((2, 3), "sound"), ((2, 3, 4), "unavailable")])
async def test_block_is_sound_only_when_enough_fragments_are_read(tmp_path, monkeypatch, dead_nodes, outcome):
    monkeypatch.setattr(sample, "_SAMPLED", counter := Mock())
    async with MemoryCluster(tmp_path, nodes=6) as cluster:
        block, reports = await put(cluster, os.urandom(400_000), "rs-4-2"), Reports()
        for node in dead_nodes:
            cluster.kill(NodeId(node))
        worker = sample.SampleWorker(
            topology=cluster.stores[NodeId(1)].reader.topology,
            fragments=cluster.router(NodeId(1)),
            reports=reports,
            clock=cluster.clock,
            **dict.fromkeys(("catalogue", "period_days", "rng", "memory")),
        )
        assert await worker.verify_block(OwnedBlock(stored=block, bucket="b", key="k")) == (outcome == "sound")
    counter.add.assert_called_once_with(1, outcome=outcome)
    assert not reports
