"""What metrics cost: a scrape of 10,000 series, and a PUT, an idle cluster and memory beside an earlier tree.

    python -m perf.features.bench_metrics --against TREE

The scrape is served over HTTP by the real admin listener in this process. Its series are counters with two labels each,
which cost the most, or histograms. The PUTs are measured as `perf/api/bench_cost.py` does it, in rounds that take
turns. Without `--against` that part is left out, unless `--traced` asks what tracing costs.
"""

import argparse
import asyncio
import contextlib
import gc
import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from urllib.request import Request, urlopen

import uvloop

from dwd.runtime.observability import metrics
from dwd.runtime.observability.exposition import Form
from perf.api.bench_cost import BUCKET, Kind, System, measure
from perf.harness.aims import KIB
from perf.harness.cluster import Cluster
from perf.harness.meter import Meter
from tests.support.fakes.collector import collecting
from tests.support.fakes.rest import rest

SERIES = 10_000
SCRAPES = 15
SCRAPE_MS_MAX, TURN_MS_MAX = 50.0, 20.0
PUT_SHARE_MAX, MEMORY_MIB_MAX = 0.05, 40.0
SETTLE_SECONDS, IDLE_SECONDS = 10.0, 20.0
"""A new cluster is busy at first. History and most rules have periods that divide the idle time."""


def declare_series(kind: str) -> list[metrics.Counter | metrics.Histogram]:
    """Declares metrics with SERIES series in all."""
    made: list[metrics.Counter | metrics.Histogram] = []
    for number in range(20):
        name, labels = f"dwd.bench.{kind}{number}", ("device", "operation")
        if kind == "counters":
            made.append(counter := metrics.counter(name, "Counted for the benchmark", "By", labels=labels))
            for device in range(SERIES // 20):
                counter.add(device * 4_099, device=f"{device:016x}", operation="write")
        else:
            made.append(histogram := metrics.histogram(name, "Timed for the benchmark", "s", labels=labels))
            for device in range(SERIES // 20 // (len(histogram.bounds) + 3)):
                exemplar = metrics.Exemplar(0.01, 1_700_000_000_000, "0123456789ABCDEF0123", "")
                histogram.record(0.01, exemplar, device=f"{device:016x}", operation="write")
    return made


def fetch(request: Request) -> tuple[float, int]:
    """Returns the milliseconds and the bytes of one scrape."""
    began = time.perf_counter()
    with urlopen(request, timeout=60) as answer:
        size = len(answer.read())
    return (time.perf_counter() - began) * 1e3, size


async def scrape(request: Request) -> tuple[float, int, float]:
    """Returns what `fetch` does, and the most processor milliseconds that the loop spent in one turn meanwhile."""
    fetching, longest = asyncio.get_running_loop().run_in_executor(None, fetch, request), 0.0
    while not fetching.done():
        began = time.thread_time()
        await asyncio.sleep(0)
        longest = max(longest, time.thread_time() - began)
    return *fetching.result(), longest * 1e3


async def scrapes() -> bool:
    """Prints the table of scrapes. Returns whether the aims are met."""
    met = True
    print(f"{f'{SERIES:,} series':<32}{'first ms':>9}{'median ms':>10}{'longest turn':>13}{'KiB':>7}")
    async with rest() as running:
        gc.freeze()  # as the daemon does once it has started
        for kind in ("counters", "histograms"):
            made = declare_series(kind)
            for form, encoding in ((Form.PROMETHEUS, "identity"), (Form.OPENMETRICS, "gzip")):
                headers = {"Accept": form.value, "Accept-Encoding": encoding}
                request = Request(f"http://127.0.0.1:{running.port}/metrics", headers=headers)
                times, sizes, turns = zip(*[await scrape(request) for _ in range(SCRAPES)], strict=True)
                missed = median(times) >= SCRAPE_MS_MAX or max(turns) >= TURN_MS_MAX
                met = met and not missed
                name = f"{kind}, {form.name.lower()}{', gzip' * (encoding == 'gzip')}"
                figures = f"{times[0]:9.1f}{median(times):10.1f}{max(turns):13.1f}{sizes[0] / KIB:7.0f}"
                print(f"{name:<32}{figures}{' !' * missed}")
            for one in made:
                one.remove_series("operation", {"write"})
    print(f"The aims are {SCRAPE_MS_MAX:g} ms for a scrape and {TURN_MS_MAX:g} ms for a turn.")
    return met


def rest_together(systems: list[System]) -> list[float]:
    """Returns the cores that each system uses when idle. They rest at once, so that the machine is the same for all."""
    time.sleep(SETTLE_SECONDS)
    with ThreadPoolExecutor(len(systems)) as threads:
        return list(threads.map(lambda system: system.rest(IDLE_SECONDS), systems))


def puts(options: argparse.Namespace) -> bool:
    """Prints what a PUT and a node cost in each system. Returns whether this tree meets the aims."""
    with tempfile.TemporaryDirectory(prefix="dwd-seeing-") as scratch, contextlib.ExitStack() as ending:
        wanted: dict[str, tuple[Path | None, dict[str, str]]] = {"this tree": (None, {})}
        if options.against:
            wanted = {options.against.name: (options.against.resolve(), {}), **wanted}
        if options.traced:
            wanted["traced"] = (None, {"DWD_TELEMETRY_OTLP_ENDPOINT": ending.enter_context(collecting()).endpoint})
        clusters, systems = [], []
        for number, (root, settings) in enumerate(wanted.values()):
            folder = Path(scratch, str(number))
            environment = {**Meter.environment(folder), **settings}
            cluster = Cluster.up(
                folder / "dwd", nodes=options.nodes, profile="auto", root=root, environment=environment
            )
            ending.callback(cluster.down)
            clusters.append(cluster)
            cluster.make_bucket(BUCKET)
            systems.append(System(cluster, folder))
        idle = rest_together(systems)
        idle_mib = [cluster.memory().now_mib for cluster in clusters]
        kind = Kind(verb="put", size=4 * KIB, concurrency=16, seconds=options.seconds)
        rounds = argparse.Namespace(rounds=options.rounds, no_counts=True, functions=0, flame=None)
        times = [cost.ms for cost in measure(systems, kind, rounds)]
        memories = [cluster.memory().now_mib for cluster in clusters]
    met = True
    heads = f"{'ms a PUT':>9}{'more':>8}{'MiB':>7}{'more':>6}{'idle: % of a core':>20}{'more':>7}{'MiB':>7}{'more':>6}"
    print(f"\n{f'{options.nodes} nodes':<12}{heads}")
    for name, ms, mib, cores, resting in zip(wanted, times, memories, idle, idle_mib, strict=True):
        share, more, more_resting = ms / times[0] - 1, mib - memories[0], resting - idle_mib[0]
        missed = name == "this tree" and (share > PUT_SHARE_MAX or max(more, more_resting) > MEMORY_MIB_MAX)
        met = met and not missed
        at_rest = f"{cores * 100:20.1f}{(cores - idle[0]) * 100:7.1f}{resting:7.0f}{more_resting:6.0f}"
        print(f"{name:<12}{ms:9.3f}{share:8.1%}{mib:7.0f}{more:6.0f}{at_rest}{' !' * missed}")
    print(f"The aims are {PUT_SHARE_MAX:.0%} and {MEMORY_MIB_MAX:g} MiB. Memory is that of the largest daemon.")
    print("Processor time is that of all daemons. A PUT's is the least of all rounds, less what they use when idle.")
    return met


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", type=Path, metavar="TREE", help="an earlier tree of this project")
    parser.add_argument("--traced", action="store_true", help="also measure this tree with tracing on")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=4)
    parser.add_argument("--seconds", type=float, default=10.0, help="of a round; history samples once in 10 s")
    options = parser.parse_args()
    print(f"load average at the start: {os.getloadavg()[0]:.2f}")
    met = uvloop.run(scrapes())
    if options.against or options.traced:
        met = puts(options) and met
    sys.exit(0 if met else 1)


if __name__ == "__main__":
    main()
