"""What an operator of two regions is told by audit queries, and what a region keeps when it leaves a bucket."""

from datetime import UTC, datetime

import pytest

from tests.console.visitor import Visitor
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until

pytestmark = pytest.mark.campaign


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with federation(tmp_path_factory.mktemp("world"), nodes=1) as made:
        yield made


def test_every_audit_query_names_the_other_region(world):
    eu, notice = world.clusters["eu"], "not requests to us"
    for words in (("audit", "query"), ("audit", "tail"), ("audit", "export", "-")):
        ran = eu.dwctl(*words, json_out=False)
        assert (ran.code, notice in ran.err) == (5, True)
    assert notice in eu.dwctl("sql", "SELECT 1 FROM audit", json_out=False).good().err
    assert eu.dwctl("audit", "query", "--this-region").good().json["omitted_regions"] == ["us"]
    link = eu.dwctl("console").good().json["url"]
    assert notice in Visitor.by_link(link).get("/ui/audit").text
    bearer = {"Authorization": f"Bearer {eu.dwctl('token', 'create', 'a', '--role', 'auditor').good().json['secret']}"}
    probe = Visitor(link.partition("/ui/")[0])
    assert probe.send("GET", "/api/v1/audit/records", None, bearer).json["omitted_regions"] == ["us"]


def test_copies_stay_for_the_grace_period_or_their_lock_and_revive_no_deleted_bucket(world):
    def count_copies():
        return {row["name"]: row["objects"] for row in world.dwctl("us", "bucket", "list").good().json["buckets"]}

    eu, later = world.s3["eu"], datetime(2099, 1, 1, tzinfo=UTC)
    for name in ("locked", "deleted"):
        eu.create_bucket(Bucket=name, ObjectLockEnabledForBucket=name == "locked")
        eu.put_object(Bucket=name, Key="free", Body=b"1")
        world.dwctl("eu", "geo", "bucket", name, "--regions=eu,us").good()
    eu.put_object(Bucket="locked", Key="k", Body=b"1", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=later)
    world.dwctl("eu", "geo", "sync", "--wait").good()
    for name in ("locked", "deleted"):
        eu.delete_bucket_replication(Bucket=name)
    until("us has left", lambda: world.dwctl("us", "geo", "drop-copies", "deleted", "--dry-run").good())
    eu.delete_object(Bucket="deleted", Key="free")
    eu.delete_bucket(Bucket="deleted")
    until("us has deleted the bucket", lambda: "deleted" not in count_copies())
    assert count_copies()["locked"] == 2
    world.dwctl("us", "geo", "drop-copies", "locked", "--yes").good()
    until("the job is done", lambda: "keeps 1 locked version" in world.dwctl("us", "job", "list", "--all").out)
    assert count_copies()["locked"] == 1
