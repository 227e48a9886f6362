"""Reports this process's CPU time, memory, file descriptors and threads.

Source: Prometheus, "Writing client libraries", section "Standard and runtime collectors", for the names in STANDARD.
"""

import errno
import gc
import mmap
import os
import resource
from collections.abc import Callable
from functools import partial
from pathlib import Path

from dwd.base.clock import Clock
from dwd.runtime.observability.metrics import Audience, Counter, Declaration, Gauge, Instrument, Reading, counter, gauge
from dwd.runtime.processes import resident_bytes

_CPU = counter(
    "dwd.process.cpu",
    "CPU time of the daemon and its gateway workers",
    "s",
    labels=("mode",),
    needed_by=Audience.PLANNERS,
)
_MEMORY = gauge("dwd.process.memory", "Resident memory of the process", "By", needed_by=Audience.ON_CALL)
_OPEN = gauge("dwd.process.descriptors.open", "Open file descriptors", "{descriptor}", needed_by=Audience.ON_CALL)
_LIMIT = gauge(
    "dwd.process.descriptors.limit",
    "Maximum number of open file descriptors",
    "{descriptor}",
    needed_by=Audience.ON_CALL,
)
_THREADS = gauge(
    "dwd.process.threads", "Threads of the process, including native threads", "{thread}", needed_by=Audience.DEVELOPERS
)
_UPTIME = gauge("dwd.process.uptime", "Time since the process started", "s", needed_by=Audience.ON_CALL)
STARTS = counter(
    "dwd.process.starts",
    "Daemon starts. Only the built-in history sums them; Prometheus sees 1 from each process",
    "{start}",
    needed_by=Audience.ON_CALL,
)

STANDARD: list[Instrument] = []
"""The `process_*` and `python_gc_*` metrics that common dashboards expect. `watch_process` fills this list.

Only the `/metrics` endpoint serves them. They duplicate dwd's own metrics, so they are not added to the metrics
registry. That keeps them out of the metrics history and the OTLP export.
"""

_DESCRIPTORS, _TASKS, _PAGES = Path("/proc/self/fd"), Path("/proc/self/task"), Path("/proc/self/statm")


def watch_process(clock: Clock) -> None:
    """Starts reporting this process's metrics. Later calls do nothing."""
    if _UPTIME.callbacks():
        return
    began = clock.monotonic()
    _CPU.include_totals(_read_cpu_seconds)
    _MEMORY.watch(_read_resident_bytes)
    _OPEN.watch(_count_descriptors)
    _LIMIT.watch(_read_descriptor_limit)
    _THREADS.watch(lambda: _TASKS.stat().st_nlink - 2)  # a directory has a link for each directory in it, and two more
    _UPTIME.watch(lambda: clock.monotonic() - began)
    STANDARD.extend(_standard_metrics(clock.unix_ms() / 1_000))


def _standard_metrics(started_unix_seconds: float) -> list[Instrument]:
    gc_metrics = {
        "objects_collected": ("Objects collected during GC", "collected"),
        "objects_uncollectable": ("Uncollectable objects found during GC", "uncollectable"),
        "collections": ("Collections of this generation", "collections"),
    }
    return [
        _make_counter("process_cpu_seconds", "User and system CPU time", lambda: sum(os.times()[:2])),
        _make_gauge("process_resident_memory_bytes", "Resident memory", _read_resident_bytes),
        _make_gauge("process_virtual_memory_bytes", "Virtual memory", _read_virtual_bytes),
        _make_gauge("process_open_fds", "Open file descriptors", _count_descriptors),
        _make_gauge("process_max_fds", "Maximum number of open file descriptors", _read_descriptor_limit),
        _make_gauge(
            "process_start_time_seconds", "Unix time at which the process started", lambda: started_unix_seconds
        ),
        *(
            _make_counter(f"python_gc_{name}", description, partial(_read_gc_stats, figure), labels=("generation",))
            for name, (description, figure) in gc_metrics.items()
        ),
    ]


def _make_counter(name: str, description: str, read: Callable[[], Reading], labels: tuple[str, ...] = ()) -> Counter:
    metric = Counter(Declaration(name=name, description=description, unit="1", labels=labels, needed_by=None))
    metric.include_totals(read)
    return metric


def _make_gauge(name: str, description: str, read: Callable[[], Reading]) -> Gauge:
    metric = Gauge(Declaration(name=name, description=description, unit="1", labels=(), needed_by=None))
    metric.watch(read)
    return metric


def _read_gc_stats(figure: str) -> Reading:
    return [(stats[figure], {"generation": generation}) for generation, stats in enumerate(gc.get_stats())]


def _read_resident_bytes() -> Reading:
    return resident_bytes(os.getpid()) or ()  # 0 means that no descriptor was left to look with


def _read_virtual_bytes() -> int:
    return int(_PAGES.read_text().split()[0]) * mmap.PAGESIZE


def _read_cpu_seconds() -> Reading:
    used = resource.getrusage(resource.RUSAGE_SELF)
    return [(used.ru_utime, {"mode": "user"}), (used.ru_stime, {"mode": "system"})]


def _read_descriptor_limit() -> int:
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def _count_descriptors() -> int:
    """Counts open descriptors. From Linux 6.2 on, the directory's size gives the count without a listing."""
    try:
        return _DESCRIPTORS.stat().st_size or len(os.listdir(_DESCRIPTORS)) - 1  # noqa: PTH208 - builds no paths
    except OSError as error:
        if error.errno == errno.EMFILE:
            return _read_descriptor_limit()
        raise
