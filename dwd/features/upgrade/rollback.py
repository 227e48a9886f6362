"""Implements the job "upgrade.rollback", which returns every node to the release that it ran before the newest upgrade.

The job has three steps:
1. It takes over the upgrade, and cancels any job that is still working on it.
2. If the upgrade was finalized, the new release's data formats are in use. The job then reverts the migrations and
   lowers the cluster's active version, the number that decides which formats the nodes may use.
3. It switches the nodes back. Nodes that are down or have failed come first. The others follow in waves, which are
   groups of nodes that restart together.

The job takes no arguments. Data that was written since the upgrade is kept.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import Conflict, DwError, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.base.json_form import from_json, to_json
from dwd.base.releases import SERIES, THIS, Release, skips_a_series
from dwd.base.units import join_first_few
from dwd.features.upgrade import abort
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.arguments import bad_arguments_error
from dwd.features.upgrade.core.values import FINALIZE, ROLLBACK, Method, Phase, Upgrade
from dwd.features.upgrade.ports import Downgrader
from dwd.meta.core.control.commands import AskJob
from dwd.meta.core.control.job_rows import JobWish
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.meta.jobs.store import JobStore
from dwd.runtime.concurrency import for_each_concurrent

TAKE_OVER, LOWER, WAVES = "take the upgrade over", "lower the active version", "roll back"
ASKED_AT_ONCE = 64
CHECK_SECONDS = 4.0
"""How long a status request may spend planning a rollback, which it does to show whether a rollback is possible.

The limit is short because the status must be available even if the cluster is broken.
"""
UNCHECKED = "unknown: the checks did not finish; run `dwctl upgrade rollback --dry-run`"


@frozen
class Details:
    number: int
    lowers: bool
    forced: bool


class RollbackKind:
    name = ROLLBACK

    def __init__(self, context: UpgradeContext, way_back: Downgrader) -> None:
        self._context, self._store, self._way_back = context, context.store, way_back

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        """Checks that the newest upgrade can be rolled back, and plans the steps."""
        if arguments:
            raise bad_arguments_error(
                "a rollback takes no arguments", "omit the arguments; a rollback always reverts the latest upgrade"
            )
        upgrade = await self._store.require_newest()
        _require_not_rolled_back(upgrade)
        _require_adjacent_series(upgrade)
        await self._require_no_finalizing(upgrade)
        lowers = needs_version_downgrade(upgrade)
        lowering = await self._plan_version_downgrade(upgrade) if lowers else ()
        await self._require_installed(upgrade)
        return JobPlan(
            steps=(TAKE_OVER, LOWER, WAVES) if lowers else (TAKE_OVER, WAVES),
            lines=(
                (
                    f"roll back every node from {upgrade.order.target} to {upgrade.source}; data written since "
                    "the upgrade is kept"
                ),
                *lowering,
            ),
            warnings=("forced: nodes restart even if writes may fail, and without waiting for repair",)
            if force
            else (),
            total=len(self._context.meta.view.topology().nodes),
            unit="nodes",
            details=to_json(Details(number=upgrade.number, lowers=lowers, forced=force)),
        )

    async def run(self, job: RunningJob) -> None:
        """Runs the current step: taking over the upgrade, lowering the active version, or switching the nodes back."""
        details = from_json(Details, job.plan.details)
        if job.step_name == TAKE_OVER:
            await self._take_over(job, details)
            return
        async with abort.stop_on_error(self._context, job):
            upgrade = await abort.load_owned_upgrade(self._context, job)
            if job.step_name == WAVES:
                await abort.roll_back(self._context, job, upgrade, forced=details.forced)
            elif upgrade.lowering:
                await self._way_back.go_back(job, _get_version(upgrade.source))
                await abort.save_upgrade(self._context, job, replace(upgrade, lowering=False))

    async def verify(self, job: RunningJob) -> None:
        """Sets the job's final message, which names the nodes that the rollback skipped."""
        upgrade = await abort.load_owned_upgrade(self._context, job)
        if skipped := await self._list_nodes_on_third_release(upgrade):
            job.conclude(
                f"the rollback to {upgrade.source} skipped the nodes that run another release: "
                f"{join_first_few(skipped)}"
            )
        else:
            job.conclude(f"every node runs {upgrade.source} again")

    async def cancelled(self, job: RunningJob) -> None:
        """Cleans up the upgrade after its rollback job was canceled."""
        await abort.handle_cancellation(self._context, job)

    async def _take_over(self, job: RunningJob, details: Details) -> None:
        """Makes this job the owner of the upgrade.

        It first cancels the job that owns the upgrade now, so that both jobs cannot switch nodes at the same time.
        """
        upgrade, job_row = await self._store.require_newest(), await self._context.live_job(job.id)
        if upgrade.job == job.id:
            return
        await self._require_no_finalizing(upgrade)
        if details.lowers:  # finalization may have advanced since the plan, and a rollback cannot be undone
            await self._plan_version_downgrade(upgrade)
        if upgrade.number == details.number and await self._context.live_job(upgrade.job):
            await _cancel(job, JobId(upgrade.job))

        def change(old: Upgrade) -> Upgrade:
            _require_not_rolled_back(old)
            if old.job != upgrade.job or needs_version_downgrade(old) != details.lowers:
                raise Conflict(
                    "job.plan_changed",
                    "the state of the upgrade has changed since the plan was created",
                    hint="run the command again to review the new plan",
                )
            reason = f"requested by {job_row.asked_by if job_row else 'an operator'}"
            return replace(
                old, phase=Phase.ROLLING_BACK, job=job.id, going_back=True, lowering=details.lowers, reason=reason
            )

        await self._store.change(details.number, change, fence=job.fence)

    async def _plan_version_downgrade(self, upgrade: Upgrade) -> tuple[str, ...]:
        """Describes the effects of lowering the active version. Raises SafetyRefused if it cannot be lowered.

        Every node must run the upgrade's source or target release. Any other node would not be rolled back. If it ran a
        later minor version, it could not even start afterwards.
        """
        if others := await self._list_nodes_on_third_release(upgrade):
            message = (
                f"the upgrade was to {upgrade.order.target}, but {join_first_few(others)} switched to another release "
                "since then"
            )
            hint = f"switch every node to {upgrade.order.target} first with `dwd slot activate`"
            raise SafetyRefused("upgrade.overtaken", message, hint=hint)
        return await self._way_back.way_back(_get_version(upgrade.source))

    async def _list_nodes_on_third_release(self, upgrade: Upgrade) -> list[str]:
        nodes, known = (await self._context.cluster.snapshot()).nodes, {"", upgrade.source, upgrade.order.target}
        return sorted(name for name, node in nodes.items() if node.release not in known)

    async def _require_no_finalizing(self, upgrade: Upgrade) -> None:
        row = await self._context.live_job(upgrade.job)
        if row is not None and row.kind == FINALIZE:
            hint = f"wait for it with `dwctl job watch {job_name(row.job)}`, or cancel it"
            raise Conflict("upgrade.finalizing", "the upgrade is being finalized", hint=hint)

    async def _require_installed(self, upgrade: Upgrade) -> None:
        """Raises SafetyRefused if the earlier release is not installed on some node, or if no supervisor responds.

        This must be known before the active version is lowered or any node is switched. The check applies only if
        supervisors switch the releases.
        """
        if upgrade.order.method is not Method.SLOTS:
            return
        switcher, source = self._context.switcher(Method.SLOTS), Release.parse(upgrade.source)
        has_source: dict[str, bool] = {}

        async def check_node(row: NodeRow) -> None:
            with suppress(DwError):  # a rollback is often wanted because a node is silent
                if (installation := await switcher.look(row)) is not None:
                    has_source[row.name] = source in installation.installed

        await for_each_concurrent(self._context.meta.view.topology().nodes, check_node, at_once=ASKED_AT_ONCE)
        if not has_source:
            hint = "start the nodes with `dwd slot run` (see `dwctl help install-a-release-in-a-slot`)"
            raise SafetyRefused(
                "upgrade.no_supervisor", "no supervisor is responding, so no node can be rolled back", hint=hint
            )
        if lacking := [name for name, has in has_source.items() if not has]:
            hint = "run `dwd slot install` there"
            raise SafetyRefused(
                "upgrade.not_installed",
                f"{upgrade.source} is not installed on {join_first_few(sorted(lacking))}",
                hint=hint,
            )


async def describe_rollback_obstacle(jobs: JobStore) -> str:
    """Returns why a rollback is refused or cannot be checked, or an empty string if it could start.

    It finds out by planning the rollback. The upgrade status shows the result.
    """
    try:
        async with asyncio.timeout(CHECK_SECONDS):
            await jobs.plan(ROLLBACK, {}, force=False)
    except (SafetyRefused, Conflict) as error:
        return f"closed: {error.message}" + (f"; {error.hint}" if error.hint else "")
    except DwError, TimeoutError:
        return UNCHECKED
    return ""


async def _cancel(job: RunningJob, other: JobId) -> None:
    try:
        await job.control(AskJob(job=other, wish=JobWish.CANCEL))
    except Conflict as error:
        if error.code != "job.over":
            raise


def _require_not_rolled_back(upgrade: Upgrade) -> None:
    if upgrade.phase is Phase.ROLLED_BACK:
        message = f"the upgrade to {upgrade.order.target} was already rolled back"
        hint = (
            "see `dwctl upgrade history`; nodes that were switched manually since then must be switched back manually"
        )
        raise Conflict("upgrade.back_already", message, hint=hint)


def _require_adjacent_series(upgrade: Upgrade) -> None:
    """Raises SafetyRefused if the upgrade began more than one series before this binary.

    During a rollback, both releases run in the cluster at once. Only consecutive series can do that.
    """
    if upgrade.began_before_served or skips_a_series(
        Release.parse(upgrade.source), Release.parse(upgrade.order.target)
    ):
        message = f"the upgrade began at {upgrade.source}, which cannot run alongside {THIS}"
        hint = "stay on this release, or restore a backup from before the upgrade into a new cluster"
        raise SafetyRefused("release.skipped", message, hint=hint)


def needs_version_downgrade(upgrade: Upgrade) -> bool:
    """Returns whether rolling back this upgrade requires lowering the cluster's active version."""
    return upgrade.lowering or upgrade.phase in {Phase.FINALIZING, Phase.FINALIZED}


def _get_version(release: str) -> int:
    return next(series.version for series in SERIES if series.name == Release.parse(release).series)
