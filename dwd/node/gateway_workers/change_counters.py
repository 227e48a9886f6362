"""Signals changes in cluster-wide state to the gateway workers, through counters in shared memory.

That state is stored in the database of the control Raft group. The daemon writes the counters, and its gateway workers
(extra processes that serve S3) read them. The memory holds these u64 values, in native byte order:

    [generation number of the control group's current database]
    [number of changes] for each `Part` of the control state
    [generation number of the list of callers that intrusion detection suspects]

Invariant: the daemon counts a change here before it answers the command that made the change. Workers read the counters
for each request. So once a key is revoked through this node, every worker rejects it, without waiting for a message.
"""

import mmap
import os
import threading

from dwd.meta.core.control.state import Part
from dwd.runtime import portable

_PLACES = {part: place for place, part in enumerate(Part, 1)}
_BYTES = 8 * (2 + len(_PLACES))


class ChangeCounters:
    """Writes the counters in the daemon. Workers inherit `descriptor`."""

    def __init__(self) -> None:
        self.descriptor = portable.create_memory_file("dwd-board")
        os.ftruncate(self.descriptor, _BYTES)
        self._numbers = memoryview(mmap.mmap(self.descriptor, _BYTES)).cast("Q")
        self._lock = threading.Lock()

    def increment(self, parts: frozenset[Part], live: int) -> None:
        """Increments the counters of these parts, and records `live`, the generation number of the current database.

        Any thread may call it, even after `close`.
        """
        with self._lock:
            self._numbers[0] = max(live, self._numbers[0])
            for part in parts:
                self._numbers[_PLACES[part]] += 1

    def set_suspects_generation(self, generation: int) -> None:
        self._numbers[-1] = generation

    def close(self) -> None:
        os.close(self.descriptor)


class CounterReader:
    """Reads the change counters in a worker.

    `look` also updates `suspects_generation` and `live`, the generation number of the current control database.
    """

    def __init__(self, descriptor: int) -> None:
        self._memory = mmap.mmap(descriptor, _BYTES, access=mmap.ACCESS_READ)
        self._seen = bytes(_BYTES)
        self.live = self.suspects_generation = 0

    def look(self) -> frozenset[Part] | None:
        """Returns the parts of the control state that changed since the last call, or None if no counter changed."""
        current = self._memory[:]
        if current == self._seen:
            return None
        before, now = memoryview(self._seen).cast("Q"), memoryview(current).cast("Q")
        self._seen, self.live, self.suspects_generation = current, now[0], now[-1]
        return frozenset(part for part, index in _PLACES.items() if before[index] != now[index] or before[0] != now[0])
