"""Reads what Linux tells of this process and of the disks below a directory. Every function blocks.

A sandbox may hide any of these files. What cannot be read is left out, and is no error.

Source: proc(5) and sysfs(5).
"""

from __future__ import annotations

import os
import platform
import re
import resource
from pathlib import Path

from dwd.base.units import KIB
from dwd.features.diagnosis.core.machine import Disk, Process
from dwd.runtime.mounts import find_mount
from dwd.runtime.resources import ROOT, cores, kernel_text, memory_bytes
from dwd.runtime.system_errors import count_open


def process(root: Path = ROOT) -> Process:
    """Describes this process. `root` is where /proc and /sys are found."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    try:
        used = count_open()
    except OSError:
        used = limit
    children = _children(root)
    statuses = [kernel_text(one / "status") for one in (root / "proc/self", *children)]
    return Process(
        descriptors_limit=limit,
        descriptors_open=max([used, *map(_open_in, children)]),
        memory_limit=memory_bytes(root),
        resident=sum(_kibibytes(one, "VmRSS") for one in statuses) * KIB,
        swapped=sum(_kibibytes(one, "VmSwap") for one in statuses) * KIB,
        cores=cores(root),
        boot=kernel_text(root / "proc/sys/kernel/random/boot_id"),
        system=f"{platform.system()} {platform.release()} {platform.machine()}, Python {platform.python_version()}",
    )


def _children(root: Path) -> list[Path]:
    """Returns the folder of each worker and device process, which share the daemon's limits."""
    numbers = kernel_text(root / f"proc/self/task/{os.getpid()}/children").split()
    return [root / "proc" / number for number in numbers]


def _open_in(process: Path) -> int:
    try:
        return sum(1 for _ in (process / "fd").iterdir())
    except OSError:  # it has exited, or is sandboxed
        return 0


def disk(path: Path, root: Path = ROOT) -> Disk:
    """Describes the disk below `path`. Raises OSError where the directory cannot be looked at."""
    device, space = path.stat().st_dev, os.statvfs(path)
    number = f"{os.major(device)}:{os.minor(device)}"
    block = (root / "sys/dev/block" / number).resolve()
    if (block / "partition").exists():
        block = block.parent
    chosen = re.search(r"\[(.+)]", kernel_text(block / "queue/scheduler"))
    return Disk(
        path=str(path),
        name=block.name,
        file_system=_file_system(path.resolve(), root),
        rotational={"0": False, "1": True}.get(kernel_text(block / "queue/rotational")),
        scheduler=chosen[1] if chosen else "",
        free=space.f_bavail * space.f_frsize,
        total=(space.f_blocks - space.f_bfree + space.f_bavail) * space.f_frsize,
    )


def _file_system(path: Path, root: Path) -> str:
    mount = find_mount(path, kernel_text(root / "proc/self/mountinfo"))
    return "" if mount is None else mount.file_system


def _kibibytes(status: str, name: str) -> int:
    found = re.search(rf"^{name}:\s*(\d+) kB", status, re.MULTILINE)
    return int(found[1]) if found else 0
