"""Detects that a node is idle ("quiet"), so that its background workers can sleep instead of polling.

A node is quiet once two things have been true for SETTLE_SECONDS. First, no change that may create work has been
reported to `dwd.runtime.changes`. Second, every check registered with `QuietWatch.add_condition` has passed.

Invariants:
* A change ends a quiet period at once. A failing check ends it within CHECK_SECONDS.
* Changes wake the event loop at most once per quiet period, however many there are.
"""

import asyncio
import math
from collections.abc import Callable

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.runtime import changes

SETTLE_SECONDS = 15.0
"""How long a node must see no change before it counts as idle.

Some workers react to a change only after a delay. This time must be longer than that delay, or they would be asleep
when the work is due. Alternatively, such a worker can limit its sleep with `quiet_seconds`.
"""
CHECK_SECONDS = 2.0


class QuietWatch:
    """Detects when the node is idle (quiet), and calls `on_end` when a quiet period ends.

    The node counts as quiet only while `run` is running.
    """

    def __init__(self, clock: Clock, on_end: Callable[[], None]) -> None:
        self._clock, self._on_end = clock, on_end
        self._checks: list[Callable[[], bool]] = []
        self._has_changed = True
        self._period: object | None = None
        self.confirmed_at = -math.inf
        """The monotonic time at which the node was last found quiet."""

    @property
    def period(self) -> object | None:
        """A token that identifies the current quiet period, or None if the node is active."""
        return None if self._has_changed else self._period

    def is_quiet_since(self, period: object | None) -> bool:
        """Returns whether the node has been quiet ever since `period` was read."""
        return period is not None and period is self.period

    def add_condition(self, check: Callable[[], bool]) -> None:
        """Adds a polled condition for being quiet, such as contact with a peer. The check must do no I/O."""
        self._checks.append(check)

    async def run(self) -> None:
        loop = asyncio.get_running_loop()

        def on_change() -> None:
            self._has_changed = True
            if self._period is not None:
                _ = loop.call_soon_threadsafe(self._end_period)

        disturbed_at = loop.time()
        try:
            while True:
                if self._has_changed or not self._passes_checks():
                    self._end_period()
                    disturbed_at, self._has_changed = loop.time(), False
                    changes.watch_next(on_change)
                elif loop.time() - disturbed_at >= SETTLE_SECONDS:
                    self._period, self.confirmed_at = self._period or object(), self._clock.monotonic()
                await asyncio.sleep(CHECK_SECONDS)
        finally:
            changes.unwatch(on_change)
            self._end_period()

    def _passes_checks(self) -> bool:
        try:
            return all(check() for check in self._checks)
        except DwError:
            return False

    def _end_period(self) -> None:
        if self._period is not None:
            self._period = None
            self._on_end()
