"""The Slos service: messages in, messages out."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from typing import Any

import grpc

from dwd.base.errors import NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.base.slo.objectives import Objective
from dwd.base.units import first_few
from dwd.features.context import FeatureContext
from dwd.features.slo.admission import Admission
from dwd.features.slo.api.messages import (
    excluded_messages,
    explanation_message,
    objective_message,
    period_message,
    status_message,
)
from dwd.features.slo.core.budgets import below_target, unmeasured
from dwd.features.slo.core.openslo import read_objectives
from dwd.features.slo.months import MonthlyReports
from dwd.features.slo.reader import SloReader
from dwd.features.slo.rendering import rendered
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.control.slo_counters.table import VERSION
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import slos_pb2 as pb
from dwd.pb.admin.v1 import slos_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class SlosServicer(slos_pb2_grpc.SlosServicer):
    """One a node."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._reader, self._months = SloReader(context.meta, context.clock), MonthlyReports(context.meta, context.clock)
        self._admission = Admission(context.meta, context.clock)

    async def ListObjectives(self, request: pb.ListObjectivesRequest, context: Context) -> pb.ListObjectivesReply:
        return pb.ListObjectivesReply(objectives=map(objective_message, await self._reader.catalogue.current()))

    async def ApplyObjectives(self, request: pb.ApplyObjectivesRequest, context: Context) -> pb.ApplyObjectivesReply:
        objectives = await asyncio.to_thread(read_objectives, request.openslo)
        found = await self._reader.catalogue.apply(objectives, by=str(peer_of(context)), dry_run=request.dry_run)
        return pb.ApplyObjectivesReply(
            added=map(objective_message, found.added),
            changed=map(objective_message, found.changed),
            removed=map(objective_message, found.removed),
        )

    async def GetSloStatus(self, request: pb.GetSloStatusRequest, context: Context) -> pb.SloStatus:
        reader, notes = self._reader, list(self._doubts())
        if request.month:
            report = await self._months.report(request.month)
            period, standings, maintenance = report.period, report.standings, report.maintenance
            running = report.running
        else:
            period, running = reader.rolling(), True
            standings, maintenance = (
                await reader.standings(reader.catalogue.known(), period),
                reader.maintenance(period),
            )
            if blocker := self._admission.blocker(standings):
                notes.append(f"Rebalancing and risky jobs wait for {blocker}.")
        if remark := below_target(standings):
            notes.append(remark)
        gaps = [gap] if (gap := unmeasured(standings)) else []
        return pb.SloStatus(
            period=period_message(period),
            objectives=[status_message(one, running=running) for one in standings],
            maintenance=excluded_messages(maintenance),
            notes=notes + gaps if running else gaps,
        )

    async def ExplainObjective(self, request: pb.ExplainObjectiveRequest, context: Context) -> pb.ObjectiveExplanation:
        reader = self._reader
        if request.month:
            report = await self._months.report(request.month)
            objective = _named(request.name, (one.objective for one in report.standings))
            found = next(one for one in report.explanations if one.standing.objective is objective)
            period, maintenance, running = report.period, report.maintenance, report.running
        else:
            period, running = reader.rolling(), True
            (standing,) = await reader.standings([_named(request.name, reader.catalogue.known())], period)
            found, maintenance = await reader.explain(standing, period), reader.maintenance(period)
        message = explanation_message(found, period, running=running)
        message.maintenance.extend(excluded_messages(maintenance))
        message.notes.extend(self._doubts() if running else ())
        if remark := below_target([found.standing]):
            message.notes.append(remark)
        return message

    async def ListSloReports(self, request: pb.ListSloReportsRequest, context: Context) -> pb.ListSloReportsReply:
        return pb.ListSloReportsReply(months=await self._months.names())

    async def GetSloReport(self, request: pb.GetSloReportRequest, context: Context) -> pb.SloReportFile:
        report = await self._months.report(request.month)
        content = await asyncio.to_thread(rendered, report, request.format or "markdown")
        return pb.SloReportFile(month=report.period.name, content=content, final=report.edition > 0)

    def _doubts(self) -> Iterator[str]:
        """Says what the figures lack."""
        meta = self._context.meta
        down = [row.name for row in meta.view.topology().nodes if row.liveness is Liveness.DOWN]
        if meta.version(CONTROL_GROUP) < VERSION:
            yield "Counts reach control once every node runs a daemon that knows SLOs."
        if not self._context.host.leader_node(CONTROL_GROUP):
            yield "Control has no leader here, so the newest counts are missing. The nodes keep them until it has one."
        if down:
            yield f"The last counts of nodes that are down arrive when they return: {first_few(down)}."


def _named(name: str, objectives: Iterable[Objective]) -> Objective:
    for objective in objectives:
        if objective.name == name:
            return objective
    raise NotFound("slo.not_found", f"there is no objective {name[:64]!r}", hint="`dwctl slo list` names them")
