"""Queues unused fragments for deletion.

A write leaves such fragments on devices if it fails, or if it gives up on a slow device and uses another.
"""

from collections import deque

from dwd.base.ids import DeviceId
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.runtime import changes

LEFTOVERS_MAX = 10_000


class Leftovers:
    """Queues unreferenced fragments for background deletion.

    A full queue drops its oldest entries. The periodic sweep for orphaned fragments deletes those fragments later.
    """

    def __init__(self) -> None:
        self._queue: deque[tuple[DeviceId, FragmentKey]] = deque(maxlen=LEFTOVERS_MAX)

    def add(self, device: DeviceId, key: FragmentKey) -> None:
        self._queue.append((device, key))
        changes.notify()

    def take(self, limit: int) -> list[tuple[DeviceId, FragmentKey]]:
        return [self._queue.popleft() for _ in range(min(limit, len(self._queue)))]

    def __len__(self) -> int:
        return len(self._queue)
