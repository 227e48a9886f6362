"""The Jobs service, which plans, starts, lists, watches, pauses and cancels long-running background jobs.

It converts gRPC messages, and delegates the work to `dwd.meta.jobs.store`.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import aclosing
from functools import partial

from dwd.api.admin.context import TRANSFER_SECONDS, AdminContext
from dwd.api.admin.filters import make_unknown_word_error
from dwd.api.admin.job_access import require_job_permission, require_may_change, require_may_start
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.rpc.events import event_message
from dwd.api.admin.rpc.why_snapshot import take_snapshot
from dwd.api.admin.scopes import require_job_in_scope
from dwd.api.admin.why.find import explain
from dwd.api.plugins.registry import JOBS
from dwd.base.errors import InvalidArgument
from dwd.base.ids import hex_id, job_name, parse_job_name, stamp_ms
from dwd.base.job_arguments import normalize_values
from dwd.blocks.healing.profile_job import ProfileKind, Walk
from dwd.meta.core.control.job_rows import JobRow, JobState, JobWish
from dwd.meta.core.control.queries import NEWEST
from dwd.meta.jobs.time_left import read_seconds_left
from dwd.net.pki.peers import PeerKind
from dwd.net.rpc.guard import peer_of
from dwd.objects.transfer.mirror_job import MirrorKind
from dwd.objects.transfer.mirrors import read_mirror
from dwd.pb.admin.v1 import jobs_pb2 as pb
from dwd.pb.admin.v1 import jobs_pb2_grpc

_ACTIONS: Mapping[int, JobWish] = {
    pb.JOB_ACTION_PAUSE: JobWish.PAUSE,
    pb.JOB_ACTION_RESUME: JobWish.RESUME,
    pb.JOB_ACTION_CANCEL: JobWish.CANCEL,
}
LIST_DEFAULT = 100
OPERATORS = frozenset({PeerKind.OPERATOR.value, PeerKind.BEARER.value})
"""The prefixes of caller names that identify a person.

StartJob may find that someone else has already started the requested job. Its reply names that caller only if the name
has one of these prefixes.
"""


class JobsServicer(Servicer, jobs_pb2_grpc.JobsServicer):
    async def PlanJob(self, request: pb.PlanJobRequest, context: Context) -> pb.JobPlanInfo:
        if request.kind in JOBS and JOBS[request.kind].costly_plan:
            require_job_permission(self._context.role_of(peer_of(context)), request.kind, request.arguments)
        arguments = dict(request.arguments)
        if since := arguments.get("since"):  # the reply gives the instant, so that callers can start this very plan
            arguments |= normalize_values(request.kind, {"since": since}, self._context.clock.unix_ms())
        plan, plan_hash = await self._context.jobs.plan(request.kind, arguments, force=request.force)
        return pb.JobPlanInfo(
            kind=request.kind,
            arguments=arguments,
            steps=plan.steps,
            lines=plan.lines,
            warnings=plan.warnings,
            estimates=plan.estimates,
            total=plan.total,
            unit=plan.unit,
            hash=plan_hash,
        )

    async def StartJob(self, request: pb.StartJobRequest, context: Context) -> pb.StartJobReply:
        await require_may_start(self._context, self._context.role_of(peer_of(context)), request.kind, request.arguments)
        job, existed = await self._context.jobs.start(
            request.kind,
            dict(request.arguments),
            agreed=request.plan_hash,
            force=request.force,
            asked_by=str(peer_of(context)),
            deadline=self._context.deadline(),
        )
        reply = pb.StartJobReply(job=job_name(job), existed=existed)
        if existed:
            started_by = (await self._context.jobs.get(job, deadline=self._context.deadline())).asked_by
            if started_by != str(peer_of(context)) and started_by.partition("/")[0] in OPERATORS:
                reply.other_operator = started_by
        return reply

    async def ListJobs(self, request: pb.ListJobsRequest, context: Context) -> pb.ListJobsReply:
        page = await self._context.jobs.page(
            over=request.over,
            kind=request.kind,
            before=parse_job_name(request.before) if request.before else NEWEST,
            limit=request.limit or LIST_DEFAULT,
            deadline=self._context.deadline(),
        )
        if request.kind and not page.jobs and request.kind not in (kinds := self._context.jobs.kinds):
            raise make_unknown_word_error("job kind", request.kind, kinds, f"use one of {', '.join(kinds)}")
        return pb.ListJobsReply(jobs=[job_info(self._context, row) for row in page.jobs], more=page.more)

    async def GetJob(self, request: pb.GetJobRequest, context: Context) -> pb.JobInfo:
        row = await self._context.jobs.get(parse_job_name(request.job), deadline=self._context.deadline())
        require_job_in_scope(self._context.meta.view, peer_of(context), row)
        return job_info(self._context, row)

    async def WatchJob(self, request: pb.WatchJobRequest, context: Context) -> AsyncIterator[pb.JobInfo]:
        peer, job, deadline = peer_of(context), parse_job_name(request.job), self._context.deadline(TRANSFER_SECONDS)
        async with aclosing(self._context.jobs.watch(job, deadline=deadline)) as rows:
            async for row in rows:
                _ = self._context.role_of(peer)  # raises if the operator was revoked while watching
                require_job_in_scope(self._context.meta.view, peer, row)
                yield job_info(self._context, row)

    async def SetJob(self, request: pb.SetJobRequest, context: Context) -> pb.JobInfo:
        """Pauses, resumes or cancels a job."""
        action = _ACTIONS.get(request.action)
        if action is None:
            raise InvalidArgument("job.action", "the action must be pause, resume or cancel")
        deadline = self._context.deadline()
        existing = await self._context.jobs.get(parse_job_name(request.job), deadline=deadline)
        role = self._context.role_of(peer_of(context))
        await require_may_change(self._context, role, existing)
        row = await self._context.jobs.ask(existing.job, action, deadline=deadline)
        return job_info(self._context, row)

    async def Explain(self, request: pb.ExplainRequest, context: Context) -> pb.ExplainReply:
        """Answers `dwctl why`: explains the state of a job, node, group, device, bucket, block or object."""
        explanation = await explain(self._context, request.id, partial(take_snapshot, self._context))
        return pb.ExplainReply(
            id=explanation.id,
            what=explanation.what,
            standing=explanation.standing,
            reasons=[pb.Reason(about=r.about, waits_for=r.waits_for, next=r.next) for r in explanation.reasons],
            events=map(event_message, explanation.events),
            silent_nodes=explanation.silent_nodes,
        )


def job_info(context: AdminContext, row: JobRow) -> pb.JobInfo:
    runner = context.meta.view.topology().node(row.runner) if row.runner else None
    runner_id = hex_id(row.runner) if row.runner else ""
    return pb.JobInfo(
        job=job_name(row.job),
        kind=row.kind,
        arguments={argument.name: argument.value for argument in row.arguments},
        state=row.state.name.lower(),
        step=row.step,
        steps=row.plan.steps,
        step_name="" if row.is_finished else row.step_name,
        done=row.done,
        total=row.total,
        unit=row.plan.unit,
        blocker=row.blocker or _explain_pause(context, row),
        result=row.result,
        error_code=row.error_code,
        error=row.error,
        runner=runner_id,
        runner_name=runner.name if runner is not None else runner_id,
        epoch=row.epoch,
        attempts=row.attempts,
        asked_by=row.asked_by,
        created_unix_ms=stamp_ms(row.created),
        updated_unix_ms=stamp_ms(row.updated),
        lines=row.plan.lines,
        estimates=row.plan.estimates,
        eta_seconds=_read_time_left(row) if row.state is JobState.RUNNING else None,
        warnings=row.plan.warnings,
        plan_hash=row.plan_hash,
        over=row.is_finished,
        now_unix_ms=context.clock.unix_ms(),
    )


def _explain_pause(context: AdminContext, row: JobRow) -> str:
    """Returns why a mirror has paused itself. Pausing clears the reason in the job's row."""
    is_paused_mirror = row.kind == MirrorKind.name and row.state is JobState.PAUSED
    return read_mirror(context.meta.view, row).describe_pause() if is_paused_mirror else ""


def _read_time_left(row: JobRow) -> float | None:
    return Walk.decode(row.cursor).seconds_left if row.kind == ProfileKind.name else read_seconds_left(row.cursor)
