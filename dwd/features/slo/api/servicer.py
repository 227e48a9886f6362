"""Implements the Slos gRPC service, and converts objectives, budgets and explanations to messages."""

import asyncio
from collections.abc import Iterable, Iterator
from typing import Any

import grpc

from dwd.base.errors import NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.base.slo.objectives import Objective, Unit
from dwd.base.units import join_first_few
from dwd.features.context import FeatureContext
from dwd.features.slo.admission import Admission
from dwd.features.slo.core.budgets import (
    WINDOWS,
    BudgetStatus,
    describe_below_target,
    describe_unmeasured,
    find_downtime,
    list_downtime_notes,
)
from dwd.features.slo.core.downtime import Downtime
from dwd.features.slo.core.explanation import Consumer, Explanation
from dwd.features.slo.core.openslo import read_objectives
from dwd.features.slo.core.periods import Exclusion, Period
from dwd.features.slo.core.spans import unite
from dwd.features.slo.months import MonthlyReports
from dwd.features.slo.reader import SloReader
from dwd.features.slo.rendering import render_report
from dwd.meta.core.control.rows import Liveness
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import slos_pb2 as pb
from dwd.pb.admin.v1 import slos_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class SlosServicer(slos_pb2_grpc.SlosServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._reader, self._months = SloReader(context.meta, context.clock), MonthlyReports(context.meta, context.clock)
        self._admission = Admission(context.meta, context.clock)

    async def ListObjectives(self, request: pb.ListObjectivesRequest, context: Context) -> pb.ListObjectivesReply:
        return pb.ListObjectivesReply(objectives=map(objective_message, await self._reader.catalogue.read_current()))

    async def ApplyObjectives(self, request: pb.ApplyObjectivesRequest, context: Context) -> pb.ApplyObjectivesReply:
        objectives = await asyncio.to_thread(read_objectives, request.openslo)
        difference = await self._reader.catalogue.apply(objectives, by=str(peer_of(context)), dry_run=request.dry_run)
        return pb.ApplyObjectivesReply(
            added=map(objective_message, difference.added),
            changed=map(objective_message, difference.changed),
            removed=map(objective_message, difference.removed),
        )

    async def GetSloStatus(self, request: pb.GetSloStatusRequest, context: Context) -> pb.SloStatus:
        reader, notes = self._reader, list(self._describe_missing_data())
        if request.month:
            report = await self._months.report(request.month)
            period, standings, maintenance = report.period, report.standings, report.maintenance
            running = report.is_month_unfinished
        else:
            period, running = reader.rolling_period(), True
            standings, maintenance = (
                await reader.read_statuses(reader.catalogue.read_local(), period),
                reader.list_maintenance_windows(period),
            )
            if blocker := self._admission.blocker(standings):
                notes.append(f"Rebalancing and risky jobs are waiting for {blocker}.")
        if remark := describe_below_target(standings):
            notes.append(remark)
        gaps = list_downtime_notes(standings, period)
        if gap := describe_unmeasured(standings):
            gaps.append(gap)
        return pb.SloStatus(
            period=period_message(period),
            objectives=[status_message(status, running=running) for status in standings],
            maintenance=encode_exclusions(maintenance),
            notes=notes + gaps if running else gaps,
            outages=_encode_outages(find_downtime(standings)),
        )

    async def ExplainObjective(self, request: pb.ExplainObjectiveRequest, context: Context) -> pb.ObjectiveExplanation:
        reader = self._reader
        if request.month:
            report = await self._months.report(request.month)
            objective = _find_objective(request.name, (entry.objective for entry in report.standings))
            explanation = next(entry for entry in report.explanations if entry.standing.objective is objective)
            period, maintenance, running = report.period, report.maintenance, report.is_month_unfinished
        else:
            period, running = reader.rolling_period(), True
            (standing,) = await reader.read_statuses(
                [_find_objective(request.name, reader.catalogue.read_local())], period
            )
            explanation, maintenance = await reader.explain(standing, period), reader.list_maintenance_windows(period)
        message = explanation_message(explanation, period, running=running)
        message.maintenance.extend(encode_exclusions(maintenance))
        message.notes.extend(self._describe_missing_data() if running else ())
        message.notes.extend(list_downtime_notes([explanation.standing], period))
        if remark := describe_below_target([explanation.standing]):
            message.notes.append(remark)
        return message

    async def ListSloReports(self, request: pb.ListSloReportsRequest, context: Context) -> pb.ListSloReportsReply:
        return pb.ListSloReportsReply(months=await self._months.list_months())

    async def GetSloReport(self, request: pb.GetSloReportRequest, context: Context) -> pb.SloReportFile:
        report = await self._months.report(request.month)
        content = await asyncio.to_thread(render_report, report, request.format or "markdown")
        return pb.SloReportFile(month=report.period.name, content=content, final=report.edition > 0)

    def _describe_missing_data(self) -> Iterator[str]:
        """Yields notes about counts that have not been collected."""
        meta = self._context.meta
        down = [row.name for row in meta.view.topology().nodes if row.liveness is Liveness.DOWN]
        if not self._context.host.leader_node(CONTROL_GROUP):
            yield (
                "The latest counts are missing because this node sees no control group leader. The nodes buffer "
                "them until a leader is elected. If no node serves, that downtime is also added then."
            )
        if down:
            yield f"The latest counts of these nodes are missing until they are back up: {join_first_few(down)}."


def _find_objective(name: str, objectives: Iterable[Objective]) -> Objective:
    for objective in objectives:
        if objective.name == name:
            return objective
    raise NotFound("slo.not_found", f"objective {name[:64]!r} not found", hint="see `dwctl slo list`")


def objective_message(objective: Objective) -> pb.Objective:
    return pb.Objective(
        name=objective.name,
        indicator=objective.indicator,
        bucket=objective.bucket,
        request_class=objective.request_class or "",
        target=objective.target,
        bound_seconds=objective.bound_seconds,
        source=objective.source,
        promise=objective.description,
        unit=objective.unit,
    )


def status_message(standing: BudgetStatus, *, running: bool) -> pb.ObjectiveStanding:
    counts, budget, left = standing.counts, standing.budget_seconds, standing.seconds_left
    downtime = standing.downtime
    windows = WINDOWS if running and standing.objective.unit is not Unit.DRILLS else ()
    return pb.ObjectiveStanding(
        objective=objective_message(standing.objective),
        state=standing.state,
        total=counts.total,
        bad=counts.bad,
        excluded_total=counts.excluded_total,
        excluded_bad=counts.excluded_bad,
        attained=standing.attained,
        budget_left=standing.budget_left,
        budget_minutes=None if budget is None else round(budget / 60, 4),
        minutes_left=None if left is None else round(left / 60, 4),
        burn=[pb.BurnRate(window=window, rate=standing.burn.get(window)) for window in windows],
        downtime_seconds=downtime.seconds if downtime else None,
        excluded_downtime_seconds=downtime.excluded_seconds if downtime else None,
        downtime_unknown_seconds=downtime.unknown_seconds if downtime else None,
        uptime=downtime.uptime if downtime else None,
    )


def _encode_outages(downtime: Downtime | None) -> list[pb.SloOutage]:
    spans = unite(downtime.outages if downtime else ())
    return [pb.SloOutage(from_unix_ms=start * 1000, to_unix_ms=end * 1000) for start, end in spans]


def period_message(period: Period) -> pb.SloPeriod:
    return pb.SloPeriod(
        name=period.name, from_unix_ms=period.start * 1000, to_unix_ms=period.end * 1000, zone=period.zone
    )


def encode_exclusions(windows: Iterable[Exclusion]) -> list[pb.ExcludedSpan]:
    return [
        pb.ExcludedSpan(from_unix_ms=span.start * 1000, to_unix_ms=span.end * 1000, why=span.why) for span in windows
    ]


def explanation_message(found: Explanation, period: Period, *, running: bool) -> pb.ObjectiveExplanation:
    def encode_consumers(entries: Iterable[Consumer]) -> list[pb.BudgetConsumer]:
        return [
            pb.BudgetConsumer(name=consumer.name, bad=consumer.bad, share=found.share(consumer.bad))
            for consumer in entries
        ]

    episodes = (
        pb.BudgetEpisode(
            from_unix_ms=episode.start * 1000,
            to_unix_ms=episode.end * 1000,
            bad=episode.bad,
            share=found.share(episode.bad),
            event=episode.event,
            event_text=episode.event_text,
        )
        for episode in found.episodes
    )
    return pb.ObjectiveExplanation(
        period=period_message(period),
        standing=status_message(found.standing, running=running),
        nodes=encode_consumers(found.nodes),
        buckets=encode_consumers(found.buckets),
        codes=encode_consumers(found.codes),
        episodes=episodes,
        days=[pb.SloDay(from_unix_ms=day.start * 1000, total=day.total, bad=day.bad) for day in found.days],
        outages=_encode_outages(found.standing.downtime),
    )
