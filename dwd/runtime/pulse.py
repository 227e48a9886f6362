"""Lets the periodic tasks of an idle (quiet) node share one timer, which saves wake-ups."""

import asyncio


class Pulse:
    """A timer tick that the periodic tasks of one event loop share while the node is idle.

    The owner sets `is_quiet` while the node is idle, and then calls `fire` at least every two seconds. It must also
    call `fire` after clearing `is_quiet`.
    """

    def __init__(self) -> None:
        self.is_quiet = False
        self._fired = asyncio.Event()
        self._resumed = asyncio.Event()

    def fire(self) -> None:
        """Sends one tick to the tasks in `wait`. If the node is active, it also ends `wait_until_active`."""
        for event in (self._fired,) if self.is_quiet else (self._fired, self._resumed):
            event.set()
            event.clear()

    async def wait_until_active(self) -> None:
        while self.is_quiet:
            _ = await self._resumed.wait()

    async def wait(self, count: int = 1) -> None:
        """Returns after `count` ticks, or as soon as the node becomes active."""
        for _ in range(count):
            if self.is_quiet:
                _ = await self._fired.wait()


def get_pulse(owner: object) -> Pulse:
    """Returns `owner.pulse`. If there is none, returns a new `Pulse` that always reports the node as active."""
    pulse = getattr(owner, "pulse", None)
    return pulse if isinstance(pulse, Pulse) else Pulse()
