"""Says what machine this is, and whether anything else is running on it. Source: proc(5)."""

import os
import platform
import time
from pathlib import Path

LOAD_MAX = 0.5
OTHERS_CORES_MAX = 0.25
LOOK_SECONDS = 0.4
LOOKS = 5
"""The kernel may still be writing what the last round left, so one busy look does not refuse a machine."""


def description() -> str:
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    model = next((line.partition(":")[2].strip() for line in lines if line.startswith("model name")), "")
    return f"{len(os.sched_getaffinity(0))} cores of {model or platform.machine()}, Python {platform.python_version()}"


def busy_at_start() -> str:
    """Return why the machine is not quiet, or nothing."""
    load = os.getloadavg()[0]
    return f"its load average is {load:.2f}, and must be below {LOAD_MAX}" if load >= LOAD_MAX else busy_now()


def busy_now() -> str:
    """Return why the machine is not quiet, or nothing. The load average cannot tell once the gate itself has run."""
    least = float("inf")
    for _ in range(LOOKS):
        began, before = time.monotonic(), _busy_seconds()
        time.sleep(LOOK_SECONDS)
        least = min(least, (_busy_seconds() - before) / (time.monotonic() - began))
        if least <= OTHERS_CORES_MAX:
            return ""
    return f"other work takes {least:.1f} of its cores"


def _busy_seconds() -> float:
    """Return the time of all cores that was not idle, with what a hypervisor took away."""
    user, nice, system, _idle, _waiting, hard, soft, stolen = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + hard + soft + stolen) / os.sysconf("SC_CLK_TCK")
