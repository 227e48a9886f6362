"""dwctl audit and the console's page on real daemons. Only clusters of their own are sealed: that makes a bucket."""

import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dwd.api.console.formats import url
from dwd.base.formats.audit.verifier import verify
from tests.console.visitor import Visitor
from tests.support.daemons.clients import Anywhere, bucket, client_at
from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.timestamp_authority import timestamp_authority


def audit(cluster: Cluster, *words: str | Path) -> Any:
    return cluster.dwctl("audit", *map(str, words)).good().json


@pytest.mark.slow
def test_act_is_found_exported_proven_and_shown(cluster: Cluster, tmp_path: Path) -> None:
    with bucket(cluster, "audit-verbs") as name:
        wanted = ("--bucket", name, "--action", "s3:CreateBucket", "--outcome", "ok")
        record = until("the act is recorded", lambda: audit(cluster, "query", *wanted)["records"])[0]
    key, trail, proof = audit(cluster, "key")["public_key"], tmp_path / "trail.jsonl", tmp_path / "proof.jsonl"
    audit(cluster, "prove", record["sequence"], proof)
    audit(cluster, "export", trail, "--with-verifier")
    assert record["hash"] in trail.read_text()
    for file in (trail, proof):
        subprocess.run([sys.executable, tmp_path / "verify-audit.py", file, "--key", key], check=True)
    assert audit(cluster, "verify", "--key", key)["rooted"] >= record["sequence"]
    assert cluster.dwctl("audit", "query", "--outcome", "denied").code == 2

    visitor = Visitor.by_link(cluster.dwctl("console").good().json["url"])
    listed, address = visitor.get(url("audit", bucket=name)), url("audit", "records", record["sequence"])
    assert (listed.failures, address in listed.links) == ([], True)
    assert record["hash"] in visitor.get(address).text
    assert verify([visitor.get(f"{address}/proof").body], bytes.fromhex(key)).proof
    assert verify([visitor.get(url("audit", "export", bucket=name)).body], bytes.fromhex(key)).records


@pytest.mark.campaign
def test_trail_is_sealed_anchored_trimmed_and_read_while_nodes_die(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster, far = make_cluster(3), make_cluster(1, name="far")
    cluster.wait_healthy()
    cluster.dwctl("bucket", "create", "phi").good()
    cluster.dwctl("settings", "set", "audit.objects=all", "audit.hot_period=0s", "--yes").good()
    for number in range(60):
        Anywhere(cluster).put("phi", f"k{number}", b"x")
    writes = ("--bucket", "phi", "--kind", "write", "--outcome", "ok", "--limit", "100")
    until("all are recorded", lambda: len(audit(cluster, "query", *writes)["records"]) >= 60)
    _add_remote(cluster, far, tmp_path)
    with timestamp_authority(tmp_path / "tsa") as authority:
        audit(cluster, "anchor", "add", "tsa", "--timestamp", authority.url, "--ca", authority.certificate)
        sealed = audit(cluster, "seal")
        audit(cluster, "hold", "--reason", "case 7")
        cluster.dwctl("settings", "set", "audit.retention_years=7", "--yes").good()
        for change in (("set", "audit.retention_years=6"), ("unset", "audit.retention_years")):
            assert "settings.retention_shortened" in cluster.dwctl("settings", *change, "--yes").err

        def settled() -> bool:
            found = audit(cluster, "status")
            anchored = {one["root"] for one in found["anchors"]} == {found["roots"]}
            return anchored and not found["relocking"] and found["oldest_hot"] > sealed["sealed"]

        until("all is trimmed, locked and anchored", settled, seconds=120)
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoints"][0])
    segment = s3.list_objects_v2(Bucket=sealed["bucket"])["Contents"][0]["Key"]
    head = s3.head_object(Bucket=sealed["bucket"], Key=segment)
    assert (head["ObjectLockMode"], head["ObjectLockLegalHoldStatus"]) == ("COMPLIANCE", "ON")
    assert (head["ObjectLockRetainUntilDate"] - head["LastModified"]).days >= 7 * 365
    assert cluster.dwctl("bucket", "delete", sealed["bucket"], "--yes").code

    _follow_past_the_death_of_a_node(cluster, tmp_path / "followed")
    assert len(cluster.dwctl("audit", "query", *writes).exits(0, 5).json["records"]) >= 60
    verified = cluster.dwctl("audit", "verify").exits(5)
    assert "n1 does not answer, and events may be waiting in its spool" in verified.err
    assert (verified.json["first"], verified.json["anchors"] >= 2) == (1, True)
    audit(cluster, "prove", "5", tmp_path / "proof")
    audit(cluster, "verify", tmp_path / "proof", "--key", audit(cluster, "key")["public_key"])


def _add_remote(cluster: Cluster, far: Cluster, tmp_path: Path) -> None:
    s3 = far.document["s3"]
    client_at(s3, s3["endpoints"][0]).create_bucket(Bucket="roots", ObjectLockEnabledForBucket=True)
    (secret := tmp_path / "secret").write_text(s3["secret_key"])
    keys = ("--access-key", s3["access_key"], "--secret-file", str(secret), "--region", s3["region"])
    cluster.dwctl("remote", "add", "far", "--endpoint", s3["endpoints"][0], *keys).good()
    audit(cluster, "anchor", "add", "far", "--remote", "far/roots")


def _follow_past_the_death_of_a_node(cluster: Cluster, into: Path) -> None:
    command = [sys.executable, "-m", "dwctl.main", "audit", "tail", "--follow", "--json"]
    with into.open("w") as file, subprocess.Popen(command, env={**os.environ, **cluster.env}, stdout=file) as process:
        try:
            until("following has begun", lambda: "FollowAudit" in str(audit(cluster, "query")))
            cluster.act("kill", "n1")
            until("a user is made", lambda: not cluster.dwctl("user", "create", "late").code)
            until("that is followed", lambda: "late" in into.read_text())
        finally:
            process.kill()
    numbers = [json.loads(line)["sequence"] for line in into.read_text().splitlines()]
    assert numbers == list(range(numbers[0], numbers[0] + len(numbers)))


@pytest.mark.campaign
def test_only_admins_and_auditors_read_the_trail(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster(1)
    for role, reading in (("auditor", 0), ("operator", 7), ("backup", 7)):
        cluster.dwctl("operator", "add", f"an-{role}", "--role", role, "--out", str(tmp_path / role)).good()
        context = ("--context", str(tmp_path / role / "cluster.json"))
        verbs = (("status",), ("query",), ("export", str(tmp_path / "t")), ("verify",), ("seal",))
        assert [cluster.dwctl("audit", *verb, *context).code for verb in verbs] == [0, reading, reading, reading, 7]

    sealed = audit(cluster, "seal")["bucket"]
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoints"][0])
    segment = s3.list_objects_v2(Bucket=sealed)["Contents"][0]["Key"]
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.put_object_legal_hold(Bucket=sealed, Key=segment, LegalHold={"Status": "OFF"})
    fetching = ("object", "get", sealed, segment, str(tmp_path / "segment"))
    pausing = ("worker", "set", "audit.seal", "--pause")
    for verb in (fetching, pausing, ("settings", "set", "security.monitor=off", "--yes")):
        assert cluster.dwctl(*verb, "--context", str(tmp_path / "operator" / "cluster.json")).code == 7
        cluster.dwctl(*verb).good()
    read = audit(cluster, "query", "--user", "operator/an-auditor", "--action", "admin:ExportAudit")
    assert read["records"], "whoever reads the trail is in it"


@pytest.mark.campaign
def test_segment_that_another_cluster_restores_verifies_offline(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    lost, heir = make_cluster(1), make_cluster(1, name="heir")
    identity, target, copy = (str(tmp_path / name) for name in ("identity", "repo", "segment"))
    Path(target).mkdir()
    recipient = lost.dwctl("backup", "keygen", identity, json_out=False).good().out.strip()
    lost.dwctl("backup", "repo", "add", "r", target, "--recipient", recipient).good()
    key, sealed = audit(lost, "key")["public_key"], audit(lost, "seal")
    lost.dwctl("backup", "policy", "set", "all", "--repo", "r").good()
    lost.dwctl("backup", "run", "all").good()
    heir.dwctl("backup", "repo", "attach", "r", target, "--identity", identity).good()
    heir.dwctl("restore", "r", "--accounts", "--yes").good()
    (segment,) = heir.dwctl("object", "list", sealed["bucket"]).good().json["objects"]
    heir.dwctl("object", "get", sealed["bucket"], segment["key"], copy).good()
    assert audit(heir, "verify", copy, "--key", key)["last"] == sealed["sealed"]
    assert audit(heir, "seal")["bucket"] != sealed["bucket"]
