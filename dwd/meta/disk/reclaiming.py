"""Makes a write that finds a disk full wait for the space of the trash, instead of being refused.

The trash gives way well before a disk is full. But garbage collection and compaction take seconds, in which a fast
writer can fill a small disk. A node that can still get space back says so in a record of the control group.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import NoSpace
from dwd.base.frozen import frozen
from dwd.base.ids import hex_id
from dwd.meta.core.control.rows import Liveness
from dwd.meta.view import ControlView

KIND = "node.reclaimable"
RETRY_SECONDS = 0.5
WAIT_SECONDS_MAX = 25.0
WRITE_SECONDS = 2.0
"""The part of a request's time that is left for the write itself."""


@frozen
class Reclaimable:
    """A report that the trash holds space on a node's disks, or has just released it."""


class SpaceWaiter:
    def __init__(self, view: ControlView, clock: Clock) -> None:
        self._view, self._clock = view, clock

    async def retry[T](self, write: Callable[[], Awaitable[T]], refusal: NoSpace, deadline: float) -> T:
        """Repeats a refused write while space is being reclaimed. Raises `refusal` if none comes in time."""
        until = min(deadline - WRITE_SECONDS, self._clock.monotonic() + WAIT_SECONDS_MAX)
        while self._clock.monotonic() < until and self._is_space_expected():
            await asyncio.sleep(RETRY_SECONDS)
            with suppress(NoSpace):
                return await write()
        raise refusal

    async def recheck(self, check: Callable[[], None], refusal: NoSpace, deadline: float) -> None:
        """Does what `retry` does, for a check that precedes a write."""

        async def run_check() -> None:
            check()

        await self.retry(run_check, refusal, deadline)

    def _is_space_expected(self) -> bool:
        paths = {row.path for row in self._view.records(f"{KIND}/")}
        nodes = self._view.topology().nodes
        return any(row.liveness is Liveness.UP and f"{KIND}/{hex_id(row.node)}" in paths for row in nodes)
