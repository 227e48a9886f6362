"""Formats a monthly report as a file, or as a message for the alert channels."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from itertools import dropwhile

from dwd.base.errors import InvalidArgument
from dwd.base.reports.html_form import as_html
from dwd.base.reports.markdown_form import as_markdown
from dwd.base.reports.sheet import Bar, Section, Sheet
from dwd.base.slo.objectives import Unit
from dwd.base.units import counted, first_few, format_duration, percent_down
from dwd.features.alerting.channels.core.notification import Action, Attachment, Notification
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.engine.core.outbox import REPORT_BYTES_MAX
from dwd.features.slo.core.budgets import BudgetStatus, below_target, unmeasured
from dwd.features.slo.core.explanation import Consumer, Explanation
from dwd.features.slo.core.periods import Period
from dwd.features.slo.core.report import MET, MISSED, NO_DATA, Report, verdict_of


def rendered(report: Report, form: str) -> bytes:
    """Returns the report as a file. It takes a while, so call it off the event loop. Raises InvalidArgument."""
    if form == "pdf":
        from dwd.base.reports.pdf_form import as_pdf  # noqa: PLC0415 - an idle daemon does not load reportlab

        return as_pdf(sheet_of(report))
    if form not in {"markdown", "html"}:
        raise InvalidArgument("slo.format", f"unknown format {form[:16]!r}", hint="use one of: markdown, html, pdf")
    return (as_html if form == "html" else as_markdown)(sheet_of(report))


async def message_of(report: Report) -> Notification:
    """Returns the report as a message. Its dedup key names the month and the edition."""
    month, text = report.period.name, digest(report)
    pdf = await asyncio.to_thread(rendered, report, "pdf")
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
    missed = [one.objective.name for one in standings if verdict_of(one) == MISSED]
    measured = sum(verdict_of(one) != NO_DATA for one in standings)
    return (
        f"Cluster {report.cluster}, from {_time(period, period.start)} to {_time(period, min(period.end, report.made))}"
        f" ({period.zone}). Of {counted(len(standings), 'objective')}, {measured} had data, and "
        + (
            f"{len(missed)} exceeded the error budget: {first_few(missed)}."
            if missed
            else "none exceeded the error budget."
        )
        + f" {below_target(standings)}".rstrip()
        + f" {unmeasured(standings)}".rstrip()
    )


def digest(report: Report) -> str:
    """Returns the summary and a line for each objective that has data, as the text of a message."""
    lines = [summary(report), ""]
    for one in report.standings:
        if one.attained is not None:
            name, target, attained, left, _ = _figures(one)
            lines.append(f"{name}: {verdict_of(one)}, {attained} against {target}, budget left {left}")
    return "\n".join(lines)


def sheet_of(report: Report) -> Sheet:
    period, standings = report.period, report.standings
    sections = (
        Section(
            "Objectives",
            (20, 9, 10, 13, 21, 11),
            ("objective", "target", "attained", "budget left", "bad", "verdict", "budget used"),
            [(*_figures(one), report.worded(verdict_of(one))) for one in standings],
            [Bar(1 - max(0.0, _left(one)), verdict_of(one)) for one in standings],
        ),
        Section("Budget consumption", (20, 22, 26, 32), ("objective", "nodes", "buckets", "codes"), _blame(report)),
        Section(
            "Episodes",
            (20, 18, 12, 12, 38),
            ("objective", "start", "duration", "share of bad", "nearest event"),
            list(_episodes(report)),
        ),
        _days(report),
        Section(
            "Excluded maintenance windows",
            (20, 20, 60),
            ("from", "to", "reason"),
            [(_time(period, one.start), _time(period, one.end), one.why) for one in report.maintenance],
        ),
        Section(
            "Counts during maintenance",
            (20, 80),
            ("objective", "bad"),
            [
                (one.objective.name, _bad(one, one.counts.excluded_bad, one.counts.excluded_total))
                for one in standings
                if one.counts.excluded_total
            ],
        ),
        Section(
            "Objective definitions", (20, 80), (), [(one.objective.name, one.objective.promise) for one in standings]
        ),
    )
    return Sheet(title=report.title, verdict=report.verdict, summary=summary(report), sections=sections)


def _left(standing: BudgetStatus) -> float:
    return 1.0 if standing.budget_left is None else standing.budget_left


def _figures(standing: BudgetStatus) -> tuple[str, ...]:
    objective, seconds = standing.objective, standing.seconds_left
    target = f"{objective.target * 100:.8g} %"
    if standing.attained is None:
        return objective.name, target, "", "", ""
    left = f"{_left(standing) * 100:.0f} %" if seconds is None else f"{seconds / 60:,.1f} min"
    bad = _bad(standing, standing.counts.bad, standing.counts.total)
    return objective.name, target, _good(standing.counts.bad, standing.counts.total), left, bad


def _good(bad: int, total: int) -> str:
    return f"{percent_down(1 - bad / total, 3):g} %"


def _bad(standing: BudgetStatus, bad: int, total: int) -> str:
    if standing.objective.unit is Unit.SECONDS:
        return format_duration(bad) if bad else "0 s"
    return f"{bad:,} of {total:,}"


def _blame(report: Report) -> list[tuple[str, ...]]:
    def named(one: Explanation, consumers: tuple[Consumer, ...]) -> str:
        return ", ".join(f"{consumer.name} ({one.share(consumer.bad):.0%})" for consumer in consumers)

    return [
        (one.standing.objective.name, named(one, one.nodes), named(one, one.buckets), named(one, one.codes))
        for one in report.explanations
        if one.nodes or one.buckets or one.codes
    ]


def _episodes(report: Report) -> Iterator[tuple[str, ...]]:
    for one in report.explanations:
        for episode in one.episodes:
            began, lasted = _time(report.period, episode.start), format_duration(episode.end - episode.start)
            event = f"{episode.event}: {episode.event_text}" if episode.event else "none found"
            yield one.standing.objective.name, began, lasted, f"{one.share(episode.bad):.0%}", event


def _days(report: Report) -> Section:
    """Shows the days of the objective that has the least budget left."""
    timed = [one for one in report.explanations if one.standing.seconds_left is not None]
    if not timed:
        return Section("", (), (), [])
    worst = min(timed, key=lambda one: _left(one.standing))
    standing, most = worst.standing, max((day.bad for day in worst.days), default=0) or 1
    days = list(dropwhile(lambda day: not day.total, worst.days))
    rows = [
        (
            f"{report.period.local(day.start):%Y-%m-%d}",
            *((_good(day.bad, day.total), _bad(standing, day.bad, day.total)) if day.total else (NO_DATA, "")),
        )
        for day in days
    ]
    bars = [Bar(day.bad / most, MISSED if day.bad > day.total * standing.objective.allowed else MET) for day in days]
    return Section(f"Daily breakdown: {standing.objective.name}", (20, 14, 24), ("day", "attained", "bad"), rows, bars)


def _time(period: Period, at: int) -> str:
    return f"{period.local(at):%Y-%m-%d %H:%M}"
