"""A node imports from, mirrors to, archives on and backs up to real S3 servers, one server at a time."""

import io
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from dwd.base.units import MIB
from tests.support.daemons.harness import Cluster, until
from tests.support.s3.second_servers import SERVERS, SecondServer

pytestmark = pytest.mark.campaign
SIZES = {"empty": 0, "a/b c+ü&<%41.txt": 5, "a/block": 70_000, "a-b": 1, "in parts": 11 * MIB}
SAID = {"ContentType": "text/x-old", "Metadata": {"of": "old"}, "Tagging": "a=b"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Sides:
    """`here` and `there` are S3 clients of the cluster and of the server, which is its remote "far"."""

    cluster: Cluster
    server: SecondServer
    here: Any
    there: Any

    def do(self, *arguments: str) -> Any:
        return self.cluster.dwctl(*arguments).good().json

    def create(self, bucket: str) -> None:
        for s3 in (self.here, self.there):
            s3.create_bucket(Bucket=bucket)


@pytest.fixture(scope="module", params=SERVERS)
def sides(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sides]:
    root = tmp_path_factory.mktemp(request.param)
    cluster = Cluster(tmp_path_factory.mktemp("own") / "cluster", 1)
    with SERVERS[request.param](root) as server:
        try:
            cluster.up()
            cluster.env |= {"AWS_ACCESS_KEY_ID": server.access_key, "AWS_SECRET_ACCESS_KEY": server.secret_key}
            cluster.env["AWS_ENDPOINT_URL"] = server.endpoint
            cluster.dwctl("remote", "add", "far", "--endpoint", server.endpoint).good()
            own = {name: cluster.document["s3"][name] for name in ("endpoint", "access_key", "secret_key")}
            yield Sides(
                cluster=cluster, server=server, here=SecondServer(name="dwd", **own).client(), there=server.client()
            )
        finally:
            cluster.down()


def fill(s3: Any, bucket: str) -> dict[str, bytes]:
    objects = {key: os.urandom(size) for key, size in SIZES.items()}
    for key, body in objects.items():
        s3.upload_fileobj(io.BytesIO(body), bucket, key, ExtraArgs=dict(SAID))
    return objects


def keys(s3: Any, bucket: str) -> list[str]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    return sorted(one["Key"] for page in pages for one in page.get("Contents", []))


def differing(s3: Any, bucket: str, objects: dict[str, bytes]) -> list[str]:
    held = {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys(s3, bucket)}
    return [key for key in held | objects if held.get(key) != objects.get(key)]


def test_import_brings_every_object(sides: Sides) -> None:
    sides.create("photos")
    objects = fill(sides.there, "photos")
    sides.do("bucket", "import", "s3://photos", "photos", "--remote", "far", "--yes")
    assert differing(sides.here, "photos", objects) == []
    for key in objects:
        found = sides.here.head_object(Bucket="photos", Key=key)
        assert (found["ContentType"], found["Metadata"]["of"]) == ("text/x-old", "old")


def test_import_brings_more_than_a_page(sides: Sides) -> None:
    sides.create("many")
    names = sorted(f"{folder}/{number} +" for folder in ("a", "a-b") for number in range(510))
    for key in names:
        sides.there.put_object(Bucket="many", Key=key, Body=b"x")
    sides.do("bucket", "import", "s3://many", "many", "--remote", "far", "--yes")
    assert keys(sides.here, "many") == names


def test_mirror_creates_replaces_and_deletes(sides: Sides) -> None:
    sides.create("back")
    sides.do("remote", "add", "far", "--endpoint", sides.server.endpoint)  # forgets the probes of other tests
    for key in ("a/block", "in parts", "surplus"):
        sides.there.put_object(Bucket="back", Key=key, Body=b"stale")
    objects = fill(sides.here, "back")
    options = ("--every", "1h", "--delete", "--yes", *(["--no-tags"] if sides.server.name == "garage" else []))
    sides.do("bucket", "mirror", "back", "s3://back", "--remote", "far", *options)
    (mirror,) = until(
        "it has looked", lambda: [m for m in sides.do("bucket", "mirrors")["mirrors"] if m["next_unix_ms"]]
    )
    sides.do("job", "cancel", mirror["job"], "--yes")
    assert not mirror["troubles"], mirror
    assert differing(sides.there, "back", objects) == []
    if sides.server.name != "garage":
        assert sides.there.get_object_tagging(Bucket="back", Key="in parts")["TagSet"] == [{"Key": "a", "Value": "b"}]
    (remote,) = sides.do("remote", "list")["remotes"]
    assert remote["probed"]
    assert ("if-none-match" in remote["supports"]) == (sides.server.name != "garage")
    sides.do("remote", "add", "far", "--endpoint", sides.server.endpoint)
    assert "not probed" in sides.cluster.dwctl("remote", "list", json_out=False).good().out


def test_tier_takes_blocks_and_gives_them_back(sides: Sides) -> None:
    sides.create("cold")
    sides.do("storage-class", "set", "GLACIER", "--remote", "far/cold/blocks")
    data, before = os.urandom(5_000_000), sides.cluster.fragments_held()
    sides.here.put_object(Bucket="cold", Key="k", Body=data, StorageClass="GLACIER")
    until("both blocks are there", lambda: len(keys(sides.there, "cold")) == 2)
    until("none is left here", lambda: sides.cluster.fragments_held() <= before)
    part = sides.here.get_object(Bucket="cold", Key="k", Range="bytes=4000000-4300000")["Body"].read()
    assert part == data[4_000_000:4_300_001]
    sides.here.restore_object(Bucket="cold", Key="k", RestoreRequest={"Days": 1})
    until("it is here again", lambda: not keys(sides.there, "cold"))
    assert differing(sides.here, "cold", {"k": data}) == []


def test_backup_is_verified_and_restored(sides: Sides, tmp_path: Path) -> None:
    sides.here.create_bucket(Bucket="papers")
    objects, identity = fill(sides.here, "papers"), str(tmp_path / "vault.key")
    locks = sides.server.name in {"minio", "ceph", "seaweedfs"}
    sides.there.create_bucket(Bucket="vault", **({"ObjectLockEnabledForBucket": True} if locks else {}))
    if locks:
        default = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
        sides.there.put_object_lock_configuration(Bucket="vault", ObjectLockConfiguration=default)
    options = ("--recipient", sides.do("backup", "keygen", identity)["recipient"], "--lock-days", "2" if locks else "0")
    sides.do("backup", "repo", "add", "vault", "far:vault/a", *options)
    sides.do("backup", "policy", "set", "all", "--repo", "vault", "--bucket", "papers")
    sides.do("backup", "run", "all")
    sides.do("backup", "open", "s3://vault/a", "--identity", identity, "--verify")
    sides.do("restore", "vault", "--backup", "b1", "--bucket", "papers", "--to-bucket", "restored", "--yes")
    assert differing(sides.here, "restored", objects) == []
    if locks:
        sides.do("audit", "anchor", "add", "far", "--remote", "far/vault/roots")
