"""Builds fragments, and writes blocks."""

import os

from dwd.base.blocks import Owner
from dwd.base.ids import BlockId, LayoutEpoch, NodeId
from dwd.base.policy import Policy
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.fragments import PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey, encode_head, page_checksums
from dwd.blocks.placement.core.profiles import parse_profile
from tests.support.fakes.memory_blocks import MemoryCluster

DATA = os.urandom(200_000)


def key(number: int) -> FragmentKey:
    return FragmentKey(BlockId(number.to_bytes(16)), number % 6)


def fragment(device: Device, number: int, data: bytes = DATA, epoch: int = 1) -> PutFragment:
    head = encode_head(
        key=key(number),
        profile=parse_profile("rs-4-2"),
        block_length=4 * len(data),
        block_crc32c=7,
        length=len(data),
        partition=0,
        layout_epoch=LayoutEpoch(epoch),
        owner=Owner(bucket="b", key="ключ"),
        pages=page_checksums(data),
    )
    return PutFragment(
        device=device.id, key=key(number), layout_epoch=LayoutEpoch(epoch), head=head, content=memoryview(data)
    )


async def only_device(cluster: MemoryCluster) -> Device:
    return cluster.wire.services[NodeId(1)].devices()[0]


OWNER = Owner(bucket="b", key="a/key")


async def put(cluster: MemoryCluster, data: bytes, profile: str = "rs-4-2", node: int = 1):
    return await cluster.stores[NodeId(node)].write(
        data, policy=Policy(profile=profile), owner=OWNER, deadline=cluster.soon
    )
