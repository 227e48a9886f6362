"""A cluster that converts a bucket to another profile."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from dwd.base.blocks import Owner
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, Stamp
from dwd.base.policy import Policy
from dwd.blocks.healing.gc import LeftoverWorker
from dwd.blocks.healing.profile_job import ProfileKind
from dwd.meta.core.control.commands import CreateBucket, CreateUser
from dwd.meta.core.control.queries import GetBucket, GetTopology
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.commands import DeleteObject, PutObject
from dwd.meta.core.shard.queries import BlockPage, GcPage, GetObject
from dwd.meta.core.versions import NEWEST
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.meta_group import Group

LATE = Stamp(1 << 62)
SHARD = GroupId(1)
OLD = Policy(profile="rs-4-2")


class Bench:
    """One bucket in one shard, on a cluster of six."""

    def __init__(self, cluster: MemoryCluster, control: Group, shard: Group) -> None:
        self.cluster, self.control, self.shard_group = cluster, control, shard
        self.store = cluster.stores[NodeId(1)]
        self.view = SimpleNamespace(has_records=lambda _: False, topology=lambda: control.ask(GetTopology()))
        self.contents: dict[str, bytes] = {}
        self.kind = ProfileKind(
            meta=self,  # type: ignore[arg-type]
            store=self.store,
            topology=NodeTopology(cluster.topology, NodeId(1)),
            clock=cluster.clock,
            bytes_per_second=1 << 40,
        )

    def version(self, group: GroupId) -> int:
        return self.control.machine.version()

    def upgrade(self) -> None:
        for group in (self.control, self.shard_group):
            for version in range(group.machine.version(), NEWEST):
                group.send(SetVersion(version=version + 1))

    def holders(self, bucket: str) -> tuple[GroupId, ...]:
        return (SHARD,)

    async def read(self, query: Any, *, deadline: float) -> Any:
        return self.control.ask(query)

    async def read_group(self, group: GroupId, query: Any, *, deadline: float) -> Any:
        assert group == SHARD
        return self.shard_group.ask(query)

    @property
    def row(self) -> Any:
        return self.control.ask(GetBucket(name="bkt")).bucket

    async def write(self, data: bytes, policy: Policy = OLD) -> Any:
        owner = Owner(bucket="bkt", key="k")
        return await self.store.write(data, policy=policy, owner=owner, deadline=self.cluster.soon)

    async def put(self, key: str, *sizes: int, policy: Policy = OLD, bucket: str = "bkt") -> None:
        parts = [os.urandom(size) for size in sizes]
        blocks = tuple([await self.write(part, policy) for part in parts])
        self.shard_group.send(
            PutObject(
                bucket=bucket, key=key, bucket_epoch=self.row.epoch, size=sum(sizes), etag=f"e-{key}", blocks=blocks
            )
        )
        if bucket == "bkt":
            self.contents[key] = b"".join(parts)

    def delete(self, key: str) -> None:
        self.shard_group.send(DeleteObject(bucket="bkt", key=key, bucket_epoch=self.row.epoch))
        del self.contents[key]

    async def read_back(self, key: str) -> bytes:
        answer = self.shard_group.ask(GetObject(bucket="bkt", key=key))
        found = b""
        for placed in answer.blocks:
            owner, stored = Owner(bucket="bkt", key="k"), placed.owned.stored
            for view in await self.store.read(
                stored, owner=owner, offset=0, length=stored.length, deadline=self.cluster.soon
            ):
                found += view
        return found

    def profiles(self, bucket: str = "bkt") -> set[tuple[str, str]]:
        rows = self.shard_group.ask(BlockPage(first=0, last=0xFFFF, limit=1000)).blocks
        return {(owned.stored.profile, owned.stored.wanted) for owned in rows if owned.bucket == bucket}

    async def collect(self) -> None:
        """What was given up goes, as the collector has it go."""
        self.store.discard([row.stored for row in self.shard_group.ask(GcPage(before=LATE, limit=1000)).rows])
        worker = LeftoverWorker(
            leftovers=self.store.leftovers, fragments=self.cluster.router(NodeId(1)), clock=self.cluster.clock
        )
        while len(self.store.leftovers):
            await worker.work()

    async def whole(self) -> None:
        await self.collect()
        for key, content in self.contents.items():
            assert await self.read_back(key) == content, key


@asynccontextmanager
async def bench_of(tmp_path: Path, nodes: int = 6) -> AsyncIterator[Bench]:
    control, shard = Group(tmp_path / "control", CONTROL_GROUP), Group(tmp_path / "shard")
    control.send(CreateUser(name="u"))
    control.send(CreateBucket(name="bkt", owner="u", profile="rs-4-2"))
    async with MemoryCluster(tmp_path / "devices", nodes=nodes) as cluster:
        yield Bench(cluster, control, shard)
    control.close()
    shard.close()
