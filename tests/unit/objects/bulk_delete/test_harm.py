"""Whatever happens to the node that empties a bucket over two shards: all old goes, and nothing new."""

from collections.abc import Sequence
from typing import Any, cast

import pytest

from dwd.base.ids import CONTROL_GROUP
from dwd.base.versions import Versioning
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import CreateBucket, CreateUser
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.answer import run_query
from dwd.meta.core.shard.commands import CreateUpload, PutObject
from dwd.meta.core.shard.queries import ListUploads
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.jobs.kinds import JobKind
from dwd.objects.bulk_delete.core.spec import EMPTY
from dwd.objects.bulk_delete.job import build_bulk_delete_kinds
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.jobs.harness import Scenario, survive
from tests.support.objects.bulk_delete import NOBODY, TwoShards, epoch, held, owner, put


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
    return build_bulk_delete_kinds(cast("MetaClient", TwoShards(node)), node.clock)


def check(cluster: JobCluster, row: JobRow) -> None:
    written = [one for one in cluster.log if isinstance(one.command, PutObject) and one.command.key == "b"]
    assert (held(cluster), len(written)) == (["b"], 2)
    uploads: Any = run_query(cluster.machines[owner("u")].tx, ListUploads(bucket="bkt"))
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
