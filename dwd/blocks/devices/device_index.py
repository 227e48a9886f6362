"""Opens a device's volumes (append-only files of fragments) together with their SQLite index.

The index records where each fragment is. If it is damaged, it is rebuilt from the volumes.
"""

import asyncio
import contextlib
import shutil
from collections.abc import Callable
from concurrent.futures import Executor
from pathlib import Path

import structlog

from dwd.base.errors import DwError, NoSpace
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, hex_id
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.marker import Marker
from dwd.blocks.devices.volumes.index import FragmentIndex, IndexDamaged
from dwd.blocks.devices.volumes.recovery import Recovered
from dwd.blocks.devices.volumes.volumes import Volumes
from dwd.runtime.files import Files

INDEX = "index.sqlite"
_log = structlog.get_logger("dwd.blocks")


@frozen(kw_only=False)
class IndexPlace:
    """Locates and opens one device's index. Its methods do blocking I/O."""

    directory: Path
    device: DeviceId
    journal: bytes
    options: DeviceOptions
    read_only: bool

    def open(self) -> tuple[FragmentIndex, bool]:
        """Returns the opened index, and whether it had to be recreated. Raises StorageFailed."""
        self._refresh_scratch_copy()
        try:
            return FragmentIndex(self._resolve_path(), self.journal, vfs=self.options.vfs), False
        except IndexDamaged as error:
            _log.warning(
                "fragment index is damaged and will be rebuilt",
                device=hex_id(self.device),
                error=str(error),
                hint="check the device",
            )
            return self.recreate(), True

    def recreate(self) -> FragmentIndex:
        """Replaces the index with an empty one, which is filled when the volumes are opened."""
        path = self._resolve_path()
        _remove_database(path)
        return FragmentIndex(path, self.journal, vfs=self.options.vfs)

    def _refresh_scratch_copy(self) -> None:
        """Removes any old copy of the index from the scratch directory, and makes a new one if the device is read-only.

        Without the copy, the index would have to be rebuilt by reading the whole disk. Raises NoSpace if the scratch
        directory has too little free space.
        """
        if self.options.scratch is None:
            return
        copy = self.options.scratch / f"{hex_id(self.device)}.sqlite"
        _remove_database(str(copy))
        if not self.read_only:
            return
        try:
            self.options.scratch.mkdir(parents=True, exist_ok=True)
            if 2 * (self.directory / INDEX).stat().st_size > shutil.disk_usage(self.options.scratch).free:
                raise NoSpace("storage.no_space", f"it is read-only, and {copy.parent} has no room for its index")
            _ = shutil.copyfile(self.directory / INDEX, copy)
            with contextlib.suppress(FileNotFoundError):
                _ = shutil.copyfile(self.directory / f"{INDEX}-wal", f"{copy}-wal")
        except OSError as error:
            _log.warning(
                "cannot copy the fragment index; rebuilding it",
                device=hex_id(self.device),
                error=str(error),
                hint="check the disk",
            )
            _remove_database(str(copy))

    def _resolve_path(self) -> str:
        """Returns the path of the index database. A read-only device uses the scratch directory, or memory."""
        if not self.read_only:
            return str(self.directory / INDEX)
        if self.options.scratch is None:
            return ":memory:"
        self.options.scratch.mkdir(parents=True, exist_ok=True)
        return str(self.options.scratch / f"{hex_id(self.device)}.sqlite")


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
    is_rotating: bool

    async def open(self, *, anew: bool, on_broken: Callable[[DwError], None]) -> tuple[Volumes, Recovered, bool]:
        """Opens the volumes and their index.

        Returns the volumes, the result of their recovery, and whether the index was rebuilt. Pass `anew` if the index
        is known to be damaged. `on_broken` is called if a write or sync later fails, or if the index turns out to be
        damaged. Raises StorageFailed or Corrupt.
        """
        loop = asyncio.get_running_loop()
        place = IndexPlace(self.path, self.marker.device, self.marker.journal, self.options, self.read_only)
        if anew:
            index, rebuilt = await loop.run_in_executor(self.pool, place.recreate), True
        else:
            index, rebuilt = await loop.run_in_executor(self.pool, place.open)
        try:
            volumes = self._build_volumes(index, on_broken)
            try:
                recovered = await volumes.open(hex_id(self.marker.device), on_broken)
            except IndexDamaged:
                await loop.run_in_executor(self.pool, index.close)
                rebuilt = True
                index = await loop.run_in_executor(self.pool, place.recreate)
                volumes = self._build_volumes(index, on_broken)
                recovered = await volumes.open(hex_id(self.marker.device), on_broken)
        except asyncio.CancelledError:
            _ = self.pool.submit(index.close)  # the disk may hang, and the node is stopping
            raise
        except BaseException:
            await loop.run_in_executor(self.pool, index.close)
            raise
        return volumes, recovered, rebuilt

    def _build_volumes(self, index: FragmentIndex, on_damaged: Callable[[DwError], None]) -> Volumes:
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
            cache_writes=not self.is_rotating,
            on_damaged=on_damaged,
        )


def _remove_database(path: str) -> None:
    for suffix in ("", "-wal", "-shm"):
        Path(path + suffix).unlink(missing_ok=True)
