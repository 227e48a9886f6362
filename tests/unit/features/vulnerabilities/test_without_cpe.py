"""CVEs that NVD has not analysed, and other things that a scan cannot compare."""

from typing import Any

import pytest

from dwd.base.formats.advisories import Severity
from dwd.features.vulnerabilities.core.external import parse_document
from dwd.features.vulnerabilities.core.matcher import evaluate_components
from dwd.features.vulnerabilities.core.nvd import Cve
from dwd.features.vulnerabilities.core.reports import render_sarif
from dwd.features.vulnerabilities.core.values import Advisory, AdvisorySet, Component, Scan
from tests.support.fakes.advisory_sources import advisories, cve, cve_without_cpe, osv

UNKNOWN = "Affected versions unknown"
PACKAGED = {"product": "Some Linux 9", "packageName": "openssl"}


def scan(advisory: Advisory | None, *components: Component) -> Scan:
    known = AdvisorySet(advisories=(advisory,) if advisory else ())
    return evaluate_components(components, known, now_unix_ms=0, fail_on=Severity.HIGH)


def affected_versions(record: dict[str, Any]) -> str:
    """Returns which of OpenSSL 1 to 4 have a finding, and a question mark if the findings say that nobody knows."""
    releases = (Component(name="openssl", version=version, cpe="openssl:openssl") for version in "1234")
    findings = scan(parse_document(Cve, record, "it").advisory("openssl:openssl"), *releases).findings
    return "".join(one.component.version for one in findings) + "?" * any(UNKNOWN in one.summary for one in findings)


@pytest.mark.parametrize(
    ("versions", "default", "expected"),
    [
        ([{"version": "0", "lessThan": "2"}, {"version": "3.0a1", "lessThan": "4.0rc1"}], "unaffected", "13"),
        ([{"version": "2", "lessThanOrEqual": "3"}], "unknown", "23"),
        ([{"version": "2", "lessThan": "*"}], "unknown", "234"),
        ([{"version": "2", "lessThan": "3.*"}], "unknown", "23"),
        ([{"version": "3", "lessThan": "3"}], "unknown", "12"),
        ([{"version": ">= 2, < 4"}], "unknown", "23"),
        ([{"version": "2"}, {"version": "4", "status": "unknown"}], "unaffected", "24"),
        ([{"version": "1", "lessThan": "*", "changes": [{"at": "3", "status": "unaffected"}]}], "unknown", "12"),
        ([{"version": "2", "lessThanOrEqual": "3", "status": "unaffected"}], "affected", "14"),
        ([{"version": "3", "lessThan": "*", "status": "unaffected"}], "unknown", "12"),
        ([{"version": "2"}, {"version": "0", "lessThan": "ab12", "versionType": "git"}], "unaffected", "2"),
        ([{"version": "0", "lessThan": "ab12", "versionType": "git"}], "unaffected", "1234?"),
        ([{"version": "2"}, {"version": "all before the summer"}], "unaffected", "1234?"),
        ([{"version": "3", "lessThan": "2"}], "unaffected", "1234?"),
        ([], "unknown", "1234?"),
        ([], "unaffected", ""),
    ],
)
def test_versions_are_those_that_the_authors_name(versions: list[dict[str, Any]], default: str, expected: str) -> None:
    listed = [{"status": "affected"} | one for one in versions]
    record = cve_without_cpe("CVE-1", {"product": "OpenSSL", "defaultStatus": default, "versions": listed})
    assert affected_versions(record) == expected


@pytest.mark.parametrize(
    ("record", "expected"),
    [
        (cve_without_cpe("CVE-1", cna="openssl-security@openssl.org"), "1234?"),
        (cve_without_cpe("CVE-1", {"product": "n/a"}, text="A flaw in OpenSSL."), "1234?"),
        (cve_without_cpe("CVE-1", PACKAGED), "1234?"),
        (cve_without_cpe("CVE-1", {"product": "Shop"}, text="Shop misuses OpenSSL."), ""),
        (cve_without_cpe("CVE-1", {"vendor": "ruby", "product": "openssl"}), ""),
        (cve_without_cpe("CVE-1", text="A flaw in OpenSSLite."), ""),
        (cve_without_cpe("CVE-1", text="A flaw in openssl-kit, lua-openssl and Crypt::OpenSSL."), ""),
        (cve_without_cpe("CVE-1", text="A flaw in openssl-3.1."), "1234?"),
        (cve_without_cpe("CVE-1", PACKAGED | {"defaultStatus": "unaffected"}), ""),
        (cve_without_cpe("CVE-1", {"packageName": "rust-openssl", "versions": [{"version": "1"}]}, PACKAGED), ""),
        (cve_without_cpe("CVE-1", {"product": "OpenSSL"}) | {"vulnStatus": "Rejected"}, ""),
        (cve("CVE-1", "shop:shop") | cve_without_cpe("CVE-1", text="Shop misuses OpenSSL."), ""),
        (cve("CVE-1", "openssl:openssl", "2") | cve_without_cpe("CVE-1", {"product": "OpenSSL"}), "2"),
    ],
)
def test_vague_record_counts_unless_it_is_about_another_product(record: dict[str, Any], expected: str) -> None:
    assert affected_versions(record) == expected


def test_package_is_not_clean_when_osv_names_only_commits() -> None:
    record = osv("X-1", "kit", {"introduced": "0"}, {"fixed": "ab12"})
    record["affected"][0]["ranges"][0]["type"] = "GIT"
    (finding,) = scan(*advisories(record), Component(name="kit", version="1")).findings
    assert finding.summary.startswith(UNKNOWN)


def test_scan_names_the_packages_whose_libraries_it_cannot_see() -> None:
    found = scan(None, Component(name="grpcio", version="1"))
    (note,) = found.notes
    assert note.encode() in render_sarif(found)
    assert "inside grpcio were not checked" in note
