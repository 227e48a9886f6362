"""What the history of metrics costs a node: processor time for samples and queries, memory, and room on disk.

    python -m perf.features.bench_metric_history [--quick]

The node is made up: its series are about those of a busy one, and a third of them change all the time.
The room of a full history is worked out from the chunks that some hours have made.
"""

import argparse
import asyncio
import random
import sys
import tempfile
import time
import tracemalloc
from collections.abc import Callable
from pathlib import Path
from typing import Any

import apsw

from dwd.base.units import HOUR_SECONDS, MIB
from dwd.base.work import Work
from dwd.features.metrics.archive import Archive
from dwd.features.metrics.local import STEP, LocalHistory
from dwd.features.metrics.resolutions import RESOLUTIONS
from dwd.runtime.observability import metrics
from dwd.runtime.observability.query import NOW, Query, Read, Span
from tests.support.fakes.history_node import MIDNIGHT_MS, declaration
from tests.support.fakes.manual_clock import ManualClock

COUNTERS, GAUGES, HISTOGRAMS, SERIES_EACH = 60, 60, 24, 6
NOISY = 2
PIECE_SECONDS_MAX = 0.02


class Bench:
    def __init__(self, path: Path) -> None:
        self.random, self.clock = random.Random(1), ManualClock()
        self.clock.set_unix_ms(MIDNIGHT_MS)
        self.longest_piece = 0.0
        self.counters = [metrics.Counter(declaration(f"dwd.bench.counter{n}")) for n in range(COUNTERS)]
        self.gauges = [metrics.Gauge(declaration(f"dwd.bench.gauge{n}")) for n in range(GAUGES)]
        self.histograms = [
            metrics.Histogram(declaration(f"dwd.bench.histogram{n}"), metrics.SECONDS_BOUNDS) for n in range(HISTOGRAMS)
        ]
        for gauge in self.gauges:
            gauge.watch(lambda: [(self.random.randrange(9) if n < NOISY else 1, {"s": n}) for n in range(SERIES_EACH)])
        self.archive = Archive(path, on_evicted=print)
        everything = (*self.counters, *self.gauges, *self.histograms)
        self.local = LocalHistory(
            self.archive, clock=self.clock, thread=self._thread, turns=self._turns, instruments=lambda: everything
        )

    async def sample(self, series: int = NOISY) -> float:
        for n in range(series):
            for counter in self.counters:
                counter.add(self.random.randrange(500), s=n)
            for histogram in self.histograms:
                for _ in range(8):
                    histogram.record(self.random.lognormvariate(-5, 1), s=n)
        self.clock.advance(STEP)
        began = time.process_time()
        await self.local.sample()
        return time.process_time() - began

    async def ask(self, queries: list[Query], span: Span) -> float:
        began = time.process_time()
        await self.local.evaluate_partials("n1", queries, span, self.clock.unix_ms(), self.clock.monotonic() + 1)
        return time.process_time() - began

    def _thread(self, work: Callable[[], Any]) -> asyncio.Future[Any]:
        (future := asyncio.get_running_loop().create_future()).set_result(work())
        return future

    async def _turns(self, work: Work[Any]) -> Any:
        while True:
            began = time.process_time()
            try:
                next(work)
            except StopIteration as done:
                return done.value
            finally:
                self.longest_piece = max(self.longest_piece, time.process_time() - began)


async def measure(path: Path, hours: int) -> bool:
    bench = Bench(path)
    await bench.local.begin()
    tracemalloc.start()
    await bench.sample(SERIES_EACH)
    for _ in range(237):
        await bench.sample()
    print(f"memory, at its fullest            {tracemalloc.get_traced_memory()[0] / MIB:8.1f} MiB")
    tracemalloc.stop()
    bench.longest_piece = 0.0
    samples = [await bench.sample() for _ in range(hours * HOUR_SECONDS // STEP)]
    print(f"a sample, with all the upkeep     {sum(samples) / len(samples) * 1000:8.1f} ms")
    rules = [Query(metric=one.name, by=("s",)) for one in bench.gauges]
    rules += [Query(metric=one.name, read=Read.RATE, window_seconds=300) for one in bench.counters[:30]]
    rules += [Query(metric=one.name, read=Read.QUANTILE, window_seconds=300) for one in bench.histograms[:10]]
    print(f"100 queries about now             {await bench.ask(rules, NOW) * 1000:8.1f} ms")
    graph = [Query(metric=bench.histograms[0].name, read=Read.QUANTILE)]
    print(f"a graph of p99 over 3 h           {await bench.ask(graph, Span(seconds=3 * HOUR_SECONDS)) * 1000:8.1f} ms")
    print(f"longest piece on the event loop   {bench.longest_piece * 1000:8.1f} ms")
    bench.archive.close()
    db = apsw.Connection(str(path))
    slot_bytes = 0.0
    for resolution in RESOLUTIONS:
        total, stretches = db.execute(
            "SELECT sum(bytes), count(DISTINCT start) FROM chunks WHERE step = ?", (resolution.step,)
        ).get
        slot_bytes = total / stretches / (resolution.stretch // resolution.step) if stretches else slot_bytes
        full = slot_bytes * resolution.kept / resolution.step
        note = "" if stretches else " (at the rate of the resolution before)"
        print(f"chunks of {resolution.step:>4} s, when full       {full / MIB:8.1f} MiB{note}")
    return bench.longest_piece <= PIECE_SECONDS_MAX


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="run the short form")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        met = asyncio.run(measure(Path(folder) / "metrics.sqlite", 2 if options.quick else 48))
    sys.exit(0 if met else "a piece held the event loop for more than 20 ms")


if __name__ == "__main__":
    main()
