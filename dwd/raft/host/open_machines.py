"""Limits how many Raft state machines have their database files open.

An open database costs file handles and a few hundred KiB of page cache, so the least recently used ones are closed.
Each state machine closes its files on its own work queue, and reopens them at its next use.
"""

from collections import OrderedDict
from typing import Protocol


class Evictable(Protocol):
    def rest(self) -> None:
        """Asks the state machine to close its files once its current work is done. Returns without waiting."""
        ...


class OpenMachines:
    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._open: OrderedDict[int, Evictable] = OrderedDict()

    def __len__(self) -> int:
        return len(self._open)

    def mark_used(self, machine: Evictable) -> None:
        """Marks a machine as recently used, and closes the least recently used ones above the limit."""
        self._open[id(machine)] = machine
        self._open.move_to_end(id(machine))
        while len(self._open) > self._limit:
            _, oldest = self._open.popitem(last=False)
            oldest.rest()

    def mark_closed(self, machine: Evictable) -> None:
        self._open.pop(id(machine), None)
