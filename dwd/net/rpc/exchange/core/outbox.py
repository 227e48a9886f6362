"""A bounded send queue for one peer, with a FIFO for each priority. The code calls a priority a purpose.

Invariants:
* Entries of one priority leave in order, and a message carries entries of only one priority.
* No priority starves. A queue with entries is skipped for at most `PASSED_OVER_MAX` messages in a row, plus one message
  for each other priority.
"""

from collections import deque

PURPOSES = 3
"""The number of priorities. They range from 0, the most urgent, to PURPOSES - 1."""
PASSED_OVER_MAX = 8
"""The number of higher-priority messages that may be sent ahead of a waiting message."""


class Outbox[E]:
    """Holds at most `entries_max` entries and `bytes_max` bytes. An empty outbox accepts an entry of any size."""

    def __init__(self, *, entries_max: int, bytes_max: int) -> None:
        self._entries_max, self._bytes_max = entries_max, bytes_max
        self._queues: tuple[deque[tuple[E, int]], ...] = tuple(deque() for _ in range(PURPOSES))
        self._passed_over = [0] * PURPOSES
        self.entries = 0
        self.bytes = 0

    def has_room(self, size: int) -> bool:
        return self.entries < self._entries_max and (not self.entries or self.bytes + size <= self._bytes_max)

    def add(self, entry: E, size: int, purpose: int = 0) -> None:
        """Queues an entry without checking the limits. Call `has_room` first."""
        self._queues[purpose].append((entry, size))
        self.entries += 1
        self.bytes += size

    def choose_queue(self) -> deque[tuple[E, int]]:
        """Returns the queue from which to `pop` the next message's entries. It is empty if nothing is queued.

        Call it once per message, because it counts how often each queue is skipped.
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
        """Removes and returns the first entry of a queue that `choose_queue` returned."""
        entry, size = queue.popleft()
        self.entries -= 1
        self.bytes -= size
        return entry

    def clear(self) -> int:
        """Drops all entries and returns their number."""
        dropped = self.entries
        for queue in self._queues:
            queue.clear()
        self.entries = self.bytes = 0
        self._passed_over = [0] * PURPOSES
        return dropped
