"""Modelled hard disks: XFS on a loop device, whose backing file is as slow as `hard_disk_model.c` describes.

The model counts seeks and the time in which its head is busy. Those figures do not depend on the processor.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import astuple, dataclass
from pathlib import Path

SOURCE = Path(__file__).with_name("hard_disk_model.c")
PROGRAMS = ("cc", "pkg-config", "mkfs.xfs", "losetup", "unshare")
IMAGE_BYTES = 64 << 30
"""The size of a disk. Its image is a sparse file in memory."""
BYTES_PER_SECOND = 200e6
QUEUE_SETTINGS = {"rotational": "1", "read_ahead_kb": "128"}
"""What Linux reports for a SATA disk."""
WAIT_SECONDS = 20.0
IN_NAMESPACE = "PERF_MOUNT_NAMESPACE"


@dataclass(frozen=True, slots=True)
class DiskWork:
    """What disks have done. Subtract two readings to get the work between them."""

    seeks: int = 0
    flushes: int = 0
    read_bytes: int = 0
    written_bytes: int = 0
    busy_us: int = 0

    def __add__(self, other: DiskWork) -> DiskWork:
        return DiskWork(*(a + b for a, b in zip(astuple(self), astuple(other), strict=True)))

    def __sub__(self, other: DiskWork) -> DiskWork:
        return DiskWork(*(a - b for a, b in zip(astuple(self), astuple(other), strict=True)))

    @property
    def head_ms(self) -> float:
        return self.busy_us / 1e3


@dataclass(frozen=True, slots=True, kw_only=True)
class HardDisk:
    """One modelled disk, mounted at `path`."""

    path: Path
    loop_device: str
    counts: Path

    def read_work(self) -> DiskWork:
        return DiskWork(*map(int, self.counts.read_text().split()))

    def sync(self) -> None:
        _run("sync", "--file-system", self.path)

    def drop_cache(self) -> None:
        """Mounts the disk again, which empties its page cache. Nothing may have a file open on it."""
        _run("umount", self.path)
        _run("mount", "-o", "noatime", self.loop_device, self.path)


def sum_work(disks: Iterable[HardDisk]) -> DiskWork:
    return sum((disk.read_work() for disk in disks), DiskWork())


def explain_unsupported() -> str:
    """Returns why this machine cannot model hard disks, or an empty string."""
    if os.geteuid() != 0:
        return "modelled hard disks need root"
    if missing := [device for device in ("/dev/fuse", "/dev/loop-control") if not Path(device).exists()]:
        return f"modelled hard disks need {' and '.join(missing)}"
    if not all(map(shutil.which, PROGRAMS)) or subprocess.run(["pkg-config", "fuse3"], check=False).returncode:
        return "modelled hard disks need these Debian packages: gcc pkg-config libfuse3-dev xfsprogs"
    return ""


def enter_namespace_or_skip() -> None:
    """Runs this program again in a mount namespace, so that no mount outlives it. Exits if disks cannot be modelled."""
    if reason := explain_unsupported():
        print(f"skipped: {reason}")
        sys.exit(0)
    if IN_NAMESPACE not in os.environ:
        os.execvpe("unshare", ["unshare", "--mount", *sys.orig_argv], {**os.environ, IN_NAMESPACE: "1"})


@contextmanager
def mount_hard_disks(paths: Sequence[Path]) -> Iterator[list[HardDisk]]:
    """Mounts an empty disk at each path. Stop the processes that use them before the context exits."""
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dwd-hard-disks-")))
        flags = _run("pkg-config", "--cflags", "--libs", "fuse3").split()
        _run("cc", "-O2", SOURCE, "-o", scratch / "model", *flags, "-lm")
        images = scratch / "images"  # in memory, or writing them back would stall the syncs on this machine's disk
        images.mkdir()
        _run("mount", "-t", "tmpfs", "-o", "size=75%", "images", images)
        stack.callback(_run, "umount", "--lazy", images)
        yield [_mount(stack, scratch / "model", images / str(number), path) for number, path in enumerate(paths)]


def _mount(stack: ExitStack, program: Path, folder: Path, path: Path) -> HardDisk:
    image = folder.with_suffix(".image")
    for directory in (folder, path):
        directory.mkdir(parents=True, exist_ok=True)
    with image.open("wb") as file:
        file.truncate(IMAGE_BYTES)
    _run("mkfs.xfs", "-q", "-l", "size=64m", image)
    model = stack.enter_context(subprocess.Popen([program, image, folder]))
    stack.callback(model.kill)
    deadline = time.monotonic() + WAIT_SECONDS
    while not (folder / "disk").exists():
        if model.poll() is not None or time.monotonic() > deadline:
            sys.exit(f"cannot mount the disk model at {folder}")
        time.sleep(0.02)
    stack.callback(_run, "umount", "--lazy", folder)
    loop_device = _run("losetup", "--find", "--show", "--direct-io=on", folder / "disk").strip()
    stack.callback(_run, "losetup", "--detach", loop_device)
    for name, value in QUEUE_SETTINGS.items():
        Path("/sys/block", Path(loop_device).name, "queue", name).write_text(value)
    _run("mount", "-o", "noatime", loop_device, path)
    stack.callback(_run, "umount", "--lazy", path)
    return HardDisk(path=path, loop_device=loop_device, counts=folder / "counts")


def _run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))} failed: {done.stderr}")
    return done.stdout
