"""Which buckets have a single copy."""

from pathlib import Path

from dwd.base.blocks import Owner
from dwd.base.ids import NodeId
from dwd.base.policy import Policy
from dwd.blocks.placement.policies import predict_conversions
from dwd.blocks.placement.stored import count_single_copy_buckets, read_profile_usage
from dwd.meta.core.shard.commands import PutObject
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.objects.bodies import ADMIN


async def test_only_buckets_without_redundancy_are_counted(tmp_path: Path) -> None:
    async with object_node(tmp_path) as node:
        for name, profile in (("one", "none"), ("three", "replica-3"), ("any", "auto")):
            await node.service.create_bucket(ADMIN, name, policy=Policy(profile=profile), deadline=soon())
        async with MemoryCluster(tmp_path / "six") as six, MemoryCluster(tmp_path / "one", nodes=1) as one:
            assert count_single_copy_buckets(node.meta.view, NodeTopology(six.topology, NodeId(1))) == 1
            assert count_single_copy_buckets(node.meta.view, NodeTopology(one.topology, NodeId(1))) >= 2


async def test_plans_see_the_stored_schemes_of_every_bucket(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("dwd.blocks.placement.stored.BUCKETS_PER_PAGE", 1)
    async with object_node(tmp_path) as node, MemoryCluster(tmp_path / "four", nodes=4) as four:
        for name, profile, scheme in (("grown", "auto", "none"), ("other", "replica-3", "replica-2")):
            await node.service.create_bucket(ADMIN, name, policy=Policy(profile=profile), deadline=soon())
            owner, epoch = Owner(bucket=name, key="k"), node.meta.view.bucket(name).epoch
            row = await four.stores[1].write(b"data", policy=Policy(profile=scheme), owner=owner, deadline=soon())
            put = PutObject(bucket=name, key="k", bucket_epoch=epoch, size=4, etag="e", blocks=(row,))
            await node.meta.shard(node.meta.shards()[0], put, deadline=soon())
        layout = four.topology.layouts[-1]
        loads = predict_conversions(await read_profile_usage(node.meta, layout, deadline=soon()), layout)
    stored = {load.profile.scheme: load.converted and load.converted.scheme for load in loads if load.data_bytes}
    assert stored == {"none": "rs-2-2", "replica-2": None}
