"""Defines the interface of background workers: repair, scrub, garbage collection, compaction and reconciliation.

A worker does a little when asked and says whether there is more. Its runner owns pace, errors and shutdown, so no
worker sleeps, loops or catches on its own. Seen and tuned through `dwctl worker list`.

On a quiet node (`dwd.runtime.quiet`) a worker that has the attribute `quiet_seconds` sleeps instead of polling. It is
read after IDLE, and tells how long nothing falls due unless something changes: UNTIL_CHANGE, a due time, or 0 to poll.
"""

from __future__ import annotations

from contextvars import ContextVar
from enum import Enum
from typing import Protocol

UNTIL_CHANGE = 300.0
"""The longest sleep, in seconds. A change that nobody announced is noticed after this long."""
CURRENT_PACE = ContextVar("pace", default=0.0)
"""The pace of the running worker. Work that outlasts a call of `work` has to apply it itself."""


class Progress(Enum):
    """The outcome of one call of `work`."""

    BUSY = "busy"
    """Did something and there is more: call again as soon as the pace allows."""
    THROTTLED = "throttled"
    """There is more, but a limit says wait: call again after a pause."""
    IDLE = "idle"
    """Nothing to do: call again after the idle interval, or when woken."""


class Worker(Protocol):
    """Background work of one kind."""

    @property
    def name(self) -> str:
        """Stable, lower case with dots: "blocks.repair"."""
        ...

    @property
    def idle_seconds(self) -> float:
        """How long to rest after IDLE unless woken. The rest may last a tenth of a second longer."""
        ...

    async def work(self) -> Progress:
        """Do one bounded piece. Cancellation-safe. DwError is recorded and retried with back-off."""
        ...


def read_quiet_seconds(worker: Worker) -> float:
    """Returns how long an idle worker may sleep on a quiet node."""
    return min(UNTIL_CHANGE, getattr(worker, "quiet_seconds", 0.0))
