"""Keeps the ranges that queries have read lately, so that the next question about the same files reads no disk.

Hazard: it holds plain contents of all callers. Look into it only for a caller who has just opened that very version.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Hashable

from dwd.base.clock import Clock

UNUSED_SECONDS = 60.0
ENTRY_BYTES = 2_048
"""What a range costs beside its bytes, with the longest key. So tiny ranges cannot be kept without end."""


class RecentRanges:
    """One for each node. It holds at most `limit()` bytes, and nothing that was not used for UNUSED_SECONDS."""

    def __init__(self, clock: Clock, limit: Callable[[], int]) -> None:
        self._clock, self._limit = clock, limit
        self._kept: OrderedDict[Hashable, tuple[bytes, float]] = OrderedDict()
        """Each range with the time of its last use, the oldest first."""
        self._bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    def get(self, name: Hashable) -> bytes | None:
        kept = self._kept.get(name)
        return None if kept is None else kept[0]

    def use(self, name: Hashable, data: bytes) -> None:
        """Keeps a range, or keeps it for longer."""
        if self._kept.pop(name, None) is None:
            self._bytes += len(data) + ENTRY_BYTES
        self._kept[name] = data, self._clock.monotonic()
        self._trim()

    def _trim(self) -> None:
        now, limit = self._clock.monotonic(), self._limit()
        while self._kept:
            name, (data, used) = next(iter(self._kept.items()))
            if self._bytes <= limit and now - used < UNUSED_SECONDS:
                if self._timer is None:
                    self._timer = asyncio.get_running_loop().call_later(used + UNUSED_SECONDS - now, self._expire)
                return
            del self._kept[name]
            self._bytes -= len(data) + ENTRY_BYTES

    def _expire(self) -> None:
        self._timer = None
        self._trim()
