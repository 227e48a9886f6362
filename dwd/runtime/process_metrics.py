"""What this process takes of its machine: processor time, memory, file descriptors and threads."""

from __future__ import annotations

import errno
import os
import resource
from pathlib import Path

from dwd.base.clock import Clock
from dwd.observability.metrics import Audience, Reading, counter, gauge
from dwd.runtime.processes import resident_bytes

_CPU = counter(
    "dwd.process.cpu",
    "Processor time of the daemon and its gateway workers",
    "s",
    labels=("mode",),
    needed_by=Audience.PLANNERS,
)
_MEMORY = gauge("dwd.process.memory", "Resident memory of the process", "By", needed_by=Audience.ON_CALL)
_OPEN = gauge("dwd.process.descriptors.open", "Open file descriptors", "{descriptor}", needed_by=Audience.ON_CALL)
_LIMIT = gauge(
    "dwd.process.descriptors.limit", "File descriptors that may be open", "{descriptor}", needed_by=Audience.ON_CALL
)
_THREADS = gauge(
    "dwd.process.threads", "Threads of the process, native ones too", "{thread}", needed_by=Audience.DEVELOPERS
)
_UPTIME = gauge("dwd.process.uptime", "Time since the process started", "s", needed_by=Audience.ON_CALL)
STARTS = counter(
    "dwd.process.starts",
    "Starts of the daemon. Only the history adds them up: Prometheus sees 1 from each process",
    "{start}",
    needed_by=Audience.ON_CALL,
)

_DESCRIPTORS, _TASKS = Path("/proc/self/fd"), Path("/proc/self/task")


def watch_process(clock: Clock) -> None:
    """Has the metrics of this process reported from now on. Later calls change nothing."""
    if _UPTIME.callbacks():
        return
    began = clock.monotonic()
    _CPU.follow(_processor_seconds)
    _MEMORY.watch(lambda: resident_bytes(os.getpid()) or ())  # 0 means that no descriptor was left to look with
    _OPEN.watch(_open_descriptors)
    _LIMIT.watch(_descriptors_max)
    _THREADS.watch(lambda: _TASKS.stat().st_nlink - 2)  # a directory has a link for each directory in it, and two more
    _UPTIME.watch(lambda: clock.monotonic() - began)


def _processor_seconds() -> Reading:
    used = resource.getrusage(resource.RUSAGE_SELF)
    return [(used.ru_utime, {"mode": "user"}), (used.ru_stime, {"mode": "system"})]


def _descriptors_max() -> int:
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def _open_descriptors() -> int:
    """Linux tells the number as the directory's size from 6.2 on. Before that they have to be counted."""
    try:
        return _DESCRIPTORS.stat().st_size or len(os.listdir(_DESCRIPTORS)) - 1  # noqa: PTH208 - builds no paths
    except OSError as error:
        if error.errno == errno.EMFILE:
            return _descriptors_max()
        raise
