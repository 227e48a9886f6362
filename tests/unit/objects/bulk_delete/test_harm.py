"""Whatever happens to the node that empties a bucket over two shards: all old goes, and nothing new."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, cast

import pytest

from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.versions import Versioning
from dwd.meta import listings
from dwd.meta.client import MetaClient
from dwd.meta.core.control import read
from dwd.meta.core.control.commands import CreateBucket, CreateUser
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.answer import answer
from dwd.meta.core.shard.commands import CreateUpload, PutObject
from dwd.meta.core.shard.queries import ListUploads, ListVersions
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.jobs.kinds import JobKind
from dwd.objects.bulk_delete.core.spec import EMPTY
from dwd.objects.bulk_delete.job import emptying_kinds
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.jobs.harness import Scenario, survive

NOBODY = NodeId(0)


def owner(key: str) -> GroupId:
    return GroupId(1 if key < "c" else 2)


class TwoShards:
    """What the job uses of `MetaClient`. A client writes "b" anew as soon as the job has found it gone."""

    def __init__(self, node: JobNode) -> None:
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
    found: Any = read.answer(cluster.machines[CONTROL_GROUP].tx, GetBucket(name="bkt"))
    return int(found.bucket.epoch)


def put(cluster: JobCluster, key: str, versioning: Versioning) -> None:
    command = PutObject(
        bucket="bkt", key=key, bucket_epoch=epoch(cluster), size=1, etag="e", inline=b"x", versioning=versioning
    )
    cluster.apply(NOBODY, owner(key), command, None)


def held(cluster: JobCluster) -> list[str]:
    found: list[Any] = [answer(cluster.machines[owner(key)].tx, ListVersions(bucket="bkt")) for key in "az"]
    return [row.key for page in found for row in page.versions]


def prepare(cluster: JobCluster) -> None:
    for key in "az":
        for version in range(OLDEST + 1, NEWEST + 1):
            cluster.apply(NOBODY, owner(key), SetVersion(version=version), None)
    cluster.apply(NOBODY, CONTROL_GROUP, CreateUser(name="u"), None)
    cluster.apply(NOBODY, CONTROL_GROUP, CreateBucket(name="bkt", owner="u", profile="auto"), None)
    for key in "ab":
        put(cluster, key, Versioning.OFF)
    for key in "ccd":
        put(cluster, key, Versioning.ENABLED)
    cluster.apply(
        NOBODY, owner("u"), CreateUpload(bucket="bkt", key="u", bucket_epoch=epoch(cluster), upload="a" * 32), None
    )


def kinds(node: JobNode) -> Sequence[JobKind]:
    return emptying_kinds(cast("MetaClient", TwoShards(node)), node.clock)


def check(cluster: JobCluster, row: JobRow) -> None:
    written = [one for one in cluster.log if isinstance(one.command, PutObject) and one.command.key == "b"]
    assert (held(cluster), len(written)) == (["b"], 2)
    uploads: Any = answer(cluster.machines[owner("u")].tx, ListUploads(bucket="bkt"))
    assert uploads.uploads == ()
    assert (
        row.result.replace("about ", "") == "deleted 5 objects in bucket bkt; 1 was written during the job and was kept"
    )


@pytest.mark.slow
@pytest.mark.sampled
def test_only_what_was_there_goes_when_the_runner_dies_or_sleeps_at_any_moment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.objects.bulk_delete.listing.PAGE", 3)
    scenario = Scenario(kinds=kinds, kind=EMPTY, arguments={"bucket": "bkt"}, prepare=prepare, check=check, nodes=2)
    assert survive(scenario) > 30
