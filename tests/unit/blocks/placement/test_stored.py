"""Which buckets have a single copy."""

from pathlib import Path

from dwd.base.ids import NodeId
from dwd.base.policy import Policy
from dwd.blocks.placement.stored import single_copy_buckets
from tests.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.fakes.meta_nodes import soon
from tests.fakes.object_node import object_node
from tests.unit.objects.bodies import ADMIN


async def test_only_buckets_without_redundancy_are_counted(tmp_path: Path) -> None:
    async with object_node(tmp_path) as node:
        for name, profile in (("one", "none"), ("three", "replica-3"), ("any", "auto")):
            await node.service.create_bucket(ADMIN, name, policy=Policy(profile=profile), deadline=soon())
        async with MemoryCluster(tmp_path / "six") as six, MemoryCluster(tmp_path / "one", nodes=1) as one:
            assert single_copy_buckets(node.meta.view, NodeTopology(six.topology, NodeId(1))) == 1
            assert single_copy_buckets(node.meta.view, NodeTopology(one.topology, NodeId(1))) >= 2
