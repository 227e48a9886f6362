"""Implements the job "upgrade.regions", which upgrades the regions of a federation one at a time.

For each region, it moves the traffic away, upgrades the region, and moves the traffic back. The job stores the desired
state of each region, and resends it to the region on every poll. Any node can therefore take over the job at any point.
Invariant: the job lowers the traffic weight of only one region at a time. It restores that weight whether it succeeds,
fails or is canceled.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import assert_never

from dwd.base.errors import Conflict, DeadlineExceeded, DwError, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.base.json_form import from_json, to_json
from dwd.base.regions import Region
from dwd.base.units import format_duration, join_first_few
from dwd.features.upgrade.core.values import Phase
from dwd.features.upgrade.regions.agent import RegionAgent
from dwd.features.upgrade.regions.core.claims import SUPERSEDED, has_clients, list_takeover_regions
from dwd.features.upgrade.regions.core.spec import RolloutSpec, parse_rollout_spec
from dwd.features.upgrade.regions.core.traffic_ramp import advance_ramp
from dwd.features.upgrade.regions.core.values import (
    FULL,
    RAMP_WEIGHTS,
    REGIONS,
    UPGRADED,
    RegionalRollout,
    RegionProgress,
    RegionStage,
    RegionStep,
    Warrant,
)
from dwd.features.upgrade.regions.messages import (
    AskClaimant,
    Claimant,
    DismissRegion,
    PlanRegion,
    RollRegion,
    SteerRegion,
)
from dwd.features.upgrade.regions.store import RolloutStore
from dwd.features.upgrade.roll import NOTHING_TO_DO
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.job_spec import describe_unreplicated, require_force
from dwd.regions.failover.planned import CLOSE_BEHIND_MS
from dwd.regions.membership.ports import UNKNOWN_METHOD, Ask

LOOK_SECONDS = 2.0
LEAVE_SECONDS_MAX = 60
"""The longest wait for clients to leave a region, which is long enough for DNS changes.

If the job's `hold` argument is shorter, the job waits only that long.
"""
CLAIM = "claim the regions"
TOO_OLD = "upgrade.region_too_old"


class RegionsKind:
    """The `JobKind` that plans and runs a multi-region upgrade. Any region can run the job."""

    name = REGIONS

    def __init__(self, agent: RegionAgent, rollouts: RolloutStore, failover: FailoverContext) -> None:
        self._agent, self._rollouts, self._failover = agent, rollouts, failover

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        spec = parse_rollout_spec(arguments)
        for row in self._failover.meta.view.live_jobs():
            if row.kind == REGIONS:
                message = f"{row.asked_by} has already started a multi-region upgrade ({job_name(row.job)})"
                raise Conflict("upgrade.under_way", message, hint="see `dwctl upgrade regions status`")
        return await plan_rollout(spec, self._agent, self._failover, force=force)

    async def run(self, job: RunningJob) -> None:
        """Claims all regions in step 0, then upgrades one region per step. A permanent error ends all claims."""
        rollout = self._create_run(job)
        if job.cursor:
            code, message, hint = json.loads(job.cursor)
            await rollout.end(message)
            raise DwError(code, message, hint=hint)
        try:
            await (rollout.upgrade_region(rollout.regions[job.step - 1]) if job.step else rollout.claim_regions())
        except DwError as error:
            if not error.retryable and error.code != FENCED:
                # Saved first, because a repeated step would find only that the claims have ended.
                failure = error.code, error.message[:1_000], error.hint[:300]  # these always fit into a cursor
                await job.report(cursor=json.dumps(failure).encode(), flush=True)
                await rollout.end(error.message)
            raise

    async def verify(self, job: RunningJob) -> None:
        """Releases the claimed regions, and sets the job's result."""
        rollout = self._create_run(job)
        await rollout.end("")
        upgraded = ", ".join(rollout.regions)
        job.conclude(f"upgraded to {rollout.target}: {upgraded}; each region is finalized separately")

    async def cancelled(self, job: RunningJob) -> None:
        """Cleans up after the job was canceled: releases the claimed regions, which restores their traffic."""
        await self._create_run(job).end("the job was cancelled")

    def _create_run(self, job: RunningJob) -> _RolloutRun:
        return _RolloutRun(job, self._agent, self._rollouts, self._failover)


class _RolloutRun:
    """Carries out a multi-region upgrade on the node that holds the job's lease."""

    def __init__(self, job: RunningJob, agent: RegionAgent, rollouts: RolloutStore, failover: FailoverContext) -> None:
        self._job, self._agent, self._rollouts, self._failover = job, agent, rollouts, failover
        self._spec: RolloutSpec = parse_rollout_spec(job.arguments)
        self._planned = replace(from_json(RegionalRollout, job.plan.details), job=job.id)
        self.target, self.regions = self._spec.target, [leg.region for leg in self._planned.legs]
        self._warrant = Warrant(target=self.target, job=job.id, epoch=job.fence.epoch)

    async def claim_regions(self) -> None:
        """Claims all regions, which gives this job exclusive control of their upgrades.

        This is done before any region is upgraded. Another job then cannot move traffic away from a second region at
        the same time.
        """
        await self._rollouts.open(self._job, self._planned)
        for name in self.regions:
            await self._send_request(name, SteerRegion(warrant=self._warrant))

    async def upgrade_region(self, name: str) -> None:
        """Takes the region through every stage of its upgrade. Raises Conflict if it was rolled back."""
        step = await self._read_step(name)
        while step.stage is not RegionStage.DONE:
            progress = await self._send_request(name, SteerRegion(warrant=self._warrant, percent=step.percent))
            if progress.phase == Phase.ROLLED_BACK:
                message = f"region {name} was rolled back: {progress.reason}"
                raise Conflict("upgrade.rolled_back", message, hint=f"see `dwctl upgrade status` in {name}")
            blocker = await self._advance_step(step, progress)
            await self._job.report(blocker=blocker)
            if blocker:
                await self._job.wait(LOOK_SECONDS)
            step = await self._read_step(name)

    async def end(self, reason: str) -> None:
        """Releases all claimed regions, and marks those in progress as failed with `reason`.

        Errors from releasing a region are normally ignored. A retryable error is raised if the region's traffic may
        still be reduced, so that the job tries again to end that claim.
        """
        rollout = await self._rollouts.find_by_job(self._job.id)
        for leg in rollout.legs if rollout else ():
            begun = leg.stage not in {RegionStage.WAITING, RegionStage.DONE, RegionStage.FAILED}
            try:
                await self._send_request(leg.region, DismissRegion(warrant=self._warrant))
            except DwError as error:
                if error.retryable and begun and not leg.in_place:
                    raise
            if begun:
                await self._save_stage(leg, stage=RegionStage.FAILED, reason=reason)

    async def _advance_step(self, leg: RegionStep, progress: RegionProgress) -> str:
        """Advances the region's step if possible, or else returns what it is waiting for."""
        match leg.stage:
            case RegionStage.WAITING:
                return await self._begin(leg, progress)
            case RegionStage.LEAVING:
                if progress.held_ms < 1000 * min(self._spec.hold_seconds, LEAVE_SECONDS_MAX):
                    return f"the clients of {leg.region} are moving to other regions"
                return await self._save_stage(leg, stage=RegionStage.UPGRADING, percent=0)
            case RegionStage.UPGRADING:
                return await self._start_or_poll_upgrade(leg, progress)
            case RegionStage.RETURNING:
                return await self._ramp_up(leg, progress)
            case RegionStage.DONE | RegionStage.FAILED:
                raise Conflict("upgrade.region_failed", leg.reason, hint="start the multi-region upgrade again")
            case _:
                assert_never(leg.stage)

    async def _begin(self, leg: RegionStep, progress: RegionProgress) -> str:
        """Starts a region's upgrade, or returns what blocks it.

        It repeats the pre-flight checks before moving any client, because the plan may be days old. The checks load
        every node for minutes, so they are postponed while no other region can take the clients.
        """
        if not leg.in_place and progress.phase not in UPGRADED and (why := await self._find_drain_blocker(leg.region)):
            return why
        if (await self._send_with_retryable_refusal(leg.region, PlanRegion(arguments=self._spec.roll))).upgraded:
            return await self._save_stage(leg, stage=RegionStage.DONE)
        if leg.in_place:
            return await self._save_stage(leg, stage=RegionStage.UPGRADING)
        return await self._find_drain_blocker(leg.region) or await self._save_stage(
            leg, stage=RegionStage.LEAVING, percent=0
        )

    async def _find_drain_blocker(self, name: str) -> str:
        region, others = await self._find_takeover_regions(name)
        if not others:
            return f"no other region can serve the clients of {name}; see `dwctl region health`"
        if all([await self._is_claimed_by_another(other) for other in others]):
            return f"another upgrade has claimed all regions that could serve the clients of {name}"
        return await self._describe_lag(region, others)

    async def _start_or_poll_upgrade(self, leg: RegionStep, progress: RegionProgress) -> str:
        if not progress.phase and not progress.rolls:
            await self._send_with_retryable_refusal(
                leg.region, RollRegion(warrant=self._warrant, arguments=self._spec.roll)
            )
        if progress.phase not in UPGRADED:
            return _describe_progress(leg.region, progress)
        return await self._save_stage(
            leg, stage=RegionStage.DONE if leg.in_place else RegionStage.RETURNING, percent=leg.percent
        )

    async def _ramp_up(self, leg: RegionStep, progress: RegionProgress) -> str:
        if progress.phase not in UPGRADED:
            return await self._save_stage(leg, stage=RegionStage.UPGRADING, percent=0)
        hold_ms, gates = 1000 * self._spec.hold_seconds, self._spec.gates
        lag = ""
        if advance_ramp(leg, progress, hold_ms=hold_ms, gates=gates, in_step=True).percent > leg.percent:
            region, others = await self._find_takeover_regions(leg.region)
            for other in others:
                lag = lag or await self._describe_lag(other, [region])

        def ramp_up(now: RegionStep) -> RegionStep:
            """Raises the region's traffic weight if that is due.

            An approval that arrives concurrently takes effect on the next poll, which first checks the replication lag.
            """
            return advance_ramp(now, progress, hold_ms=hold_ms, gates=gates, in_step=not lag and now == leg)

        if await self._rollouts.change_step(self._job, leg.region, ramp_up) != leg:
            return ""
        if leg.awaits:
            command = f"dwctl upgrade regions approve {leg.region} {leg.awaits}"
            return f"an approval: `{command}`{leg.reason and '; '}{leg.reason}"
        return lag or f"{leg.region} is held at {leg.percent} % for {format_duration(hold_ms / 1000)}"

    async def _is_claimed_by_another(self, region: Region) -> bool:
        """Returns whether another job has claimed the region.

        Each job claims before it checks, so of two concurrent jobs at least one sees the other.
        """
        try:
            claimant = await self._send_request(region.name, AskClaimant())
        except SafetyRefused as error:
            if error.code != TOO_OLD:
                raise
            return False
        own = (await self._failover.paxos.read_federation(deadline=self._failover.soon())).own
        return claimant not in {Claimant(), Claimant(region=own.name, job=self._job.id)}

    async def _describe_lag(self, source: Region, targets: Sequence[Region]) -> str:
        """Describes the writes that clients would miss after moving, or returns an empty string if the lag is small."""
        charter = await self._failover.read_config()
        status = await self._failover.gate.fetch_status(
            charter, source, *targets, without_parked=True, without_accounts=True
        )
        return (
            f"{source.name} still has to replicate {describe_unreplicated(status)}"
            if status.arrears.age_ms > CLOSE_BEHIND_MS
            else ""
        )

    async def _find_takeover_regions(self, name: str) -> tuple[Region, list[Region]]:
        matrix = await self._failover.read_health_matrix()
        region = matrix.federation.charter.region_by_name(name)
        return region, list_takeover_regions(matrix, region)

    async def _send_with_retryable_refusal[A](self, name: str, request: Ask[A]) -> A:
        """Sends a request to a region, and turns a failed pre-flight check into a retryable error.

        The job then keeps trying instead of failing, so an operator can fix the cause or cancel the job.
        """
        try:
            return await self._send_request(name, request)
        except SafetyRefused as error:
            raise Unavailable(error.code, error.message, hint=error.hint) from error

    async def _send_request[A](self, name: str, request: Ask[A]) -> A:
        region = (await self._failover.read_config()).region_by_name(name)
        try:
            with label_region_errors(region):
                return await self._agent.ask(region, request)
        except Conflict as error:
            if error.code == SUPERSEDED:
                await self._job.report(flush=True)  # raises if this runner is the stale one, and not its job
            raise

    async def _read_step(self, name: str) -> RegionStep:
        return (await self._rollouts.find_by_job(self._job.id) or self._planned).get_step(name)

    async def _save_stage(self, leg: RegionStep, *, stage: RegionStage, percent: int = FULL, reason: str = "") -> str:
        """Stores the region's new stage.

        Returns an empty string, which tells the caller that there is nothing to wait for.
        """
        entered = RegionStep(region=leg.region, in_place=leg.in_place, stage=stage, percent=percent, reason=reason)
        approvals = () if stage is RegionStage.UPGRADING else leg.approvals
        await self._rollouts.change_step(self._job, leg.region, lambda _: replace(entered, approvals=approvals))
        return ""


def _describe_progress(name: str, progress: RegionProgress) -> str:
    if progress.phase == Phase.STOPPED:
        return f"the upgrade of {name} has stopped ({progress.reason}); resume it or roll it back in that region"
    return f"the upgrade of {name}: {progress.phase or 'starting'}"


@frozen
class _PlannedRegion:
    leg: RegionStep | None
    """The region's planned step, or None if the region already runs the release."""
    line: str
    warnings: Sequence[str] = ()


async def plan_rollout(spec: RolloutSpec, agent: RegionAgent, failover: FailoverContext, *, force: bool) -> JobPlan:
    """Returns the plan. Raises NotFound, SafetyRefused, and whatever any region's pre-flight raises."""
    matrix = await failover.read_health_matrix()
    regions = [
        await _plan_region(region, spec, agent, failover, matrix, force=force)
        for region in spec.order_regions(matrix.federation)
    ]
    legs = tuple(planned.leg for planned in regions if planned.leg is not None)
    if not legs:
        message = f"these regions already run {spec.target}"
        raise SafetyRefused(NOTHING_TO_DO, message, hint="see `dwctl upgrade status` in each region")
    lines = [planned.line for planned in regions]
    if not all(leg.in_place for leg in legs):
        ladder, gates = "-".join(map(str, RAMP_WEIGHTS)), ", ".join(map(str, spec.gates))
        lines.append(
            f"traffic returns in steps of {ladder} %; each step is checked against the SLOs for "
            f"{format_duration(spec.hold_seconds)}"
        )
        lines.append(f"these weights require approval: {gates} %" if gates else "no weight requires approval")
    return JobPlan(
        steps=(CLAIM, *(f"region {leg.region}" for leg in legs)),
        lines=tuple(lines),
        warnings=tuple(warning for planned in regions for warning in planned.warnings),
        details=to_json(RegionalRollout(job=0, target=spec.target, legs=legs)),
    )


@contextmanager
def label_region_errors(region: Region) -> Iterator[None]:
    """Adds the region's name to errors raised in the block."""
    try:
        yield
    except DwError as error:
        if error.code == UNKNOWN_METHOD:
            raise SafetyRefused(
                TOO_OLD,
                f"no node at the endpoints of region {region.name} supports managed upgrades",
                hint="switch one of them manually with `dwd slot activate RELEASE`",
            ) from error
        if region.name not in error.message.split():
            error.message = f"in region {region.name}: {error.message}"
        raise


async def _plan_region(
    region: Region, spec: RolloutSpec, agent: RegionAgent, failover: FailoverContext, matrix: Matrix, *, force: bool
) -> _PlannedRegion:
    name = region.name
    try:
        with label_region_errors(region):
            plan = await agent.ask(region, PlanRegion(arguments=spec.roll))
    except (Unavailable, DeadlineExceeded) as error:
        hint = "restore access to the region, or select the others with --region and upgrade it later"
        raise SafetyRefused("upgrade.region_unreachable", error.message, hint=hint) from error
    if plan.upgraded:
        return _PlannedRegion(leg=None, line=f"{name} already runs {spec.target}")
    warnings = [f"{name}: {warning}" for warning in plan.warnings]
    if has_clients(region):
        others = list_takeover_regions(matrix, region)
        if not (danger := await _find_drain_blocker(region, others, failover, matrix)):
            line = f"{name} redirects its clients to the other regions and is upgraded to {spec.target}"
            return _PlannedRegion(leg=RegionStep(region=name), line=line, warnings=warnings)
        danger += f", so {name} keeps serving its clients during the upgrade"
        warnings.append(require_force("upgrade.no_stand_in", danger, "see `dwctl region health`", force=force))
    line = f"{name} is upgraded to {spec.target} without changing its weight"
    return _PlannedRegion(leg=RegionStep(region=name, in_place=True), line=line, warnings=warnings)


async def _find_drain_blocker(
    region: Region, others: Sequence[Region], failover: FailoverContext, matrix: Matrix
) -> str:
    if not others:
        return "no other region can serve its clients"
    status = await failover.gate.fetch_status(matrix.federation.charter, region, *others, without_accounts=True)
    return f"no other region stores the buckets {join_first_few(status.stranded)}" if status.stranded else ""
