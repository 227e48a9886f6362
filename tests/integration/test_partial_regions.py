"""Two real regions, one of which lacks objects: redirects, quotas, rules, read-through and seeding."""

from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.clients import content
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until

pytestmark = pytest.mark.campaign
BUCKET = "parted"
PART = 8 << 20


def test_a_region_serves_a_bucket_of_which_it_holds_nothing_then_a_part_then_all(tmp_path: Path) -> None:
    with federation(tmp_path / "world") as world:

        def ask(region: str, *wish: str) -> object:
            answer = world.dwctl(region, "geo", "bucket", BUCKET, *wish).good().json
            return answer | {"partial": None}  # that field describes the region that answers

        def settings(*wish: str) -> None:
            told = ask("eu", *wish, "--yes")
            until("us goes by the same", lambda: ask("us") == told)

        eu, us, data = world.s3["eu"], world.s3["us"], content("large", PART + 300_000)
        world.bucket(BUCKET)
        world.dwctl("us", "region", "set", "eu", "--s3-url", eu.meta.endpoint_url).good()
        until("eu knows its URL", lambda: world.dwctl("eu", "region", "show", "eu").good().json["s3_url"])
        world.dwctl("eu", "bucket", "quota", BUCKET, "--objects", "2", "--all-regions").good()
        settings("--regions", "eu", "--redirect")
        (tmp_path / "large").write_bytes(data)
        eu.upload_file(str(tmp_path / "large"), BUCKET, "large", {"ServerSideEncryption": "AES256"})
        eu.put_object(Bucket=BUCKET, Key="far", Body=b"1", Tagging="far=yes")
        url = urlsplit(us.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": "far"}))
        connection = HTTPConnection(url.netloc, timeout=60)
        connection.request("GET", f"{url.path}?{url.query}")
        with connection.getresponse() as answer:
            assert (answer.status, answer.headers["Location"].split("?")[0]) == (
                307,
                f"{eu.meta.endpoint_url}{url.path}",
            )
        connection.close()
        assert world.dwctl("us", "bucket", "quota", BUCKET, "--all-regions").good().json["used_objects"] == 2
        assert world.dwctl("us", "bucket", "show", BUCKET).good().json["quota_all_regions"]["used_objects"] == 2

        rule = {
            "ID": "far",
            "Priority": 1,
            "Status": "Enabled",
            "Filter": {"Tag": {"Key": "far", "Value": "yes"}},
            "DeleteMarkerReplication": {"Status": "Enabled"},
            "Destination": {"Bucket": f"arn:aws:s3:us::{BUCKET}"},
        }
        eu.put_bucket_replication(Bucket=BUCKET, ReplicationConfiguration={"Role": "", "Rules": [rule]})
        assert eu.get_bucket_replication(Bucket=BUCKET)["ReplicationConfiguration"]["Rules"] == [rule]
        settings("--read-through")
        assert world.read("us", BUCKET, "large") == data
        assert world.read("us", BUCKET, "large", PartNumber=2) == data[PART:]
        world.dwctl("eu", "geo", "sync", "--wait").good()
        world.dwctl("us", "geo", "verify").good()
        assert [one["Key"] for one in us.list_objects_v2(Bucket=BUCKET)["Contents"]] == ["far"]
        with pytest.raises(ClientError, match="QuotaExceeded"):
            us.put_object(Bucket=BUCKET, Key="third", Body=b"1")

        settings("--regions", "all", "--no-read-through")
        with world.apart("eu", "us"):
            assert world.read("us", BUCKET, "large") == data


def test_an_operator_merges_two_buckets_and_the_region_that_then_leaves_drops_its_copies(tmp_path: Path) -> None:
    with federation(tmp_path / "world") as world:
        eu, us = world.s3["eu"], world.s3["us"]
        with world.apart("eu", "us"):
            for name, s3 in (("eu", eu), ("us", us)):
                s3.create_bucket(Bucket=BUCKET)
                s3.put_bucket_tagging(Bucket=BUCKET, Tagging={"TagSet": [{"Key": "made-in", "Value": name}]})
                s3.put_object(Bucket=BUCKET, Key=name, Body=content(name, PART))
        until("eu knows of the clash", lambda: world.dwctl("eu", "region", "accounts").exits(0, 1).json["buckets"])
        assert "merge-bucket" in world.dwctl("eu", "failover", "region", "eu", "--to", "us", "--dry-run").err
        merged = world.dwctl("eu", "region", "merge-bucket", BUCKET, "--yes").good().json["merged"]
        assert [(one["made_in"], one["differences"]) for one in merged] == [("us", ["tagging"])]
        until("us has the object of eu", lambda: world.read("us", BUCKET, "eu"))
        assert us.get_bucket_tagging(Bucket=BUCKET)["TagSet"] == [{"Key": "made-in", "Value": "eu"}]

        def dropped() -> list[str]:
            jobs = world.dwctl("us", "job", "list", "--all").good().json["jobs"]
            return [job["result"] for job in jobs if job["kind"] == "bucket.leave" and job["state"] == "done"]

        world.dwctl("eu", "geo", "bucket", BUCKET, "--regions", "eu", "--yes").good()
        (result,) = until("the first job is done", dropped)
        assert f"keeps its copies of bucket {BUCKET} until 20" in result
        assert [row["objects"] for row in world.dwctl("us", "bucket", "list").good().json["buckets"]] == [2]
        world.dwctl("us", "settings", "set", "regions.leave_grace", "1s").good()
        until("us has dropped its copies", lambda: f"this region has no copies of bucket {BUCKET}" in dropped())
        world.dwctl("eu", "geo", "bucket", BUCKET, "--regions", "all", "--yes").good()
        until("us is seeded again", lambda: us.list_objects_v2(Bucket=BUCKET)["KeyCount"] == 2)
        assert [world.read("us", BUCKET, name) for name in ("eu", "us")] == [
            content(name, PART) for name in ("eu", "us")
        ]
