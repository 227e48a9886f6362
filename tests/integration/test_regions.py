"""Two real regions: what is written in one arrives in the other, also after a cut or a crash."""

from collections.abc import Iterator
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.clients import client_at, content
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import until

MIB = 1024 * 1024
BUCKET = "shared"
SIZES = {"empty": 0, "inline": 3_000, "block": 300_000, "blocks": 9 * MIB}
TOLD = ("ETag", "ContentLength", "ContentType", "Metadata", "LastModified", "ServerSideEncryption", "ChecksumCRC32")
both_ways = pytest.mark.parametrize(("here", "there"), [("eu", "us"), ("us", "eu")])


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Federation]:
    with federation(tmp_path_factory.mktemp("world")) as made:
        made.bucket(BUCKET)
        yield made


def head(s3: Any, key: str, **more: Any) -> dict[str, Any]:
    found = s3.head_object(Bucket=BUCKET, Key=key, ChecksumMode="ENABLED", **more)
    return {name: found.get(name) for name in TOLD}


def accepted(s3: Any) -> bool:
    try:
        s3.list_buckets()
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] != 403:
            raise AssertionError(error) from error
        return False
    return True


@pytest.mark.slow
def test_a_drained_region_names_another_until_it_is_failed_back(world: Federation) -> None:
    eu, probe = world.s3["eu"], f"http://{world.clusters['eu'].node('n1')['admin']}/health/region"
    eu.put_object(Bucket=BUCKET, Key="drained", Body=b"last")
    world.dwctl("eu", "region", "drain", "eu", "--to", "us", "--yes").good()
    assert world.read("us", BUCKET, "drained") == b"last"
    with pytest.raises(ClientError, match=r"ServiceUnavailable.*write to region us"):
        eu.delete_object(Bucket=BUCKET, Key="drained")
    world.dwctl("us", "region", "undrain", "eu").good()  # there, so that us knows of it when it plans the way back
    with pytest.raises(HTTPError, match="503") as secondary:
        urlopen(probe, timeout=30)
    secondary.value.close()
    assert "secondary of us" in world.dwctl("us", "region", "list", json_out=False).out

    world.dwctl("us", "failover", "back", "eu", "--yes").good()
    urlopen(probe, timeout=30).close()
    eu.delete_object(Bucket=BUCKET, Key="drained")
    records = world.dwctl("us", "failover", "history").good().json["failovers"]
    assert [(one["manner"], bool(one["by"])) for one in records] == [("back", True), ("drain", True)]


def test_a_multipart_upload_goes_on_through_any_region(world: Federation) -> None:
    eu, us, named = world.s3["eu"], world.s3["us"], {"Bucket": BUCKET, "Key": "spread ü"}
    us.put_object(Bucket=BUCKET, Key="last part", Body=b"copied")
    until("eu has it", lambda: world.read("eu", BUCKET, "last part"))
    upload = named | {"UploadId": eu.create_multipart_upload(**named)["UploadId"]}
    bodies = [content(str(number), 5 * MIB) for number in (1, 2)]
    tags = [s3.upload_part(**upload, PartNumber=at, Body=bodies[at - 1])["ETag"] for at, s3 in ((1, eu), (2, us))]
    tags += [us.upload_part_copy(**upload, PartNumber=3, CopySource=f"{BUCKET}/last part")["CopyPartResult"]["ETag"]]
    with pytest.raises(ClientError, match="BadDigest"):
        us.upload_part(**upload, PartNumber=2, Body=bodies[0], ContentMD5="1B2M2Y8AsgTpgAmY7PhCfg==")
    assert [part["ETag"] for part in us.list_parts(**upload)["Parts"]] == tags
    parts = [{"PartNumber": number, "ETag": tag} for number, tag in enumerate(tags, 1)]
    us.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert world.read("eu", BUCKET, named["Key"]) == b"".join(bodies) + b"copied"

    upload = named | {"UploadId": us.create_multipart_upload(**named)["UploadId"]}
    eu.abort_multipart_upload(**upload)
    for s3 in (eu, us):
        with pytest.raises(ClientError, match="NoSuchUpload"):
            s3.upload_part(**upload, PartNumber=1, Body=bodies[0])


@both_ways
def test_objects_of_each_kind_arrive_as_they_were_written(world: Federation, here: str, there: str) -> None:
    s3, written = world.s3[here], {}
    for name, size in SIZES.items():
        for kind, more in (("plain", {}), ("sealed", {"ServerSideEncryption": "AES256"})):
            key = f"{here}/{kind} ü/{name}"
            written[key] = content(key, size)
            s3.put_object(Bucket=BUCKET, Key=key, Body=written[key], ContentType="a/b", Metadata={"by": here}, **more)
    original = f"{here}/plain ü/block"
    s3.copy_object(Bucket=BUCKET, Key=f"{here}/copy", CopySource={"Bucket": BUCKET, "Key": original})
    written[f"{here}/copy"] = written[original]
    for key, body in written.items():
        world.arrives(there, BUCKET, key, body)
        assert head(world.s3[there], key) == head(s3, key), key


@both_ways
def test_a_multipart_object_arrives_with_its_parts(world: Federation, here: str, there: str) -> None:
    s3, key = world.s3[here], f"{here}/multipart"
    bodies = [content(key, 5 * MIB + 1), b"the end"]
    upload = {"Bucket": BUCKET, "Key": key, "UploadId": s3.create_multipart_upload(Bucket=BUCKET, Key=key)["UploadId"]}
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=body)["ETag"]}
        for number, body in enumerate(bodies, 1)
    ]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    world.arrives(there, BUCKET, key, b"".join(bodies))
    assert head(world.s3[there], key) == head(s3, key)
    assert world.read(there, BUCKET, key, PartNumber=2) == bodies[1]


def test_versions_markers_and_tags_travel(world: Federation) -> None:
    eu, us, bucket = world.s3["eu"], world.s3["us"], world.bucket("versioned")
    at = {"Bucket": bucket, "Key": "k"}
    eu.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    first, second = (eu.put_object(**at, Body=body)["VersionId"] for body in (b"one", b"two"))
    until("us keeps versions", lambda: us.get_bucket_versioning(Bucket=bucket).get("Status"))
    world.arrives("us", bucket, "k", b"one", VersionId=first)
    world.arrives("us", bucket, "k", b"two")
    tags = [{"Key": "colour", "Value": "red"}]
    us.put_object_tagging(**at, VersionId=first, Tagging={"TagSet": tags})
    marker = us.delete_object(**at)["VersionId"]
    world.arrives("eu", bucket, "k", None)
    until("the tags arrive", lambda: eu.get_object_tagging(**at, VersionId=first)["TagSet"] == tags)
    for version in (second, marker):
        eu.delete_object(**at, VersionId=version)
    world.arrives("us", bucket, "k", b"one")


def test_regions_converge_when_a_cut_link_heals(world: Federation) -> None:
    world.s3["eu"].put_object(Bucket=BUCKET, Key="cut/deleted", Body=b"old")
    world.arrives("us", BUCKET, "cut/deleted", b"old")
    with world.apart("eu", "us"):
        world.s3["us"].delete_object(Bucket=BUCKET, Key="cut/deleted")
        for name, s3 in world.s3.items():
            s3.put_object(Bucket=BUCKET, Key=f"cut/{name}", Body=content(name, 100_000))
            s3.put_object(Bucket=BUCKET, Key="cut/both", Body=b"first")
            s3.delete_object(Bucket=BUCKET, Key="cut/both")
            s3.put_object(Bucket=BUCKET, Key="cut/both", Body=name.encode())
        assert world.read("us", BUCKET, "cut/eu") is None
        assert world.read("eu", BUCKET, "cut/both") == b"eu"
    for region in world.s3:
        for name in world.s3:
            world.arrives(region, BUCKET, f"cut/{name}", content(name, 100_000))
        world.arrives(region, BUCKET, "cut/both", b"us")
        world.arrives(region, BUCKET, "cut/deleted", None)


def test_a_key_is_refused_at_home_when_another_region_revokes_it(world: Federation) -> None:
    world.dwctl("us", "user", "create", "ann").good()
    key = world.dwctl("us", "key", "create", "ann").good().json
    eu, us = (
        client_at({**said["s3"], "access_key": key["id"], "secret_key": key["secret"]}, said["s3"]["endpoint"])
        for said in world.document["regions"].values()
    )
    until("both accept the key", lambda: accepted(eu) and accepted(us))
    world.dwctl("eu", "key", "disable", key["id"], "--yes").good()
    until("both refuse the key", lambda: not accepted(eu) and not accepted(us))


@pytest.mark.slow
def test_a_killed_region_sends_and_gets_what_is_missing_when_it_is_back(world: Federation) -> None:
    try:
        world.cut("eu", "us", "--reset")
        world.s3["us"].put_object(Bucket=BUCKET, Key="killed/unsent", Body=content("unsent", 200_000))
        world.dev("kill", "us")
        assert {n["name"]: n["state"] for n in world.dev("status")["nodes"]} == {"eu/n1": "running", "us/n1": "stopped"}
        world.s3["eu"].put_object(Bucket=BUCKET, Key="killed/missed", Body=content("missed", 200_000))
    finally:
        world.up()
    world.arrives("eu", BUCKET, "killed/unsent", content("unsent", 200_000))
    world.arrives("us", BUCKET, "killed/missed", content("missed", 200_000))
