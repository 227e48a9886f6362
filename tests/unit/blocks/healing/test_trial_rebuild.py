"""A trial rebuild decodes real fragments without one node, changes nothing, and fails where a rebuild would."""

import os

import pytest

from dwd.base.ids import GroupId, NodeId
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.core.repair_time import Hardware
from dwd.blocks.healing.trial_rebuild import TrialRebuild
from tests.support.blocks.fragments import put
from tests.support.fakes.memory_blocks import MemoryCluster
from tests.support.fakes.memory_catalogue import MemoryCatalogue
from tests.support.fakes.virtual_time import SeededRng

ASKING, LOST = NodeId(1), NodeId(2)


@pytest.fixture
async def cluster(tmp_path):
    async with MemoryCluster(tmp_path, nodes=3) as cluster:
        cluster.catalogue = MemoryCatalogue()
        for size in (2_000, 200_000, 300_000):
            cluster.catalogue.add(await put(cluster, os.urandom(size), "rs-2-1"))
        yield cluster


async def run_trial(cluster):
    trial = TrialRebuild(cluster.stores[ASKING], cluster.catalogue, SeededRng(), set(cluster.devices_of(LOST)))
    return await trial.run([GroupId(1)], Hardware(nodes={}))


async def delete_fragment(cluster, row, node):
    places = locate_fragments(cluster.stores[ASKING].reader.topology, row)
    ((index, device),) = ((index, device) for index, device in places.items() if device in cluster.devices_of(node))
    await cluster.device(device).delete([FragmentKey(row.block, index)])


async def test_sample_is_decoded_from_the_other_nodes(cluster):
    result = await run_trial(cluster)
    assert result.blocks >= 2
    assert not result.failures
    assert result.slowdown > 0


async def test_block_fails_when_only_the_lost_node_makes_it_readable(cluster):
    row = max(cluster.catalogue.rows.values(), key=lambda row: row.length)
    await delete_fragment(cluster, row, NodeId(3))
    assert [owned.stored for owned, _ in (await run_trial(cluster)).failures] == [row]
    assert not cluster.stores[ASKING].reports, "a report would start a repair"


async def test_block_that_is_deleted_meanwhile_does_not_fail(cluster, monkeypatch):
    row, find = max(cluster.catalogue.rows.values(), key=lambda row: row.length), cluster.catalogue.find
    await delete_fragment(cluster, row, NodeId(3))

    async def find_after_deletion(*arguments, **options):
        cluster.catalogue.give_up(row.block)
        return await find(*arguments, **options)

    monkeypatch.setattr(cluster.catalogue, "find", find_after_deletion)
    assert not (await run_trial(cluster)).failures
