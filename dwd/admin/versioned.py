"""Proposing to control what it may be too old for: a version that every node knows comes by itself within seconds."""

from __future__ import annotations

import asyncio

from dwd.admin.context import AdminContext
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.since import SINCE
from dwd.meta.core.versions import AUTOMATIC, OLDEST
from dwd.meta.workers.version import allowed_version

VERSION_SECONDS = 10.0
VERSION_LOOK_SECONDS = 0.1


async def propose(context: AdminContext, command: ControlCommand, *, deadline: float) -> Receipt:
    """Wait for the version that the command needs where all nodes know it, then propose. Raises what the command earns,
    and Conflict meta.version_needed where some node runs an older daemon.
    """
    await reach(context, SINCE.get(type(command), OLDEST))
    return await context.meta.control(command, deadline=deadline)


async def reach(context: AdminContext, needed: int) -> None:
    """Wait until control has the version `needed`, where it comes by itself as all nodes know it."""
    known = min(allowed_version(context.meta.view.topology()), AUTOMATIC)
    patience = context.clock.monotonic() + (VERSION_SECONDS if known >= needed else 0)
    while context.meta.version(CONTROL_GROUP) < needed and context.clock.monotonic() < patience:  # noqa: ASYNC110
        await asyncio.sleep(VERSION_LOOK_SECONDS)
