"""dwctl security scan, and the verbs of the database."""

import json
import zipfile
from collections.abc import Callable
from importlib import metadata
from pathlib import Path

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

from dwctl.credentials import now_unix_ms
from dwd.base.units import DAY_MS
from dwd.features.vulnerabilities.core.matcher import to_utc_date
from dwd.pb.admin.v1 import advisories_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran
from tests.support.fakes.advisory_sources import HIGH, LOW, PUBLIC_KEY, cve, osv, serving, write_database

Dwctl = Callable[..., Ran]
LOCKED = ("security", "scan", "--no-installed", "--lock", "app.lock")
OFFLINE = ("--db", "db", "--public-key", PUBLIC_KEY)
FLAW = osv("GHSA-1", "kit", {"introduced": "0"}, {"fixed": "2"}, vector=HIGH, aliases=["CVE-1"], summary="<script>")


@pytest.fixture(autouse=True)
def _folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    Path("app.lock").write_text("net==3\nkit==1\n")
    write_database(Path("db"), FLAW, osv("X-2", "net", vector=LOW), as_of_unix_ms=now_unix_ms())


def test_scan_fails_until_the_lock_is_updated_and_says_what_changed(dwctl: Dwctl) -> None:
    first = dwctl(*LOCKED, *OFFLINE, "--out", "first.json")
    assert first.code == 1
    assert "CVE-1\thigh\t7.5\tkit 1\t2\tfails\tapp.lock:2" in first.out
    assert first.out.endswith("vulnerable: 2 findings (1 high, 1 low) in 2 components\n")
    Path("app.lock").write_text("net==3\nkit==2\n")
    second = dwctl(*LOCKED, *OFFLINE)
    assert (second.code, "no longer found since the last scan: CVE-1" in second.err) == (0, True)
    assert dwctl(*LOCKED, *OFFLINE, "--json").document["gone"] == []
    assert dwctl(*LOCKED, *OFFLINE, "--json", "--against", "first.json").document["gone"][0]["id"] == "CVE-1"
    assert dwctl(*LOCKED, *OFFLINE, "--fail-on", "low").code == 1


def test_scan_is_unknown_without_a_source_and_says_how_to_get_one(dwctl: Dwctl) -> None:
    ran = dwctl(*LOCKED, "--pip-audit", "no-such-program", "--out", "scan.sarif")
    assert (ran.code, ran.out.split(":")[0]) == (5, "unknown")
    assert "dwctl security advisories build" in ran.err
    assert not json.loads(Path("scan.sarif").read_text())["runs"][0]["invocations"][0]["executionSuccessful"]


def test_scan_is_unknown_with_a_database_a_year_old_unless_that_is_allowed(dwctl: Dwctl) -> None:
    write_database(Path("db"), as_of_unix_ms=now_unix_ms() - 365 * DAY_MS - 60_000)
    ran = dwctl(*LOCKED, *OFFLINE)
    assert (ran.code, "365 days old" in ran.err) == (5, True)
    assert dwctl(*LOCKED, *OFFLINE, "--max-age", "400").code == 0


@pytest.mark.parametrize(
    "words", ["--out scan.txt", "--lock db", "--lock none", "--ignore app.lock", "--against db", "--public-key 12"]
)
def test_bad_input_is_refused_and_writes_nothing(dwctl: Dwctl, words: str) -> None:
    ran = dwctl(*LOCKED, *OFFLINE, "--out", "scan.json", *words.split())
    assert (ran.code, "next:" in ran.err, Path("scan.json").exists()) == (2, True, False)


def test_reports_point_at_the_lock_and_escape_what_advisories_say(dwctl: Dwctl) -> None:
    Path("ignore.toml").write_text('[[ignore]]\nid = "X-2"\nreason = "r"\nuntil = 2020-01-01')
    dwctl(*LOCKED, *OFFLINE, "--ignore", "ignore.toml", "--out", "scan.sarif", "--out", "scan.html")
    (run,) = json.loads(Path("scan.sarif").read_text())["runs"]
    assert [(one["ruleId"], one["level"]) for one in run["results"]] == [("CVE-1", "error"), ("X-2", "warning")]
    place = run["results"][0]["locations"][0]["physicalLocation"]
    assert (place["artifactLocation"]["uri"], place["region"]["startLine"]) == ("app.lock", 2)
    assert run["tool"]["driver"]["rules"][0]["properties"]["security-severity"] == "7.5"
    page = Path("scan.html").read_text()
    assert ("&lt;script&gt;" in page, "<script>" in page, "counts again" in page) == (True, False, True)


def test_ignored_finding_is_no_result_in_sarif(dwctl: Dwctl) -> None:
    Path("ignore.toml").write_text(
        f'[[ignore]]\nid = "X-2"\nreason = "r"\nuntil = {to_utc_date(now_unix_ms() + DAY_MS)}'
    )
    dwctl(*LOCKED, *OFFLINE, "--ignore", "ignore.toml", "--out", "scan.sarif")
    (run,) = json.loads(Path("scan.sarif").read_text())["runs"]
    assert [one["ruleId"] for one in run["results"]] == ["CVE-1"]
    assert [one["ruleId"] for one in run["properties"]["ignored"]] == ["X-2"]


@pytest.mark.slow
def test_built_database_finds_a_native_library_and_the_sbom_says_what_carries_it(dwctl: Dwctl) -> None:
    with zipfile.ZipFile("all.zip", "w") as dump:
        dump.writestr("X-1.json", json.dumps(osv("X-1", "dwd")))
    key = dwctl("security", "advisories", "keygen", "key").out.strip()
    assert (Path("key").stat().st_mode & 0o077, dwctl("security", "advisories", "keygen", "key").code) == (0, 8)
    with serving() as sources:
        sources.cves.append(cve("CVE-3", "sqlite:sqlite"))
        sources.faults["nvd"].append(b"<html>")
        build = (
            "security",
            "advisories",
            "build",
            "all.zip",
            "new.db",
            "--key",
            "key",
            "--nvd-url",
            f"{sources.url}/nvd",
        )
        assert (dwctl(*build).code, Path("new.db").exists()) == (5, False)
        assert dwctl(*build, "--json").document["public_key"] == key
    found = dwctl("security", "scan", "--db", "new.db", "--public-key", key, "--out", "dwd.cdx.json", "--json").document
    assert ([(one["id"], one["component"]["name"]) for one in found["findings"]], found["doubts"]) == (
        [("CVE-3", "sqlite")],
        [],
    )
    text = Path("dwd.cdx.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(text) is None
    needs = {one["ref"]: one.get("dependsOn") for one in json.loads(text)["dependencies"]}
    assert needs[f"pkg:pypi/apsw@{metadata.version('apsw')}"][0].startswith("pkg:generic/sqlite@3.")


def test_scan_of_nodes_is_unknown_while_one_is_silent(dwctl: Dwctl, node: Node) -> None:
    told = pb.SoftwareComponent(name="kit", version="2", places=["n1"])
    node.answers["GetInventory"] = pb.Inventory(components=[told], gaps=["n2 did not tell"])
    ran = dwctl("security", "scan", "--nodes", *OFFLINE)
    assert (ran.code, "incomplete scan: n2 did not tell" in ran.err) == (5, True)


@pytest.mark.parametrize(("verdict", "code"), [("tolerated", 0), ("vulnerable", 1), ("unknown", 5), ("newer", 5)])
def test_status_exits_by_the_worst_node(dwctl: Dwctl, node: Node, verdict: str, code: int) -> None:
    scans = [pb.NodeScan(node="n1", verdict="clean"), pb.NodeScan(node="n2", verdict=verdict)]
    node.answers["ListScans"] = pb.ListScansReply(scans=scans)
    assert dwctl("security", "advisories", "status").code == code
