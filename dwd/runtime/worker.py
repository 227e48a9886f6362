"""Defines the interface of background workers: repair, scrub, garbage collection, compaction and reconciliation.

Each call of `Worker.work` does a small amount of work and reports whether more remains. The runner
(`dwd.runtime.workers`) handles pauses, errors and shutdown, so workers never sleep, loop or catch errors themselves.
`dwctl worker` lists and tunes them.

On an idle node (`dwd.runtime.quiet`), a worker with the attribute `quiet_seconds` sleeps instead of polling. The runner
reads that attribute after `work` has returned IDLE. The attribute gives the seconds until work is next due if nothing
changes. Use UNTIL_CHANGE if no work is scheduled, and 0 to keep polling.
"""

from contextvars import ContextVar
from enum import Enum
from typing import Protocol

UNTIL_CHANGE = 300.0
"""The longest time that a worker sleeps on an idle node, in seconds.

It bounds how late a worker notices a change for which no notification was sent.
"""
CURRENT_PACE = ContextVar("pace", default=0.0)
"""The current worker's pace, in seconds of pause per second of work.

A task that keeps running after `work` has returned must make these pauses itself.
"""


class Progress(Enum):
    """The outcome of one call of `work`."""

    BUSY = "busy"
    """The worker made progress, and more work remains. The runner calls it again as soon as its pace allows."""
    THROTTLED = "throttled"
    """More work remains, but the worker has hit a limit. The runner calls it again after a pause."""
    IDLE = "idle"
    """Nothing to do: call again after the idle interval, or when woken."""


class Worker(Protocol):
    """Background work of one kind."""

    @property
    def name(self) -> str:
        """A stable, lowercase, dotted name, such as "blocks.repair"."""
        ...

    @property
    def idle_seconds(self) -> float:
        """The wait after IDLE, unless the worker is woken. The actual wait may be a tenth of a second longer."""
        ...

    async def work(self) -> Progress:
        """Does a bounded amount of work, and must be safe to cancel. A DwError is recorded and retried with backoff."""
        ...


def read_quiet_seconds(worker: Worker) -> float:
    """Returns how many seconds the worker may sleep if it has no work and the whole node is idle."""
    return min(UNTIL_CHANGE, getattr(worker, "quiet_seconds", 0.0))
