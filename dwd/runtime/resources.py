"""Determines the cores and memory available to this process within its cgroup limits.

From these, it chooses the number of gateway workers, which are child processes that serve S3 requests. In each
function, `root` is the directory that contains /proc and /sys.
Source: the kernel's admin-guide/cgroup-v2.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from dwd.base.limits import DEVICE_PROCESS_BYTES, PROCESS_BYTES, SQL_BYTES_MIN
from dwd.runtime import portable

ROOT = Path("/")
CORES_MIN = 4
"""The fewest cores on which gateway workers are used. On fewer, extra processes cost more than they gain."""
WORKERS_MAX = 16
"""The most gateway workers that the daemon's event loop can keep busy."""
WORKER_BYTES_MIN = PROCESS_BYTES * 3 // 2
"""The lowest memory limit for a gateway worker. A lower limit would restart workers that are merely busy."""


def cores(root: Path = ROOT) -> float:
    """Returns the number of cores that this process may use. A cgroup's CPU quota can make it fractional."""
    return min([float(portable.usable_cores()), *_read_cpu_quotas(root)])


def memory_bytes(root: Path = ROOT) -> int:
    return min([os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), *_read_memory_limits(root)])


def choose_worker_count(root: Path = ROOT) -> int:
    """Returns a number of gateway workers that leaves half of the cores and of the memory to the rest of the node."""
    usable = int(cores(root))
    available_bytes = min(memory_bytes(root) // 2, count_spare_bytes(0, 0, root) - SQL_BYTES_MIN)
    count = min(usable // 2, available_bytes // PROCESS_BYTES, WORKERS_MAX)
    return count if usable >= CORES_MIN and count > 1 else 0


def can_fit_device_processes(devices: int, root: Path = ROOT) -> bool:
    """Returns whether this machine has enough resources to serve each of `devices` disks from its own process.

    The machine must be large enough for gateway workers, and still have the minimum memory for SQL queries left.
    """
    workers = choose_worker_count(root)
    return workers > 0 and count_spare_bytes(workers, devices, root) >= SQL_BYTES_MIN


def count_spare_bytes(workers: int, device_processes: int, root: Path = ROOT) -> int:
    """Returns the memory left when the daemon, gateway workers and device processes are under load.

    The result can be negative.
    """
    return memory_bytes(root) - (1 + workers) * PROCESS_BYTES - device_processes * DEVICE_PROCESS_BYTES


def read_kernel_file(path: Path) -> str:
    """Returns the text of a file in /proc or /sys, or an empty string if a sandbox hides the file."""
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""


def _read_memory_limits(root: Path) -> Iterator[int]:
    for group in _find_cgroups(root, "memory"):
        for name in ("memory.max", "memory.high", "memory.limit_in_bytes"):
            if (text := read_kernel_file(group / name)).isdigit():
                yield int(text)


def _read_cpu_quotas(root: Path) -> Iterator[float]:
    for group in _find_cgroups(root, "cpu"):
        v1_quota = f"{read_kernel_file(group / 'cpu.cfs_quota_us')} {read_kernel_file(group / 'cpu.cfs_period_us')}"
        quota, _, period = (read_kernel_file(group / "cpu.max") or v1_quota).partition(" ")
        if quota.isdigit() and period.isdigit():
            yield int(quota) / int(period)


def _find_cgroups(root: Path, controller: str) -> Iterator[Path]:
    """Yields the directories of this process's cgroup and its ancestors, for cgroup v1 and v2."""
    for line in read_kernel_file(root / "proc/self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        if not controllers or controller in controllers.split(","):
            inner = Path(name.lstrip("/"))
            yield from (root / "sys/fs/cgroup" / controllers / part for part in (inner, *inner.parents))
