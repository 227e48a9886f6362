"""Adds an event to the cluster's event history, which the control Raft group stores.

Use it for events that no other command records as a side effect.
"""

from typing import Protocol

from dwd.base.errors import Conflict
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.fencing import Fence
from dwd.meta.core.receipt import Receipt


class Proposing(Protocol):
    async def control(self, command: ControlCommand, *, deadline: float, fence: Fence | None = None) -> Receipt:
        """Proposes a command to the control group."""
        ...


async def record(meta: Proposing, event: RecordEvent, *, deadline: float, fence: Fence | None = None) -> None:
    """Adds the event to the cluster history. Raises whatever `meta.control` raises.

    Does nothing if the control group has not yet been upgraded to a version that keeps a history.
    """
    try:
        _ = await meta.control(event, deadline=deadline, fence=fence)
    except Conflict as error:
        if error.code != TOO_EARLY:
            raise
