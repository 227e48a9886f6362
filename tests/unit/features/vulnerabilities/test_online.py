"""The online sources, played by servers and programs that misbehave. The campaign runs the real pip-audit and pip."""

import asyncio
import errno
import json
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import Unavailable
from dwd.base.formats.advisories import Severity
from dwd.features.vulnerabilities.core.matcher import evaluate_components
from dwd.features.vulnerabilities.core.values import Component, Scan
from dwd.features.vulnerabilities.online import web
from dwd.features.vulnerabilities.online.lookup import Online, ask
from tests.support.fakes.advisory_sources import CRITICAL, LOW, Sources, cve, cve_without_cpe, osv, serving
from tests.support.fakes.waiting import until

REAL = Path(__file__).resolve().parents[4] / ".venv-security" / "bin" / "pip-audit"
KIT = Component(name="kit", version="1.0")
SQLITE = Component(name="sqlite", version="3.40.0", cpe="sqlite:sqlite")
UNHARMED = json.dumps({"dependencies": [{"name": "kit", "vulns": []}]})
PRESENT = json.dumps({"install": [{"metadata": {"name": "Kit"}, "is_yanked": False}]})


@pytest.fixture
def sources(monkeypatch: pytest.MonkeyPatch) -> Iterator[Sources]:
    with serving() as server:
        for name in [name for name in os.environ if name.startswith("PIP_")]:
            monkeypatch.delenv(name)
        pip = {"PIP_CONFIG_FILE": os.devnull, "PIP_INDEX_URL": f"{server.url}/index", "PIP_NO_CACHE_DIR": "1"}
        for name, value in (pip | {"no_proxy": "127.0.0.1"}).items():
            monkeypatch.setenv(name, value)
        yield server


def programs(folder: Path, audit: str = f"echo '{UNHARMED}'", pip: str = f"echo '{PRESENT}'") -> Path:
    for name, script in (("pip-audit", audit), ("python", pip)):
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o700)
    return folder / "pip-audit"


async def scanned(sources: Sources, program: Path, *components: Component, seconds: float = 60) -> Scan:
    urls = {"osv_url": f"{sources.url}/osv", "nvd_url": f"{sources.url}/nvd"}
    online = Online(pip_audit=str(program), patience=web.RetryPolicy(answer_seconds=seconds, retry_seconds=0), **urls)
    return evaluate_components(components, await ask(online, components), now_unix_ms=0, fail_on=Severity.HIGH)


async def test_scores_come_from_osv_and_else_from_nvd(sources: Sources, tmp_path: Path) -> None:
    told = [{"id": "PYSEC-1", "aliases": ["GHSA-1"]}, {"id": "PYSEC-2", "aliases": ["CVE-2"]}, {"id": "PYSEC-3"}]
    report = json.dumps({"dependencies": [{"name": "kit", "vulns": told}]})
    sources.records += [osv("PYSEC-1", "kit"), osv("GHSA-1", "kit", vector=LOW)]
    sources.cves.append(cve("CVE-2", "a:b", vector=CRITICAL))
    found = await scanned(sources, programs(tmp_path, f"echo '{report}'; exit 1"), KIT)
    rated = [(one.id, one.severity) for one in found.findings]
    assert (rated, found.doubts) == ([("CVE-2", "critical"), ("PYSEC-3", "unrated"), ("GHSA-1", "low")], ())


async def test_nvd_is_read_to_its_last_page_though_it_throttles(sources: Sources, tmp_path: Path) -> None:
    sources.cves += [cve(f"CVE-{n}", "sqlite:sqlite", versionEndExcluding=f"3.{39 + n}") for n in range(4)]
    sources.faults["nvd"] += [403, 503]
    found = await scanned(sources, programs(tmp_path), KIT, SQLITE)
    assert ([one.id for one in found.findings], found.doubts) == (["CVE-2", "CVE-3"], ())


async def test_cves_without_a_cpe_are_found_by_their_source_or_description(sources: Sources, tmp_path: Path) -> None:
    versions = [{"version": "0", "lessThan": "3.50", "status": "affected"}]
    sources.cves += [
        cve_without_cpe("CVE-1", {"product": "CPython", "versions": versions}, cna="cna@python.org"),
        cve_without_cpe("CVE-2", {"product": "pip", "versions": versions}, cna="cna@python.org"),
        cve_without_cpe("CVE-3", {"product": "SQLite", "versions": versions}, text="A flaw in SQLite"),
    ]
    python = Component(name="python", version="3.11.2", cpe="python:python")
    found = await scanned(sources, programs(tmp_path), python, SQLITE)
    assert [(one.id, one.fixed_in) for one in found.findings] == [("CVE-1", "3.50"), ("CVE-3", "3.50")]


async def test_scan_is_unknown_when_results_shrink_between_pages(sources: Sources, tmp_path: Path) -> None:
    first = {"startIndex": 0, "totalResults": 2, "vulnerabilities": [{"cve": cve("CVE-1", "sqlite:sqlite", "1")}]}
    sources.faults["nvd"] += [json.dumps(first).encode(), page(1, 1)]
    assert (await scanned(sources, programs(tmp_path), SQLITE)).verdict == "unknown"


def page(start: int, total: int) -> bytes:
    return json.dumps({"startIndex": start, "totalResults": total, "vulnerabilities": []}).encode()


@pytest.mark.parametrize(
    "faults",
    [[500] * 9, [404], [302], ["cut"], ["silence"], [b"<html>"], [b"{}"], [page(0, 0)], [page(0, 9)], [b" " * 5_000]],
    ids=lambda faults: str(faults)[:40],
)
async def test_scan_is_unknown_when_nvd_misbehaves(
    sources: Sources, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, faults: list[int | bytes | str]
) -> None:
    monkeypatch.setattr(web, "ANSWER_BYTES_MAX", 4_000)
    sources.faults["nvd"] += faults
    found = await scanned(sources, tmp_path / "none", SQLITE, seconds=0.05 if faults == ["silence"] else 60)
    assert found.verdict == "unknown"
    assert found.doubts[-1].startswith("querying NVD failed")


@pytest.mark.parametrize(
    ("audit", "said"),
    [
        ("echo 'a.ProxyError: http://ann:hidden@proxy' >&2; exit 1", "ProxyError"),
        ("exit 0", "the program exited with status 0"),
        (f"echo '{UNHARMED}'; kill -9 $$", "the program exited with status -9"),
        ("""echo '{"dependencies": []}'""", "the report does not cover kit"),
        ("""echo '{"dependencies": [{"name": "kit", "skip_reason": "x"}]}'""", "the report does not cover kit"),
        ("echo '{}'", "cannot parse the report (dependencies: Field required)"),
    ],
)
async def test_scan_is_unknown_when_pip_audit_misbehaves(
    sources: Sources, tmp_path: Path, audit: str, said: str
) -> None:
    found = await scanned(sources, programs(tmp_path, audit), KIT)
    assert (found.verdict, found.doubts) == ("unknown", (f"querying OSV through pip-audit failed: {said}",))


@pytest.mark.usefixtures("dead_connector")
async def test_source_at_a_forbidden_address_is_never_called(sources: Sources, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("no_proxy", "*")
    with pytest.raises(Unavailable, match=os.strerror(errno.EACCES).lower()):  # Linux would take it for this machine
        await web.fetch(f"{sources.url.replace('127.0.0.1', '0.0.0.0')}/nvd", {}, web.RetryPolicy())


async def test_name_that_is_an_option_never_reaches_pip(sources: Sources, tmp_path: Path) -> None:
    program = programs(tmp_path, pip=f"cp pins.txt {tmp_path}; echo '{PRESENT}'")
    found = await scanned(sources, program, KIT, Component(name="--find-links=x", version="1"))
    assert (found.verdict, (tmp_path / "pins.txt").read_text()) == ("unknown", "kit==1.0\n")


async def test_program_is_killed_when_the_scan_is_cancelled(sources: Sources, tmp_path: Path) -> None:
    program, pid = programs(tmp_path, f"echo $$ > {tmp_path}/pid; exec sleep 600"), tmp_path / "pid"
    task = asyncio.ensure_future(scanned(sources, program, KIT))  # noqa: TID251
    await until(lambda: pid.exists() and pid.read_text().endswith("\n"))
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    with pytest.raises(ProcessLookupError):
        os.kill(int(pid.read_text()), 0)


real = pytest.mark.skipif(not REAL.exists(), reason="`make analyse` installs pip-audit")


@real
@pytest.mark.campaign
async def test_real_programs_find_advisories_and_yanked_releases(sources: Sources) -> None:
    sources.records += [
        osv("GHSA-1", "kit", {"introduced": "0"}, {"fixed": "1.5"}, vector=CRITICAL, aliases=["CVE-1"]),
        osv("GHSA-2", "kit", withdrawn="2023-01-01T00:00:00Z"),
    ]
    sources.releases |= {("kit", "1.0"): False, ("net", "1.0"): False, ("net", "2.0"): True}
    net = Component(name="net", version="1.0")
    found = await scanned(sources, REAL, KIT, net, replace(net, version="2.0"))
    assert found.doubts == ()
    told = [(one.id, one.severity, one.fixed_in) for one in found.findings]
    assert told == [("CVE-1", "critical", "1.5"), ("YANKED-net-2.0", "unrated", "")]


@real
@pytest.mark.campaign
@pytest.mark.parametrize("fault", [503, "cut", b"<html>", b'{"message": "busy"}', None])
async def test_scan_is_unknown_when_osv_misbehaves_or_a_release_is_deleted(
    sources: Sources, fault: int | bytes | str | None
) -> None:
    sources.faults["osv"] += [fault] * 9
    sources.releases["kit", "1.0" if fault else "1.1"] = False
    found = await scanned(sources, REAL, KIT)
    (doubt,) = found.doubts
    assert found.verdict == "unknown"
    assert ("OSV" if fault else "kit==1.0") in doubt
