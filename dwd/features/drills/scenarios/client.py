"""A client that writes all through a drill, and the load balancer in front of it.

Source: deploy/haproxy/regions.cfg for the probes and their timing.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import product
from typing import Any

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.runtime.concurrency import first_error

WRITE_SECONDS = 2.0
"""The client gives a write up after so long."""
PAUSE_SECONDS = 0.1
CHECK_SECONDS = 2.0
"""A check may take so long, and the next one begins so long after it."""
CHECKS_IN_A_ROW = 2
PROBES = ("/health/region", "/health/ready")
"""The second one decides only while the first fails everywhere."""


class Client:
    """Makes one write after another. `write` returns the region that took it, and raises DwError."""

    def __init__(self, clock: Clock, write: Callable[[], Awaitable[str]]) -> None:
        self._clock, self._write = clock, write
        self._served_at, self._gap_seconds = clock.monotonic(), 0.0
        self.writes = self.failures = 0
        self._region = ""

    @property
    def gap_seconds(self) -> float:
        """The longest time without an acknowledged write, which may still last."""
        return round(max(self._gap_seconds, self._clock.monotonic() - self._served_at), 3)

    async def is_served_by(self, region: str) -> bool:
        """Returns whether that region took the newest write that has ended."""
        return self._region == region

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            try:
                async with asyncio.timeout(WRITE_SECONDS):
                    self._region = await self._write()
                self._gap_seconds, self._served_at = self.gap_seconds, self._clock.monotonic()
            except (DwError, TimeoutError):
                self._region, self.failures = "", self.failures + 1
            self.writes += 1
            await asyncio.sleep(PAUSE_SECONDS)


class Balancer:
    """Chooses among regions, the client's own first. `passes(region, probe)` may raise DwError."""

    def __init__(self, regions: Sequence[str], passes: Callable[[str, str], Awaitable[bool]]) -> None:
        self._passes = passes
        self._is_up = dict.fromkeys(product(PROBES, regions), True)

    def choose(self) -> str:
        """Raises Unavailable."""
        for (_, region), is_up in self._is_up.items():
            if is_up:
                return region
        raise Unavailable("drill.no_region", "no region passes its health checks")

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for probe, region in self._is_up:
                _ = tasks.create_task(self._check(probe, region))

    async def _check(self, probe: str, region: str) -> None:
        contrary = 0
        while True:
            passed = False
            with suppress(DwError, TimeoutError):
                async with asyncio.timeout(CHECK_SECONDS):
                    passed = await self._passes(region, probe)
            contrary = 0 if passed == self._is_up[probe, region] else contrary + 1
            if contrary == CHECKS_IN_A_ROW:
                self._is_up[probe, region], contrary = passed, 0
            await asyncio.sleep(CHECK_SECONDS)


@asynccontextmanager
async def meanwhile(*works: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Runs these beside the block, and cancels them at its end. Raises the first error of any."""
    try:
        async with asyncio.TaskGroup() as tasks:
            started = [tasks.create_task(work) for work in works]
            yield
            for task in started:
                task.cancel()
    except ExceptionGroup as group:
        raise first_error(group) from group
