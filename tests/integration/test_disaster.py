"""Backup, archive, verification, a drill and a restore, each through dwctl on a real daemon."""

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.daemons.clients import client_at, content
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import Cluster, until

BUCKET = "shop"


@pytest.mark.slow
def test_archived_state_comes_back_when_the_cluster_is_deleted(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    lost, vault, key = make_cluster(1), str(tmp_path / "vault"), str(tmp_path / "vault.key")
    s3 = client_at(lost.document["s3"], lost.document["s3"]["endpoint"], read_seconds=60)
    s3.create_bucket(Bucket=BUCKET)
    for name in ("kept", "replaced", "deleted"):
        s3.put_object(Bucket=BUCKET, Key=name, Body=content(name, 300_000), ServerSideEncryption="AES256")
    recipient = lost.dwctl("backup", "keygen", key).good().json["recipient"]
    lost.dwctl("backup", "repo", "add", "vault", vault, "--recipient", recipient).good()
    lost.dwctl("backup", "policy", "set", "all", "--repo", "vault", "--continuous").good()
    lost.dwctl("backup", "run", "all").good()
    assert lost.dwctl("backup", "list", "vault", "--policy", "al").code == 3
    lost.dwctl("backup", "verify", "vault", "--depth", "content").good()
    lost.dwctl("wait", "cluster=healthy").good()
    lost.dwctl("drill", "run", "full-restore", "--repo", "vault", "--yes").good()

    s3.put_object(Bucket=BUCKET, Key="replaced", Body=b"later")
    s3.delete_object(Bucket=BUCKET, Key="deleted")
    until("all is shipped", lambda: lost.dwctl("backup", "policy", "show", "all").good().json["rpo_seconds"] == 0)
    lost.act("kill", "n1")
    shutil.rmtree(lost.root)

    founding = ("--nodes", "1", "--dir", str(lost.root), "--from-backup", vault, "--identity", key, "--at", "latest")
    new = lost.dwctl("dev", "up", *founding).good().json
    s3 = client_at(lost.document["s3"], new["s3"]["endpoint"], read_seconds=60)  # with the old access key
    names = [one["Key"] for one in s3.list_objects_v2(Bucket=BUCKET)["Contents"]]
    found = {name: s3.get_object(Bucket=BUCKET, Key=name)["Body"].read() for name in names}
    assert found == {"kept": content("kept", 300_000), "replaced": b"later"}


@pytest.mark.campaign
def test_backup_has_the_writes_of_both_regions_when_its_own_is_failed_over_and_back(tmp_path: Path) -> None:
    with federation(tmp_path / "world") as world:

        def eu(*words: str) -> Any:
            return world.dwctl("eu", *words).good().json

        def put(region: str, key: str) -> None:
            world.s3[region].put_object(Bucket=BUCKET, Key=key, Body=content(key, 300_000))
            world.arrives("eu", BUCKET, key, content(key, 300_000))

        world.bucket(BUCKET)
        put("eu", "before")
        recipient = eu("backup", "keygen", str(tmp_path / "key"))["recipient"]
        eu("backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient)
        eu("backup", "policy", "set", "all", "--repo", "vault", "--continuous")
        eu("backup", "run", "all")
        eu("region", "drain", "eu", "--to", "us", "--yes")
        put("us", "meanwhile")
        eu("backup", "run", "all")
        world.dwctl("us", "region", "undrain", "eu").good()
        world.dwctl("us", "failover", "back", "eu", "--yes").good()
        put("eu", "after")
        until("all is shipped", lambda: eu("backup", "policy", "show", "all")["rpo_seconds"] == 0)
        assert not eu("backup", "list", "vault")["gaps"]
        eu("restore", "vault", "--at", "latest", "--bucket", BUCKET, "--to-bucket", "copy", "--yes")
        for key in ("before", "meanwhile", "after"):
            world.arrives("us", "copy", key, content(key, 300_000))
