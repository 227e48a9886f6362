"""A smaller cluster of real daemons restores itself to an instant, from a repository on S3."""

import os
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import boto3
import pytest

from tests.support.daemons.harness import Cluster, clock, until

pytestmark = pytest.mark.campaign


def client(endpoint: str, keys: dict[str, str]) -> Any:
    return boto3.client(
        "s3",
        endpoint_url=endpoint,
        region_name=keys["region"],
        aws_access_key_id=keys["access_key"],
        aws_secret_access_key=keys["secret_key"],
    )


def test_new_cluster_serves_the_instant_to_the_old_keys(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    old, vault, new = make_cluster(2), make_cluster(1, name="vault"), Cluster(tmp_path / "new", 1)
    keys, there, identity = old.document["s3"], vault.document["s3"], str(tmp_path / "vault.key")
    aws = {"AWS_ACCESS_KEY_ID": there["access_key"], "AWS_SECRET_ACCESS_KEY": there["secret_key"]}
    old.env |= aws
    new.env |= aws | {"AWS_ENDPOINT_URL": there["endpoint"], "AWS_REGION": there["region"]}
    s3, large = client(keys["endpoint"], keys), os.urandom(70 << 20)
    client(there["endpoint"], there).create_bucket(Bucket="vault")
    old.dwctl("bucket", "create", "photos", "--profile", "replica-2").good()
    s3.put_object(Bucket="photos", Key="large", Body=large)
    recipient = old.dwctl("backup", "keygen", identity).good().json["recipient"]
    old.dwctl("remote", "add", "far", "--endpoint", there["endpoint"], "--region", there["region"]).good()
    old.dwctl("backup", "repo", "add", "vault", "far:vault/a", "--recipient", recipient).good()
    old.dwctl("backup", "policy", "set", "all", "--repo", "vault", "--continuous").good()
    old.dwctl("backup", "run", "all").good()
    s3.put_object(Bucket="photos", Key="note", Body=b"before")
    at = datetime.fromtimestamp(clock.unix_ms() / 1000, UTC).isoformat()
    beside = ("restore", "vault", "--at", at, "--bucket", "photos", "--to-bucket", "before")
    until("the instant is archived", lambda: old.dwctl(*beside, "--dry-run").good())
    s3.put_object(Bucket="photos", Key="note", Body=b"after")
    done = old.dwctl(*beside, "--yes").good()
    proof = done.json["restore"]["proof"]
    assert proof["restored_root"] in old.dwctl("backup", "proof", done.json["job"], json_out=False).good().out
    old.down()

    up = ("dev", "up", "--nodes", "1", "--shards", "2", "--dir", str(new.root), "--from-backup", "s3://vault/a")
    try:
        assert (
            "cannot restore to that time" in new.dwctl(*up, "--identity", identity, "--at", "2020-01-01T00:00:00Z").err
        )
        made = new.dwctl(*up, "--identity", identity, "--at", at).good().json
        s3 = client(made["s3"]["endpoint"], keys)
        assert [s3.get_object(Bucket="photos", Key=k)["Body"].read() for k in ("note", "large")] == [b"before", large]
        assert made["restore"]["proof"] == proof
        assert "replica-2 does not fit" in str(made["restore"]["notes"])
    finally:
        new.down()
