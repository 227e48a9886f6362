"""Memory goes back to the system; seen in a process of its own, since malloc's settings are for good."""

import platform
import subprocess
import sys

import pytest

from dwd.runtime import allocator
from dwd.runtime.allocator import TrimWorker
from dwd.runtime.buffers import allocate_write_once
from tests.support.fakes.manual_clock import ManualClock

PROGRAM = """
import asyncio, ctypes, sys
from dwd.runtime.allocator import TrimWorker, configure_malloc, holes_bytes
def resident():
    return int(open("/proc/self/statm").read().split()[1]) * 4096
assert configure_malloc()
malloc, free = ctypes.CDLL(None).malloc, ctypes.CDLL(None).free
malloc.restype, free.argtypes = ctypes.c_void_p, (ctypes.c_void_p,)
held = [malloc(8_192) for _ in range(16_384)]
for one in held: ctypes.memset(one, 1, 8_192)
for one in held[:-1]: free(one)  # the last one keeps the top of the heap where it is
before = resident()
asyncio.run(TrimWorker().work())
print(before - resident())
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="malloc of glibc only")
def test_holes_in_the_heap_are_given_back_when_they_are_large() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    assert int(done.stdout) > 100_000_000


STARTING = """
import contextlib, threading
from dwd.runtime.allocator import _trim_all_heaps, configure_malloc, trim_eagerly
configure_malloc()
for manager in (trim_eagerly, contextlib.nullcontext):
    with manager():
        thread = threading.Thread(target=lambda: [b"x" * size for size in [4_000_000] * 3])
        thread.start(), thread.join()
    print(int(open("/proc/self/statm").read().split()[1]) * 4096)
_trim_all_heaps()
print(int(open("/proc/self/statm").read().split()[1]) * 4096)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="malloc of glibc only")
def test_buffers_of_a_thread_are_given_back_during_a_start_and_kept_for_reuse_after_it() -> None:
    during, after, trimmed = map(int, subprocess.check_output([sys.executable, "-c", STARTING], timeout=60).split())
    assert after - during > 8_000_000
    assert after - trimmed > 8_000_000


async def test_cycles_are_collected_when_the_process_has_grown(monkeypatch):
    clock, collections, sizes = ManualClock(), [], [100 << 20]
    monkeypatch.setattr("gc.collect", lambda: collections.append(sizes[-1] >> 20))
    monkeypatch.setattr("dwd.runtime.allocator.resident_bytes", lambda _: sizes[-1])
    worker = TrimWorker(clock)
    for seconds, mebibytes in ((600, 100), (600, 101), (1, 150), (600, 160)):
        clock.advance(seconds)
        sizes.append(mebibytes << 20)
        await worker.work()
    assert collections == [100, 160]


async def test_memory_of_a_burst_is_collected_once_when_the_process_is_quiet(monkeypatch):
    clock, collections, sizes, cpu_seconds = ManualClock(), [], [100 << 20], []
    monkeypatch.setattr("gc.collect", lambda: collections.append(len(cpu_seconds)))
    monkeypatch.setattr("time.process_time", lambda: sum(cpu_seconds))
    monkeypatch.setattr("dwd.runtime.allocator.resident_bytes", lambda _: sizes[-1])
    worker = TrimWorker(clock)
    sizes.append(300 << 20)
    for used in (10, 10, 0, 0):
        clock.advance(20)
        cpu_seconds.append(used)
        await worker.work()
    assert collections == [3]


async def test_freed_memory_is_kept_under_demand_and_returned_once_when_only_a_trickle_is_left(monkeypatch):
    clock, steps = ManualClock(), []
    monkeypatch.setattr(allocator, "resident_bytes", lambda _: 0)
    monkeypatch.setattr(allocator, "memory_bytes", lambda: 8 << 30)
    monkeypatch.setattr(allocator, "holes_bytes", lambda _: 0 if ["return"] in steps else 100 << 20)
    monkeypatch.setattr(allocator, "_set_option", lambda _, size: steps[-1].append(size >> 20))
    monkeypatch.setattr(allocator, "_trim", lambda _: steps[-1].append("trim"))
    monkeypatch.setattr(allocator, "_trim_all_heaps", lambda: steps[-1].append("return"))
    worker = TrimWorker(clock)
    for mebibytes in (50, 50, 1, 1, 1):
        clock.advance(10)
        steps.append([])
        allocate_write_once(mebibytes << 20)
        await worker.work()
    assert steps == [[128], [128], [], ["return"], []]


def test_threads_share_one_heap_only_on_few_cores():
    assert [allocator.choose_arenas(cores) for cores in (0.5, 4, 8, 32)] == [1, 1, 2, 4]
