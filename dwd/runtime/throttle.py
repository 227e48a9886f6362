"""Limits how often a function is called, without losing the last call."""

import asyncio
from collections.abc import Callable


class Throttle:
    """Passes a call on at once, and joins the calls of the next `seconds` into one. Use it on the event loop."""

    def __init__(self, function: Callable[[], None], seconds: float) -> None:
        self._function, self._seconds = function, seconds
        self._pause: asyncio.TimerHandle | None = None
        self._is_due = False

    def call(self) -> None:
        self._is_due = self._pause is not None
        if not self._is_due:
            self._pause = asyncio.get_running_loop().call_later(self._seconds, self._end_pause)
            self._function()

    def cancel(self) -> None:
        """Drops a call that is still waiting."""
        if self._pause is not None:
            self._pause.cancel()
        self._pause = None

    def _end_pause(self) -> None:
        self._pause = None
        if self._is_due:
            self.call()
