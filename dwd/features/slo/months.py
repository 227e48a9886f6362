"""Builds, stores and sends the monthly SLO reports."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.slo.objectives import Objective
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext
from dwd.features.slo.collector import QUIET_SECONDS
from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.slo.core.periods import Period, add_months, calendar_month, month_at, parse_month
from dwd.features.slo.core.report import NO_DATA, Report, lacks_downtime, verdict_of
from dwd.features.slo.reader import SloReader
from dwd.meta import events
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.records.commands import ABSENT, ListRecords
from dwd.meta.core.control.slo_counters.commands import QUARTER
from dwd.meta.core.control.slo_counters.table import QUARTERS_MAX
from dwd.meta.records import Records, iter_record_rows
from dwd.runtime import lazy
from dwd.runtime.worker import Progress

REPORTS_KEPT = 60
GRACE_SECONDS = int(2 * QUIET_SECONDS)
"""How long after the end of a month its report is generated.

By then, every running node has sent its last counts for that month.
"""
_KIND = "slo.report"


class MonthlyReports:
    """Reads and builds monthly reports.

    It is stateless. It reads this node's replica of the control Raft group through `SloReader`.
    """

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta = meta
        self._reader = SloReader(meta, clock)

    async def list_months(self) -> list[str]:
        """Returns the months whose reports are stored, oldest first."""
        rows = iter_record_rows(self._reader.read, ListRecords(prefix=f"{_KIND}/"))
        return [row.path.removeprefix(f"{_KIND}/") async for row in rows]

    async def stored(self, month: str) -> tuple[Report | None, int]:
        """Returns the month's stored report and its record's revision, or (None, ABSENT)."""
        page = await self._reader.read(ListRecords(prefix=f"{_KIND}/{month}", limit=1))
        if not page.records:
            return None, ABSENT
        return await asyncio.to_thread(from_json, Report, page.records[0].body), page.records[0].revision

    async def report(self, name: str) -> Report:
        """Returns a month's stored report, or builds it from the counts. Raises InvalidArgument or NotFound."""
        now = self._reader.now
        month = parse_month(name, now, self._reader.zone)
        stored, _ = await self.stored(month)
        if stored is not None and stored.period.end <= now:  # else a clock that was ahead has stored it
            return stored
        period = await self.period(month)
        if not now - QUARTERS_MAX * QUARTER <= period.start <= now:
            hint = "run `dwctl slo report --list` to see the stored reports"
            raise NotFound("slo.no_report", f"no report or data exists for {month}", hint=hint)
        return await self.build_report(self._reader.catalogue.read_local(), period)

    async def period(self, month: str) -> Period:
        before, _ = await self.stored(add_months(month, -1))
        return calendar_month(month, self._reader.zone, start=before.period.end if before else None)

    async def build_report(self, objectives: Sequence[Objective], period: Period) -> Report:
        reader = self._reader
        return Report(
            cluster=self._meta.view.store_name(),
            period=period,
            made=reader.now,
            explanations=tuple(
                [await reader.explain(status, period) for status in await reader.read_statuses(objectives, period)]
            ),
            maintenance=reader.list_maintenance_windows(period),
        )


class ReportWorker:
    """The worker "slo.report", which stores each month's report and passes it to `send`.

    It works only on the leader of the control group.

    A report is stored first, then sent, and then marked as sent. After a crash, it can therefore be sent twice. `send`
    must ignore a report whose month and `edition` number it has already received.
    """

    name = "slo.report"
    idle_seconds = 300.0

    def __init__(self, *, meta: MetaClient, clock: Clock, send: Callable[[Report], Awaitable[None]]) -> None:
        self._meta, self._clock, self._send = meta, clock, send
        self._reader, self._months = SloReader(meta, clock), MonthlyReports(meta, clock)
        self._records = Records(_KIND, Report, meta=meta, clock=clock)

    async def work(self) -> Progress:
        """Finalizes the reports of the last two completed months, if this node leads the control group."""
        if self._meta.leads(CONTROL_GROUP):
            running = month_at(self._reader.now - GRACE_SECONDS, self._reader.zone)
            for back in (2, 1):  # the cluster may have been off for a month
                await self._finalize_month(add_months(running, -back), amending=back == 1)
        return Progress.IDLE

    async def _finalize_month(self, month: str, *, amending: bool) -> None:
        report, revision = await self._months.stored(month)
        newer = (
            await self._build_first_edition(month)
            if report is None
            else await self._rebuild_with_late_counts(report)
            if amending
            else None
        )
        if newer is not None:
            report, revision = newer, await self._records.put(month, newer, expected=revision)
        if report is None or report.sent:
            return
        await self._send(report)
        text, key = f"{report.title}: {report.verdict}", f"slo.report/{month}/{report.edition}"
        deadline = self._clock.monotonic() + CALL_SECONDS
        await events.record(self._meta, RecordEvent(kind="slo.reported", text=text, key=key), deadline=deadline)
        for old in (await self._months.list_months())[:-REPORTS_KEPT]:
            await self._records.remove(old)
        await self._records.put(month, replace(report, sent=True), expected=revision)

    async def _build_first_edition(self, month: str) -> Report | None:
        objectives, period = self._reader.catalogue.read_local(), await self._months.period(month)
        statuses = await self._reader.read_statuses(objectives, period)
        if any(map(lacks_downtime, statuses)) or all(verdict_of(status) == NO_DATA for status in statuses):
            return None
        return replace(await self._months.build_report(objectives, period), edition=1)

    async def _rebuild_with_late_counts(self, old: Report) -> Report | None:
        """Rebuilds a stored report to include counts that arrived late. Returns None if there is nothing to add.

        The report is sent again only if a count of bad events, the downtime or a verdict changed.
        """
        objectives = [status.objective for status in old.standings]
        pairs = list(zip(old.standings, await self._reader.read_statuses(objectives, old.period), strict=True))
        gains = [now.counts.total - then.counts.total for then, now in pairs]
        same = all(_summarize(then) == _summarize(now) for then, now in pairs)
        if min(gains) < 0 or (same and not any(gains)):  # less means that control has forgotten counts
            return None
        if any(lacks_downtime(now) for _, now in pairs):
            return None
        rebuilt = await self._months.build_report(objectives, old.period)
        return replace(rebuilt, edition=old.edition + (not same), sent=old.sent and same)


def _summarize(status: BudgetStatus) -> tuple[int, int, str]:
    return status.counts.bad, status.downtime.seconds if status.downtime else 0, verdict_of(status)


def build_report_workers(context: FeatureContext) -> tuple[ReportWorker]:
    async def send(report: Report) -> None:
        message = await (await lazy.load("dwd.features.slo.rendering:build_report_message"))(report)
        _ = await alert_service(context).send(message.dedup_key, message)

    return (ReportWorker(meta=context.meta, clock=context.clock, send=send),)
