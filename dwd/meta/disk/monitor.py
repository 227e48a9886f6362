"""Monitors the free space on the metadata disk.

The measurements determine the sizes of the Raft log, the WALs and the ballast file, which reserves space for
emergencies.

The monitor is a plain asyncio task instead of a managed background worker. It has to run before the Raft groups open
and without a quorum, and must never be paused.
"""

import asyncio
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import structlog

from dwd.base.errors import DwError, NoSpace
from dwd.base.limits import ballast_bytes, disk_reserve_bytes
from dwd.base.units import MIB, format_bytes
from dwd.runtime.files import Files
from dwd.runtime.observability.metrics import Audience, gauge

ROOMY_SECONDS, TIGHT_SECONDS = 2.0, 0.25
TIGHT_BYTES = 512 * MIB
"""The available space below which the disk is measured more often.

Otherwise, clients could fill the disk between two measurements.
"""
KEPT_FOR_START = 1 / 8
"""The fraction of the ballast file that is released only at the node's next start.

Another program may take all the space that the running node frees. Keeping this part back leaves the node enough space
to start again.
"""

AVAILABLE = gauge(
    "dwd.node.disk.available", "Space on the metadata disk that new objects can use", "By", needed_by=Audience.ON_CALL
)
CAPACITY = gauge("dwd.node.disk.capacity", "Size of the metadata disk", "By", needed_by=Audience.ON_CALL)
_log = structlog.get_logger("dwd.meta")


class DiskMonitor:
    """Tracks the free space on the metadata disk.

    `measure` is a blocking function that returns the free and total bytes. A file system that reports no size never
    counts as full.
    """

    def __init__(self, measure: Callable[[], tuple[int, int]], files: Files, ballast: Path) -> None:
        self._measure, self._files, self._ballast = measure, files, ballast
        self.free = self.total = 0
        self.reusable = 0
        """The bytes of free pages in the databases of shards. New rows fill them first."""
        self.trash = 0
        """The estimated bytes of the disk that the trash would give back. The gauge counts them as available."""
        self.is_full = False
        """Whether only the space reserved for deletes and administration is left."""
        self.is_low = False
        """Whether the free space is below about twice the reserved space."""
        self._has_ballast_failed = False
        self._watchers: list[Callable[[], None]] = []

    @property
    def available(self) -> int:
        """The bytes that new objects can use.

        Free pages inside the databases count only while the file system has space too. New objects also need space in
        the Raft log, which cannot use those pages.
        """
        return max(
            0, min(self.free + self.reusable - disk_reserve_bytes(self.total), self.free - ballast_bytes(self.total))
        )

    @property
    def low_bytes(self) -> int:
        """The free space below which the disk counts as low."""
        return 2 * disk_reserve_bytes(self.total)

    def explain_if_full(self) -> str:
        """Returns the reason why the disk counts as full, or an empty string if it has space."""
        reserve = format_bytes(disk_reserve_bytes(self.total))
        return f"its last {reserve} are reserved for deletes and administration" if self.is_full else ""

    def watch(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Calls back on the event loop after each measurement. Returns a function that unsubscribes."""
        self._watchers.append(callback)
        return lambda: self._watchers.remove(callback)

    async def refresh(self, *, starting: bool = False) -> None:
        """Measures the disk once and notifies the watchers. Raises DwError."""
        self.free, self.total = await asyncio.to_thread(self._adjust_and_measure, starting=starting)
        if not self.total:
            return
        margin = ballast_bytes(self.total) // 8  # keeps both states from changing with every request
        self.is_full = self.available <= margin * self.is_full
        self.is_low = self.free < self.low_bytes + margin * self.is_low
        for callback in self._watchers:
            callback()

    async def run(self) -> None:
        """Measures the disk periodically until canceled."""
        stops = (
            AVAILABLE.watch(lambda: [(self.available + self.trash, {})] if self.total else []),
            CAPACITY.watch(lambda: [(self.total, {})] if self.total else []),
        )
        try:
            while True:
                await asyncio.sleep(TIGHT_SECONDS if self.total and self.available < TIGHT_BYTES else ROOMY_SECONDS)
                try:
                    await self.refresh()
                except DwError as error:
                    _log.warning("failed to check the metadata disk", error=str(error), hint="check the disk")
                    await asyncio.sleep(ROOMY_SECONDS)
        finally:
            for stop in stops:
                stop()

    def _adjust_and_measure(self, *, starting: bool) -> tuple[int, int]:
        free, total = self._measure()
        try:
            if freed := adjust_ballast(self._files, self._ballast, free, total, starting=starting):
                _log.warning(
                    "the metadata disk is full; released the space of the ballast file",
                    bytes=freed,
                    hint="free space on that disk",
                )
            self._has_ballast_failed = False
        except DwError as error:  # neither the start nor the reserve depends on the ballast
            if not self._has_ballast_failed:
                _log.warning("failed to resize the ballast file", error=str(error), hint="check the disk")
            self._has_ballast_failed = True
        return self._measure()


def adjust_ballast(files: Files, path: Path, free: int, total: int, *, starting: bool = False) -> int:
    """Shrinks the ballast file if the disk is nearly full, and grows it again when there is space.

    The file is a placeholder: the node shrinks it to regain space when another program fills the disk.

    Returns the number of bytes freed. Raises DwError.
    """
    full_bytes = ballast_bytes(total)
    startup_bytes = int(full_bytes * KEPT_FOR_START)
    with suppress(NoSpace), closing(files.open(path, create=True)) as file:
        size = file.size()
        if free < full_bytes // 2:
            remaining = 0 if starting and free + size - startup_bytes < startup_bytes else startup_bytes
            if remaining < size:
                file.truncate(remaining)
                file.sync()  # ext4 reuses the blocks only after a commit of its journal
                return size - remaining
        elif not starting:
            file.allocate(full_bytes if free >= 2 * disk_reserve_bytes(total) + full_bytes else startup_bytes)
    return 0
