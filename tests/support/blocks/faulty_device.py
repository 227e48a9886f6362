"""A device on a disk that a test can break."""

from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from dwd.base.errors import DwError
from dwd.base.ids import DeviceId
from dwd.base.units import MIB
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.marker import format_device, read_marker
from dwd.runtime.os_files import OsFiles
from dwd.testing.faulty_files import FaultyFiles
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_blocks import CLUSTER, SeededRng


@dataclass
class Rig:
    files: FaultyFiles
    path: Path
    clock: ManualClock
    pool: ThreadPoolExecutor
    failures: list[tuple[DeviceId, DwError]]

    async def open(self, volume_bytes: int = MIB) -> Device:
        device = Device(
            files=self.files,
            path=self.path,
            marker=read_marker(self.files, self.path, CLUSTER),
            pool=self.pool,
            clock=self.clock,
            on_failed=lambda device, error: self.failures.append((device, error)),
            options=DeviceOptions(
                volume_bytes=volume_bytes,
                allocate_bytes=1 << 17,
                reserve_share=0.0,
                scratch=self.path.parent / "scratch",
            ),
        )
        await device.open()
        return device


@asynccontextmanager
async def rig(tmp_path: Path, volume_bytes: int = MIB) -> AsyncIterator[tuple[Rig, Device]]:
    files = FaultyFiles(OsFiles())
    format_device(files, tmp_path / "d", CLUSTER, SeededRng(1))
    with ThreadPoolExecutor(2) as pool:
        made = Rig(files, tmp_path / "d", ManualClock(), pool, [])
        device = await made.open(volume_bytes)
        try:
            yield made, device
        finally:
            await device.close()
