"""The keys that a region lacks, and the loss that a failover records, agree with what real regions store."""

import json

import pytest

from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until
from tests.support.daemons.upgrading import obeying_switch

pytestmark = pytest.mark.campaign
BUCKET = "shared"


def in_both_shards(*names):
    return [f"{prefix}/{name}" for prefix in "az" for name in names]


def list_lacking(world):
    lines = world.dwctl("eu", "geo", "lag", BUCKET, "--list").exits(0, 1).out.splitlines()
    return [json.loads(line) for line in lines]


def read_failover(world):
    (record,) = world.dwctl("us", "failover", "history").good().json["failovers"]
    return record


def test_list_and_corrected_loss_equal_the_keys_that_differ(tmp_path):
    with obeying_switch(), federation(tmp_path, nodes=3) as world:
        world.bucket(BUCKET)
        eu, s3 = world.clusters["eu"], world.s3["eu"]
        for key in in_both_shards("same", "overwritten", "deleted"):
            s3.put_object(Bucket=BUCKET, Key=key, Body=b"old")
        eu.dwctl("shard", "split", "1", "--at", f"{BUCKET}/m", "--yes").good()
        until("us has acknowledged everything", lambda: not list_lacking(world))

        world.cut("eu", "us")
        for key in in_both_shards("new", "overwritten", "new"):
            s3.put_object(Bucket=BUCKET, Key=key, Body=bytes(100_000))
        for key in in_both_shards("deleted"):
            s3.delete_object(Bucket=BUCKET, Key=key)
        keys = sorted(in_both_shards("same", "new", "overwritten", "deleted"))
        written = {key: world.read("eu", BUCKET, key) for key in keys}
        differing = [key for key in keys if world.read("us", BUCKET, key) != written[key]]
        assert len(differing) == 6
        assert sorted(change["key"] for change in list_lacking(world)) == differing

        eu.act("kill", *eu.names)
        world.heal()
        world.dwctl("us", "failover", "region", "eu", "--unplanned", "--force", "--yes").good()
        assert read_failover(world)["loss_basis"] == "estimate"

        eu.start_all(["n2", "n3"])
        eu.start_all(["n1"])  # it returns while the others count or send
        until("the loss is counted", lambda: read_failover(world)["loss_basis"] != "estimate", seconds=120)
        record = read_failover(world)
        assert record["loss_basis"] == "exact"
        assert (int(record["changes_at_risk"]), int(record["bytes_at_risk"])) == (len(differing), 400_000)
        for key in differing:
            world.arrives("us", BUCKET, key, written[key])
