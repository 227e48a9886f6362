"""What the console costs: the time that a node takes for each page, and the processor time of a viewer.

    python -m perf.api.bench_console --objects 1_000_000

Six nodes hold one bucket, filled as `perf.meta.bench_large_bucket` does it. The objects are small enough to lie in the
metadata, so no fragment is missing. Every page that links lead to is asked for, each time after its shared answers
have expired. A viewer's cost is what all daemons use beyond what they use idle.
"""

import argparse
import os
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from dwd.api.console.rpc.api import SHARED_SECONDS
from perf.harness.cluster import Cluster, cpu_seconds, dwctl, resident_mib
from perf.meta.bench_large_bucket import MODEL, fill_stopped, shard_directory
from perf.meta.bench_listing import BUCKET, Figure
from tests.console.visitor import Visitor, crawl, page_at
from tests.support.daemons.clients import client_at

PAGE_MS_MAX, VIEWER_PERCENT_MAX = 200.0, 1.0
WATCHED = ("/ui", "/ui/topology", "/ui/alerts")
MANY = 5


def fill(folder: Path, nodes: int, objects: int) -> None:
    """Fills the first node's replica, and copies it to the other nodes that have one."""
    cluster = Cluster.up(folder, nodes=nodes, profile="auto")
    try:
        dwctl(folder, "shard", "mode", "set", "manual")
        cluster.make_bucket(BUCKET)
        client_at(cluster.s3, cluster.s3["endpoint"]).put_object(Bucket=BUCKET, Key=MODEL, Body=os.urandom(1_000))
    finally:
        cluster.down()
    first, *others = [name for name in cluster.names if shard_directory(folder, name).exists()]
    fill_stopped(folder, objects, node=first)
    for name in others:
        shutil.rmtree(shard_directory(folder, name))
        shutil.copytree(shard_directory(folder, first), shard_directory(folder, name))
    os.sync()


def page_figures(visitor: Visitor, rounds: int) -> Iterator[Figure]:
    addresses = {page.path: address for address in reversed(crawl(visitor)) if (page := page_at(address))}
    for path, address in sorted(addresses.items()):
        times = []
        for _ in range(rounds):
            time.sleep(SHARED_SECONDS)
            began = time.perf_counter()
            seen = visitor.get(address)
            times.append(1_000 * (time.perf_counter() - began))
            if seen.status != 200 or seen.failures:
                sys.exit(f"{address} failed: {seen.status} {seen.failures}")
        yield Figure(name=f"{path}, median", value=statistics.median(times), unit="ms", aim=PAGE_MS_MAX)


def percent_used(cluster: Cluster, visitor: Visitor, address: str, viewers: int, seconds: float) -> tuple[float, float]:
    """Returns the percent of a core that all daemons use while so many look, and that of the first alone."""

    def watch() -> None:
        with closing(visitor.events(address)) as events:
            while time.monotonic() < began + seconds:
                next(events)

    before, began = (cluster.cpu_seconds(), cpu_seconds(cluster.pids[0])), time.monotonic()
    with ThreadPoolExecutor(MANY) as pool:
        watching = [pool.submit(watch) for _ in range(viewers)]
        time.sleep(seconds)
        after = cluster.cpu_seconds(), cpu_seconds(cluster.pids[0])
        for one in watching:
            one.result()
    return 100 * (after[0] - before[0]) / seconds, 100 * (after[1] - before[1]) / seconds


def viewer_figures(cluster: Cluster, visitor: Visitor, seconds: float) -> Iterator[Figure]:
    idle, own_idle = percent_used(cluster, visitor, "", 0, seconds)
    yield Figure(name="all daemons, while nobody looks", value=idle, unit="% core")
    for address, viewers in (*((one, 1) for one in WATCHED), (WATCHED[0], MANY)):
        used, own = percent_used(cluster, visitor, address, viewers, seconds)
        each = (used - idle) / viewers
        yield Figure(name=f"{address}, each of {viewers} viewers", value=each, unit="% core", aim=VIEWER_PERCENT_MAX)
        yield Figure(name="  of that on the node that serves it", value=(own - own_idle) / viewers, unit="% core")


def measure(folder: Path, cluster: Cluster, rounds: int, seconds: float) -> Iterator[Figure]:
    dwctl(folder, "wait", "cluster=healthy")
    before = resident_mib(cluster.pids[0])[0]
    visitor = Visitor.by_link(dwctl(folder, "console")["url"])
    yield from page_figures(visitor, rounds)
    yield from viewer_figures(cluster, visitor, seconds)
    yield Figure(
        name="memory that the node gained meanwhile", value=resident_mib(cluster.pids[0])[0] - before, unit="MiB"
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--objects", type=int, default=1_000_000)
    parser.add_argument("--nodes", type=int, default=6)
    parser.add_argument("--rounds", type=int, default=5, help="of each page")
    parser.add_argument("--seconds", type=float, default=60.0, help="of each measurement of viewers")
    options = parser.parse_args()
    print(f"{options.nodes} nodes, {options.objects:,} objects; load average {os.getloadavg()[0]:.2f}", flush=True)
    missed = False
    with tempfile.TemporaryDirectory(prefix="dwd-console-") as scratch:
        folder = Path(scratch)
        fill(folder, options.nodes, options.objects)
        cluster = Cluster.up(folder, nodes=options.nodes, profile="auto")
        try:
            for figure in measure(folder, cluster, options.rounds, options.seconds):
                print(figure, flush=True)
                missed |= bool(figure.aim) and figure.value > figure.aim
        finally:
            cluster.down()
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
