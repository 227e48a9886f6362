"""Members of a bundle on real devices."""

from pathlib import Path
from typing import Any
from unittest.mock import patch

from dwd.base.blocks import BundleMember, Owner
from dwd.base.checksum import crc32c
from dwd.base.policy import Policy
from dwd.blocks.codec import encode
from dwd.blocks.members import read_member
from tests.support.fakes.memory_blocks import MemoryCluster

OWNER = Owner(bucket="bkt", key="first")
SIZE = 50_000


def with_a_lie(profile: Any, data: bytes) -> list[Any]:
    """Spoils a fragment before the checksums of its pages are taken."""
    first, second, *others = encode(profile, data)
    return [first, bytes(len(second)), *others]


async def test_members_are_right_when_a_fragment_lies_or_two_nodes_are_dead(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        store, data = cluster.stores[cluster.node_ids[0]], cluster.rng.token_bytes(5 * SIZE)
        how: dict[str, Any] = {"owner": OWNER, "deadline": cluster.soon}
        sound = await store.write(data, policy=Policy(profile="rs-4-2"), **how)
        with patch("dwd.blocks.store.encode", with_a_lie):
            lying = await store.write(data, policy=Policy(profile="rs-4-2"), **how)
        for block, dead in ((lying, []), (sound, cluster.node_ids[1:3])):
            for node in dead:
                cluster.kill(node)
            for start in range(0, len(data), SIZE):
                own = data[start : start + SIZE]
                member = BundleMember(start=start, length=SIZE, crc32c=crc32c(own))
                assert b"".join(await read_member(store, block, member, offset=0, length=SIZE, **how)) == own
