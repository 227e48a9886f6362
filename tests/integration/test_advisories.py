"""Scans of real daemons: from dwctl's machine, and by the nodes themselves."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from dwd.runtime.clock import SystemClock
from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.advisory_sources import CRITICAL, PUBLIC_KEY, osv, write_database

pytestmark = pytest.mark.integration
FLAW = osv("GHSA-1", "aiohttp", vector=CRITICAL, aliases=["CVE-2099-1"])


@pytest.mark.slow
def test_nodes_without_a_source_are_unknown_and_can_be_scanned_from_outside(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    status = cluster.dwctl("security", "advisories", "status")
    assert status.code == 5
    assert {one["node"]: one["verdict"] for one in status.json["scans"]} == dict.fromkeys(cluster.names, "unknown")
    database = write_database(tmp_path / "db", FLAW, as_of_unix_ms=SystemClock().unix_ms())
    words = ("security", "scan", "--nodes", "--db", str(database), "--public-key", PUBLIC_KEY)
    ran = until("all nodes tell what they run", lambda: (ran := cluster.dwctl(*words)).json["doubts"] == [] and ran)
    (finding,) = ran.json["findings"]
    assert (ran.code, finding["id"], set(finding["component"]["places"])) == (1, "CVE-2099-1", set(cluster.names))


@pytest.mark.campaign
def test_nodes_scan_themselves_alert_and_a_dead_one_is_unknown(
    make_cluster: Callable[..., Cluster], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    database = write_database(tmp_path / "db", FLAW, as_of_unix_ms=SystemClock().unix_ms())
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("DWD_ADVISORIES_DATABASE", str(database))
    monkeypatch.setenv("DWD_ADVISORIES_PUBLIC_KEY", PUBLIC_KEY)
    cluster = make_cluster(3)

    def says(*verdicts: str) -> bool:
        return [one["verdict"] for one in cluster.dwctl("security", "advisories", "status").json["scans"]] == [
            *verdicts
        ]

    until("all have scanned", lambda: says(*["vulnerable"] * 3))
    (finding,) = cluster.dwctl("security", "advisories", "status").json["findings"]
    assert (finding["score"], finding["component"]["places"]) == (9.8, cluster.names)
    until("it is an event", lambda: "advisories.found" in cluster.dwctl("events").out)
    until("it is an alert", lambda: "DependencyVulnerable" in cluster.dwctl("alert", "list").out, seconds=150)
    write_database(database, as_of_unix_ms=SystemClock().unix_ms())
    until("all have read the new database", lambda: says(*["clean"] * 3))
    cluster.dwctl("security", "advisories", "status").good()
    cluster.act("kill", "n3")
    until("the dead node is unknown", lambda: says("clean", "clean", "unknown"))
    sbom = tmp_path / "nodes.cdx.json"
    ran = cluster.dwctl(
        "security", "scan", "--nodes", "--db", str(database), "--public-key", PUBLIC_KEY, "--out", str(sbom)
    )
    assert (ran.code, ran.json["doubts"]) == (5, ["n3 did not report its components: the node is unreachable"])
    assert json.loads(sbom.read_text())["metadata"]["properties"][0]["value"] == ran.json["doubts"][0]
