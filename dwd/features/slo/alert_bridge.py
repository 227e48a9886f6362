"""Connects SLOs to alerting: reads its maintenance windows, and formats the monthly report for its outbox."""

from __future__ import annotations

import asyncio

from dwd.features.alerting.channels.core.notification import Action, Attachment, Notification
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.engine.core.outbox import REPORT_BYTES_MAX
from dwd.features.alerting.engine.windows import maintenance_windows
from dwd.features.slo.core.periods import Exclusion
from dwd.features.slo.core.report import MISSED, Report, digest
from dwd.features.slo.months import rendered
from dwd.meta.records import RecordCopy

WHY_CHARACTERS_MAX = 200


def exclusions(copy: RecordCopy) -> dict[str, Exclusion]:
    """Returns the maintenance windows of the whole cluster, by name. One with matchers only mutes some alerts."""
    return {
        one.name: Exclusion(
            start=one.starts_unix_ms // 1000,
            end=one.ends_unix_ms // 1000,
            why=f"{one.comment[:WHY_CHARACTERS_MAX] or 'no reason was given'} ({one.name}, by {one.author})",
        )
        for one in maintenance_windows(copy)
        if not one.matchers
    }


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
