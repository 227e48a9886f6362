"""What waits to be sent to one peer: by purpose, in order inside a purpose, bounded in number and bytes.

Invariants: entries of one purpose leave in the order they came; a message carries one purpose; a purpose that has
something to send is passed over `PASSED_OVER_MAX` times in a row, and once more for each other purpose, at most.
"""

from __future__ import annotations

from collections import deque
from typing import Generic, TypeVar

E = TypeVar("E")

PURPOSES = 3
"""Purposes are numbers from 0, the most urgent, to PURPOSES - 1."""
PASSED_OVER_MAX = 8
"""Messages of more urgent purposes that leave before one that waits."""


class Outbox(Generic[E]):
    """Holds at most `entries_max` entries of `bytes_max` in all; the first entry of an empty box always fits."""

    def __init__(self, *, entries_max: int, bytes_max: int) -> None:
        self._entries_max, self._bytes_max = entries_max, bytes_max
        self._queues: tuple[deque[tuple[E, int]], ...] = tuple(deque() for _ in range(PURPOSES))
        self._passed_over = [0] * PURPOSES
        self.entries = 0
        self.bytes = 0

    def has_room(self, size: int) -> bool:
        return self.entries < self._entries_max and (not self.entries or self.bytes + size <= self._bytes_max)

    def add(self, entry: E, size: int, purpose: int = 0) -> None:
        """Queue an entry. Whoever bounds the box asks `has_room` first."""
        self._queues[purpose].append((entry, size))
        self.entries += 1
        self.bytes += size

    def turn(self) -> deque[tuple[E, int]]:
        """Choose the queue that the next message is filled from, with `pop`; empty when nothing waits.

        Call it once a message: it counts who was passed over.
        """
        if len(self._queues[0]) == self.entries:
            self._passed_over[0] = 0
            return self._queues[0]
        waiting = [purpose for purpose, queue in enumerate(self._queues) if queue]
        chosen = waiting[0]
        if len(waiting) > 1:
            chosen = next((p for p in waiting if self._passed_over[p] >= PASSED_OVER_MAX), chosen)
            for purpose in waiting:
                self._passed_over[purpose] += 1
        self._passed_over[chosen] = 0
        return self._queues[chosen]

    def pop(self, queue: deque[tuple[E, int]]) -> E:
        """Take the first entry of what `turn` chose."""
        entry, size = queue.popleft()
        self.entries -= 1
        self.bytes -= size
        return entry

    def clear(self) -> int:
        """Drop everything; how many entries that were."""
        dropped = self.entries
        for queue in self._queues:
            queue.clear()
        self.entries = self.bytes = 0
        self._passed_over = [0] * PURPOSES
        return dropped
