"""Thread pools whose threads all exist from the start.

Hazard: an executor that starts its threads when they are first needed fails then, half-way, when the machine has none
to give: the work lies in its queue and whoever submitted it is told that it does not.
"""

from __future__ import annotations

import errno
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from dwd.runtime.system_errors import shortage


def started_pool(threads: int, name: str) -> ThreadPoolExecutor:
    """A pool of that many threads, running. Raises Busy when the system has not so many."""
    pool = ThreadPoolExecutor(threads, thread_name_prefix=name)
    together = threading.Barrier(threads + 1)
    try:
        for _ in range(threads):
            _ = pool.submit(together.wait)
    except RuntimeError as error:
        together.abort()
        pool.shutdown(wait=False)
        raise shortage(errno.EAGAIN, f"starting the threads of {name}") from error
    _ = together.wait()
    return pool


def put_threads_behind() -> None:
    """Keep the other threads of this process from displacing the calling one when it wakes them.

    A woken thread needs the interpreter lock, which its waker still holds. On a busy machine it takes the waker's core
    only to wait for that lock. SCHED_BATCH spares the two switches and leaves each thread its share; see sched(7).
    A policy that the operator chose stays.
    """
    with suppress(OSError):
        for thread in {int(task.name) for task in Path("/proc/self/task").iterdir()} - {threading.get_native_id()}:
            with suppress(ProcessLookupError):
                if os.sched_getscheduler(thread) == os.SCHED_OTHER:
                    os.sched_setscheduler(thread, os.SCHED_BATCH, os.sched_param(0))
