"""Waits for the control Raft group to activate a version of its commands, so that newer commands can be used.

The control group holds the cluster-wide state. It activates a version within seconds, once every node supports that
version.
"""

from __future__ import annotations

import asyncio

from dwd.api.admin.context import AdminContext
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.command_versions import SINCE
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.versions import OLDEST

VERSION_SECONDS = 10.0
VERSION_LOOK_SECONDS = 0.1


async def propose(context: AdminContext, command: ControlCommand, *, deadline: float) -> Receipt:
    """Proposes a command to the control group.

    If all nodes support the version that the command needs, it first waits for that version to become active. Raises
    the command's errors, and Conflict meta.version_needed if a node runs an older daemon.
    """
    await await_version(context, SINCE.get(type(command), OLDEST))
    return await context.meta.control(command, deadline=deadline)


async def await_version(context: AdminContext, needed: int) -> None:
    """Waits briefly for the control group to activate version `needed`.

    It returns at once if that version will not be activated automatically. A timeout raises no error.
    """
    known = OLDEST
    deadline = context.clock.monotonic() + (VERSION_SECONDS if known >= needed else 0)
    while context.meta.version(CONTROL_GROUP) < needed and context.clock.monotonic() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(VERSION_LOOK_SECONDS)
