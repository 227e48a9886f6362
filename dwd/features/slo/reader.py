"""Reads error budgets from this node's replica of the control Raft group.

A read needs no quorum and contacts no other node, so it also works during an outage.
"""

from collections.abc import Sequence
from dataclasses import field, replace

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.limits import CALL_SECONDS
from dwd.base.slo.objectives import Indicator, Objective, Unit
from dwd.features.alerting.engine.core.silences import ENDED_KEPT_MS
from dwd.features.alerting.engine.store import maintenance_windows
from dwd.features.slo.catalogue import Catalogue
from dwd.features.slo.collector import QUIET_SECONDS
from dwd.features.slo.core.budgets import BudgetStatus, budget_query_spans, budget_status, charge_downtime
from dwd.features.slo.core.burns import Burn
from dwd.features.slo.core.burns import spans_before_and_after as spans_around
from dwd.features.slo.core.downtime import sum_downtime
from dwd.features.slo.core.explanation import (
    CONSUMERS_MAX,
    EVENT_SECONDS,
    Episode,
    Explanation,
    explain_budget,
    with_event,
)
from dwd.features.slo.core.periods import ROLLING, Exclusion, Period, rolling_period
from dwd.features.slo.core.slo_settings import TIME_ZONE
from dwd.features.slo.outage_recorder import open_outage_log
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import ListEvents, Severity
from dwd.meta.core.control.slo_counters.commands import QUARTER, ListTallies, SumTallies, TallySpan
from dwd.meta.core.query import Query
from dwd.meta.records import RecordCopy, Records

EVENTS_MAX = 100
EXCLUSIONS_MAX = 200
_RECORD_NAME = "log"
WHY_CHARACTERS_MAX = 200


@frozen
class MaintenanceLog:
    """The maintenance windows that have begun, keyed by the name of their alert silence.

    SLOs keep their own copy, because alerting keeps past windows only briefly.
    """

    windows: dict[str, Exclusion]
    planned: dict[str, Exclusion] = field(default_factory=dict)
    """The windows that have not begun. The cluster may be off from before one begins until alerting drops it."""


class SloReader:
    """Reads error budgets and explains them. It is stateless.

    Every call raises Unavailable on a node without a replica of the control group.
    """

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._log = Records("slo.maintenance", MaintenanceLog, meta=meta, clock=clock)
        self._outages = open_outage_log(meta, clock)
        self.catalogue = Catalogue(meta, clock)

    @property
    def now(self) -> int:
        """The current time in Unix seconds."""
        return self._clock.unix_ms() // 1000

    @property
    def zone(self) -> str:
        return TIME_ZONE.effective_value(self._meta.view.topology())

    def rolling_period(self) -> Period:
        return rolling_period(self.now, self.zone)

    async def read_current_statuses(self) -> tuple[BudgetStatus, ...]:
        """Returns the status of each active objective over the last 30 days."""
        return await self.read_statuses(self.catalogue.read_local(), self.rolling_period())

    async def read_burns(self, since: int, skipped: int = 0) -> tuple[Burn, ...]:
        """Returns the request-based objectives' counts before and after `since` (see `spans_before_and_after`)."""
        objectives = [slo for slo in self.catalogue.read_local() if slo.unit is Unit.REQUESTS]
        query = SumTallies(series=tuple(slo.series for slo in objectives), spans=spans_around(since, self.now, skipped))
        pairs = zip(objectives, (await self.read(query)).series, strict=True)
        return tuple(Burn(objective=slo, before=series.sums[0], since=series.sums[1]) for slo, series in pairs)

    async def read_statuses(self, objectives: Sequence[Objective], period: Period) -> tuple[BudgetStatus, ...]:
        now = self._now_capped_for_period(period)
        answer = await self.read(
            SumTallies(series=tuple(slo.series for slo in objectives), spans=budget_query_spans(period, now))
        )
        pairs = zip(objectives, answer.series, strict=True)
        statuses = [
            await self._add_downtime(budget_status(slo, sums, period, now), sums.since, period, now)
            for slo, sums in pairs
        ]
        return tuple([await self._add_unmeasured_time(status, period) for status in statuses])

    async def _add_downtime(self, status: BudgetStatus, since: int, period: Period, now: int) -> BudgetStatus:
        """Charges downtime to an availability objective. `since` is the time of its first request, or 0.

        A bucket's objective pays only from that request on, because the bucket may not have existed earlier.
        """
        objective = status.objective
        if objective.indicator is not Indicator.AVAILABILITY or (objective.bucket and not since):
            return status
        log = next((record.value for record in self._outages.read_local(self._meta.view)), None)
        if log is None:
            return status
        covered = replace(period, start=max(period.start, since)) if objective.bucket else period
        downtime = sum_downtime(log, self.list_maintenance_windows(period), covered, now, counted_since=since)
        if downtime is None:
            return status
        spans = downtime.list_quarters()
        during = (await self.read(SumTallies(series=(objective.series,), spans=spans))).series[0].sums if spans else ()
        return charge_downtime(status, downtime, during, since=since, period=period, now=now)

    async def _add_unmeasured_time(self, status: BudgetStatus, period: Period) -> BudgetStatus:
        """Returns the status with `unmeasured_seconds` set.

        The last hour is ignored, because nodes may not yet have reported time without violations.
        """
        end = min(period.end, int(self.now - QUIET_SECONDS) // QUARTER * QUARTER)
        if status.objective.indicator is not Indicator.EXPOSURE or status.objective.bucket or end <= period.start:
            return status
        span = TallySpan(width=QUARTER, start=period.start, end=end)
        (series,) = (await self.read(SumTallies(series=(status.objective.series,), spans=(span,)))).series
        missing = end - max(period.start, series.since or end) - series.sums[0].total - series.sums[0].excluded_total
        return replace(status, unmeasured_seconds=max(0, missing))

    async def explain(self, one: BudgetStatus, period: Period) -> Explanation:
        query = ListTallies(series=one.objective.series, start=period.start, end=period.end, causes=CONSUMERS_MAX)
        result = explain_budget(one, await self.read(query), period, self.now)
        return replace(result, episodes=tuple([await self._attach_event(episode) for episode in result.episodes]))

    def list_maintenance_windows(self, period: Period) -> tuple[Exclusion, ...]:
        log = self._read_maintenance_log()
        windows = log.planned | log.windows | read_maintenance_exclusions(self._meta.view)  # the log lags a little
        return tuple(
            span
            for span in windows.values()
            if span.start <= self.now and span.start < period.end and period.start < span.end
        )

    async def log_maintenance(self, windows: dict[str, Exclusion]) -> None:
        """Records the maintenance windows, and writes only after a change. Raises proposal errors.

        Alerting keeps a window for a day after its end. A planned window that is missing earlier was canceled.
        """
        old, now = self._read_maintenance_log(), self.now
        missed = {name: span for name, span in old.planned.items() if span.end + ENDED_KEPT_MS // 1000 <= now}
        begun = old.windows | missed | {name: span for name, span in windows.items() if span.start <= now}
        planned = {name: span for name, span in windows.items() if span.start > now}
        new = MaintenanceLog(
            windows=dict(sorted(begun.items(), key=lambda item: item[1].end)[-EXCLUSIONS_MAX:]),
            planned=dict(sorted(planned.items(), key=lambda item: item[1].start)[:EXCLUSIONS_MAX]),
        )
        if new != old:
            await self._log.put(_RECORD_NAME, new)

    async def read[A](self, query: Query[A]) -> A:
        return await self._meta.read_nearby(CONTROL_GROUP, query, deadline=self._clock.monotonic() + CALL_SECONDS)

    def _now_capped_for_period(self, period: Period) -> int:
        """Returns the current time. For the rolling 30-day period, the result is capped at the period's last second.

        That period ends at the next quarter hour, which may pass while the period is in use. The cap keeps it from
        being treated as a finished period.
        """
        return min(self.now, period.end - 1) if period.name == ROLLING else self.now

    def _read_maintenance_log(self) -> MaintenanceLog:
        return next((record.value for record in self._log.read_local(self._meta.view)), MaintenanceLog(windows={}))

    async def _attach_event(self, episode: Episode) -> Episode:
        since_ms = (episode.start - EVENT_SECONDS) * 1000
        queries = (ListEvents(since_unix_ms=since_ms, severity=least, limit=EVENTS_MAX) for least in Severity)
        return with_event(episode, [event for query in queries for event in (await self.read(query)).events])


def read_maintenance_exclusions(copy: RecordCopy) -> dict[str, Exclusion]:
    """Returns the cluster-wide maintenance windows by name. Errors in them do not count against SLO budgets.

    A window that has label matchers is skipped, because it only mutes the matching alerts.
    """
    return {
        window.name: Exclusion(
            start=window.starts_unix_ms // 1000,
            end=window.ends_unix_ms // 1000,
            why=f"{window.comment[:WHY_CHARACTERS_MAX] or 'no reason given'} ({window.name}, by {window.author})",
        )
        for window in maintenance_windows(copy)
        if not window.matchers
    }
