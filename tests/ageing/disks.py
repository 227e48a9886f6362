"""Provides ext4 disks on loop devices, and the ways in which they fail.

Each image is in a tmpfs of its own, which plays a thin pool. All mounts end with the run's mount namespace.
"""

import fcntl
import os
import re
import shutil
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from dwd.base.units import MIB
from tests.support.daemons.harness import until

DISK_BYTES = 768 * MIB
BLOCK_BYTES = 4096
EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2


def execute(*words: object) -> str:
    """Returns the program's output. Raises OSError if it fails."""
    result = subprocess.run([str(word) for word in words], capture_output=True, text=True, check=False)
    if result.returncode:
        raise OSError(f"{' '.join(result.args)}: {result.stderr.strip()}")
    return result.stdout


def unmount(path: Path) -> None:
    """Waits for the processes of a stopped daemon to close their files."""
    until(f"{path} is unmounted", lambda: execute("umount", path) == "")


class Disk:
    """An empty disk, or a copy of an unmounted one. `path` is its present or last mount point."""

    path: Path

    def __init__(self, pool: Path, *, copy_of: Disk | None = None, size_bytes: int = DISK_BYTES) -> None:
        self._pool, self._image = pool, pool / "image"
        pool.mkdir(parents=True)
        execute("mount", "-t", "tmpfs", "-o", f"size={2 * DISK_BYTES},huge=never", "pool", pool)
        if copy_of:
            execute("cp", "--sparse=always", copy_of._image, self._image)
        else:
            execute("truncate", "-s", size_bytes, self._image)
            execute("mkfs.ext4", "-q", "-m0", "-b", BLOCK_BYTES, "-E", "lazy_itable_init=0", self._image)

    def mount(self, path: Path | None = None, mode: str = "rw") -> Disk:
        self.path = path or self.path
        self.path.mkdir(parents=True, exist_ok=True)
        execute("mount", "-o", f"loop,discard,{mode}", self._image, self.path)
        return self

    def unmount(self) -> None:
        unmount(self.path)
        until("the loop device is released", lambda: not execute("losetup", "-j", self._image))

    def remount(self, mode: str = "rw") -> None:
        """Drops the disk's page cache, as a reboot does."""
        self.unmount()
        self.mount(mode=mode)

    def destroy(self) -> None:
        self.unmount()
        unmount(self._pool)

    def cut_power(self) -> None:
        """Discards what is not synced, and fails all I/O until the next mount."""
        self._require_mounted()
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(descriptor)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        self._require_mounted()
        try:
            execute("fsfreeze", "--freeze", self.path)
            yield
        finally:
            execute("fsfreeze", "--unfreeze", self.path)

    @contextmanager
    def filled(self, free_bytes: int) -> Iterator[None]:
        self._require_mounted()
        filler = self.path / "filler"
        with suppress(OSError), filler.open("wb") as stream:  # the daemon may take the last blocks first
            os.posix_fallocate(stream.fileno(), 0, shutil.disk_usage(self.path).free - free_bytes)
        yield
        filler.unlink()

    def refuse_appends(self, file: Path) -> None:
        """Leaves the pool without room for the file's preallocated blocks. Nobody may write during this call."""
        execute("mount", "-o", "remount,nodiscard", self.path)
        extents = execute("filefrag", "-v", "-s", f"-b{BLOCK_BYTES}", file)
        execute("fallocate", "-l", DISK_BYTES, self._image)
        for first, count in re.findall(r"(\d+)\.\. *\d+: +(\d+):[ \d:]*\S*unwritten", extents):
            execute("fallocate", "-p", "-o", int(first) * BLOCK_BYTES, "-l", int(count) * BLOCK_BYTES, self._image)
        execute("mount", "-o", f"remount,size={shutil.disk_usage(self._pool).used}", self._pool)

    def accept_appends(self) -> None:
        execute("mount", "-o", f"remount,size={2 * DISK_BYTES}", self._pool)

    def _require_mounted(self) -> None:
        """On a bare mount point, a fault would hit the machine's own file system."""
        device = execute("findmnt", "-no", "SOURCE", "-M", self.path).strip()
        if execute("losetup", "-nO", "BACK-FILE", device).strip() != str(self._image):
            raise OSError(f"{self.path} is not the mount point of {self._image}")
