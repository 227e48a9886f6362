"""Reads information about this process and its disks from Linux. Every function blocks.

A sandbox may hide files under /proc and /sys. Unreadable values are omitted without an error.

Source: proc(5) and sysfs(5).
"""

from __future__ import annotations

import os
import platform
import re
import resource
from pathlib import Path

from dwd.base.disk_sets import get_disk_name, list_disks
from dwd.base.units import KIB
from dwd.features.diagnosis.core.machine import Disk, Process
from dwd.runtime.disks import find_disk_sets
from dwd.runtime.mounts import find_mount
from dwd.runtime.resources import ROOT, cores, memory_bytes, read_kernel_file
from dwd.runtime.system_errors import count_open_descriptors


def describe_process(root: Path = ROOT) -> Process:
    """Describes this process. `root` is where /proc and /sys are found."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    try:
        used = count_open_descriptors()
    except OSError:
        used = limit
    children = _list_children(root)
    statuses = [read_kernel_file(folder / "status") for folder in (root / "proc/self", *children)]
    return Process(
        descriptors_limit=limit,
        descriptors_open=max([used, *map(_count_descriptors, children)]),
        memory_limit=memory_bytes(root),
        resident=sum(_parse_kibibytes(status, "VmRSS") for status in statuses) * KIB,
        swapped=sum(_parse_kibibytes(status, "VmSwap") for status in statuses) * KIB,
        cores=cores(root),
        boot=read_kernel_file(root / "proc/sys/kernel/random/boot_id"),
        system=f"{platform.system()} {platform.release()} {platform.machine()}, Python {platform.python_version()}",
    )


def _list_children(root: Path) -> list[Path]:
    """Returns the /proc directory of each gateway worker and device process. They share the daemon's limits."""
    numbers = read_kernel_file(root / f"proc/self/task/{os.getpid()}/children").split()
    return [root / "proc" / number for number in numbers]


def _count_descriptors(process: Path) -> int:
    try:
        return sum(1 for _ in (process / "fd").iterdir())
    except OSError:  # it has exited, or is sandboxed
        return 0


def describe_disk(path: Path, root: Path = ROOT) -> Disk:
    """Describes the disk that holds `path`. Raises OSError if the directory is inaccessible."""
    device, space = path.stat().st_dev, os.statvfs(path)
    number = f"{os.major(device)}:{os.minor(device)}"
    block = (root / "sys/dev/block" / number).resolve()
    if (block / "partition").exists():
        block = block.parent
    names = sorted(map(get_disk_name, list_disks(find_disk_sets(path, device, "", root))))
    chosen = re.search(r"\[(.+)]", read_kernel_file(block / "queue/scheduler"))
    return Disk(
        path=str(path),
        name=block.name if block.exists() else "+".join(names),
        file_system=_find_file_system(path.resolve(), root),
        rotational={"0": False, "1": True}.get(read_kernel_file(block / "queue/rotational")),
        scheduler=chosen[1] if chosen else "",
        free=space.f_bavail * space.f_frsize,
        total=(space.f_blocks - space.f_bfree + space.f_bavail) * space.f_frsize,
    )


def _find_file_system(path: Path, root: Path) -> str:
    mount = find_mount(path, read_kernel_file(root / "proc/self/mountinfo"))
    return "" if mount is None else mount.file_system


def _parse_kibibytes(status: str, name: str) -> int:
    match = re.search(rf"^{name}:\s*(\d+) kB", status, re.MULTILINE)
    return int(match[1]) if match else 0
