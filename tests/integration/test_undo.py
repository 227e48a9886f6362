"""Follows docs/trash.md on two regions with child processes, after a leaked key has damaged a bucket."""

import os
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from io import BytesIO
from urllib.request import Request, urlopen

import boto3
import pytest

from dwctl import manual
from dwd.base.units import MIB, format_instant
from tests.support import child_processes
from tests.support.daemons.clients import client_at
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import clock, until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
GUIDE = manual.read_markdown(manual.resolve_topic("undo-bad-changes"))
BODY = b"plain text " * 5_000
EXPIRY = {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "old"}, "Expiration": {"Date": "2020-01-01"}}]}


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(child_processes.SWITCH, "1")
        for name, value in child_processes.daemon_environment().items():
            patch.setenv(name, value)
        with federation(tmp_path_factory.mktemp("undo")) as regions:
            for cluster in regions.clusters.values():
                child_processes.require_running(int((cluster.root / "n1/dwd.pid").read_text()))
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


def back_up(world, bucket, path, *options):
    """Leaves a backup as the bucket's only protection."""
    for region in world.s3:
        world.dwctl(region, "settings", "set", "trash.period", "off", "--bucket", bucket, "--yes").good()
    (path / "vault").mkdir()
    recipient = world.dwctl("eu", "backup", "keygen", str(path / "key")).good().json["recipient"]
    world.dwctl("eu", "backup", "repo", "add", bucket, str(path / "vault"), "--recipient", recipient).good()
    world.dwctl("eu", "backup", "policy", "set", bucket, "--repo", bucket, "--bucket", bucket, *options).good()
    world.dwctl("eu", "job", "start", "backup.run", f"policy={bucket}", "--yes").good()


def write_every_layout(world, bucket):
    """Writes inline, bundled, large and multipart objects, plain and encrypted. Returns them once us has them."""
    s3, bodies = world.s3["eu"], {}
    for kind, options in (("plain", {}), ("sealed", {"ServerSideEncryption": "AES256"})):

        def put(size, kind=kind, options=options):
            bodies[f"{kind}{size}"] = body = os.urandom(size)
            s3.put_object(Bucket=bucket, Key=f"{kind}{size}", Body=body, **options)

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(put, (0, 10, *range(50_000, 50_004), MIB, 9 * MIB)))
        bodies[kind] = os.urandom(9 * MIB)
        s3.upload_fileobj(BytesIO(bodies[kind]), bucket, kind, ExtraArgs=options)
    until("us has the objects", lambda: read_bucket(world, "us", bucket) == bodies)
    return bodies


def list_versions(world, region, bucket):
    pages = world.s3[region].get_paginator("list_object_versions").paginate(Bucket=bucket)
    return [version for page in pages for version in page.get("Versions", [])]


def wait_for_alert(world):
    """Waits for the alert in region us. A failure shows each stage of the detection."""
    try:
        until(
            "the alert fires", lambda: "DataUnderAttack" in world.dwctl("us", "alert", "list").good().out, seconds=120
        )
    except AssertionError as error:
        for command in ("settings history", "worker list", "security status", "security events"):
            error.add_note(f"{command}: {world.dwctl('us', *command.split(), json_out=False).out}")
        raise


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
    wait_for_alert(world)

    for line in re.findall(r"^\$ dwctl (.*)", GUIDE, re.MULTILINE):
        words = shlex.split(line.replace("DWAKEXAMPLE234567ABC", key["id"]).replace("2026-11-30T21:40Z", since))
        world.dwctl("us" if words[0] in {"alert", "security"} else "eu", *words, json_out=False).good()
    world.dwctl("us", "undo", "photos", "--since", since, "--key", key["id"], "--check").good()
    assert read_bucket(world, "eu", "photos") == read_bucket(world, "us", "photos") == wanted


def test_runbook_recovers_an_unversioned_bucket_from_a_continuous_backup(world, tmp_path):
    bucket, (key, thief) = world.bucket("plain"), create_key(world)
    back_up(world, bucket, tmp_path, "--continuous")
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


def test_both_regions_share_blocks_which_outlive_their_first_versions(world):
    s3, bucket = world.s3["eu"], world.bucket("shared")
    wanted = write_every_layout(world, bucket)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.copy_object(Bucket=bucket, Key="z", CopySource=f"{bucket}/plain{MIB}")  # a foreign block after the split
    wanted["z"] = wanted[f"plain{MIB}"]
    world.arrives("us", bucket, "z", wanted["z"])
    for region in world.s3:
        last = world.dwctl(region, "shard", "list").good().json["shards"][-1]
        world.dwctl(region, "shard", "split", str(last["group"]), "--at", f"{bucket}/plain50002", "--yes").good()
    first, since = list_versions(world, "eu", bucket), format_instant(clock.unix_ms())
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in wanted]})
    carried = world.carried("eu", "us")
    world.dwctl("eu", "undo", bucket, "--since", since, "--yes").good()
    until("us has the undo", lambda: len(list_versions(world, "us", bucket)) == 2 * len(wanted))
    assert world.carried("eu", "us") - carried < 300_000
    for version in first:
        s3.delete_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
    until("us has the deletions", lambda: len(list_versions(world, "us", bucket)) == len(wanted))
    for region, cluster in world.clusters.items():
        cluster.wait_whole()
        assert read_bucket(world, region, bucket) == wanted
        assert "dwd/undo" not in str(world.s3[region].head_object(Bucket=bucket, Key="z"))


@pytest.mark.parametrize("is_strong", [False, True])
def test_trash_undoes_a_bucket_of_two_regions(world, is_strong):
    bucket, (key, thief) = world.bucket("trash-strong" if is_strong else "trash"), create_key(world)
    if is_strong:
        world.dwctl("eu", "geo", "bucket", bucket, "--consistency", "strong").good()
        until("it is strong", lambda: world.dwctl("us", "geo", "bucket", bucket).json["strong"]["state"] == "active")
    wanted = write_every_layout(world, bucket)
    undo = ("undo", bucket, "--since", format_instant(clock.unix_ms()), "--key", key["id"])
    for name in ("note", *wanted):
        if name == "plain10" and not is_strong:
            thief.put_object_tagging(Bucket=bucket, Key=name, Tagging={"TagSet": [{"Key": "expire", "Value": "now"}]})
        elif name.startswith("sealed"):
            thief.delete_object(Bucket=bucket, Key=name)
        else:
            thief.put_object(Bucket=bucket, Key=name, Body=b"pay")
    world.dwctl("us", *undo, "--yes").good()
    for region, s3 in world.s3.items():
        world.dwctl(region, *undo, "--check").good()
        assert read_bucket(world, region, bucket) == wanted
        assert "Status" not in s3.get_bucket_versioning(Bucket=bucket)
        if not is_strong:  # it offers no tagging
            until(
                "the tag is gone",
                lambda s3=s3: "expire" not in str(s3.get_object_tagging(Bucket=bucket, Key="plain10")),
            )


def test_objects_behind_delete_markers_are_restored_in_both_regions(world):
    s3, bucket = world.s3["eu"], world.bucket("hidden")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    wanted = write_every_layout(world, bucket)
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in wanted]})
    world.dwctl("eu", "trash", "restore", bucket, "--yes").good()
    assert read_bucket(world, "eu", bucket) == wanted
    until("the other region has them", lambda: read_bucket(world, "us", bucket) == wanted)


def test_strong_bucket_is_overwritten_from_a_backup(world, tmp_path):
    bucket, (key, thief) = world.bucket("strong"), create_key(world)
    world.dwctl("eu", "geo", "bucket", bucket, "--consistency", "strong").good()
    until("it is strong", lambda: world.dwctl("us", "geo", "bucket", bucket).good().json["strong"]["state"] == "active")
    wanted = write_every_layout(world, bucket) | {"named": BODY}
    world.dwctl("eu", "keyring", "create", "named").good()
    encryption = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "named"}
    until("it is written", lambda: world.s3["eu"].put_object(Bucket=bucket, Key="named", Body=BODY, **encryption))
    back_up(world, bucket, tmp_path)
    undo = ("eu", "undo", bucket, "--since", format_instant(clock.unix_ms()), "--key", key["id"], "--unattributed")
    for name in (*wanted, "note"):
        thief.put_object(Bucket=bucket, Key=name, Body=b"pay")
    thief.delete_object(Bucket=bucket, Key="sealed10")
    world.s3["us"].put_object(Bucket=bucket, Key="plain10", Body=b"honest")
    assert "undo.strong_bucket" in str(world.dwctl(*undo, "--yes"))
    assert "undo.needs_backup" in str(world.dwctl("us", *undo[1:], "--overwrite", "--yes"))
    world.dwctl("eu", "bucket", "quota", bucket, "--bytes", "1000").good()
    world.dwctl("eu", "keyring", "disable", "named", "--yes").good()
    assert "named key named is disabled" in str(world.dwctl(*undo, "--overwrite", "--yes"))
    world.dwctl("eu", "keyring", "enable", "named").good()
    assert "may have replaced" in str(world.dwctl(*undo, "--overwrite", "--yes"))
    assert read_bucket(world, "us", bucket) == read_bucket(world, "eu", bucket) == wanted | {"plain10": b"honest"}
    assert "may have replaced" in str(world.dwctl(*undo, "--check"))
    world.dwctl(*undo, "--check", "--force").good()
    parameters = (f"key={key['id']}", f"bucket={bucket}", f"since={undo[4]}", "accept_unverified=true", "approvals=0")
    world.dwctl("eu", "settings", "set", "trash.period", "7d", "--bucket", bucket, "--yes").good()
    world.dwctl("eu", "runbook", "run", "leaked-key", *parameters, "--yes").good()


def test_strong_bucket_keeps_what_a_damaged_backup_or_a_customer_key_cannot_replace(world, tmp_path):
    s3, bucket = world.s3["eu"], world.bucket("damaged")
    world.dwctl("eu", "geo", "bucket", bucket, "--consistency", "strong").good()
    until("it is strong", lambda: world.dwctl("us", "geo", "bucket", bucket).good().json["strong"]["state"] == "active")
    body, secret = os.urandom(9 * MIB), {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    until("it is written", lambda: s3.put_object(Bucket=bucket, Key="large", Body=body))
    s3.put_object(Bucket=bucket, Key="secret", Body=BODY, **secret)
    back_up(world, bucket, tmp_path)
    undo = ("eu", "undo", bucket, "--since", format_instant(clock.unix_ms()))
    attacked = {"large": b"pay", "secret": b"pay"}
    for name, note in attacked.items():
        s3.put_object(Bucket=bucket, Key=name, Body=note)
    packs = (path for path in (tmp_path / "vault").rglob("*") if path.is_file())
    pack = max(packs, key=lambda path: path.stat().st_size)
    intact = pack.read_bytes()
    for damaged in (intact[: -3 * MIB] + bytes(2 * MIB) + intact[-MIB:], None):
        pack.unlink()
        if damaged:
            pack.write_bytes(damaged)
        error = world.dwctl(*undo, "--overwrite", "--yes", json_out=False).err
        assert "cannot be recovered, left alone: 2 ('large', 'secret')" in error
        jobs = world.dwctl("eu", "job", "list", "--all").good().json["jobs"]
        assert next(job["state"] for job in jobs if job["kind"] == "bucket.undo") == "failed"
        assert read_bucket(world, "eu", bucket) == read_bucket(world, "us", bucket) == attacked
        assert "undo.incomplete" in str(world.dwctl(*undo, "--check"))
    pack.write_bytes(intact)
    for flags in (("--overwrite", "--yes"), ("--check",)):
        assert "cannot be recovered, left alone: 1 ('secret')" in world.dwctl(*undo, *flags, json_out=False).err
    assert read_bucket(world, "eu", bucket) == read_bucket(world, "us", bucket) == attacked | {"large": body}


def test_forced_undo_survives_a_kill_while_a_region_is_lost(world):
    s3, bucket, keys = world.s3["eu"], world.bucket("killed"), [str(number) for number in range(700)]
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket=bucket, Key=key, Body=b"good"), keys))
    undo = ("undo", bucket, "--since", format_instant(clock.unix_ms() + 1))
    world.dev("kill", "us")
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in keys]})
    assert len(world.dwctl("eu", *undo, "--list").good().out.splitlines()) == len(keys)
    job = world.dwctl("eu", *undo, "--yes", "--no-wait").good().json["job"]
    until("the job names the way out", lambda: "--force" in world.dwctl("eu", "job", "show", job).good().out)
    world.dwctl("eu", "job", "cancel", job, "--yes").good()
    job = world.dwctl("eu", *undo, "--yes", "--no-wait", "--force", "--pace", "100").good().json["job"]
    assert until("a page is written", lambda: s3.list_objects_v2(Bucket=bucket)["KeyCount"]) < len(keys)
    world.dev("kill", "eu")
    world.up()
    assert "earlier version: 700 " in world.dwctl("eu", "job", "watch", job).good().out
    world.dwctl("us", *undo, "--check").good()
    assert len(list_versions(world, "eu", bucket)) == len(list_versions(world, "us", bucket)) == 2 * len(keys)


def test_locked_bucket_under_a_framework_is_undone(world):
    s3, bucket = world.s3["eu"], world.bucket("locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=lock)
    s3.put_object(Bucket=bucket, Key="patient", Body=BODY)
    undo = ("eu", "undo", bucket, "--since", format_instant(clock.unix_ms()))
    for name in ("patient", "note"):
        s3.put_object(Bucket=bucket, Key=name, Body=b"pay", ObjectLockLegalHoldStatus="ON")
    world.dwctl("eu", "compliance", "enable", "soc2", "--bucket", bucket, "--yes").good()
    for options in (["--list"], ["--list", "--check"]):
        assert world.dwctl(*undo, *options, json_out=False).good().out.split() == ["goes", "note", "returns", "patient"]
    assert "patient" not in world.dwctl(*undo, "--yes").good().out
    world.dwctl("eu", "compliance", "disable", "soc2", "--bucket", bucket, "--yes").good()  # it forbids plain HTTP
    world.arrives("us", bucket, "note", None)
    world.arrives("us", bucket, "patient", BODY)
    for region, client in world.s3.items():
        assert client.head_object(Bucket=bucket, Key="patient")["ObjectLockMode"] == "COMPLIANCE"
        assert len(list_versions(world, region, bucket)) == 4
