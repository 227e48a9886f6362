"""Finishes a recovery that no command finishes: it repairs the shard map, and records the recovery.

The record ends the clients' wait for that repair, makes the orphan sweep keep fragments, and tells backups that changes
may be lost.
"""

import asyncio

import structlog

from dwd.api.admin.context import AdminContext
from dwd.api.admin.recoveries import build_record_command, explain_unchecked_map, is_recorded
from dwd.api.admin.rpc.recovery import repair_shard_map
from dwd.base.errors import DwError
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.raft.quorum_loss.plan import RecoveryOrder

CHECK_SECONDS = 60.0
RETRY_SECONDS = 2.0
ABANDONED_SECONDS = 600.0
"""How long a recovery is left to its command, which can show the repair's warnings to the operator."""
_log = structlog.get_logger("dwd.node")


async def finish_abandoned_recoveries(context: AdminContext, epochs: Epochs) -> None:
    """Runs until it is canceled."""
    unfinished: RecoveryOrder | None = None
    while True:
        pause, order = CHECK_SECONDS, epochs.last_executed_order
        if order and (order == unfinished or (not is_recorded(order, context.meta.view) and _is_due(context, order))):
            try:
                await _finish(context, order)
                unfinished = None
            except DwError as error:
                _log.warning("cannot finish the recovery yet", error=error.message, hint=error.hint)
                pause, unfinished = RETRY_SECONDS if error.retryable else CHECK_SECONDS, order
        await asyncio.sleep(pause)


def _is_due(context: AdminContext, order: RecoveryOrder) -> bool:
    """A restore, which installs nothing, has no command. Otherwise the survivors begin one after another."""
    earlier = sum(node < context.node for node in order.plan.nodes)
    age = (context.clock.unix_ms() - order.ordered_unix_ms) / 1000
    return not order.installations or age > ABANDONED_SECONDS + 2 * CHECK_SECONDS * earlier


async def _finish(context: AdminContext, order: RecoveryOrder) -> None:
    """If a survivor is silent, the recovery is still recorded, unless clients must keep waiting."""
    try:
        _ = await repair_shard_map(context, order)
    except DwError as error:
        if error.code == "recover.survivor_silent" and not explain_unchecked_map(order, context.meta.view):
            await _record(context, order)
        raise
    await _record(context, order)


async def _record(context: AdminContext, order: RecoveryOrder) -> None:
    if not is_recorded(order, context.meta.view):
        await context.meta.control(build_record_command(order), deadline=context.deadline())
