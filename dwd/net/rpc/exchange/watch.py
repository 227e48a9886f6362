"""Detects a peer that has stopped reading, with one timer per stream instead of one per message."""

import asyncio
from collections.abc import Callable

from dwd.base.errors import Unavailable
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.net.rpc.exchange.core.batches import Scattered


class StallWatch:
    """A write timer that calls `stalled` once, with the reason, when a single write has taken `seconds`."""

    def __init__(self, seconds: float, stalled: Callable[[Unavailable], None]) -> None:
        self._seconds, self._stalled = seconds, stalled
        self._loop = asyncio.get_running_loop()
        self._since: float | None = None
        self._timer: asyncio.TimerHandle | None = None

    async def write[Message](self, carrier: Carrier[Message], message: Message | Scattered) -> None:
        """Writes to the carrier while timing the write."""
        self._since = self._loop.time()
        if self._timer is None:
            self._timer = self._loop.call_later(self._seconds, self._check_for_stall)
        try:
            await carrier.write(message)
        finally:
            self._since = None

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _check_for_stall(self) -> None:
        """Reports a stalled write, or reschedules the check. If no write is active, the next one restarts the timer."""
        self._timer = None
        since = self._since
        if since is None:
            return
        left = since + self._seconds - self._loop.time()
        if left > 0:
            self._timer = self._loop.call_later(left, self._check_for_stall)
            return
        self._stalled(Unavailable("exchange.peer_stalled", f"the node has not read any data for {self._seconds:g} s"))
