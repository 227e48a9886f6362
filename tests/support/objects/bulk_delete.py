"""A bucket that spans two shards, for bulk deletes."""

from typing import Any

from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.versions import Versioning
from dwd.meta import listings
from dwd.meta.core.control import read
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.shard.answer import run_query
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.queries import ListUploads, ListVersions
from dwd.meta.core.versions import NEWEST
from tests.support.fakes.job_cluster import JobCluster, JobNode

NOBODY = NodeId(0)


def owner(key: str) -> GroupId:
    return GroupId(1 if key < "c" else 2)


class TwoShards:
    """What the job uses of `MetaClient`. A client writes "b" anew as soon as the job has found it gone."""

    def __init__(self, node: JobNode) -> None:
        self.version, self.topology = lambda _: NEWEST, node.topology
        self._node = node
        self.view = self
        self.read, self.holders, self.refresh_view = node.read, node.holders, node.refresh_view

    def federation(self) -> None: ...

    def live_jobs(self) -> tuple[JobRow, ...]:
        return ()

    def group_of(self, _bucket: str, key: str) -> GroupId:
        return owner(key)

    async def list_versions(self, query: ListVersions, *, deadline: float) -> Any:
        if "b" not in held(self._node.cluster):
            put(self._node.cluster, "b", Versioning.OFF)
        return await listings.list_versions(query, self._node.shards(), self._ask)

    async def list_uploads(self, query: ListUploads, *, deadline: float) -> Any:
        return await listings.list_uploads(query, self._node.shards(), self._ask)

    async def _ask(self, group: GroupId, query: Any) -> Any:
        return await self._node.read_group(group, query, deadline=0.0)


def epoch(cluster: JobCluster) -> int:
    found: Any = read.run_query(cluster.machines[CONTROL_GROUP].tx, GetBucket(name="bkt"))
    return int(found.bucket.epoch)


def put(cluster: JobCluster, key: str, versioning: Versioning) -> None:
    command = PutObject(
        bucket="bkt", key=key, bucket_epoch=epoch(cluster), size=1, etag="e", inline=b"x", versioning=versioning
    )
    cluster.apply(NOBODY, owner(key), command, None)


def held(cluster: JobCluster) -> list[str]:
    found: list[Any] = [run_query(cluster.machines[owner(key)].tx, ListVersions(bucket="bkt")) for key in "az"]
    return [row.key for page in found for row in page.versions]
