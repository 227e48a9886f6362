"""Queues the received data pieces and aws-chunked chunk boundaries of a request body, in order.

Invariant: memory use depends on the bytes queued, not on the number of pieces, because small pieces are merged. Each
piece has about 250 bytes of overhead, so a client that sent single bytes could otherwise exhaust the memory.
"""

from collections import deque
from collections.abc import Iterable

from dwd.api.s3.core.chunked import ChunkData, Event
from dwd.base.units import KIB

SMALL_BYTES = 2 * KIB
"""The size below which pieces are coalesced in a shared buffer of POCKET_BYTES."""
POCKET_BYTES = 16 * KIB


class Pieces:
    """A queue of payload pieces and chunk ends. `size` counts the queued payload bytes."""

    def __init__(self) -> None:
        self.size = 0
        self._events: deque[Event] = deque()
        self._buffer = memoryview(b"")
        self._filled = 0
        self._last_start = -1
        """The last event's offset in the coalescing buffer, or -1 if it is not in that buffer."""

    def __bool__(self) -> bool:
        return bool(self._events)

    def extend(self, events: Iterable[Event]) -> None:
        for event in events:
            if not isinstance(event, ChunkData):
                self._events.append(event)
                self._last_start = -1
                continue
            self.size += len(event.data)
            if len(event.data) < SMALL_BYTES:
                self._coalesce(event.data)
            else:
                self._events.append(event)
                self._last_start = -1

    def pop(self) -> Event:
        """Removes and returns the first event. Raises IndexError if the queue is empty."""
        event = self._events.popleft()
        if not self._events:
            self._last_start = -1
        if isinstance(event, ChunkData):
            self.size -= len(event.data)
        return event

    def put_back(self, data: memoryview) -> None:
        """Pushes `data` back onto the front of the queue."""
        self._events.appendleft(ChunkData(data))
        self.size += len(data)

    def _coalesce(self, data: memoryview) -> None:
        if self._filled + len(data) > len(self._buffer):
            # Existing pieces keep the old buffer alive.
            self._buffer, self._filled, self._last_start = memoryview(bytearray(POCKET_BYTES)), 0, -1
        start = self._filled
        self._filled += len(data)
        self._buffer[start : self._filled] = data
        if self._last_start >= 0:
            start = self._last_start
            self._events.pop()
        self._events.append(ChunkData(self._buffer[start : self._filled]))
        self._last_start = start
