"""Creates thread pools with all threads started up front.

Hazard: a pool that starts threads on demand can fail to start one. Its `submit` then raises, but the work stays queued
and may still run. Starting all threads up front avoids that.
"""

from __future__ import annotations

import errno
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from dwd.runtime.system_errors import build_shortage_error


def start_thread_pool(threads: int, name: str) -> ThreadPoolExecutor:
    """Returns a pool with all its threads running. Raises Busy if the system cannot start that many."""
    pool = ThreadPoolExecutor(threads, thread_name_prefix=name)
    barrier = threading.Barrier(threads + 1)
    try:
        for _ in range(threads):
            _ = pool.submit(barrier.wait)
    except RuntimeError as error:
        barrier.abort()
        pool.shutdown(wait=False)
        raise build_shortage_error(errno.EAGAIN, f"starting the threads of {name}") from error
    _ = barrier.wait()
    return pool


def deprioritize_other_threads() -> None:
    """Prevents this process's other threads from preempting the calling thread when it wakes them.

    On a busy machine, a woken thread can take over the core of the thread that woke it. It then blocks at once, because
    the preempted thread still holds the GIL. SCHED_BATCH avoids these two context switches without changing any
    thread's CPU share; see sched(7). A scheduling policy that the operator has set is left unchanged.
    """
    with suppress(OSError):
        for thread in {int(task.name) for task in Path("/proc/self/task").iterdir()} - {threading.get_native_id()}:
            with suppress(ProcessLookupError):
                if os.sched_getscheduler(thread) == os.SCHED_OTHER:
                    os.sched_setscheduler(thread, os.SCHED_BATCH, os.sched_param(0))


if TYPE_CHECKING:  # former names, written by `make former-names`
    put_threads_behind = deprioritize_other_threads
    started_pool = start_thread_pool
