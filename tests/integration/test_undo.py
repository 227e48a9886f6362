"""Follows docs/how-to/undo.md on two regions with child processes, after a leaked key has damaged a bucket."""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path
from urllib.request import Request, urlopen

import boto3
import pytest

from dwd.base.units import format_instant
from tests.support import child_processes
from tests.support.daemons.clients import client_at
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import clock, until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
GUIDE = Path(__file__).parents[2] / "docs/how-to/undo.md"
BODY = b"plain text " * 5_000
EXPIRY = {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "old"}, "Expiration": {"Date": "2020-01-01"}}]}


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(child_processes.SWITCH, "1")
        with federation(tmp_path_factory.mktemp("undo")) as regions:
            yield regions


def create_key(world):
    """Returns a second key of the first user, and its client in region us."""
    key, s3 = world.dwctl("us", "key", "create", "admin").good().json, world.clusters["us"].document["s3"]
    until("eu knows the key", lambda: key["id"] in str(world.dwctl("eu", "key", "list").json))
    return key, client_at({**s3, "access_key": key["id"], "secret_key": key["secret"]}, s3["endpoint"])


def write_in_every_way(key, s3):
    place = {"endpoint_url": s3.meta.endpoint_url, "region_name": s3.meta.region_name}
    sts = boto3.client("sts", aws_access_key_id=key["id"], aws_secret_access_key=key["secret"], **place)
    session = sts.get_session_token()["Credentials"]
    boto3.client(
        "s3",
        aws_access_key_id=session["AccessKeyId"],
        aws_secret_access_key=session["SecretAccessKey"],
        aws_session_token=session["SessionToken"],
        **place,
    ).put_object(Bucket="photos", Key="session", Body=b"x")
    link = s3.generate_presigned_url("delete_object", {"Bucket": "photos", "Key": "linked"})
    urlopen(Request(link, method="DELETE"), timeout=30).close()
    upload = {"Bucket": "photos", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=BODY)["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    s3.copy_object(Bucket="photos", Key="copied", CopySource="photos/batch")
    s3.delete_objects(Bucket="photos", Delete={"Objects": [{"Key": "batch"}]})
    s3.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration=EXPIRY)


def read_bucket(world, region, bucket):
    listed = world.s3[region].list_objects_v2(Bucket=bucket).get("Contents", [])
    return {entry["Key"]: world.read(region, bucket, entry["Key"]) for entry in listed}


def test_guide_leads_from_the_alert_to_the_verified_bucket(world, tmp_path):
    for name, value in (("learning_time", "0s"), ("ransomware.limit", "2"), ("ransomware.answer", "alert")):
        world.dwctl("us", "settings", "set", f"security.{name}", value).good()
    honest, (key, thief) = world.s3["us"], create_key(world)
    honest.put_bucket_versioning(Bucket=world.bucket("photos"), VersioningConfiguration={"Status": "Enabled"})
    encrypted = ["cat.jpg", *(f"{number}.txt" for number in range(60))]  # the detector samples objects
    wanted = dict.fromkeys([*encrypted, "linked", "batch", "old"], BODY)
    for name in wanted:
        honest.put_object(Bucket="photos", Key=name, Body=BODY)
    world.arrives("eu", "photos", "old", BODY)
    since = format_instant(clock.unix_ms())
    for name in encrypted:
        thief.get_object(Bucket="photos", Key=name)["Body"].read()
        thief.put_object(Bucket="photos", Key=name, Body=os.urandom(len(BODY)))
    write_in_every_way(key, thief)
    (tmp_path / "mended").write_bytes(b"mended")
    world.dwctl("eu", "object", "put", "photos", "0.txt", str(tmp_path / "mended")).good()
    wanted["0.txt"] = b"mended"
    latest = world.dwctl("eu", "object", "versions", "photos", "0.txt").good().json["versions"][0]
    assert latest["writer_user"].startswith("operator/")
    world.arrives("eu", "photos", "old", None)
    world.dwctl("eu", "shard", "split", "1", "--at", "photos/3", "--yes").good()
    until(
        "the alert fires", lambda: "DataUnderAttack" in str(world.dwctl("us", "alert", "list").good().json), seconds=120
    )

    for line in re.findall(r"^\$ dwctl (.*)", GUIDE.read_text(), re.MULTILINE):
        words = shlex.split(line.replace("DWAKEXAMPLE234567ABC", key["id"]).replace("2026-11-30T21:40Z", since))
        world.dwctl("us" if words[0] in {"alert", "security"} else "eu", *words, json_out=False).good()
    world.dwctl("us", "undo", "photos", "--since", since, "--key", key["id"], "--check").good()
    assert read_bucket(world, "eu", "photos") == read_bucket(world, "us", "photos") == wanted


def test_runbook_recovers_an_unversioned_bucket_from_a_continuous_backup(world, tmp_path):
    bucket, (key, thief) = world.bucket("plain"), create_key(world)
    (tmp_path / "vault").mkdir()
    recipient = world.dwctl("eu", "backup", "keygen", str(tmp_path / "key")).good().json["recipient"]
    world.dwctl("eu", "backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient).good()
    world.dwctl("eu", "backup", "policy", "set", "all", "--repo", "vault", "--bucket", bucket, "--continuous").good()
    world.dwctl("eu", "job", "start", "backup.run", "policy=all", "--yes").good()
    for name in "abc":
        world.s3["eu"].put_object(Bucket=bucket, Key=name, Body=BODY)
        world.arrives("us", bucket, name, BODY)
    since = format_instant(clock.unix_ms())
    for name in "an":
        thief.put_object(Bucket=bucket, Key=name, Body=b"pay")
    thief.delete_object(Bucket=bucket, Key="b")
    world.s3["us"].put_object(Bucket=bucket, Key="c", Body=b"honest")
    parameters = (f"key={key['id']}", f"bucket={bucket}", f"since={since}", "unattributed=true", "approvals=0")
    world.dwctl("eu", "runbook", "run", "leaked-key", *parameters, "--yes").good()
    wanted = {"a": BODY, "b": BODY, "c": b"honest"}
    assert read_bucket(world, "eu", bucket) == wanted
    until("us has the undo", lambda: read_bucket(world, "us", bucket) == wanted)
    with pytest.raises(thief.exceptions.ClientError):
        thief.list_buckets()
