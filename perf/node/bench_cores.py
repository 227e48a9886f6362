"""Measures how many cores a node can use for small requests.

    python -m perf.node.bench_cores [--quick] [--against TREE] [--verbs put get] [--workers 1]

Three nodes with gateway workers and device processes serve 240 clients over TLS, with objects of 4 KiB. Those processes
can be multiplied, but a daemon cannot. So a node can use its share of all CPU time, over the time of the busiest daemon
with all its threads. What the cluster uses at rest is subtracted. Figures are medians of the rounds.

A shard has one process on each node, and all keys here are in one shard. So the aim is judged by the busiest daemon or
shard process. The figure for daemons alone is an upper bound for keys that are spread over many shards.
"""

import argparse
import os
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from rich.console import Console
from rich.table import Table

from perf.harness.aims import KIB, judged
from perf.harness.cluster import WITHOUT_NUMBER, Cluster, cpu_seconds, families

NODES, CLIENTS, OBJECT_BYTES, STORED_OBJECTS = 3, 240, 4 * KIB, 960
BUCKET = "cores"
CORES_MIN = {"put": 5, "get": 16}
LONE_REQUESTS = 200
SETTLE_SECONDS, FILL_SECONDS_MAX = 3.0, 60.0
REPORT_SECONDS = 1.0
"""Workers report their requests after the answer. That cost belongs to the round."""


class Figures(NamedTuple):
    """`lone_ms` is the latency of a lone client. The other times are CPU time for one request."""

    rate: float
    total_ms: float
    daemon_ms: float
    shard_ms: float
    cores: float
    daemon_cores: float
    lone_ms: float


def read_times(cluster: Cluster) -> list[float]:
    """Returns the clock, the CPU time of all processes, that of each daemon, and that of each shard process."""
    members = (pid for family in families(cluster.pids) for pid in family)
    shard_processes = sorted(pid for pid in members if b"shard_processes" in Path(f"/proc/{pid}/cmdline").read_bytes())
    return [time.monotonic(), cluster.cpu_seconds(), *map(cpu_seconds, [*cluster.pids, *shard_processes])]


def measure_since(cluster: Cluster, before: list[float]) -> list[float]:
    return [now - then for now, then in zip(read_times(cluster), before, strict=True)]


def measure_round(cluster: Cluster, verb: str, seconds: float, idle_shares: list[float]) -> Figures:
    prefix = "stored" if verb == "get" else f"new-{time.monotonic_ns()}"
    ask = partial(cluster.ask, bucket=BUCKET, prefix=prefix, verb=verb, size=OBJECT_BYTES, stored=STORED_OBJECTS)
    lone = ask(concurrency=1, seconds=seconds, count=LONE_REQUESTS)
    before = read_times(cluster)
    crowd = ask(spread=True, concurrency=CLIENTS, seconds=seconds, count=WITHOUT_NUMBER)
    time.sleep(REPORT_SECONDS)
    elapsed, *used = measure_since(cluster, before)
    if errors := lone.errors + crowd.errors:
        sys.exit(f"{len(errors)} requests failed: {errors[0]}\n{cluster.complaints()}")
    count = len(crowd.latencies)
    total, *costs = ((busy - idle * elapsed) / count * 1e3 for busy, idle in zip(used, idle_shares, strict=True))
    if (daemon := max(costs[:NODES])) <= 0:
        sys.exit("the daemons used no more than at rest; measure on a quiet machine, or with more --seconds")
    shard, share, lone_ms = max([0.0, *costs[NODES:]]), total / NODES, median(lone.latencies) * 1e3
    return Figures(count / crowd.seconds, total, daemon, shard, share / max(daemon, shard), share / daemon, lone_ms)


def measure_cluster(cluster: Cluster, options: argparse.Namespace) -> dict[str, list[Figures]]:
    cluster.make_bucket(BUCKET)
    ask = partial(cluster.ask, spread=True, bucket=BUCKET, prefix="stored", size=OBJECT_BYTES, stored=STORED_OBJECTS)
    for verb in ("put", "get"):
        warming = ask(verb=verb, concurrency=48, seconds=FILL_SECONDS_MAX, count=STORED_OBJECTS)
        if len(warming.latencies) < STORED_OBJECTS:
            sys.exit(f"the cluster did not warm up: {warming.errors[:1]}")
    time.sleep(SETTLE_SECONDS)
    before = read_times(cluster)
    time.sleep(options.seconds)
    elapsed, *used = measure_since(cluster, before)
    idle_shares = [seconds / elapsed for seconds in used]
    return {
        verb: [measure_round(cluster, verb, options.seconds, idle_shares) for _ in range(options.rounds)]
        for verb in sorted(options.verbs)  # GET comes first, because PUT leaves background work behind
    }


def measure_tree(root: Path | None, options: argparse.Namespace) -> dict[str, list[Figures]]:
    environment = {"DWD_GATEWAY_WORKERS": str(options.workers), "DWD_BLOCKS_DEVICE_PROCESSES": "true"}
    with tempfile.TemporaryDirectory(prefix="dwd-cores-") as scratch:
        cluster = Cluster.up(Path(scratch), nodes=NODES, profile="auto", root=root, environment=environment, tls=True)
        try:
            return measure_cluster(cluster, options)
        finally:
            cluster.down()


def format_row(rounds: list[Figures], cores_min: int | None = None, total_ms_max: float | None = None) -> list[str]:
    middle, cores = Figures(*map(median, zip(*rounds, strict=True))), [figures.cores for figures in rounds]
    return [
        f"{middle.rate:,.0f}",
        judged(middle.total_ms, most=total_ms_max, digits=3),
        f"{middle.daemon_ms:.3f}",
        f"{middle.shard_ms:.3f}",
        f"{judged(middle.cores, least=cores_min, digits=1)} [{min(cores):.1f}, {max(cores):.1f}]",
        f"{middle.daemon_cores:.1f}",
        f"{middle.lone_ms:.2f}",
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", type=Path, help="another tree of this project, measured after this one")
    parser.add_argument("--verbs", nargs="+", choices=list(CORES_MIN), default=list(CORES_MIN))
    parser.add_argument("--workers", type=int, default=1, help="gateway workers of each node")
    parser.add_argument("--seconds", type=float, default=10.0, help="of each round")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--quick", action="store_const", dest="rounds", const=1, help="one round")
    options = parser.parse_args()
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.2f}")
    ours = measure_tree(None, options)
    theirs = measure_tree(options.against.resolve(), options) if options.against else {}
    heads = ("a second", "CPU ms in all (aim)", "busiest daemon", "shard process", "cores (aim)", "by daemons alone")
    table = Table("", *heads, "lone client, ms", box=None)
    for verb, rounds in ours.items():
        total_ms_max = round(median(figures.total_ms for figures in theirs[verb]), 3) if theirs else None
        table.add_row(verb.upper(), *format_row(rounds, CORES_MIN[verb], total_ms_max))
        if theirs:
            table.add_row(f"  of {options.against.resolve().name}", *format_row(theirs[verb]))
    Console(width=140).print(table)
    sys.exit(1 if any("!" in str(cell) for column in table.columns for cell in column.cells) else 0)


if __name__ == "__main__":
    main()
