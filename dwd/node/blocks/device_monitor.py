"""Monitors this node's device directories: opens them, detects failures, and takes back the disks that return."""

import asyncio
from collections import Counter

import structlog

from dwd.base.errors import Conflict, DwError, VersionRefused
from dwd.base.ids import hex_id
from dwd.node.blocks.device_opener import LOST_FRAGMENTS, DeviceOpener
from dwd.node.blocks.devices import Content, DeviceDir, OwnDevice
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

FIRST_DEVICE_SECONDS = 30.0
"""How long startup waits for the first device to open."""
NEXT_DEVICE_SECONDS = 3.0
"""How long startup waits for each further device once one is open. The rest open in the background."""
RETRY_STEPS_MAX = 6
"""The most polls between attempts to open a failing device. Attempts back off because each may start a process."""
HUNG_SECONDS = 60.0
"""How long a device check may hang before the cluster counts the device as failed and can rebuild its data."""

_log = structlog.get_logger("dwd.node")


class DeviceMonitor:
    """The worker that checks each device's marker file and file system, and rebuilds a damaged fragment index.

    Each directory has a task of its own, so a hung disk blocks nothing else.
    """

    name = "node.devices"
    idle_seconds = 5.0

    def __init__(self, *, opener: DeviceOpener, tasks: Tasks) -> None:
        self.opener, self._tasks = opener, tasks
        self._under_way: dict[DeviceDir, asyncio.Task[DwError | None]] = {}
        self._failures = Counter[DeviceDir]()
        self._steps = 0

    async def start(self) -> None:
        """Opens all directories, without waiting long for a slow one.

        Raises Conflict or VersionRefused if all directories are newly configured, and each belongs to another daemon,
        another cluster or a later release.
        """
        opener = self.opener
        all_are_new = all(slot.id is None for slot in opener.slots)
        await opener.scan_markers()
        for slot in opener.slots:
            self._under_way[slot] = self._tasks.spawn(self._try_open(slot), name=str(slot.path))
        pending = set(self._under_way.values())
        while pending:
            seconds = NEXT_DEVICE_SECONDS if any(slot.device for slot in opener.slots) else FIRST_DEVICE_SECONDS
            done, pending = await asyncio.wait(pending, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            if not done:
                paths = [str(slot.path) for slot, task in self._under_way.items() if task in pending]
                _log.warning("starting without the devices that are slow to open", paths=paths, hint="check the device")
                return
        errors = [task.result() for task in self._under_way.values()]
        mistakes = [error for error in errors if isinstance(error, Conflict | VersionRefused)]
        if mistakes and all_are_new and len(mistakes) == len(errors):
            raise mistakes[0]

    async def work(self) -> Progress:
        """Starts a check of each device directory, less often for those that keep failing."""
        self._steps += 1
        for slot in self.opener.slots:
            if self._steps % min(1 + self._failures[slot], RETRY_STEPS_MAX) == 0:
                _ = self.check_soon(slot)
        return Progress.IDLE

    def check_soon(self, slot: DeviceDir, *, may_format: bool = False) -> asyncio.Task[DwError | None]:
        """Starts a check of the directory unless one is running, and returns the check's task.

        `may_format` allows a newly started check to format an empty directory.
        """
        running = self._under_way.get(slot)
        if running is None or running.done():
            slot.may_format = may_format
            running = self._under_way[slot] = self._tasks.spawn(self._check_or_open(slot), name=str(slot.path))
        return running

    async def _check_or_open(self, slot: DeviceDir) -> DwError | None:
        if slot.device is not None:
            try:
                await self._check_and_recover(slot, slot.device)
            except (DwError, OSError) as error:
                _log.warning(
                    "device is still out of service", path=str(slot.path), error=str(error), hint="check the device"
                )
        failure = await self._try_open(slot) if slot.device is None else None
        if slot.device is not None and slot.device.serves:
            await self.opener.share_added_list(slot)
        self._failures[slot] = self._failures[slot] + 1 if failure and slot.content is Content.DEVICE else 0
        return failure

    async def _try_open(self, slot: DeviceDir) -> DwError | None:
        try:
            return await self.opener.open(slot)
        except (Conflict, VersionRefused) as error:
            return error

    async def _check_and_recover(self, slot: DeviceDir, device: OwnDevice) -> None:
        alarm = asyncio.get_running_loop().call_later(HUNG_SECONDS, setattr, slot, "is_hung", True)
        try:
            await device.check()
        finally:
            alarm.cancel()
            slot.is_hung = False
        if not device.serves:
            await self.opener.close_if_gone(slot)
        elif slot.has_old_token:
            await self.opener.renew_token(slot)
        if slot.device is not None and await device.may_return():
            await device.reopen()
            _log.info("device is back", device=hex_id(device.id), path=str(slot.path))
            if device.lost_places:
                slot.suspect = LOST_FRAGMENTS
