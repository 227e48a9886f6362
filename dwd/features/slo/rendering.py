"""Formats a monthly SLO report as a file, or as a message for the alert channels."""

import asyncio
from collections.abc import Iterator
from itertools import dropwhile

from dwd.base.errors import InvalidArgument
from dwd.base.reports.html_form import as_html
from dwd.base.reports.markdown_form import as_markdown
from dwd.base.reports.sheet import Bar, Section, Sheet
from dwd.base.slo.objectives import Unit
from dwd.base.units import counted, floor_percent, format_duration, join_first_few
from dwd.features.alerting.channels.core.notification import Action, Attachment, Notification
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.engine.core.outbox import REPORT_BYTES_MAX
from dwd.features.slo.core.budgets import (
    BudgetStatus,
    describe_below_target,
    describe_unmeasured,
    find_downtime,
    list_downtime_notes,
)
from dwd.features.slo.core.explanation import Consumer, Explanation
from dwd.features.slo.core.periods import Period
from dwd.features.slo.core.report import MET, MISSED, NO_DATA, Report, verdict_of
from dwd.features.slo.core.spans import unite


def render_report(report: Report, form: str) -> bytes:
    """Returns the report as a file. It takes a while, so call it off the event loop. Raises InvalidArgument."""
    if form == "pdf":
        from dwd.base.reports.pdf_form import as_pdf  # noqa: PLC0415 - an idle daemon does not load reportlab

        return as_pdf(lay_out_slo_report(report))
    if form not in {"markdown", "html"}:
        raise InvalidArgument("slo.format", f"unknown format {form[:16]!r}", hint="use one of: markdown, html, pdf")
    return (as_html if form == "html" else as_markdown)(lay_out_slo_report(report))


async def build_report_message(report: Report) -> Notification:
    """Returns the report as a message. Its dedup key names the month and the edition."""
    month, text = report.period.name, format_message_text(report)
    pdf = await asyncio.to_thread(render_report, report, "pdf")
    attachment = Attachment(name=f"slo-{month}.pdf", media_type="application/pdf", content=pdf)
    key = f"slo-report-{month}-{report.edition}"
    return Notification(
        action=Action.MESSAGE,
        dedup_key=key,
        delivery_id=key,
        cluster=report.cluster,
        title=f"{report.title}: {report.verdict}",
        severity=Severity.WARNING if report.verdict == MISSED else Severity.INFO,
        at_unix_ms=report.made * 1000,
        text=text,
        command=f"dwctl slo report --month {month}",
        attachments=(attachment,) if len(pdf) + len(text.encode()) <= REPORT_BYTES_MAX else (),
    )


def summary(report: Report) -> str:
    period, standings = report.period, report.standings
    missed = [status.objective.name for status in standings if verdict_of(status) == MISSED]
    measured = sum(verdict_of(status) != NO_DATA for status in standings)
    return (
        f"Cluster {report.cluster}, from {_format_time(period, period.start)}"
        f" to {_format_time(period, min(period.end, report.made))}"
        f" ({period.zone}). Of {counted(len(standings), 'objective')}, {measured} had data, and "
        + (
            f"{len(missed)} exceeded the error budget: {join_first_few(missed)}."
            if missed
            else "none exceeded the error budget."
        )
        + "".join(f" {note}" for note in list_downtime_notes(standings, period))
        + f" {describe_below_target(standings)}".rstrip()
        + f" {describe_unmeasured(standings)}".rstrip()
    )


def format_message_text(report: Report) -> str:
    """Returns the summary and a line for each objective that has data, as the text of a message."""
    lines = [summary(report), ""]
    for status in report.standings:
        if status.budget_left is not None:
            name, target, attained, left, _ = _format_figures(status)
            lines.append(
                f"{name}: {verdict_of(status)}, {attained or 'no requests'} against {target}, budget left {left}"
            )
    return "\n".join(lines)


def lay_out_slo_report(report: Report) -> Sheet:
    period, standings = report.period, report.standings
    sections = (
        Section(
            "Objectives",
            (20, 9, 10, 13, 21, 11),
            ("objective", "target", "attained", "budget left", "bad", "verdict", "budget used"),
            [(*_format_figures(entry), report.format_verdict(verdict_of(entry))) for entry in standings],
            [Bar(1 - max(0.0, _get_budget_left(entry)), verdict_of(entry)) for entry in standings],
        ),
        _render_outages(report),
        Section(
            "Budget consumption",
            (20, 22, 26, 32),
            ("objective", "nodes", "buckets", "codes"),
            _format_consumers(report),
        ),
        Section(
            "Episodes",
            (20, 18, 12, 12, 38),
            ("objective", "start", "duration", "share of bad", "nearest event"),
            list(_format_episodes(report)),
        ),
        _render_days(report),
        Section(
            "Excluded maintenance windows",
            (20, 20, 60),
            ("from", "to", "reason"),
            [
                (_format_time(period, entry.start), _format_time(period, entry.end), entry.why)
                for entry in report.maintenance
            ],
        ),
        Section(
            "Counts during maintenance",
            (20, 80),
            ("objective", "bad"),
            [
                (entry.objective.name, _format_bad(entry, entry.counts.excluded_bad, entry.counts.excluded_total))
                for entry in standings
                if entry.counts.excluded_total
            ],
        ),
        Section(
            "Objective definitions",
            (20, 80),
            (),
            [(entry.objective.name, entry.objective.description) for entry in standings],
        ),
    )
    return Sheet(title=report.title, verdict=report.verdict, summary=summary(report), sections=sections)


def _get_budget_left(standing: BudgetStatus) -> float:
    return 1.0 if standing.budget_left is None else standing.budget_left


def _format_figures(standing: BudgetStatus) -> tuple[str, ...]:
    objective, seconds = standing.objective, standing.seconds_left
    target = f"{objective.target * 100:.8g} %"
    if standing.budget_left is None:
        return objective.name, target, "", "", ""
    left = f"{_get_budget_left(standing) * 100:.0f} %" if seconds is None else f"{seconds / 60:,.1f} min"
    counts, downtime = standing.counts, standing.downtime
    bad = [_format_bad(standing, counts.bad, counts.total)] if counts.total else []
    if downtime and downtime.seconds:
        bad.append(f"{format_duration(downtime.seconds)} down")
    attained = _format_attained(counts.bad, counts.total) if counts.total else ""
    return objective.name, target, attained, left, ", ".join(bad)


def _format_attained(bad: int, total: int) -> str:
    return f"{floor_percent(1 - bad / total, 3):g} %"


def _format_bad(standing: BudgetStatus, bad: int, total: int) -> str:
    if standing.objective.unit is Unit.SECONDS:
        return format_duration(bad) if bad else "0 s"
    return f"{bad:,} of {total:,}"


def _format_consumers(report: Report) -> list[tuple[str, ...]]:
    def describe(entry: Explanation, consumers: tuple[Consumer, ...]) -> str:
        return ", ".join(f"{consumer.name} ({entry.share(consumer.bad):.0%})" for consumer in consumers)

    return [
        (
            entry.standing.objective.name,
            describe(entry, entry.nodes),
            describe(entry, entry.buckets),
            describe(entry, entry.codes),
        )
        for entry in report.explanations
        if entry.nodes or entry.buckets or entry.codes
    ]


def _format_episodes(report: Report) -> Iterator[tuple[str, ...]]:
    for explanation in report.explanations:
        for episode in explanation.episodes:
            began, lasted = _format_time(report.period, episode.start), format_duration(episode.end - episode.start)
            event = f"{episode.event}: {episode.event_text}" if episode.event else "none found"
            yield explanation.standing.objective.name, began, lasted, f"{explanation.share(episode.bad):.0%}", event


def _render_outages(report: Report) -> Section:
    downtime, period = find_downtime(report.standings), report.period
    rows = [
        (_format_time(period, start), _format_time(period, end), format_duration(end - start))
        for start, end in unite(downtime.outages if downtime else ())
    ]
    return Section("Downtime", (20, 20, 60), ("from", "to", "duration"), rows)


def _render_days(report: Report) -> Section:
    """Returns the daily breakdown of the objective that has the least budget left."""
    timed = [entry for entry in report.explanations if entry.standing.seconds_left is not None]
    if not timed:
        return Section("", (), (), [])
    worst = min(timed, key=lambda entry: _get_budget_left(entry.standing))
    standing, most = worst.standing, max((day.bad for day in worst.days), default=0) or 1
    days = list(dropwhile(lambda day: not day.total, worst.days))
    rows = [
        (
            f"{report.period.local_time(day.start):%Y-%m-%d}",
            *(
                (_format_attained(day.bad, day.total), _format_bad(standing, day.bad, day.total))
                if day.total
                else (NO_DATA, "")
            ),
        )
        for day in days
    ]
    bars = [
        Bar(day.bad / most, MISSED if day.bad > day.total * standing.objective.error_budget else MET) for day in days
    ]
    return Section(f"Daily breakdown: {standing.objective.name}", (20, 14, 24), ("day", "attained", "bad"), rows, bars)


def _format_time(period: Period, unix_seconds: int) -> str:
    return f"{period.local_time(unix_seconds):%Y-%m-%d %H:%M}"
