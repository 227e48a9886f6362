"""Payload on its way: pieces and chunk ends in the order they came, and how many bytes they are.

Invariants: what waits here takes memory for the bytes it has, not for the segments they came in. A client that sends
one byte at a time would otherwise cost some 250 bytes for each.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable

from dwd.api.s3.core.chunked import ChunkData, Event
from dwd.base.units import KIB

SMALL_BYTES = 2 * KIB
"""Pieces below this are copied into a pocket, side by side."""
POCKET_BYTES = 16 * KIB


class Pieces:
    """A queue of events; `size` counts payload bytes."""

    def __init__(self) -> None:
        self.size = 0
        self._events: deque[Event] = deque()
        self._pocket = memoryview(b"")
        self._filled = 0
        self._begun = -1
        """Where in the pocket the last event begins; negative when it lies elsewhere."""

    def __bool__(self) -> bool:
        return bool(self._events)

    def extend(self, events: Iterable[Event]) -> None:
        for event in events:
            if not isinstance(event, ChunkData):
                self._events.append(event)
                self._begun = -1
                continue
            self.size += len(event.data)
            if len(event.data) < SMALL_BYTES:
                self._gather(event.data)
            else:
                self._events.append(event)
                self._begun = -1

    def pop(self) -> Event:
        """The first. Raises IndexError when there is none."""
        event = self._events.popleft()
        if not self._events:
            self._begun = -1
        if isinstance(event, ChunkData):
            self.size -= len(event.data)
        return event

    def put_back(self, data: memoryview) -> None:
        """`data` goes first again."""
        self._events.appendleft(ChunkData(data))
        self.size += len(data)

    def _gather(self, data: memoryview) -> None:
        if self._filled + len(data) > len(self._pocket):
            # Pieces handed out go on living in the old one.
            self._pocket, self._filled, self._begun = memoryview(bytearray(POCKET_BYTES)), 0, -1
        begun = self._filled
        self._filled += len(data)
        self._pocket[begun : self._filled] = data
        if self._begun >= 0:
            begun = self._begun
            self._events.pop()
        self._events.append(ChunkData(self._pocket[begun : self._filled]))
        self._begun = begun
