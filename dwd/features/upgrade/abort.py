"""Stops, rolls back or cancels an upgrade that has not reached its target release."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

from dwd.base.errors import Conflict, DwError
from dwd.base.ids import job_name
from dwd.features.upgrade import node_upgrader
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.values import Phase, Upgrade
from dwd.features.upgrade.rollout import Rollout
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import RunningJob

WORKING = frozenset({Phase.CANARY, Phase.ROLLING, Phase.ROLLING_BACK})
REASON_CHARACTERS_MAX = 600


async def load_owned_upgrade(context: UpgradeContext, job: RunningJob) -> Upgrade:
    """Returns the job's upgrade. Raises Conflict if the upgrade has stopped or another job has taken it over."""
    upgrade = await context.store.require_newest()
    require_held_by(upgrade, job.id)
    if upgrade.phase is Phase.STOPPED:
        raise stopped_error(upgrade)
    return upgrade


def require_held_by(upgrade: Upgrade, job: int) -> None:
    if upgrade.job != job:
        message = f"job {job_name(upgrade.job)} has taken over the upgrade" if upgrade.job else upgrade.reason
        raise Conflict("upgrade.taken_over", message, hint="see `dwctl upgrade status`")


async def save_upgrade(context: UpgradeContext, job: RunningJob, changed: Upgrade) -> Upgrade:
    """Stores the job's changes to the upgrade that it owns."""

    def change(old: Upgrade) -> Upgrade:
        require_held_by(old, job.id)
        return replace(changed, reason=changed.reason[:REASON_CHARACTERS_MAX])

    return await context.store.change(changed.number, change, fence=job.fence)


async def stop(context: UpgradeContext, job: RunningJob, upgrade: Upgrade, reason: str) -> DwError:
    """Marks the upgrade as stopped, and returns the error that the job should raise.

    It does not withdraw a failed node's restart notices, which tell the cluster that the node is expected to be down.
    Those notices stay until they expire.
    """
    return stopped_error(await save_upgrade(context, job, replace(upgrade, phase=Phase.STOPPED, reason=reason)))


def stopped_error(upgrade: Upgrade) -> DwError:
    what, command = ("rollback", "rollback --force") if upgrade.going_back else ("upgrade", "rollback")
    hint = f"fix the cause and run `dwctl upgrade resume`, or run `dwctl upgrade {command}`"
    return Conflict("upgrade.stopped", f"the {what} has stopped: {upgrade.reason}", hint=hint)


async def roll_back(context: UpgradeContext, job: RunningJob, upgrade: Upgrade, *, forced: bool = False) -> Upgrade:
    """Rolls every node back to the source release. Raises Conflict upgrade.stopped if a node fails to switch."""
    if upgrade.phase is Phase.ROLLED_BACK:
        return upgrade
    rollout = Rollout(context, job, upgrade, back=True, forced=forced)
    if trouble := await rollout.run():
        raise await stop(context, job, upgrade, trouble.reason)
    await node_upgrader.withdraw_restart_notices(context, job)
    return await save_upgrade(context, job, replace(upgrade, phase=Phase.ROLLED_BACK))


@asynccontextmanager
async def stop_on_error(context: UpgradeContext, job: RunningJob) -> AsyncIterator[None]:
    """Marks the upgrade as stopped if the enclosed code raises an error that ends the job.

    The error's message is stored with the upgrade, so that an operator can see why it stopped.
    """
    try:
        yield
    except DwError as error:
        if not error.retryable and error.code != FENCED:
            await _stop_if_owned(context, job, error.message)
        raise


async def handle_cancellation(context: UpgradeContext, job: RunningJob) -> None:
    """Withdraws a canceled job's restart notices and stops its upgrade. Each node stays on its current release."""
    await node_upgrader.withdraw_restart_notices(context, job, own=True)
    await _stop_if_owned(context, job, f"job {job_name(job.id)} was cancelled")


async def _stop_if_owned(context: UpgradeContext, job: RunningJob, reason: str) -> None:
    def change(old: Upgrade) -> Upgrade:
        is_held = old.job == job.id and old.phase in WORKING
        return replace(old, phase=Phase.STOPPED, reason=reason[:REASON_CHARACTERS_MAX]) if is_held else old

    if (upgrade := await context.store.newest()) is not None:
        await context.store.change(upgrade.number, change, fence=job.fence)
