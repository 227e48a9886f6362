"""Controls, reports, evidence, access reviews and incidents on real daemons."""

import json
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.formats.evidence_packages import MANIFEST, TRAIL
from tests.console.visitor import Visitor
from tests.support.daemons.harness import Cluster, running, until


def ask(cluster: Cluster, *words: str) -> Any:
    return cluster.dwctl(*words).good().json


def control(report: Any, paragraph: str) -> Any:
    return next(one for one in report["assessment"]["controls"] if one["control"]["paragraph"] == paragraph)


@pytest.mark.slow
def test_review_and_incident_are_in_a_package_that_verifies_offline(cluster: Cluster, tmp_path: Path) -> None:
    ask(cluster, "user", "create", "leaver")
    review = ask(cluster, "compliance", "review", "open", "--yes")["id"]
    try:
        ask(cluster, "compliance", "review", "expire", "user/leaver", "--yes")
    finally:
        assert ask(cluster, "compliance", "review", "attest", "--all")["review"]["stage"] == "finished"
        ask(cluster, "user", "delete", "leaver", "--yes")
    incident = ask(cluster, "incident", "open", "<b>東京</b>")["id"]
    ask(cluster, "incident", "close", incident, "--cause", "a test")
    file, key = tmp_path / "evidence.zip", ask(cluster, "audit", "key")["public_key"]
    ask(cluster, "compliance", "evidence", str(file), "--from", "5m", "--framework", "soc2")
    ask(cluster, "compliance", "verify", str(file), "--key", key)
    assert cluster.dwctl("compliance", "verify", str(file), "--key", "ab" * 32).code == 1
    with zipfile.ZipFile(file) as package:
        assert {"supply/sbom.cdx.json", "supply/scans.json", "settings.json", MANIFEST} <= set(package.namelist())
        assert b'"action":"compliance:AccessExpired"' in package.read(TRAIL)
        entries = json.loads(package.read(f"access-reviews/{review}.json"))["entries"]
        assert [one["holder"] for one in entries if one["decision"] == "expired"] == ["user/leaver"]
        assert json.loads(package.read(f"incidents/{incident}.json"))["incident"]["title"] == "<b>東京</b>"
        assert control(json.loads(package.read("reports/soc2.json")), "CC6.1")["course"]["state"] == "not assessed"


@pytest.fixture
def own(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path / "own", 1)
    running.append(made)
    try:
        yield made.up()
    finally:
        made.down()
        running.remove(made)


@pytest.mark.campaign
def test_control_that_is_broken_on_purpose_is_reported_as_violated_since(own: Cluster, tmp_path: Path) -> None:
    def report() -> Any:
        own.dwctl("compliance", "test", "soc2")
        return control(ask(own, "compliance", "report", "soc2", "--from", "1h"), "CC6.2")

    def reaches(state: str) -> Any:
        return until(f"CC6.2 is {state}", lambda: (found := report())["status"]["state"] == state and found)

    ask(own, "user", "create", "forgotten")
    ask(own, "compliance", "enable", "soc2", "--yes")
    scope = ask(own, "compliance", "report", "soc2", "--from", "1h")["assessment"]["scope"]
    assert scope.startswith("the whole cluster; only partly covered: the cluster (from ")
    review = ask(own, "compliance", "review", "open", "--due", "1s", "--yes")
    assert reaches("violated")["status"]["since_unix_ms"] >= review["due_unix_ms"]

    def decisions() -> dict[str, str]:
        return {one["holder"]: one["decision"] for one in ask(own, "compliance", "review", "list")["entries"]}

    until("the forgotten user expires", lambda: decisions()["user/forgotten"] == "expired", seconds=120)
    assert decisions()["operator/operator"] == "spared"
    alert = until("it alerts", lambda: [one for one in ask(own, "alert", "list")["alerts"] if one["id"]], seconds=120)[
        0
    ]
    assert ask(own, "incident", "open", "--alert", alert["id"])["began_unix_ms"] == alert["since_unix_ms"]
    assert any(
        f"Alert {alert['id']} is firing" in one["text"] for one in ask(own, "incident", "show", "i1")["timeline"]
    )
    ask(own, "compliance", "review", "attest", "--all")
    course = reaches("enforced")["course"]
    assert (course["state"], course["violations"]) == ("violated", 1)

    admin = Visitor.by_link(ask(own, "console")["url"])
    assert admin.get("/ui/compliance/controls/soc2").failures == []
    (file := tmp_path / "soc2.pdf").write_bytes(admin.get("/ui/compliance/controls/soc2/report?format=pdf").body)
    ask(own, "compliance", "verify", str(file), "--key", ask(own, "audit", "key")["public_key"])
    admin.post("/ui/compliance", action="open-incident", title="by the console")
    admin.post("/ui/compliance/incidents/i1", action="close", cause="a test")
    assert "revoked the access of user/forgotten" in admin.get("/ui/compliance/incidents/i2").text
    assert ask(own, "incident", "show", "i1")["incident"]["cause"] == "a test"
