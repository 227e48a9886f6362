"""Real daemons rebuild a cluster from a backup with one flipped bit, put it in service, and make up for the loss."""

import json
import os
import shutil
import urllib.request
from collections.abc import Callable
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster

pytestmark = pytest.mark.campaign


def test_cluster_is_ready_and_names_what_it_lacks(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    old, new, vault = make_cluster(1), Cluster(tmp_path / "new", 2), tmp_path / "vault"
    keys, identity = old.document["s3"], str(tmp_path / "vault.key")
    s3, objects = client_at(keys, keys["endpoint"]), {f"k{number:02}": os.urandom(100_000) for number in range(20)}
    s3.create_bucket(Bucket="photos")
    for key, data in objects.items():
        s3.put_object(Bucket="photos", Key=key, Body=data)
    recipient = old.dwctl("backup", "keygen", identity).good().json["recipient"]
    old.dwctl("backup", "repo", "add", "vault", str(vault), "--recipient", recipient).good()
    old.dwctl("backup", "policy", "set", "all", "--repo", "vault").good()
    old.dwctl("backup", "run", "all").good()
    copy = shutil.copytree(vault, tmp_path / "copy")
    pack = max(vault.glob("packs/*"), key=lambda file: file.stat().st_size)
    stored = bytearray(pack.read_bytes())
    stored[len(stored) // 2] ^= 1
    pack.write_bytes(stored)

    drill = old.dwctl("drill", "run", "full-restore", "--yes", json_out=False)
    assert (drill.code, "restored and verified: 19, MISSING: 1" in drill.out + drill.err) == (1, True)
    old.down()

    up = ("dev", "up", "--nodes", "2", "--shards", "2", "--dir", str(new.root))
    try:
        founded = new.dwctl(*up, "--from-backup", str(vault), "--identity", identity, json_out=False)
        assert (founded.code, "of 20 versions, restored and verified: 19, MISSING: 1" in founded.err) == (1, True)
        made = new.dwctl(*up).good().json
        for node in made["nodes"]:
            with urllib.request.urlopen(f"http://{node['admin']}/health/ready") as response:
                assert response.status == 200
        (job,) = [
            row["job"] for row in new.dwctl("job", "list", "--all").json["jobs"] if row["kind"] == "backup.restore"
        ]
        assert f"dwctl backup missing {job}" in new.dwctl("status").out
        assert new.dwctl("backup", "proof", job).good().json["proof"]["damaged_files"] == [f"packs/{pack.name}"]
        (entry,) = map(json.loads, new.dwctl("backup", "missing", job).exits(1).out.splitlines())
        s3 = client_at(keys, made["s3"]["endpoint"])
        assert entry["version"] == "null"
        with pytest.raises(ClientError, match=f"ObjectLost.*'{entry['key']}' was lost"):
            s3.list_objects_v2(Bucket="photos")
        with pytest.raises(ClientError, match="ObjectLost"):
            s3.get_object(Bucket="photos", Key=entry["key"])

        new.dwctl("backup", "repo", "attach", "copy", str(copy), "--identity", identity).good()
        new.dwctl("restore", "origin", "--yes").good()
        assert {key: s3.get_object(Bucket="photos", Key=key)["Body"].read() for key in objects} == objects
        assert not new.dwctl("backup", "missing", job).good().out
        assert "incomplete" not in new.dwctl("status").out
    finally:
        new.down()
