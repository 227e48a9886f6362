"""Implements the Drills service, which lists, schedules and stops drills, and serves their reports."""

import asyncio
from dataclasses import asdict
from typing import Any

import grpc

from dwd.api.admin.users import find_first_admin
from dwd.base.errors import InvalidArgument
from dwd.base.ids import job_name, parse_job_name
from dwd.base.job_arguments import normalize_values
from dwd.features.backup.context import dr_context
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.schedules import schedules, set_schedule
from dwd.features.context import FeatureContext
from dwd.features.drills.archive import Archive
from dwd.features.drills.canaries import Canaries, Notes
from dwd.features.drills.cleanup import list_unfinished_drills, stop
from dwd.features.drills.core.report import Report
from dwd.features.drills.core.spec import KIND, SCENARIO_INFO, parse_spec, scenario_info
from dwd.features.drills.escrow import send_identity
from dwd.features.drills.injections import injections
from dwd.features.drills.reports.sheet import render_signed_report
from dwd.features.drills.watch import SCHEDULES
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import drills_pb2 as pb
from dwd.pb.admin.v1 import drills_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class DrillsServicer(drills_pb2_grpc.DrillsServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._dr = context, dr_context(context)
        self._rendering = asyncio.Lock()

    async def ListDrills(self, request: pb.ListDrillsRequest, context: Context) -> pb.ListDrillsReply:
        dr, scenario = self._dr, request.scenario
        return pb.ListDrillsReply(
            scenarios=[
                await self._describe_scenario(name, whole=bool(scenario))
                for name in ([scenario] if scenario else SCENARIO_INFO)
            ],
            canaries=self._describe_canaries(await Canaries(dr).read_latest_page()),
            running=[job_name(row.job) for row in await list_unfinished_drills(dr)],
            injected=[record.value.what async for record in injections(dr).each()],
            signer=await Archive(dr).public_key(),
        )

    async def GetDrillReport(self, request: pb.GetDrillReportRequest, context: Context) -> pb.DrillReportFile:
        archive = Archive(self._dr)
        report, key = await archive.get_report(request.drill), await archive.ensure_signing_key()
        async with self._rendering:
            content = await asyncio.to_thread(render_signed_report, report, request.format or "json", key)
        return pb.DrillReportFile(job=report.job, content=content)

    async def ScheduleDrill(self, request: pb.ScheduleDrillRequest, context: Context) -> pb.DrillScenario:
        dr, arguments, zone, window_seconds = self._dr, dict(request.arguments), request.zone, request.window_seconds
        if not request.replace and (old := await schedules(dr).find(SCHEDULES + request.scenario)):
            arguments, zone = arguments or dict(old.value.arguments), zone or old.value.timetable.zone
            if not request.HasField("window_seconds"):
                window_seconds = old.value.timetable.window_seconds
        arguments = normalize_values(KIND, arguments | {"scenario": request.scenario}, self._context.clock.unix_ms())
        name = f"{SCHEDULES}{parse_spec(arguments).scenario}"
        if not request.cron:
            await schedules(dr).remove(name)
        elif request.scenario == "key-loss":
            raise InvalidArgument(
                "drill.by_hand",
                "key-loss cannot be scheduled because the cluster does not store the escrow key",
                hint="run key-loss manually",
            )
        else:
            times = Timetable(cron=request.cron, zone=zone or "UTC", window_seconds=window_seconds)
            by = str(peer_of(context))
            await set_schedule(dr, name, kind=KIND, arguments=arguments, timetable=times, asked_by=by)
        return await self._describe_scenario(request.scenario, whole=False)

    async def SetCanaries(self, request: pb.SetCanariesRequest, context: Context) -> pb.CanaryInfo:
        owner = await find_first_admin(self._context)
        return self._describe_canaries(await Canaries(self._dr).switch(request.every_seconds, owner=owner))

    async def StopDrills(self, request: pb.StopDrillsRequest, context: Context) -> pb.StopDrillsReply:
        stopped, left = await stop(self._dr, parse_job_name(request.job) if request.job else None)
        return pb.StopDrillsReply(stopped=map(job_name, stopped), injected=left)

    async def LendDrillIdentity(
        self, request: pb.LendDrillIdentityRequest, context: Context
    ) -> pb.LendDrillIdentityReply:
        """Passes an escrow identity (a backup repository's offline key) to the drill that waits for it."""
        await send_identity(self._dr, parse_job_name(request.job), request.identity, deadline=self._context.deadline())
        return pb.LendDrillIdentityReply()

    async def _describe_scenario(self, name: str, *, whole: bool) -> pb.DrillScenario:
        message = pb.DrillScenario(name=name, does=scenario_info(name).does)
        reports = await Archive(self._dr).history(name)
        message.runs.extend(map(_describe_run, reports if whole else reports[-1:]))
        if record := await schedules(self._dr).find(SCHEDULES + name):
            schedule = record.value
            message.cron, message.due_unix_ms, message.trouble = (
                schedule.timetable.cron,
                schedule.due_unix_ms,
                schedule.trouble,
            )
            message.schedule.CopyFrom(
                pb.ScheduleDrillRequest(scenario=name, arguments=schedule.arguments, **asdict(schedule.timetable))
            )
        return message

    def _describe_canaries(self, notes: Notes) -> pb.CanaryInfo:
        return pb.CanaryInfo(
            every_seconds=notes.every_seconds,
            written=notes.count,
            last_unix_ms=notes.last_unix_ms,
            overdue=notes.is_overdue(self._context.clock.unix_ms()),
        )


def _describe_run(report: Report) -> pb.DrillRun:
    return pb.DrillRun(
        job=report.job,
        result=report.result,
        live=report.live,
        repo=report.repo,
        sample=str(report.sample or ""),
        began_unix_ms=report.began_unix_ms,
        rto_seconds=report.rto.seconds,
        rpo_seconds=report.rpo.seconds,
    )
