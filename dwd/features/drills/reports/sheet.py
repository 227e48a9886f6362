"""Builds a report's text and tables, and signs its file. The HTML and PDF renderers only do the layout."""

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.errors import InvalidArgument
from dwd.base.formats.signed_reports import FORMS, sign_report_body
from dwd.base.reports.bodies import render_report_body
from dwd.base.reports.sheet import Bar, Section, Sheet
from dwd.base.units import format_time
from dwd.features.drills.core.report import Figure, Report, format_recovery_time


def lay_out_drill_report(report: Report, signer: str) -> Sheet:
    began = report.began_unix_ms
    sections = [
        Section("Failures", (100,), (), [(text,) for text in report.failures]),
        Section(
            "Results",
            (8, 15, 15, 10, 52),
            ("", "measured", "objective", "", "method"),
            [*(_format_figure(*named_figure) for named_figure in report.figures()), *_format_whole_store(report)],
        ),
        Section("Approved scope", (100,), (), [(text,) for text in report.scope]),
        Section(
            "Timeline",
            (14, 86),
            (),
            [(format_recovery_time((e.unix_ms - began) / 1000), e.text) for e in report.timeline],
        ),
        Section(
            "Checks", (10, 42, 48), (), [("passed" if c.holds else "failed", c.claim, c.evidence) for c in report.proof]
        ),
        Section(
            "Trend",
            (10, 24, 12, 15, 15),
            ("drill", "started", "result", "RPO", "RTO"),
            [
                (
                    p.job,
                    format_time(p.began_unix_ms),
                    p.result,
                    format_recovery_time(p.rpo_seconds),
                    format_recovery_time(p.rto_seconds) + (", projected" if p.sample and p.rto_seconds else ""),
                )
                for p in report.trend
            ],
            _build_bars(report),
        ),
        Section(
            "Signature",
            (14, 86),
            (),
            [
                ("Ed25519 key", signer),
                ("to verify", "dwctl drill check FILE --signer KEY; `dwctl drill list` shows KEY"),
            ],
        ),
    ]
    title = f"Recovery drill {report.scenario}" + (", sample only" if report.sample else "")
    return Sheet(title=title, verdict=report.result, summary=_format_summary(report), sections=sections)


def _format_summary(report: Report) -> str:
    """Describes where and when the drill ran, and who requested it."""
    took = format_recovery_time((report.ended_unix_ms - report.began_unix_ms) / 1000)
    where = "the live cluster" if report.live else f"a scratch cluster on node {report.runner} of cluster"
    return (
        f"Drill {report.job} ran in {where} {report.cluster}. It was requested by {report.asked_by}, started "
        f"at {format_time(report.began_unix_ms)} and took {took}."
    ) + (f" It restored only {report.sample}, and proves nothing about the other objects." if report.sample else "")


def _build_bars(report: Report) -> list[Bar]:
    """Returns a chart bar for each drill in the report's trend, showing its RTO as a fraction of the longest RTO."""
    longest = max((point.rto_seconds or 0.0 for point in report.trend), default=0.0) or 1
    return [Bar((point.rto_seconds or 0.0) / longest, point.result) for point in report.trend]


def _format_figure(name: str, figure: Figure) -> tuple[str, ...]:
    verdict = "" if figure.seconds is None else "met" if figure.is_met else "missed"
    return (
        name,
        format_recovery_time(figure.seconds) + ", projected" * figure.projected,
        format_recovery_time(figure.objective_seconds),
        verdict,
        figure.basis,
    )


def _format_whole_store(report: Report) -> list[tuple[str, ...]]:
    whole = report.whole_store
    return [("Store", f"{format_recovery_time(whole.seconds)}, projected", "", "", whole.basis)] if whole else []


def render_signed_report(report: Report, form: str, key: Ed25519PrivateKey) -> bytes:
    """Renders and signs the report. It is slow, so call it off the event loop. Raises InvalidArgument."""
    if form not in FORMS:
        raise InvalidArgument("drill.format", f"unknown format {form[:16]!r}", hint="specify json, html or pdf")
    signer = key.public_key().public_bytes_raw().hex()
    return sign_report_body(
        render_report_body(report, lay_out_drill_report(report, signer), form, signer), form, key.sign
    )
