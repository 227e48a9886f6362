"""From records of OSV and NVD to a verdict."""

from datetime import date, timedelta
from typing import Any

import pytest

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.formats.advisories import Severity
from dwd.features.vulnerabilities.core.external import parse_document
from dwd.features.vulnerabilities.core.ignores import read_ignores
from dwd.features.vulnerabilities.core.locks import parse_pins
from dwd.features.vulnerabilities.core.matcher import evaluate_components, to_utc_date
from dwd.features.vulnerabilities.core.nvd import Cve
from dwd.features.vulnerabilities.core.ratings import rate_cvss_vectors
from dwd.features.vulnerabilities.core.values import AdvisorySet, Component, Scan, ScanOutcome
from tests.support.fakes.advisory_sources import CRITICAL, HIGH, LOW, advisories, cve, osv
from tests.support.fakes.manual_clock import EPOCH_MS

TODAY = to_utc_date(EPOCH_MS)
V2 = "AV:N/AC:L/Au:N/C:C/I:C/A:C"


def scanned(version: str, *records: dict[str, Any], doubts: tuple[str, ...] = (), **options: Any) -> Scan:
    known = AdvisorySet(advisories=advisories(*records), doubts=doubts)
    options.setdefault("fail_on", Severity.HIGH)
    return evaluate_components([Component(name="web-kit", version=version)], known, now_unix_ms=EPOCH_MS, **options)


def ignoring(name: str, until: date, more: str = "") -> Any:
    return read_ignores(f'[[ignore]]\nid = "{name}"\nreason = "not used"\nuntil = {until}\n{more}', "file", TODAY)


@pytest.mark.parametrize(
    ("version", "fixed_in"),
    [
        *[("0.9", None), ("1.0", "1.10"), ("1.9", "1.10"), ("1.10rc1", "1.10"), ("1.10", None)],
        *[("2.0.0", ""), ("2.3+cpu", ""), ("2.3.1", None), ("3.0", ""), ("99", "")],
    ],
)
def test_version_is_affected_when_it_lies_in_a_range_whatever_the_order_of_events(
    version: str, fixed_in: str | None
) -> None:
    events = ({"last_affected": "2.3"}, {"fixed": "1.10"}, *({"introduced": one} for one in ("3.0", "2.0", "1.0")))
    found = scanned(version, osv("X-1", "Web_Kit", *events)).findings
    assert [one.fixed_in for one in found] == ([] if fixed_in is None else [fixed_in])


def test_range_that_cannot_be_ordered_is_open_unless_versions_are_listed() -> None:
    record = osv("X-1", "web-kit", {"introduced": "0"}, {"fixed": "2.0-final-b"})
    assert scanned("5", record).findings
    record["affected"][0]["versions"] = ["1.0"]
    assert scanned("1.0.0", record).findings
    assert not scanned("5", record).findings


def test_withdrawn_advisory_says_nothing_and_leaves_its_alias_standing() -> None:
    withdrawn = osv("GHSA-1", "web-kit", vector=CRITICAL, aliases=["X-2"], withdrawn="2023-01-01T00:00:00Z")
    assert scanned("1", withdrawn).verdict is ScanOutcome.CLEAN
    assert [one.severity for one in scanned("1", withdrawn, osv("X-2", "web-kit", vector=LOW)).findings] == ["low"]


def test_aliases_are_one_finding_with_the_worst_rating_and_the_fix_that_all_accept() -> None:
    (found,) = scanned(
        "1",
        osv("PYSEC-1", "web-kit", {"introduced": "0"}, {"fixed": "2"}, vector=LOW),
        osv("GHSA-1", "web-kit", {"introduced": "0"}, {"fixed": "3"}, aliases=["CVE-1"], vector=HIGH),
        osv("OTHER-1", "web-kit", {"introduced": "7"}, aliases=["PYSEC-1", "CVE-1"]),
    ).findings
    assert (found.id, found.aliases) == ("CVE-1", ("GHSA-1", "OTHER-1", "PYSEC-1"))
    assert (found.severity, found.fixed_in) == ("high", "3")


@pytest.mark.parametrize(
    ("vectors", "score"),
    [
        ([CRITICAL, LOW], 9.8),
        (["CVSS:4.0/AV:N/AC:L/AT:N/PR:N/UI:N/VC:H/VI:H/VA:H/SC:N/SI:N/SA:N"], 9.3),
        ([V2], 10.0),
        ([V2, LOW], 3.3),
        (["", "CVSS:3.1/AV:N", "CVSS:4.0/x", "CVSS:9/:", "7.5"], None),
    ],
)
def test_cvss_is_scored(vectors: list[str], score: float | None) -> None:
    assert getattr(rate_cvss_vectors(vectors), "score", None) == score


@pytest.mark.parametrize(
    ("record", "fail_on", "verdict"),
    [
        (osv("X-1", "web-kit", vector=HIGH), "high", "vulnerable"),
        (osv("X-1", "web-kit", vector=HIGH), "critical", "tolerated"),
        (osv("X-1", "web-kit", vector=LOW), "low", "vulnerable"),
        (osv("X-1", "web-kit"), "high", "vulnerable"),
        (osv("X-1", "web-kit", database_specific={"severity": "MODERATE"}), "high", "tolerated"),
        (osv("MAL-1", "web-kit"), "critical", "vulnerable"),
        (osv("X-1", "other", vector=CRITICAL), "low", "clean"),
    ],
)
def test_threshold_decides(record: dict[str, Any], fail_on: str, verdict: str) -> None:
    assert scanned("1", record, fail_on=Severity(fail_on)).verdict == verdict


def test_doubt_is_never_clean_and_hides_no_finding() -> None:
    assert scanned("1", doubts=("stale",)).verdict is ScanOutcome.UNKNOWN
    assert scanned("1", osv("X-1", "web-kit", vector=LOW), doubts=("stale",)).verdict is ScanOutcome.UNKNOWN
    assert scanned("1", osv("X-1", "web-kit"), doubts=("stale",)).verdict is ScanOutcome.VULNERABLE
    assert scanned("latest").verdict is ScanOutcome.UNKNOWN


def test_finding_is_ignored_under_any_name_until_its_last_day() -> None:
    record = osv("GHSA-1", "web-kit", aliases=["CVE-1"])
    assert scanned("1", record, ignores=ignoring("ghsa-1", TODAY)).verdict is ScanOutcome.TOLERATED
    ended = scanned("1", record, ignores=ignoring("CVE-1", TODAY - timedelta(1)))
    assert (ended.verdict, ended.notes) == (
        "vulnerable",
        ("the ignore entry for CVE-1 expired after 2023-11-13, so the finding counts again",),
    )
    other = scanned("1", record, ignores=ignoring("CVE-1", TODAY, 'package = "other"'))
    assert (other.verdict, other.notes) == ("vulnerable", ("CVE-1 is ignored, but was not found",))


@pytest.mark.parametrize(
    "entry",
    [
        'id = "X"\nuntil = 2023-12-01',
        'id = "X"\nreason = " "\nuntil = 2023-12-01',
        'id = "X"\nreason = "r"',
        'id = "X"\nreason = "r"\nuntil = 2099-01-01',
        'id = "X"\nreason = "r"\nuntil = 2023-12-01\npakage = "p"',
        "id = ",
    ],
)
def test_ignore_is_refused_without_a_reason_or_a_near_end(entry: str) -> None:
    with pytest.raises(InvalidArgument, match="bad_ignore"):
        read_ignores(f"[[ignore]]\n{entry}", "file", TODAY)


def test_scan_names_what_is_new_and_gone() -> None:
    before = scanned("1", osv("GHSA-1", "web-kit"), osv("X-2", "web-kit"))
    after = scanned("2", osv("GHSA-1", "web-kit", aliases=["CVE-1"]), osv("X-3", "web-kit"), before=before)
    assert not any(one.is_new for one in before.findings)
    assert [(one.id, one.is_new) for one in after.findings] == [("CVE-1", False), ("X-3", True)]
    assert [one.id for one in after.gone] == ["X-2"]


def test_source_that_fails_mends_nothing() -> None:
    before = scanned("1", osv("X-1", "web-kit"))
    assert scanned("1", doubts=("down",), before=before).findings == before.findings
    updated = scanned("2", doubts=("down",), before=before)
    assert (updated.verdict, updated.findings, updated.gone) == ("unknown", (), ())


@pytest.mark.parametrize(
    ("version", "affected"), [("1.1.1", False), ("1.1.1a", True), ("1.1.1z", True), ("1.1.1za", False), ("3.0", False)]
)
def test_letters_of_openssl_follow_the_release(version: str, affected: bool) -> None:
    record = cve("CVE-1", "openssl:openssl", versionStartExcluding="1.1.1", versionEndExcluding="1.1.1za")
    known = AdvisorySet(advisories=(parse_document(Cve, record, "it").advisory("openssl:openssl"),))
    library = Component(name="openssl", version=version, cpe="openssl:openssl")
    assert bool(evaluate_components([library], known, now_unix_ms=EPOCH_MS, fail_on=Severity.HIGH).findings) is affected


@pytest.mark.parametrize(
    "record",
    [
        cve("CVE-1", "python:python") | {"vulnStatus": "Rejected"},
        cve("CVE-1", "python:python", vulnerable=False),
        cve("CVE-1", "python:python", "3.11.0:alpha1"),
        cve("CVE-1", "python:python", criteria="cpe:2.3:a:python:python:*:*:*:*:*:an_editor:*:*"),
        cve("CVE-1", "python:pillow"),
    ],
)
def test_cve_says_nothing_when_it_is_not_about_the_releases_of_the_product(record: dict[str, Any]) -> None:
    assert parse_document(Cve, record, "it").advisory("python:python") is None


def test_strangers_text_cannot_steer_a_terminal() -> None:
    (found,) = scanned("1", osv("X-1", "web-kit", summary="a\x1b[2J\n\u202eb" + "c" * 999)).findings
    assert found.summary.startswith("a [2J bc")
    assert len(found.summary) == 200
    with pytest.raises(Corrupt):
        advisories(osv("X\x1b[2J", "web-kit"))


def test_lock_gives_each_pin_with_its_line() -> None:
    text = "# note\nWeb_Kit[tls]==v1.0 \\\n    --hash=sha256:00\nold==2 ; python_version < '3'  # via x\n"
    assert [(str(one), one.places) for one in parse_pins(text, "l")] == [("web-kit 1.0", ("l:2",)), ("old 2", ("l:4",))]


@pytest.mark.parametrize("line", ["b>=1", "b==1.*", "-r more.txt", "-e .", "b @ file:///b", "[project]"])
def test_lock_is_refused_when_a_line_pins_nothing(line: str) -> None:
    with pytest.raises(InvalidArgument, match="line 2"):
        parse_pins(f"a==1\n{line}\n", "l")
