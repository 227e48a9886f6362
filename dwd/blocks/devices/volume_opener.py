"""Opens a device's volumes with the existing index, or rebuilds the index if it is damaged."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from pathlib import Path

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import hex_id
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.device_index import IndexPlace
from dwd.blocks.devices.marker import Marker
from dwd.blocks.devices.volumes.index import FragmentIndex, IndexDamaged
from dwd.blocks.devices.volumes.recovery import Recovered
from dwd.blocks.devices.volumes.volumes import Volumes
from dwd.runtime.files import Files


@frozen
class VolumeOpener:
    """Opens volumes. `total_bytes` is the size of the file system, which determines the size of volumes."""

    files: Files
    path: Path
    marker: Marker
    options: DeviceOptions
    pool: Executor
    total_bytes: int
    read_only: bool

    async def open(self, *, anew: bool, on_broken: Callable[[DwError], None]) -> tuple[Volumes, Recovered, bool]:
        """Opens the volumes and index. The last result says whether the index was rebuilt. Pass `anew` if it is known
        to be damaged. `on_broken` is called on later failures. Raises StorageFailed or Corrupt.
        """
        loop = asyncio.get_running_loop()
        place = IndexPlace(self.path, self.marker.device, self.marker.journal, self.options, self.read_only)
        if anew:
            index, made = await loop.run_in_executor(self.pool, place.make_anew), True
        else:
            index, made = await loop.run_in_executor(self.pool, place.open)
        try:
            volumes = self._volumes(index, on_broken)
            try:
                found = await volumes.open(hex_id(self.marker.device), on_broken)
            except IndexDamaged:
                index.close()
                made = True
                index = await loop.run_in_executor(self.pool, place.make_anew)
                volumes = self._volumes(index, on_broken)
                found = await volumes.open(hex_id(self.marker.device), on_broken)
        except BaseException:
            index.close()
            raise
        return volumes, found, made

    def _volumes(self, index: FragmentIndex, on_damaged: Callable[[DwError], None]) -> Volumes:
        sizes = self.options.sizes(self.total_bytes)
        return Volumes(
            files=self.files,
            directory=self.path / "volumes",
            journal=self.marker.journal,
            index=index,
            pool=self.pool,
            volume_bytes=sizes.volume_bytes,
            allocate_bytes=sizes.allocate_bytes,
            writable=not self.read_only,
            on_damaged=on_damaged,
        )
