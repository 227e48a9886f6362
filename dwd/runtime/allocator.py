"""Tunes malloc so that freed memory returns to the system.

By default, glibc keeps an arena for every few threads and releases little: a daemon that peaked at 640 MiB stayed
there. Using mmap for large buffers releases them at once, but each must be paged in again. A 16 MiB PUT took 308 ms of
CPU with an mmap threshold of 512 KiB. With its buffers of 4 MiB and 1 MiB on the heap, it took about 170 ms. Large
buffers therefore come from malloc's heaps, which serve as the buffer pool. `TrimWorker` releases their free memory
after each burst of load.

Source: mallopt(3), malloc_trim(3), mallinfo2(3). C libraries other than glibc are left unchanged.
"""

import asyncio
import ctypes
import gc
import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from dwd.base.clock import Clock
from dwd.base.units import MIB
from dwd.runtime.buffers import DEMAND
from dwd.runtime.clock import SystemClock
from dwd.runtime.libc import LIBRARY, call
from dwd.runtime.processes import resident_bytes
from dwd.runtime.resources import memory_bytes
from dwd.runtime.worker import Progress

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -3, -8
MAPPED_FROM_BYTES = 8 * MIB
"""The mmap threshold. It is above the size of any request buffer."""
TRIMMED_FROM_BYTES = 16 * MIB
"""The trim threshold: this much free memory at the top of a heap is released at once."""
HOLES_BYTES_MAX = 32 * MIB
"""The limit on free memory inside the heaps. Above it, the heaps are trimmed."""
POOL_BYTES_MAX = 192 * MIB
POOL_MEMORY_SHARE = 64
"""The buffer pool's size is the machine's memory divided by this number, and at most POOL_BYTES_MAX.

While large buffers are in demand, the pool size replaces both the trim threshold and HOLES_BYTES_MAX.
"""
DEMAND_BYTES_PER_SECOND = 2 * MIB
"""The allocation rate above which large buffers count as in demand.

Demand ends SETTLE_SECONDS after the rate falls below this value.
"""
ARENAS_MAX, CORES_PER_ARENA = 4, 4
LOOK_SECONDS = 2.0
COLLECT_SECONDS = 600.0
"""The least time between two full garbage collections of a busy process. Each briefly blocks the event loop."""
GROWTH_BYTES = 2 * MIB
"""How much the process must have grown since the last garbage collection for a periodic collection to run."""
BURST_BYTES = 12 * MIB
SETTLE_SECONDS = 15.0
QUIET_CPU_SHARE = 0.05
"""The share of one core below which the process counts as idle.

If the process has grown by BURST_BYTES, garbage is collected once it has been idle for SETTLE_SECONDS.
"""


class _Mallinfo2(ctypes.Structure):
    _fields_ = tuple(
        (name, ctypes.c_size_t)
        for name in (
            "arena",
            "ordblks",
            "smblks",
            "hblks",
            "hblkhd",
            "usmblks",
            "fsmblks",
            "uordblks",
            "fordblks",
            "keepcost",
        )
    )


def choose_arenas(cores: float) -> int:
    """Returns the number of malloc arenas to use.

    Threads that share an arena reuse each other's memory, but contend for its lock.
    """
    return max(1, min(ARENAS_MAX, int(cores) // CORES_PER_ARENA))


def configure_malloc(arenas: int = ARENAS_MAX) -> bool:
    """Configures malloc, and returns False if that is unsupported. Call it before any thread starts."""
    options = {_M_MMAP_THRESHOLD: MAPPED_FROM_BYTES, _M_TRIM_THRESHOLD: TRIMMED_FROM_BYTES, _M_ARENA_MAX: arenas}
    return all(_set_option(option, value) for option, value in options.items())


@contextmanager
def trim_eagerly() -> Iterator[None]:
    """Releases memory freed inside the context at once, such as the buffers that read the Raft log at startup.

    Trimming afterwards is not enough, because malloc_trim leaves the tops of the threads' heaps alone.
    """
    _set_option(_M_TRIM_THRESHOLD, 0)
    try:
        yield
    finally:
        _set_option(_M_TRIM_THRESHOLD, TRIMMED_FROM_BYTES)
        _trim(0)


def _set_option(option: int, value: int) -> bool:
    return hasattr(LIBRARY, "mallopt") and call("mallopt", option, value) == 1


def can_trim() -> bool:
    """Returns whether the C library can measure and release the free memory in its heaps."""
    return hasattr(LIBRARY, "malloc_trim") and hasattr(LIBRARY, "mallinfo2")


def _trim(keep_bytes: int) -> None:
    """Returns the free memory in the heaps to the system, except `keep_bytes` at the top."""
    with suppress(OSError):
        call("malloc_trim", keep_bytes)


def _trim_all_heaps() -> None:
    """Trims all heaps, including the free memory at the top of each thread's heap.

    glibc releases the top of such a heap only when a large buffer in it is freed. This function therefore starts
    temporary threads that each free one large buffer. New threads get arenas round robin, so together they reach every
    heap. They must all be alive at once, because the arena of an ended thread is reused first.
    """
    all_started = threading.Barrier(2 * ARENAS_MAX, timeout=LOOK_SECONDS)

    def free_large_buffer() -> None:
        with suppress(threading.BrokenBarrierError):
            all_started.wait()
        bytearray(MIB)

    threads = [threading.Thread(target=free_large_buffer, name="dwd-trim") for _ in range(all_started.parties)]
    with trim_eagerly(), suppress(RuntimeError):  # no thread can be started
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()


class TrimWorker:
    """A worker that releases free heap memory, and periodically collects reference cycles if the process has grown.

    Python schedules full collections by the number of objects, not by their size. Under light load, cycles would keep
    their buffers for months.
    """

    name = "node.memory"
    idle_seconds = LOOK_SECONDS
    quiet_seconds = SETTLE_SECONDS

    def __init__(self, clock: Clock | None = None) -> None:
        self._clock = clock or SystemClock()
        self._collected_at, self._resident_bytes = self._clock.monotonic(), 0
        self._quiet_since, self._cpu_seconds = self._collected_at, time.process_time()
        self._settled_bytes = resident_bytes(os.getpid())
        self._pool_bytes = max(HOLES_BYTES_MAX, min(POOL_BYTES_MAX, memory_bytes() // POOL_MEMORY_SHARE))
        self._pooling_until: float | None = None
        self._looked_at, self._demand_bytes = self._collected_at, DEMAND.total_bytes
        self._info = getattr(ctypes.CDLL(None), "mallinfo2", None)
        if self._info is not None:
            self._info.restype = _Mallinfo2

    async def work(self) -> Progress:
        """Collects garbage after a burst of work or memory growth, and trims the heaps if they are fragmented."""
        now = self._clock.monotonic()
        await self._adapt_to_demand(now)
        holes_bytes_max = HOLES_BYTES_MAX if self._pooling_until is None else self._pool_bytes
        if self._is_burst_over(now):
            await self._collect_garbage()
        elif now - self._collected_at >= COLLECT_SECONDS:
            self._collected_at = now
            if resident_bytes(os.getpid()) > self._resident_bytes + GROWTH_BYTES:
                await self._collect_garbage()
        elif self._info is not None and holes_bytes(self._info()) > holes_bytes_max:
            # ctypes releases the GIL: only threads that allocate from the same heap wait, for a few milliseconds.
            await asyncio.to_thread(_trim, TRIMMED_FROM_BYTES)
        return Progress.IDLE

    async def _adapt_to_demand(self, now: float) -> None:
        """Keeps freed memory while large buffers are in demand. Releases it afterwards, even if the process is busy."""
        is_in_demand = DEMAND.total_bytes - self._demand_bytes > DEMAND_BYTES_PER_SECOND * (now - self._looked_at)
        self._looked_at, self._demand_bytes = now, DEMAND.total_bytes
        if is_in_demand:
            self._pooling_until = now + SETTLE_SECONDS
            _set_option(_M_TRIM_THRESHOLD, self._pool_bytes)
        elif self._pooling_until is not None and now >= self._pooling_until:
            self._pooling_until = None
            await asyncio.to_thread(_trim_all_heaps)

    def _is_burst_over(self, now: float) -> bool:
        cpu_seconds = time.process_time()
        is_busy = cpu_seconds - self._cpu_seconds > QUIET_CPU_SHARE * SETTLE_SECONDS
        if not is_busy and now - self._quiet_since < SETTLE_SECONDS:
            return False
        self._quiet_since, self._cpu_seconds = now, cpu_seconds
        return not is_busy and resident_bytes(os.getpid()) > self._settled_bytes + BURST_BYTES

    async def _collect_garbage(self) -> None:
        gc.collect()
        await asyncio.to_thread(_trim_all_heaps)
        self._resident_bytes = self._settled_bytes = resident_bytes(os.getpid())


def holes_bytes(info: ctypes.Structure) -> int:
    """Returns the free bytes inside the heaps, excluding the releasable top."""
    return int(info.fordblks) - int(info.keepcost)
