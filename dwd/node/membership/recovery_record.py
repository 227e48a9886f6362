"""Records a recovery from quorum loss whose command failed or was interrupted after the groups had restarted.

The record makes the orphan sweep keep fragments, and tells backups that changes may be lost.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from dwd.api.admin.context import AdminContext
from dwd.api.admin.recoveries import MAP_CHECK_MS, build_record_command, is_recorded
from dwd.base.errors import DwError
from dwd.raft.quorum_loss.epochs import Epochs

CHECK_SECONDS = 60.0


async def record_abandoned_recoveries(context: AdminContext, epochs: Epochs) -> None:
    """Runs until it is canceled. It leaves a recovery alone while clients may wait for it, which the record ends."""
    while True:
        await asyncio.sleep(CHECK_SECONDS)
        order = epochs.last_executed_order
        if order is None or is_recorded(order, context.meta.view):
            continue
        if context.clock.unix_ms() - order.ordered_unix_ms > MAP_CHECK_MS:
            with suppress(DwError):  # the next round tries again
                await context.meta.control(build_record_command(order), deadline=context.deadline())
