"""Creates thread pools with all threads started up front.

Hazard: a pool that starts threads on demand can fail to start one. Its `submit` then raises, but the work stays queued
and may still run. Starting all threads up front avoids that.
"""

import errno
import os
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue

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


class Workers:
    """A thread pool for functions that report their own outcome, and so must not raise.

    It is several times cheaper to use than a ThreadPoolExecutor, which makes a future for each function. The
    interpreter does not wait for its threads at exit, so call `shutdown`.
    """

    def __init__(self, threads: int, name: str) -> None:
        """Starts the threads. Raises Busy if the system cannot start that many."""
        self._queue: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._lock = threading.Lock()
        self._is_shut_down = False
        self._threads = [
            threading.Thread(target=_run_queued, args=(self._queue,), name=f"{name}_{number}", daemon=True)
            for number in range(threads)
        ]
        self._stop_threads = weakref.finalize(self, self._queue.put, None)
        try:
            for thread in self._threads:
                thread.start()
        except RuntimeError as error:
            self._stop_threads()
            raise build_shortage_error(errno.EAGAIN, f"starting the threads of {name}") from error

    def submit(self, work: Callable[[], None], /) -> None:
        """Queues `work` from any thread. Raises RuntimeError after `shutdown`, as an executor does."""
        with self._lock:
            if self._is_shut_down:
                raise RuntimeError("the worker threads have shut down")
            self._queue.put(work)

    def shutdown(self) -> None:
        """Rejects further work, and blocks until all queued work has run."""
        with self._lock:
            self._is_shut_down = True
        self._stop_threads()
        for thread in self._threads:
            thread.join()


def _run_queued(queue: SimpleQueue[Callable[[], None] | None]) -> None:
    """Runs queued functions until it gets None, which it passes on to the pool's next thread."""
    while (work := queue.get()) is not None:
        work()
        del work  # an idle thread must not keep its pool or a batch alive
    queue.put(None)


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
