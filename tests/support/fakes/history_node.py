"""One node's real history, with instruments of its own, a manual clock, and a disk that can be full or hang."""

import asyncio
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

from dwd.base.work import Work, run_to_completion
from dwd.features.metrics.archive import BYTES_MAX, Archive
from dwd.features.metrics.evaluation import merge
from dwd.features.metrics.local import STEP, LocalHistory
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import NOW, Query, Series, Span
from dwd.testing.full_vfs import FullVfs
from tests.support.fakes.manual_clock import ManualClock

MIDNIGHT_MS = 1_700_006_400_000
"""A stretch of every resolution begins here."""
_numbers = count()


def declaration(name: str, unit: str = "1") -> metrics.Declaration:
    return metrics.Declaration(name=name, description=name, unit=unit, labels=(), needed_by=None)


class HistoryNode:
    """It has the counter `requests`, the histogram `duration` and the gauge `level`, which reports `levels`."""

    def __init__(self, path: Path, *, bytes_max: int = BYTES_MAX) -> None:
        self.path = path
        self.clock = ManualClock()
        self.clock.set_unix_ms(MIDNIGHT_MS)
        self.levels: dict[str, float] = {}
        self.full = self.hung = False
        self.thread_calls = 0
        self.held: list[tuple[Callable[[], Any], asyncio.Future[Any]]] = []
        self._bytes_max = bytes_max
        self._vfs_name = f"history-{next(_numbers)}"
        self._vfs = FullVfs(lambda: self.full, self._vfs_name)
        self._build()

    async def restart(self, *, gently: bool, down_seconds: float = 0) -> None:
        if gently:
            await self.local.end()
        self.archive.close()
        self.clock.advance(down_seconds)
        self._build()
        await self.local.begin()

    async def tick(self, seconds: float = STEP) -> None:
        self.clock.advance(seconds)
        await self.local.sample()

    async def serve(self, ticks: int, requests: int = 1) -> None:
        for _ in range(ticks):
            self.requests.add(requests)
            await self.tick()

    async def ask(self, query: Query, span: Span = NOW) -> tuple[Series, ...]:
        told = await self.local.evaluate_partials("n1", [query], span, self.clock.unix_ms(), self.clock.monotonic() + 5)
        return run_to_completion(merge(query, told))

    async def values(self, query: Query, span: Span = NOW) -> list[float | None]:
        found = await self.ask(query, span)
        return list(found[0].values) if found else []

    def _build(self) -> None:
        self.requests = metrics.Counter(declaration("requests"))
        self.duration = metrics.Histogram(declaration("duration", "s"), (0.1, 1.0, 10.0))
        self.level = metrics.Gauge(declaration("level"))
        self.level.watch(lambda: [(value, {"tank": tank}) for tank, value in self.levels.items()])
        self.archive = Archive(self.path, on_evicted=lambda _: None, vfs=self._vfs_name, bytes_max=self._bytes_max)
        self.local = LocalHistory(
            self.archive,
            clock=self.clock,
            thread=self._thread,
            turns=_at_once,
            instruments=lambda: (self.requests, self.duration, self.level),
        )

    def _thread[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        self.thread_calls += 1
        self.held.append((work, future := asyncio.get_running_loop().create_future()))
        while self.held and not self.hung:
            due, waiting = self.held.pop(0)
            try:
                waiting.set_result(due())
            except Exception as error:  # noqa: BLE001 - it belongs to whoever holds the future
                waiting.set_exception(error)
        return future


async def _at_once[T](work: Work[T]) -> T:
    return run_to_completion(work)
