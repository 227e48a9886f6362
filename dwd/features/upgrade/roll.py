"""Implements the job "upgrade.roll", which moves every node to a new release while keeping a rollback possible.

The job has four steps:
1. It records a new upgrade under the next number, or takes over the upgrade that it resumes.
2. It switches one node, the canary, to the new release.
3. It monitors the canary for a while (the soak test). If the canary fails, it is rolled back and the job fails.
   `dwd.features.upgrade.core.canary` defines what counts as failure.
4. It switches the other nodes in waves, which are groups of nodes that restart together. If a node fails, the argument
   `on_failure` decides whether the upgrade stops or rolls back.

`dwd.features.upgrade.core.arguments` defines the job's arguments. To resume an upgrade, pass only `resume`, set to
the upgrade's number.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from itertools import islice

from dwd.base.errors import Conflict, DwError
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.releases import Release, Series
from dwd.base.units import counted, format_duration, join_first_few
from dwd.features.metrics.local import STEP
from dwd.features.slo.core.burns import describe_breach
from dwd.features.upgrade import abort, node_upgrader
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.arguments import bad_arguments_error, parse_spec
from dwd.features.upgrade.core.canary import (
    SoakCursor,
    describe_child_failure,
    describe_memory_leak,
    describe_regression,
    has_restarted,
    summarize_soak,
)
from dwd.features.upgrade.core.preflight import Check, require_no_blockers
from dwd.features.upgrade.core.snapshot import ClusterSnapshot, NodeSnapshot
from dwd.features.upgrade.core.values import (
    FINALIZE,
    ROLL,
    Method,
    OnFailure,
    Phase,
    PreflightResult,
    Upgrade,
    UpgradeSpec,
)
from dwd.features.upgrade.core.waves import choose_canary, forecast_waves
from dwd.features.upgrade.node_upgrader import poll_seconds
from dwd.features.upgrade.rollout import Rollout, RolloutFailure
from dwd.features.upgrade.store import require_closed
from dwd.meta.core.control.lookup import resolve_node
from dwd.meta.core.control.slo_counters.commands import MINUTE
from dwd.meta.jobs.kinds import JobPlan, RunningJob

OPEN, CANARY, SOAK, WAVES = STEPS = ("open the upgrade", "switch the canary", "soak", "roll")
RESUME = "resume"
NOTHING_TO_DO = "upgrade.nothing"
WAVES_SHOWN = 12
LOOK_SECONDS = 2.0
SILENCE_SECONDS = 30.0
RECENT_SECONDS = 60
"""The length of the recent window in which the canary's requests are also evaluated separately.

An average over the whole soak test would hide a fault that appears late.
"""


class RollKind:
    """The `JobKind` that plans and runs a rolling upgrade.

    `findings` runs the pre-flight checks. `series` returns the release series, such as 1.2, whose data formats the
    cluster currently uses.
    """

    name = ROLL

    def __init__(
        self,
        context: UpgradeContext,
        *,
        findings: Callable[[UpgradeSpec], Awaitable[tuple[PreflightResult, ...]]],
        series: Callable[[], Series],
    ) -> None:
        self._context, self._store, self._findings, self._series = context, context.store, findings, series

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        """Runs the pre-flight checks and plans a new upgrade, or plans to resume the latest one."""
        if force:
            raise bad_arguments_error("an upgrade cannot be forced", "skip individual checks with `--waive`")
        if RESUME in arguments:
            return await self._plan_resume(arguments)
        spec = parse_spec(arguments, method=self._context.method)
        sequence = self._context.get_required_order(spec.method, back=False)
        wanted = spec.canary and resolve_node(self._context.meta.view.topology(), spec.canary).name
        require_closed(await self._store.newest())
        findings, snapshot = await self._findings(spec), await self._context.cluster.snapshot()
        self._require_something_to_upgrade(spec, snapshot)
        warnings = require_no_blockers(findings, spec.waived)
        upgrade = Upgrade(
            number=0,
            order=spec,
            source=await self._find_source_release(spec, snapshot),
            phase=Phase.CANARY,
            canary=choose_canary(snapshot, spec.target, wanted=wanted, sequence=sequence),
        )
        return self._build_plan(upgrade, snapshot, warnings)

    async def run(self, job: RunningJob) -> None:
        """Runs the job's current step. If the step fails, stops the upgrade or rolls it back."""
        if job.step_name == OPEN:
            await self._open_upgrade(job)
            return
        async with abort.stop_on_error(self._context, job):
            upgrade = await abort.load_owned_upgrade(self._context, job)
            if not upgrade.going_back:
                if (failure := await self._run_step(job, upgrade)) is None:
                    return
                if not failure.ours or (upgrade.soaked and upgrade.order.on_failure is OnFailure.STOP):
                    raise await abort.stop(self._context, job, upgrade, failure.reason)
                turned = replace(upgrade, phase=Phase.ROLLING_BACK, going_back=True, reason=failure.reason)
                upgrade = await abort.save_upgrade(self._context, job, turned)
            raise _make_rolled_back_error(await abort.roll_back(self._context, job, upgrade))

    async def verify(self, job: RunningJob) -> None:
        """Sets the job's final message.

        It checks nothing, because the last step has verified every node. A second check could race with a finalize job
        that has already started.
        """
        upgrade = await self._store.require_newest()
        then = "" if upgrade.is_patch else "; rollback stays possible until `dwctl upgrade finalize`"
        job.conclude(f"every node runs {upgrade.order.target}; {upgrade.soaked}{then}")

    async def cancelled(self, job: RunningJob) -> None:
        """Cleans up the upgrade after its job was canceled."""
        await abort.handle_cancellation(self._context, job)

    async def _run_step(self, job: RunningJob, upgrade: Upgrade) -> RolloutFailure | None:
        rollout = Rollout(self._context, job, upgrade)
        if job.step_name == WAVES:
            if upgrade.phase is Phase.ROLLING:
                if failure := await rollout.run():
                    return failure
                await node_upgrader.withdraw_restart_notices(self._context, job)
                await abort.save_upgrade(self._context, job, replace(upgrade, phase=Phase.UPGRADED))
            return None
        if upgrade.soaked:
            return None
        return await (
            rollout.run(only=upgrade.canary) if job.step_name == CANARY else self._soak_canary(job, upgrade, rollout)
        )

    async def _soak_canary(self, job: RunningJob, upgrade: Upgrade, rollout: Rollout) -> RolloutFailure | None:
        # An earlier runner may have found the canary at fault, and died before it turned back.
        if failure := await rollout.read_failure():
            return failure
        verdict = await Soak(self._context, job, upgrade).run()
        if not verdict.passed:
            return await rollout.record_node_failure(upgrade.canary, verdict.text)
        await abort.save_upgrade(self._context, job, replace(upgrade, phase=Phase.ROLLING, soaked=verdict.text))
        return None

    async def _open_upgrade(self, job: RunningJob) -> None:
        planned, now = from_json(Upgrade, job.plan.details), self._context.clock.unix_ms() // 1000
        minute = now // MINUTE * MINUTE
        if not planned.number:
            self._require_not_finalized(planned)
            row = await self._context.live_job(job.id)
            # A waived error budget implies known errors, some of which may fall in the current minute.
            since = minute + MINUTE if Check.ERROR_BUDGET in planned.order.waived else minute
            await self._store.open(job, replace(planned, by=row.asked_by if row else "", judged_since=since))
            return

        def take_over(old: Upgrade) -> Upgrade:
            if old.job == job.id:
                return old
            abort.require_held_by(old, planned.job)
            # Skip the current minute: it may contain the fault that stopped the upgrade, which is now handled.
            phase = Phase.ROLLING if old.soaked else Phase.CANARY
            return replace(old, phase=phase, job=job.id, reason="", judged_since=minute + MINUTE)

        await self._store.change(planned.number, take_over, fence=job.fence)

    def _require_not_finalized(self, planned: Upgrade) -> None:
        """Raises Conflict if finalization has begun since this job was planned.

        Finalization enables the new data formats, so a node that fails to upgrade could no longer be rolled back.

        The upgrade record cannot serve as a lock between the two jobs, because a finalize job can start without one.
        Instead, each job looks for the other in its node's replica of the control Raft group. A replica applies job
        starts in log order, so the later job always finds the earlier one.
        """
        finalizing = any(row.kind == FINALIZE for row in self._context.meta.view.live_jobs())
        if finalizing or Release.parse(f"{self._series().name}.0") > Release.parse(planned.source):
            message = (
                "the cluster is being finalized"
                if finalizing
                else "the cluster was finalized after the plan was created"
            )
            raise Conflict("job.plan_changed", message, hint="see `dwctl upgrade status`")

    async def _plan_resume(self, arguments: Mapping[str, str]) -> JobPlan:
        upgrade = await self._store.require_newest()
        if dict(arguments) != {RESUME: str(upgrade.number)}:
            raise bad_arguments_error(
                "only the latest upgrade can be resumed, and only with its original options",
                "use `dwctl upgrade resume`",
            )
        snapshot = await self._context.cluster.snapshot()
        # A node may have joined with the old release, or have been taken back by its supervisor, since the last wave.
        left_behind = upgrade.phase is Phase.UPGRADED and any(
            n.release == upgrade.source for n in snapshot.nodes.values()
        )
        halted = left_behind or upgrade.phase in {Phase.STOPPED, *abort.WORKING}
        if not halted or upgrade.going_back or await self._context.live_job(upgrade.job):
            message = f"the upgrade to {upgrade.order.target} is not stopped, so it cannot be resumed"
            raise Conflict("upgrade.not_stopped", message, hint="see `dwctl upgrade status`")
        return self._build_plan(upgrade, snapshot, ())

    def _build_plan(self, upgrade: Upgrade, snapshot: ClusterSnapshot, warnings: tuple[str, ...]) -> JobPlan:
        spec = upgrade.order
        waves = forecast_waves(
            snapshot,
            [name for name, node in snapshot.nodes.items() if node.release != spec.target and name != upgrade.canary],
            goal=self._context.cluster.weakest_goal(),
            at_once=spec.at_once,
            sequence=self._context.get_required_order(spec.method, back=False),
        )
        shown = [" + ".join(node.name for node in wave) for wave in islice(waves, WAVES_SHOWN + 1)]
        listed = ", ".join(shown[:WAVES_SHOWN]) + (", and so on" if len(shown) > WAVES_SHOWN else "")
        return JobPlan(
            steps=STEPS,
            lines=_describe_plan(upgrade, len(snapshot.nodes)),
            warnings=warnings,
            estimates=(f"order after the canary, based on the current leaders: {listed}",) if shown else (),
            total=len(snapshot.nodes),
            unit="nodes",
            details=to_json(upgrade),
        )

    def _require_something_to_upgrade(self, spec: UpgradeSpec, snapshot: ClusterSnapshot) -> None:
        """Raises Conflict if there is nothing to upgrade.

        The pre-flight checks would also refuse, but a multi-region upgrade must distinguish this from a failed check.
        """
        finalized = Release.parse(spec.target).series == self._series().name
        if finalized and all(node.release == spec.target for node in snapshot.nodes.values()):
            raise Conflict(NOTHING_TO_DO, f"every node already runs {spec.target}", hint="see `dwctl node list`")

    async def _find_source_release(self, spec: UpgradeSpec, snapshot: ClusterSnapshot) -> str:
        running = Counter(node.release for node in snapshot.nodes.values() if node.release not in {"", spec.target})
        if len(running) > 1:
            message = f"the nodes run {join_first_few(sorted(running))}, so there is no single release to roll back to"
            raise Conflict("upgrade.mixed", message, hint="switch them to one release first with `dwd slot activate`")
        if running:
            return next(iter(running))
        series = self._series().name
        if Release.parse(spec.target).series == series:
            message = f"no reachable node runs a release other than {spec.target}"
            raise Conflict("job.plan_changed", message, hint="check `dwctl node list`, then try again")
        return await self._context.find_rollback_release(series, spec.method)


def _describe_plan(upgrade: Upgrade, nodes: int) -> tuple[str, ...]:
    spec = upgrade.order
    failing = "stops the upgrade" if spec.on_failure is OnFailure.STOP else "rolls back every node"
    if upgrade.is_patch:
        ending = "a patch release does not need to be finalized"
    elif spec.auto_finalize_seconds is None:
        ending = "rollback stays possible until `dwctl upgrade finalize`"
    else:
        ending = (
            f"the upgrade is finalized automatically {format_duration(spec.auto_finalize_seconds)} after the last node"
        )
    following = "one by one" if spec.method is Method.KUBERNETES else "zone by zone"
    soak = f"is monitored for {format_duration(spec.soak_seconds)} and is rolled back if it fails"
    return (
        f"upgrade {counted(nodes, 'node')} from {upgrade.source} to {spec.target}, using {spec.method}",
        upgrade.soaked or f"the canary {upgrade.canary} {soak}",
        f"the other nodes follow {following}; a node failure or SLO burn {failing}",
        ending,
    )


def _make_rolled_back_error(upgrade: Upgrade) -> DwError:
    message = f"the upgrade to {upgrade.order.target} was rolled back: {upgrade.reason}"
    return Conflict(
        "upgrade.rolled_back", message, hint=f"the cluster keeps serving on {upgrade.source}; see the node's log"
    )


@frozen
class SoakResult:
    """The outcome of the canary's soak. `text` describes the fault if it failed, or the evidence if it passed."""

    passed: bool
    text: str


class Soak:
    """Runs the soak test: monitors the canary node for faults before other nodes are upgraded."""

    def __init__(self, context: UpgradeContext, job: RunningJob, upgrade: Upgrade) -> None:
        self._cluster, self._clock, self._job, self._upgrade = context.cluster, context.clock, job, upgrade
        self._canary, self._seconds = upgrade.canary, upgrade.order.soak_seconds
        self._watch = from_json(SoakCursor, job.cursor) if job.cursor else SoakCursor()
        self._judged_at = self._watch.seconds
        self._suspicion = ""

    async def run(self) -> SoakResult:
        if fault := await self._watch_for_fault():
            return SoakResult(passed=False, text=fault)
        if self._watch.seconds < STEP:
            return SoakResult(passed=True, text=f"{self._canary} was monitored too briefly to evaluate its requests")
        served = await self._cluster.served(self._compute_window_seconds())
        return SoakResult(passed=True, text=summarize_soak(served, self._canary, self._watch))

    async def _watch_for_fault(self) -> str:
        heard_at = self._clock.monotonic()
        while True:
            snapshot = await self._cluster.snapshot()
            node, now, now_ms = snapshot.nodes.get(self._canary), self._clock.monotonic(), self._clock.unix_ms()
            if node is None:
                return "it was removed from the cluster"
            if node.is_responding:
                if fault := self._find_node_fault(node, now_ms):
                    return fault
                self._watch = self._watch.with_observation(
                    snapshot, self._canary, seconds=now - heard_at, now_ms=now_ms
                )
                heard_at, left = now, self._seconds - self._watch.seconds
                if (
                    fault := describe_memory_leak(self._watch) or await self._find_regression(last=left <= 0)
                ) or left <= 0:
                    return fault
                blocker = f"{self._canary} is being monitored for another {format_duration(round(left))}"
                await self._job.report(blocker=blocker, cursor=to_json(self._watch), flush=self._watch.looks == 1)
            elif now - heard_at > SILENCE_SECONDS:
                return f"it has not responded for {format_duration(SILENCE_SECONDS)}"
            await self._job.wait(max(LOOK_SECONDS, poll_seconds(snapshot, 0)))

    def _find_node_fault(self, node: NodeSnapshot, now_ms: int) -> str:
        if node.release != self._upgrade.order.target:
            return f"it is running {node.release} again"
        if has_restarted(self._watch, node.uptime_seconds, now_ms):
            return f"its daemon exited after {format_duration(round(self._watch.uptime_seconds))}"
        return describe_child_failure(self._watch, node, now_ms) or next(iter(node.faults), "")

    async def _find_regression(self, *, last: bool) -> str:
        """Describes how the canary's errors, latency or SLOs have become worse, or returns an empty string.

        It checks once per metric sample. A fault must appear in two consecutive checks, unless `last` says that the
        soak test ends now.
        """
        if self._watch.seconds < STEP or not (last or self._watch.seconds - self._judged_at >= STEP):
            return ""
        self._judged_at, whole = self._watch.seconds, self._compute_window_seconds()
        fault = describe_regression(await self._cluster.served(whole), self._canary)
        if not fault and whole > RECENT_SECONDS:
            fault = describe_regression(await self._cluster.served(RECENT_SECONDS), self._canary)
        fault = fault or describe_breach(await self._cluster.burns(self._upgrade.judged_since))
        confirmed, self._suspicion = last or bool(self._suspicion), fault
        return fault if confirmed else ""

    def _compute_window_seconds(self) -> int:
        """Returns the length, in seconds, of the period over which the canary's metrics are queried.

        Metrics are sampled every STEP seconds, so the period may end up to STEP seconds in the past. It is therefore
        one STEP shorter than the soak test so far. Otherwise it could include the canary's restart.
        """
        return max(1, int(self._watch.seconds) // STEP - 1) * STEP
