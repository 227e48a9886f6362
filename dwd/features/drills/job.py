"""Implements the job `drill.run`, which supervises a scenario, reverts its faults and stores the report.

A drill is never resumed. If its node fails, the drill's timer and temporary cluster are lost. The node that takes over
the job then ends the drill with the result "stopped". A draft report, saved as the drill runs, shows how far it got.
The draft is final once it has an end time.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

import structlog

from dwd.base.errors import Busy, DwError, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.base.json_form import from_json, to_json
from dwd.base.slo.objectives import Indicator
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Depth, Outcome, VerifyResult, verification_records
from dwd.features.backup.context import DrContext
from dwd.features.drills.archive import Archive
from dwd.features.drills.canaries import Canaries
from dwd.features.drills.cleanup import list_unfinished_drills
from dwd.features.drills.core.report import (
    Figure,
    Report,
    Result,
    format_recovery_time,
    one_line,
    with_early_end,
    with_revert_result,
    with_verdict,
)
from dwd.features.drills.core.spec import KIND, DrillSpec, parse_spec, scenario_info
from dwd.features.drills.drill_run import DrillRun, Scenario
from dwd.features.drills.injections import advance_fault_revert, injections
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.features.drills.scratch.directory import ScratchDirectory, require_space, scratch_dir
from dwd.features.slo.drills import LatencyCheck, burning, count_drill
from dwd.meta.core.control.job_rows import arguments_of
from dwd.meta.core.control.lookup import node_name
from dwd.meta.jobs.kinds import JobPlan, LeaseLost, RunningJob
from dwd.objects.s3client.server import Server
from dwd.runtime.clock import SystemRng
from dwd.runtime.concurrency import first_error
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

BEAT_SECONDS = 0.2
LOOK_SECONDS = 2.0
BAD_LOOKS_MAX = 3
"""How many health checks in a row must fail to stop a drill. One slow reply should not be enough."""
UNDO_SECONDS = 120.0
_OUTCOMES = {Result.PASSED: Outcome.SUCCESSFUL, Result.FAILED: Outcome.FAILED, Result.TIMED_OUT: Outcome.TIMED_OUT}

_ENDED = metrics.counter(
    "dwd.drills.ended",
    "Drills finished on this node, by scenario and result",
    "{drill}",
    labels=("scenario", "result"),
    needed_by=Audience.AUDITORS,
)
_log = structlog.get_logger("dwd.dr")


@frozen
class _Details:
    repo: str
    forced: bool


class DrillKind:
    """Plans and runs drills as a `JobKind`.

    The callback `troubles` returns the reasons why the cluster is unhealthy.
    """

    name = KIND

    def __init__(
        self,
        dr: DrContext,
        scenario_of: Callable[[DrillSpec], Scenario],
        troubles: Callable[[], Awaitable[Sequence[str]]],
    ) -> None:
        self._dr, self._scenario_of, self._troubles = dr, scenario_of, troubles
        self._archive, self._canaries = Archive(dr), Canaries(dr)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        spec = parse_spec(arguments)
        forced = force and not spec.live
        for row in await list_unfinished_drills(self._dr):
            if row.arguments != arguments_of(arguments):
                raise Busy(
                    "drill.under_way",
                    f"drill {job_name(row.job)} is already running",
                    hint="wait for it to finish, or stop it",
                )
        async for record in injections(self._dr).each():
            raise Busy(
                "drill.under_way",
                f"drill {record.name} has not been reverted yet: {record.value.what}",
                hint="see `dwctl drill list`",
            )
        if not forced and (trouble := await self._find_persistent_problem()):
            hint = "run `dwctl why cluster` and fix the problem first" + ("" if spec.live else ", or pass --force")
            raise SafetyRefused("drill.degraded", f"cannot run a drill on a degraded cluster: {trouble}", hint=hint)
        outline = await self._scenario_of(spec).outline(spec)
        require_space(self._dr.scratch, outline.scratch_bytes, advice=_advise_on_space(spec))
        alarms = "" if forced else "if this cluster degrades or its canaries fail, "
        return JobPlan(
            steps=(f"rehearse {spec.scenario}",),
            lines=(
                *outline.scope,
                (
                    f"objectives: RTO {format_recovery_time(spec.rto_seconds)}, "
                    f"RPO {format_recovery_time(spec.rpo_seconds)}"
                ),
                (
                    f"the drill stops {alarms}if the disk of the node that runs it fills up, or after "
                    f"{format_recovery_time(spec.timeout_seconds)}"
                ),
            ),
            warnings=("forced: the health of this cluster is not monitored during the drill",) if forced else (),
            details=to_json(_Details(repo=outline.repo, forced=forced)),
        )

    async def run(self, job: RunningJob) -> None:
        if await self._archive.find_draft(job.id) is None:
            while older := [row for row in await list_unfinished_drills(self._dr) if row.job < job.id]:
                await job.report(blocker=f"drill {job_name(older[0].job)}")
                await job.wait(LOOK_SECONDS)
            if repo := from_json(_Details, job.plan.details).repo:
                await repo_lock.acquire_shared(self._dr, repo, job)
            drill = await self._load_run(job)
            await drill.note(f"the drill started on node {drill.report.runner}")
            report = await self._run_and_evaluate(drill)
            await self._archive.save_draft(job, replace(report, ended_unix_ms=self._dr.clock.unix_ms()))
        await self._revert_and_save_report(job, "the drill was paused, or the node that ran it was lost")

    async def verify(self, job: RunningJob) -> None:
        """Sets the job's result to the measured RTO and RPO. Raises DwError unless the drill passed."""
        report = await self._archive.get_report(job_name(job.id))
        if report.result is not Result.PASSED:
            message = f"{report.scenario} {report.verdict}: {report.failures[0]}"
            raise DwError(f"drill.{report.result.name.lower()}", message, hint=f"see `dwctl drill report {report.job}`")
        job.conclude(
            f"{report.scenario} {report.verdict}: " + ", ".join(f"{name} {figure}" for name, figure in report.figures())
        )

    async def cancelled(self, job: RunningJob) -> None:
        """Cleans up after the job was canceled: reverts the injected faults and stores the report."""
        await self._revert_and_save_report(job, "an operator stopped the drill")

    async def _load_run(self, job: RunningJob) -> DrillRun:
        dr, topology = self._dr, self._dr.meta.view.topology()
        spec = replace(parse_spec(job.arguments), repo=from_json(_Details, job.plan.details).repo)
        report = await self._archive.find_draft(job.id) or Report(
            job=job_name(job.id),
            scenario=spec.scenario,
            live=spec.live,
            repo=spec.repo,
            cluster=one_line(f"{topology.cluster.name if topology.cluster else ''} ({dr.cluster})"),
            asked_by=one_line((await dr.jobs.get(job.id, deadline=dr.deadline())).asked_by),
            runner=one_line(node_name(topology, dr.node)),
            scope=tuple(map(one_line, (*job.plan.lines, *job.plan.warnings))),
            began_unix_ms=dr.clock.unix_ms(),
            rto=Figure(objective_seconds=spec.rto_seconds),
            rpo=Figure(objective_seconds=spec.rpo_seconds),
        )
        return DrillRun(dr, job, spec, report)

    async def _run_and_evaluate(self, drill: DrillRun) -> Report:
        """Runs the scenario and returns the report with its result. Raises only LeaseLost."""
        limit = asyncio.timeout(drill.spec.timeout_seconds)
        try:
            async with limit:
                await self._run_monitored(drill)
        except LeaseLost:
            raise
        except SafetyRefused as error:
            return with_early_end(drill.report, Result.STOPPED, error.message)
        except DwError as error:
            return with_early_end(drill.report, Result.FAILED, error.message)
        except Exception as error:  # noqa: BLE001 - whatever goes wrong, there is a report and the undoing
            if limit.expired():
                return with_early_end(
                    drill.report,
                    Result.TIMED_OUT,
                    f"the drill took longer than {format_recovery_time(drill.spec.timeout_seconds)}",
                )
            _log.exception("drill failed with an unexpected error", job=drill.report.job)
            return with_early_end(drill.report, Result.FAILED, f"{type(error).__name__}: {error}")
        return with_verdict(drill.report)

    async def _run_monitored(self, drill: DrillRun) -> None:
        """Runs the scenario while monitoring the cluster's health and the disk space.

        It first repeats the planning checks, because the cluster may have changed since the job was planned.
        """
        dr, scenario = self._dr, self._scenario_of(drill.spec)
        needed = (await scenario.outline(drill.spec)).scratch_bytes
        require_space(dr.scratch, needed, advice=_advise_on_space(drill.spec))
        if drill.spec.live:
            await self._require_health()
        async with scratch_dir(dr.scratch) as place, Server(clock=dr.clock, rng=SystemRng()) as server:
            try:
                async with asyncio.TaskGroup() as tasks:
                    guards = [
                        tasks.create_task(monitor)
                        for monitor in (_send_heartbeats(drill.job, place), self._monitor_space_and_health(drill.job))
                    ]
                    await scenario.play(drill, ScratchCluster(place, server))
                    for guard in guards:
                        guard.cancel()
            except ExceptionGroup as group:
                raise first_error(group) from group

    async def _monitor_space_and_health(self, job: RunningJob) -> None:
        forced = from_json(_Details, job.plan.details).forced
        latency = LatencyCheck(self._dr.meta, self._dr.clock, self._dr.clock.unix_ms())
        while True:
            await asyncio.sleep(LOOK_SECONDS)
            require_space(self._dr.scratch, 0)
            if not forced:
                await self._require_health(latency)

    async def _require_health(self, latency: LatencyCheck | None = None) -> None:
        if trouble := await self._find_persistent_problem(latency):
            raise SafetyRefused("drill.degraded", f"this cluster became degraded: {trouble}")

    async def _find_persistent_problem(self, latency: LatencyCheck | None = None) -> str:
        problems: list[str] = []
        for attempt in range(BAD_LOOKS_MAX):
            await asyncio.sleep(LOOK_SECONDS if attempt else 0)
            try:
                problems = [*await self._troubles(), *await burning(self._dr.meta, self._dr.clock)]
                if latency is not None and (slow := await latency.describe_slowdown()):
                    problems.append(slow)
                if (await self._canaries.read_latest_page()).is_overdue(self._dr.clock.unix_ms()):
                    problems.append("canary writes are failing")
            except DwError as error:
                problems = [error.message]
            if not problems:
                break
        return one_line("; ".join(problems))

    async def _revert_and_save_report(self, job: RunningJob, otherwise: str) -> None:
        """Reverts the faults and stores the report. `otherwise` is the reason to give if the drill was interrupted."""
        dr, report = self._dr, (await self._load_run(job)).report
        if await self._archive.find(report.scenario, job.id) is not None:
            return
        if not report.ended_unix_ms:
            report = with_early_end(report, Result.STOPPED, otherwise)
        if report.live:
            report = with_revert_result(report, done=await self._revert_faults(job))
        report = replace(report, ended_unix_ms=dr.clock.unix_ms())
        if report.scenario == "full-restore" and report.result in _OUTCOMES:
            await self._record_verification(job, report)
        if report.result is not Result.STOPPED:
            figures = {Indicator.DRILL_RTO: report.longer_rto(), Indicator.DRILL_RPO: report.rpo}
            await count_drill(dr.meta, dr.clock, job=report.job, scenario=report.scenario, figures=figures)
        await self._archive.save_report(job, report)
        _ENDED.add(scenario=report.scenario, result=report.result.name.lower())
        log = _log.info if report.result is Result.PASSED else _log.warning
        log("drill finished", job=report.job, scenario=report.scenario, result=report.result.value)

    async def _record_verification(self, job: RunningJob, report: Report) -> None:
        """Stores the drill's result for its repository. A sample that passes does not hide a failed full restore."""
        records, result = verification_records(self._dr, report.repo), _build_verify_result(job, report)
        old = await records.find(Depth.RESTORE)
        has_failed = old is not None and not old.value.sample and old.value.outcome is not Outcome.SUCCESSFUL
        if not (has_failed and result.sample and result.outcome is Outcome.SUCCESSFUL):
            await records.put(Depth.RESTORE, result, fence=job.fence)

    async def _revert_faults(self, job: RunningJob) -> bool:
        deadline = self._dr.deadline(UNDO_SECONDS)
        while self._dr.clock.monotonic() < deadline:
            with suppress(DwError):  # a lasting failure appears in the report and in the janitor's error
                if await advance_fault_revert(self._dr, job.id):
                    return True
            await job.report(blocker="the injected faults to be reverted")
            await job.wait(BEAT_SECONDS)
        return False


def _advise_on_space(spec: DrillSpec) -> str:
    if spec.sample:
        return "pass a smaller --sample"
    can_sample = "sample" in scenario_info(spec.scenario).takes
    return "to restore only a part of the backup, pass --sample 50GiB or --sample 1%" if can_sample else ""


async def _send_heartbeats(job: RunningJob, place: ScratchDirectory) -> None:
    while True:
        place.send_heartbeat()
        await job.wait(BEAT_SECONDS)


def _build_verify_result(job: RunningJob, report: Report) -> VerifyResult:
    """Converts the report of a restore drill to a backup verification result.

    The backup counts as verified if the drill's checks passed and it measured an RTO, which happens only after a
    verified restore. The drill's objectives are ignored, because missing one does not mean that the backup is damaged.
    """
    proven = report.rto.seconds is not None and all(check.holds for check in report.proof)
    summary = f"restored into a scratch cluster in {format_recovery_time(report.rto.seconds)}"
    findings = report.failures
    if sample := report.sample:
        summary = f"restored only {sample}; projected for the whole backup: {format_recovery_time(report.rto.seconds)}"
        findings = tuple(f"in {sample}: {failure}" for failure in findings)
    return VerifyResult(
        outcome=Outcome.SUCCESSFUL if proven else _OUTCOMES[report.result],
        job=job.id,
        started_unix_ms=report.began_unix_ms,
        ended_unix_ms=report.ended_unix_ms,
        summary=summary if proven else "the restore was not verified",
        findings=() if proven else findings,
        sample=str(sample or ""),
    )
