"""Fragments that a row no longer names count again when their block is unreadable without them."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from dwd.base.blocks import Handoff, Owner
from dwd.base.ids import DeviceId, GroupId, NodeId
from dwd.base.policy import Policy
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.salvage import Salvager
from dwd.meta.core.shard.rows import OwnedBlock
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.memory_catalogue import MemoryCatalogue

NODE = NodeId(1)


@pytest.fixture
async def site(tmp_path):
    async with MemoryCluster(tmp_path, nodes=3) as cluster:
        store, catalogue, topology = cluster.stores[NODE], MemoryCatalogue(), NodeTopology(cluster.topology, NODE)
        recount = Recount(topology=topology, fragments=cluster.router(NODE), clock=cluster.clock)
        common = {"recount": recount, "catalogue": catalogue, "topology": topology, "clock": cluster.clock}
        presence = Presence(**common, salvager=Salvager(**common, reader=store.create_repair_reader(Purpose.URGENT)))
        owner = Owner(bucket="b", key="k")
        written = await store.write(
            b"abc" * 50_000, policy=Policy(profile="rs-2-1"), owner=owner, deadline=cluster.soon
        )

        async def check(row):
            catalogue.add(row)
            await presence.check(GroupId(1), [OwnedBlock(stored=row, bucket="b", key="k")], {})
            return catalogue.rows[row.block]

        holders = [cluster.topology.views[device].node for device in locate_fragments(topology, written).values()]
        yield SimpleNamespace(cluster=cluster, written=written, check=check, holders=holders)


@pytest.mark.parametrize(
    "forgotten",
    [{"missing": (0, 1, 2)}, {"missing": (2,), "handoffs": (Handoff(index=0, device=DeviceId(99)),)}],
    ids=["marked missing", "rebuilt on a device that is gone"],
)
async def test_row_names_its_fragments_again_when_the_block_is_unreadable(site, forgotten):
    assert await site.check(replace(site.written, **forgotten)) == site.written


async def test_row_is_left_to_repair_when_the_block_is_readable(site):
    row = replace(site.written, missing=(0,))
    assert await site.check(row) == row


async def test_row_stays_when_the_fragments_have_other_content(site):
    row = replace(site.written, missing=(0, 1), crc32c=site.written.crc32c ^ 1)
    assert await site.check(row) == row


@pytest.mark.parametrize("noticed", [True, False])
async def test_search_is_repeated_when_a_device_returns(site, noticed):
    row = replace(site.written, missing=(0, 1, 2))
    for node in (2, 3):
        site.cluster.kill(NodeId(node), noticed=noticed)
    assert await site.check(row) == row
    site.cluster.revive(NodeId(2))
    assert (await site.check(row)).missing == (site.holders.index(3),)
