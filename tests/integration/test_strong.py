"""A strong bucket through S3 on real daemons: two holders and a witness."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.clients import content
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import until

pytestmark = pytest.mark.campaign
MIB = 1024 * 1024
BUCKET = "locks"


def race(world: Federation, key: str, size: int, condition: dict[str, str], region: str) -> bytes | None:
    """Returns what the region wrote, if it won."""
    body = content(f"{region} {condition}", size)
    try:
        world.s3[region].put_object(Bucket=BUCKET, Key=key, Body=body, **condition)
    except ClientError as error:
        if error.response["Error"]["Code"] != "PreconditionFailed":
            raise
        return None
    return body


def test_one_racer_wins_and_nothing_is_lost_with_a_region(tmp_path: Path) -> None:
    with federation(tmp_path, "eu,us,ap", witness="ap") as world, ThreadPoolExecutor(2) as pool:
        eu, us = world.s3["eu"], world.s3["us"]
        bucket = partial(world.dwctl, "eu", "geo", "bucket", world.bucket(BUCKET))
        bucket("--consistency", "strong", "--survive", "region").good()
        until("the bucket is strong", lambda: bucket().good().json["strong"]["state"] == "active")
        assert "eu, us, ap (quorum 2)" in bucket(json_out=False).out
        written: dict[str, bytes] = {}
        for size in (100, 101, 102, 100_000, 5 * MIB):
            key, condition = str(size), {"IfNoneMatch": "*"}
            for _ in range(2):
                (written[key],) = filter(None, pool.map(partial(race, world, key, size, condition), world.s3))
                assert world.read("eu", BUCKET, key) == world.read("us", BUCKET, key) == written[key]
                condition = {"IfMatch": eu.head_object(Bucket=BUCKET, Key=key)["ETag"]}

        written["parts"] = written["copy"] = content("parts", 9 * MIB)
        (tmp_path / "parts").write_bytes(written["parts"])
        us.upload_file(str(tmp_path / "parts"), BUCKET, "parts")
        us.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/parts")
        world.cut("us")
        with pytest.raises(ClientError, match="needs 2 of 3 regions"):
            us.get_object(Bucket=BUCKET, Key="copy")
        world.dev("kill", "us")
        assert [one["Key"] for one in eu.list_objects_v2(Bucket=BUCKET)["Contents"]] == sorted(written)
        assert all(world.read("eu", BUCKET, key) == body for key, body in written.items())
        with pytest.raises(ClientError, match="no second region stored the data"):
            eu.put_object(Bucket=BUCKET, Key="copy", Body=b"refused")
        world.dwctl("eu", "failover", "region", "us", "--unplanned", "--reason", "killed", "--yes").good()
        eu.put_object(Bucket=BUCKET, Key="copy", Body=b"alone")

        world.up()
        assert until("us serves again", lambda: world.read("us", BUCKET, "copy"), seconds=120) == b"alone"
        until("the pact is over", lambda: bucket("--consistency", "local").good().json["consistency"] == "local")


def test_a_region_with_old_disks_undoes_no_write(tmp_path: Path) -> None:
    with federation(tmp_path, "eu,us,ap", witness="ap") as world:
        data, older = world.clusters["us"].data("n1"), tmp_path / "older"
        bucket = partial(world.dwctl, "us", "geo", "bucket", world.bucket(BUCKET))
        bucket("--consistency", "strong").good()
        until("the bucket is strong", lambda: bucket().good().json["strong"]["state"] == "active")
        world.s3["us"].put_object(Bucket=BUCKET, Key="k", Body=b"old")
        world.dev("stop", "us")
        shutil.copytree(data, older)
        world.dev("start", "us")
        until("all vote", lambda: not bucket().good().json["strong"]["absent"])
        world.cut("ap")
        world.s3["us"].put_object(Bucket=BUCKET, Key="k", Body=b"new")
        world.dev("kill", "us")
        shutil.rmtree(data)
        older.rename(data)
        world.cut("eu")
        world.heal("us", "ap")
        world.dev("start", "us")
        until("us says why it waits", lambda: "waiting for eu" in bucket(json_out=False).out)
        with pytest.raises(ClientError, match="must relearn its votes"):
            world.s3["us"].get_object(Bucket=BUCKET, Key="k")
        world.heal()
        assert until("us serves again", lambda: world.read("us", BUCKET, "k"), seconds=120) == b"new"

        world.dev("kill", "eu")
        world.dev("stop", "us")
        world.dev("start", "us")
        until("us takes the operator's word", lambda: bucket("--relearn-without", "eu", "--yes").good())
        assert until("us serves without eu", lambda: world.read("us", BUCKET, "k"), seconds=120) == b"new"
