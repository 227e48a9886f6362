"""What reports make of the history of checks, and how their files show it."""

import json
import re
from dataclasses import asdict, replace
from io import BytesIO

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pypdf import PdfReader

from dwd.base.documents import as_document
from dwd.base.errors import InvalidArgument
from dwd.base.formats.compliance import CheckId, Framework, Scope, State
from dwd.base.json_form import to_json
from dwd.base.reports.bodies import render_report_body
from dwd.base.units import DAY_MS
from dwd.features.compliance.enforcement.core.history import CheckStatus, StatePeriod
from dwd.features.compliance.reports.core import assessment
from dwd.features.compliance.reports.core.forms import lay_out_report
from dwd.features.compliance.reports.core.report import NOTICE, ControlResult, Period, Report, resolve_report_period
from dwd.features.compliance.reports.library import load_control_library
from dwd.pb.admin.v1 import attestation_pb2
from tests.support.features.evidence import PERIOD, START, days, made

MARKUP = '<img src="/no/such.png"/></font><script>&x; 東京 \u202e\x1b -->'


def control(report: Report, paragraph: str) -> ControlResult:
    return next(one for one in report.assessment.controls if one.control.paragraph == paragraph)


def row(report: Report, paragraph: str) -> tuple[str, ...]:
    return next(one for section in lay_out_report(report, "").sections for one in section.rows if one[0] == paragraph)


def test_control_without_checks_is_never_enforced() -> None:
    report = made({})
    assert lay_out_report(report, "").verdict == "no exceptions"
    assert row(report, "CC6.1")[2] == "enforced"
    assert "Your responsibility: Protect" in row(report, "CC6.1")[3]
    assert row(report, "CC1.1")[2] == "not assessed, yours"
    assert {one.status.state for one in report.assessment.controls if not one.control.checks} == {State.NOT_ASSESSED}


def test_type_two_goes_by_the_whole_period_and_counts_violations_that_overlap_once() -> None:
    report = made(
        {
            CheckId.ANONYMOUS: [days(0, 10), days(10, 12, State.VIOLATED, "open"), days(12, 100)],
            CheckId.LEAST_PRIVILEGE: [
                *(days(0, 11), days(11, 14, State.VIOLATED, "wide"), days(14, 50)),
                *(days(50, 51, State.VIOLATED, "wide"), days(51, 100)),
            ],
        }
    )
    found = control(report, "CC6.1")
    assert (found.status.state, found.status.since_unix_ms) == (State.ENFORCED, START + 51 * DAY_MS)
    assert asdict(found.course) == {"state": State.VIOLATED, "enforced_share": 0.95, "violations": 2}
    assert row(report, "CC6.1")[2] == "violated"
    assert "enforced for 95% of the time, violated 2 times" in row(report, "CC6.1")[3]
    exceptions = next(one for one in lay_out_report(report, "").sections if one.title == "Exceptions")
    assert [(one[0], one[3]) for one in exceptions.rows] == [("violated", why) for why in ("open", "wide", "wide")]


@pytest.mark.parametrize(
    "spans",
    [
        [days(0, 50), days(50.000_001, 100)],
        [days(0, 50), replace(days(50, 51, State.NOT_ASSESSED), gap=True), days(51, 100)],
        [days(1, 100)],
        [days(0, 99)],
        [],
    ],
)
def test_period_with_a_gap_says_so_and_is_not_enforced(spans: list[StatePeriod]) -> None:
    report = made({CheckId.ANONYMOUS: spans})
    assert len(report.gaps) == 1
    assert row(report, "CC6.1")[2] == "not assessed"
    assert not re.search("throughout|100%", row(report, "CC6.1")[3])
    assert lay_out_report(report, "").verdict == "assessed in part"
    assert b"<h2>Gaps</h2>" in render_report_body(report, lay_out_report(report, ""), "html", "")


def test_violation_that_is_older_than_the_period_keeps_its_beginning() -> None:
    scope = Scope(framework=Framework.SOC2)
    standing = CheckStatus(check=CheckId.TLS, scope=scope, state=State.VIOLATED, since_ms=START - DAY_MS)
    report = made({CheckId.TLS: [days(0, 100, State.VIOLATED, "plain")]}, standings=[standing])
    assert asdict(control(report, "CC6.7").status) == {
        "state": State.VIOLATED,
        "since_unix_ms": START - DAY_MS,
        "why": "plain",
    }


def test_long_list_of_exceptions_keeps_the_violations_and_says_how_many_it_leaves_out() -> None:
    doubts = [days(n / 2, n / 2 + 0.5, State.NOT_ASSESSED, f"reason {n}") for n in range(2, 200)]
    report = made({CheckId.TLS: [days(0, 1, State.VIOLATED, "plain"), *doubts]})
    (check,) = (one for one in report.assessment.checks if one.check is CheckId.TLS)
    assert (check.exceptions[0].why, len(check.exceptions), check.exceptions_omitted) == ("plain", 100, 99)
    assert b"99 more are omitted" in render_report_body(report, lay_out_report(report, ""), "html", "")


@given(st.lists(st.lists(st.sampled_from([*State, None]), min_size=10, max_size=10), min_size=1, max_size=3))
def test_course_agrees_with_judging_each_moment_by_itself(checks: list[list[State | None]]) -> None:
    lines = [[days(10 * n, 10 * n + 10, state) for n, state in enumerate(line) if state] for line in checks]
    course = assessment.period_result(
        [span for line in lines for span in assessment.clip_and_fill_gaps(line, PERIOD)], PERIOD
    )
    rank = list(State).index
    moments = [max((state or State.NOT_ASSESSED for state in at), key=rank) for at in zip(*checks, strict=True)]
    assert course.state is max(moments, key=rank)
    assert course.enforced_share == moments.count(State.ENFORCED) / 10


def test_period_ends_at_the_present_and_is_never_empty() -> None:
    assert resolve_report_period(5, 99, now_ms=50) == Period(from_unix_ms=5, to_unix_ms=50)
    assert resolve_report_period(0, 0, now_ms=START).length_ms == 90 * DAY_MS
    for since, until in ((50, 0), (9, 9), (9, 5), (-1, 5), (0, -5)):
        with pytest.raises(InvalidArgument):
            resolve_report_period(since, until, now_ms=50)


@pytest.mark.parametrize("framework", Framework)
def test_html_has_every_control_and_the_notice_and_no_markup_of_names(framework: Framework) -> None:
    report = made({CheckId.TLS: [days(0, 100, State.VIOLATED, MARKUP)]}, framework, text=MARKUP)
    page = render_report_body(report, lay_out_report(report, ""), "html", "").decode()
    assert all(f">{one.paragraph}<" in page for one in load_control_library().catalogues[framework].controls)
    assert NOTICE in page
    assert "were compared with the audit log, except" in page
    assert not re.search("<img|<script|\u202e|\x1b", page)
    assert "東京" in page


def test_pdf_shows_markup_as_text_and_the_notice_on_every_page() -> None:
    report = made({CheckId.TLS: [days(0, 100, State.VIOLATED, MARKUP * 60)]}, text=MARKUP)
    content = render_report_body(report, lay_out_report(report, ""), "pdf", "")
    pages = [page.extract_text() for page in PdfReader(BytesIO(content), strict=True).pages]
    assert len(pages) > 3
    assert all("not an attestation" in page for page in pages)
    assert "no/such.png" in pages[0]


def test_file_and_message_of_a_report_are_the_same_document() -> None:
    report = made({CheckId.TLS: [days(5, 100, State.VIOLATED, "plain")]})
    assert as_document(attestation_pb2.ComplianceReport(**asdict(report))) == json.loads(to_json(report))
