"""Monitors this node's devices: detects those that fail, and reopens those that recover."""

from __future__ import annotations

import asyncio
from pathlib import Path

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import hex_id
from dwd.node.blocks.devices import DeviceDir, DeviceOpener
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

_log = structlog.get_logger("dwd.node")


class DeviceMonitor:
    """The worker "node.devices". It checks each device's marker and file system, and rebuilds a damaged index. It
    reopens a device whose directory is back or writable again. Slow work runs in one task per device.
    """

    name = "node.devices"
    idle_seconds = 5.0

    def __init__(self, *, opener: DeviceOpener, tasks: Tasks) -> None:
        self._opener, self._tasks = opener, tasks
        self._under_way: dict[Path, asyncio.Task[None]] = {}

    async def work(self) -> Progress:
        for slot in self._opener.slots:
            running = self._under_way.get(slot.path)
            if running is None or running.done():
                self._under_way[slot.path] = self._tasks.spawn(self._look_after(slot), name=str(slot.path))
        return Progress.IDLE

    async def _look_after(self, slot: DeviceDir) -> None:
        """Checks one directory. A hung disk blocks only this task."""
        try:
            if slot.device is None:
                await self._open(slot)
                return
            await slot.device.check()
            if await slot.device.may_return():
                await slot.device.reopen()
                _log.info("device is back", device=hex_id(slot.device.id), path=str(slot.path))
                if slot.device.lost_places:
                    slot.suspect = "it lost fragments while it was offline"
        except DwError as error:
            _log.warning("device is still out of service", path=str(slot.path), code=error.code, error=error.message)

    async def _open(self, slot: DeviceDir) -> None:
        if await self._opener.is_back(slot):
            await self._opener.open(slot)
