"""Hosts the devices that run in this process, and their scrub, index and compaction workers."""

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from pathlib import Path

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, StorageFailed
from dwd.base.ids import DeviceId, hex_id
from dwd.blocks.devices.bad_fragments import BadFragments
from dwd.blocks.devices.core.scrub_schedule import PERIOD_DAYS, ScrubLimits
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.marker import Marker, read_marker
from dwd.blocks.devices.scrub_worker import ScrubWorker
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.telemetry import watch_space
from dwd.blocks.devices.volume_workers import CompactionWorker, IndexWorker
from dwd.runtime.files import Files
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Worker

DEVICE_THREADS = 8
"""The number of I/O threads for each device."""
_log = structlog.get_logger("dwd.node")


class DeviceHost:
    """Hosts local devices.

    The caller must run the workers in `upkeep` and `scrub`, and call `close` at the end. It must also set `scrub_days`
    and `scrub_limits` to functions that return the scrub settings.
    """

    def __init__(self, fragments: LocalFragments, files: Files, clock: Clock) -> None:
        self._files, self._clock = files, clock
        self.fragments, self.purges, self.findings = fragments, fragments.purges, BadFragments()
        self.scrub_days: Callable[[], float] = lambda: PERIOD_DAYS.default
        self.scrub_limits: Callable[[], ScrubLimits] = ScrubLimits
        self._tasks = tasks = Tasks("device workers", _log_stuck_task)
        self.scrub = ScrubWorker(
            local=fragments,
            findings=self.findings,
            period_days=self._get_scrub_period_days,
            clock=clock,
            tasks=tasks,
            limits=self._get_scrub_limits,
        )
        self.upkeep: tuple[Worker, ...] = (
            IndexWorker(fragments, tasks),
            CompactionWorker(fragments, self.findings.add, tasks),
        )
        self._unwatch = watch_space(
            lambda: {device.id: device.space for device in fragments.devices() if device.serves}
        )

    async def open(self, path: Path, marker: Marker, options: DeviceOptions, pool: Executor) -> Device:
        """Opens a device and serves it. Raises whatever `Device.open` or `read_marker` raises."""
        # A process that replaces another may find the disk unmounted, or another one in its place.
        if (
            await asyncio.get_running_loop().run_in_executor(pool, read_marker, self._files, path, marker.cluster)
            != marker
        ):
            raise StorageFailed("blocks.device_replaced", f"{path} now contains a different device")
        device = Device(
            files=self._files,
            path=path,
            marker=marker,
            pool=pool,
            clock=self._clock,
            on_failed=_log_failure,
            options=options,
        )
        await device.open()
        self.fragments.add(device)
        return device

    async def close(self) -> None:
        self._unwatch()
        await self._tasks.close()
        await self.fragments.close()

    def _get_scrub_period_days(self) -> float:
        return self.scrub_days()

    def _get_scrub_limits(self) -> ScrubLimits:
        return self.scrub_limits()


def _log_failure(device: DeviceId, error: DwError) -> None:
    """Logs a device failure. `AnnounceWorker` separately reports it to the control Raft group."""
    _log.error("device failed", device=hex_id(device), code=error.code, error=error.message)


def _log_stuck_task(task: str, error: BaseException) -> None:
    _log.error("background work on a device did not stop", task=task, error=str(error))
