"""Caches the byte ranges of files that SQL queries have read recently, so that the next query need not read the disk.

Hazard: the cache holds the decrypted data of all callers, and checks no permissions. Read an entry only for a caller
who has just been authorized to open that exact object version.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Hashable, Sequence

from dwd.base.clock import Clock
from dwd.runtime.files import Buffer

UNUSED_SECONDS = 60.0
PINNED_RATIO_MAX = 1.5
ENTRY_BYTES = 2_048
"""The memory overhead counted for each cache entry, assuming the longest object key.

Counting it limits how many tiny ranges the cache can hold.
"""


def join_pieces(pieces: Sequence[Buffer]) -> Buffer:
    """Joins the pieces of a range. A single piece is not copied, unless it keeps a much larger buffer alive."""
    if len(pieces) == 1 and _pinned_bytes(pieces[0]) <= len(pieces[0]) * PINNED_RATIO_MAX:
        return pieces[0]
    return b"".join(pieces)


def _pinned_bytes(data: Buffer) -> int:
    return memoryview(memoryview(data).obj).nbytes


class RangeCache:
    """A node's cache. It stores at most `limit()` bytes, and evicts ranges that are unused for UNUSED_SECONDS."""

    def __init__(self, clock: Clock, limit: Callable[[], int]) -> None:
        self._clock, self._limit = clock, limit
        self._kept: OrderedDict[Hashable, tuple[Buffer, float]] = OrderedDict()
        """Each range with the time of its last use, the oldest first."""
        self._bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    def get(self, name: Hashable) -> Buffer | None:
        entry = self._kept.get(name)
        return None if entry is None else entry[0]

    def put(self, name: Hashable, data: Buffer) -> None:
        """Adds or replaces a range, and marks it as just used."""
        if (replaced := self._kept.pop(name, None)) is not None:
            self._bytes -= _pinned_bytes(replaced[0]) + ENTRY_BYTES
        self._bytes += _pinned_bytes(data) + ENTRY_BYTES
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
            self._bytes -= _pinned_bytes(data) + ENTRY_BYTES

    def _expire(self) -> None:
        self._timer = None
        self._trim()
