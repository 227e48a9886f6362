"""Frameworks of compliance on real daemons, with stock clients."""

import re
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from dwd.base.formats.compliance import Framework
from tests.support.daemons.clients import bucket, client_at
from tests.support.daemons.harness import Cluster, clock, until
from tests.support.daemons.observations import MakeCluster, refusal, with_tls

OF_OTHER_PACKAGES = (
    "access.review",
    "crypto",
    "data.class",
    "data.disposal",
    "data.retention",
    "operations.inc",
    "pan",
)


def states(cluster: Cluster, *words: str) -> dict[str, dict[str, Any]]:
    """Returns the checks of `dwd.features.compliance.enforcement` itself, by id."""
    found = cluster.dwctl("compliance", *words).json["checks"]
    return {one["check"]: one for one in found if not one["check"].startswith(OF_OTHER_PACKAGES)}


@pytest.mark.slow
def test_bucket_refuses_plain_http_and_what_cannot_be_tried_is_not_assessed(cluster: Cluster) -> None:
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    with bucket(cluster, "guarded") as name:
        scope = ("hipaa", "--bucket", name)
        missing = " ".join(cluster.dwctl("compliance", "enable", *scope, "--dry-run").good().json["missing"])
        assert all(word in missing for word in ("no TLS", "encryption is off", "no grants exist"))
        cluster.dwctl("bucket", "set", name, "--encryption", "on").good()  # a violation would alert in later tests
        try:
            found = states(cluster, "enable", *scope, "--yes")
            until("it is refused", lambda: "HIPAA, transit.tls" in refusal(lambda: s3.list_objects_v2(Bucket=name)))
        finally:
            cluster.dwctl("compliance", "disable", *scope, "--yes").good()
        report = cluster.dwctl("compliance", "report", *scope).good().out
        assert "not an attestation" in report
        assert not re.search("not fully compared|the stored history", report)
        assert found["access.unique_user"]["state"] == "not assessed"
        assert found["access.logoff"]["state"] == "enforced"
        for endpoint in cluster.document["s3"]["endpoints"]:
            until(
                "it is open again",
                lambda at=endpoint: client_at(cluster.document["s3"], at).list_objects_v2(Bucket=name),
            )


@pytest.mark.campaign
@pytest.mark.parametrize("workers", ["0", "1"])
def test_bucket_under_hipaa_from_enabling_to_a_violation(
    make_cluster: MakeCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, workers: str
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", workers)
    cluster = with_tls(make_cluster, tmp_path, 3)
    keys, dwctl = cluster.document["s3"], cluster.dwctl
    s3, plain = client_at(keys, keys["endpoints"][2]), client_at(keys, keys["endpoint"].replace("https", "http"))
    dwctl("bucket", "create", "lobby").good()
    found = states(cluster, "enable", "hipaa", "--bucket", "phi", "--yes")
    assert {check: one["why"] for check, one in found.items() if one["state"] != "enforced"} == {}

    def put() -> str:
        return refusal(lambda: s3.put_object(Bucket="phi", Key="chart", Body=b"x"))

    assert "transit.tls" in refusal(lambda: plain.list_objects_v2(Bucket="phi"))
    assert "access.unique_user" in put()
    dwctl("compliance", "key", "assign", keys["access_key"], "jane").good()
    until("a grant is needed", lambda: "access.purpose" in put())
    dwctl("compliance", "grant", "add", "jane", "--bucket", "phi", "--role", "editor", "--purpose", "treatment").good()
    until("the grant holds", lambda: not put())
    assert s3.get_object(Bucket="phi", Key="chart")["Body"].read() == b"x"
    assert "minimum_necessary" in refusal(lambda: s3.delete_object(Bucket="phi", Key="chart"))
    assert "data.egress" in refusal(lambda: s3.copy_object(Bucket="lobby", Key="out", CopySource="phi/chart"))

    assert dwctl("object", "stat", "phi", "chart").json["error"]["code"] == "compliance.refused.access.purpose"
    assert dwctl("why", "phi/chart").json["error"]["code"] == "compliance.refused.access.purpose"
    dwctl("compliance", "break-glass", "open", "--bucket", "phi", "--reason", "the patient is in surgery").good()
    dwctl("object", "stat", "phi", "chart").good()
    dwctl("why", "phi/chart").good()
    until("it alerts", lambda: "BreakGlassUsed" in dwctl("alert", "list").out)

    dwctl("settings", "set", "compliance.logoff=1m").good()
    cluster.act("stop", "n1")
    database = max(cluster.data("n1").glob("groups/*/*/state.db"), key=_has_settings)
    with closing(sqlite3.connect(database)) as db, db:
        db.execute("UPDATE settings SET value = '15m' WHERE name = 'compliance.logoff'")
    cluster.act("start", "n1")
    until("it is found", lambda: states(cluster, "status")["operations.changes"]["state"] == "violated", seconds=120)
    assert re.match("on n1, .* edited directly", states(cluster, "status")["operations.changes"]["why"])
    until("it alerts", lambda: "ComplianceViolated" in dwctl("alert", "list").out)


@pytest.mark.campaign
def test_query_reads_for_the_purpose_that_it_states(make_cluster: MakeCluster, tmp_path: Path) -> None:
    dwctl = with_tls(make_cluster, tmp_path, 1).dwctl
    (tmp_path / "a.csv").write_text("pulse\n60\n")
    dwctl("object", "put", "phi", "a.csv", str(tmp_path / "a.csv")).good()
    dwctl("compliance", "enable", "hipaa", "--bucket", "phi", "--yes").good()
    dwctl("compliance", "sign-in").good()
    granting = ("compliance", "grant", "add", "operator", "--bucket", "phi", "--role", "editor")
    dwctl(*granting, "--purpose", "treatment").good()
    asking = ("sql", "select pulse from read('phi/a.csv')", "--purpose")
    assert dwctl(*asking, "treatment").good().json["rows"] == [[60]]
    assert dwctl(*asking, "research").json["error"]["code"] == "compliance.refused.access.purpose"


@pytest.mark.campaign
def test_idle_operator_is_logged_off_also_after_a_restart(make_cluster: MakeCluster, tmp_path: Path) -> None:
    cluster = with_tls(make_cluster, tmp_path, 1)
    cluster.dwctl("compliance", "enable", "hipaa", "--bucket", "phi", "--yes").good()
    cluster.dwctl("compliance", "sign-in").good()
    cluster.dwctl("settings", "set", "compliance.logoff=20s").good()
    cluster.act("kill", "n1")
    cluster.act("start", "n1")
    idle_until = clock.monotonic() + 20
    until("the session was idle", lambda: clock.monotonic() > idle_until)
    assert cluster.dwctl("user", "create", "late").json["error"]["code"] == "compliance.refused.access.logoff"
    cluster.dwctl("compliance", "sign-in").good()
    cluster.dwctl("user", "create", "late").good()


@pytest.mark.campaign
def test_every_framework_tests_itself_and_leaves_no_trace(make_cluster: MakeCluster, tmp_path: Path) -> None:
    cluster = with_tls(make_cluster, tmp_path, 1)
    dwctl, found = cluster.dwctl, {}
    dwctl("compliance", "classify", "phi", "internal").good()
    for framework in Framework:
        found |= states(cluster, "enable", framework, "--yes")
    assert {check: one["why"] for check, one in found.items() if one["state"] == "not assessed"} == {}
    assert {check for check, one in found.items() if one["state"] == "violated"} == {
        "operations.backups",
        "continuity.drills",
    }
    assert not dwctl("security", "events").good().json["events"]
    assert dwctl("bucket", "list").good().json["buckets"][0]["objects"] == 0


def _has_settings(database: Path) -> bool:
    with closing(sqlite3.connect(database)) as db:
        return bool(db.execute("SELECT 1 FROM sqlite_master WHERE name = 'settings'").fetchall())
