"""Runs repair and clients on modelled hard disks in virtual time, with the real pacers."""

import asyncio
import random  # noqa: TID251 - seeded
from contextlib import asynccontextmanager

from dwd.base.ids import DeviceId
from dwd.base.units import MIB
from dwd.blocks.devices.pacing import Pacing
from tests.support.fakes.virtual_time import VirtualClock

SEEK_SECONDS, BYTES_PER_SECOND = 0.008, 200e6
PIECE_BYTES = MIB
IDLE_RATE = PIECE_BYTES / (SEEK_SECONDS + PIECE_BYTES / BYTES_PER_SECOND)


class Disk:
    """One head that serves requests in the order of their arrival."""

    def __init__(self, pacer, rng):
        self.pacer, self._rng, self.free_at = pacer, rng, -1.0

    async def transfer(self, size):
        now = asyncio.get_running_loop().time()
        self.free_at = max(self.free_at, now) + SEEK_SECONDS * self._rng.uniform(0.5, 1.5) + size / BYTES_PER_SECOND
        await asyncio.sleep(self.free_at - now)


class Model:
    def __init__(self, *, disks=1, seed=0):
        self.clock, self.rng = VirtualClock(), random.Random(seed)
        self.pacing = Pacing(self.clock, ceiling=2_048 * MIB)
        self.disks = [Disk(self.pacing.get_pacer(DeviceId(number)), self.rng) for number in range(disks)]
        self.sync_seconds = 0.03
        self.latencies, self.done_bytes, self._tasks = [], 0, set()

    def start(self, coroutine):
        task = asyncio.ensure_future(coroutine)  # noqa: TID251 - the end of the test cancels it
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def start_clients(self, request, per_second):
        """Sends requests at random times to random disks, however long the earlier ones take."""

        async def send():
            while True:
                await asyncio.sleep(self.rng.expovariate(per_second))
                self.start(request(self.rng.choice(self.disks)))

        return self.start(send())

    def start_loops(self, request, count):
        """Starts clients that each send the next request when the last one is answered."""

        async def loop():
            while True:
                await request(self.rng.choice(self.disks))

        return [self.start(loop()) for _ in range(count)]

    async def read_cached(self, disk):
        disk.pacer.record_cached_read()

    async def read(self, disk):
        async with self._timed(disk.pacer.record_client_latency):
            await disk.transfer(64_000)

    async def write(self, disk):
        """A write whose sync takes its time whatever else the disk does."""
        async with self._timed(disk.pacer.record_client_write):
            await asyncio.sleep(self.sync_seconds * self.rng.lognormvariate(0, 0.25))

    async def write_and_sync(self, disk):
        """A write that needs the head twice."""
        disk.pacer.begin_client_write()
        async with self._timed(disk.pacer.record_client_write):
            await disk.transfer(32_000)
            await disk.transfer(0)

    async def repair(self, disk, *, urgent=False):
        await disk.pacer.admit(PIECE_BYTES, urgent=urgent)
        async with disk.pacer.limit_queue(PIECE_BYTES, urgent=urgent, deadline=self.clock.monotonic() + 600):
            await disk.transfer(PIECE_BYTES)
        self.done_bytes += PIECE_BYTES

    async def scrub(self, disk):
        await disk.pacer.admit_scrub(PIECE_BYTES)
        await disk.transfer(PIECE_BYTES)
        self.done_bytes += PIECE_BYTES

    async def measure(self, seconds):
        """Returns the background rate of a disk over that of an idle one, and the clients' p99 latency."""
        self.latencies, self.done_bytes = [], 0
        await asyncio.sleep(seconds)
        ordered = sorted(self.latencies) or [0.0]
        return self.done_bytes / seconds / len(self.disks) / IDLE_RATE, ordered[int(0.99 * len(ordered))]

    @asynccontextmanager
    async def _timed(self, record):
        began = self.clock.monotonic()
        yield
        record(seconds := self.clock.monotonic() - began)
        self.latencies.append(seconds)
