"""Measures what each process spends on a request with 0, 1 and 2 gateway workers, and projects to larger machines.

    python -m perf.node.bench_workers [--nodes 6] [--seconds 3]

Only the first node has workers and clients. The projection is for a cluster whose nodes all have as many clients:
each daemon then does for the others what they all did for the first. docs/design/gateway.md explains the model.
"""

from __future__ import annotations

import argparse
import heapq
import os
import random
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console
from rich.table import Table

from perf.harness.cluster import TICKS_PER_SECOND, WITHOUT_NUMBER, Cluster, cpu_seconds, dwctl

KINDS = tuple((verb, kib) for kib in (4, 64, 1_024) for verb in ("put", "get"))
CORES = (4, 8, 16, 32, 64)
BUCKET = "workers"
CONCURRENCY = 32
STORED = 64
IDLE_SECONDS = 2.0
CONNECTIONS_A_WORKER = 16
SIMULATED_REQUESTS = 30_000


@dataclass(frozen=True, slots=True)
class Cost:
    """Seconds of processor time for one request: in workers, in the loops of all daemons, in their other threads."""

    workers: float
    loops: float
    threads: float


def simulate(cost: Cost, cores: int, daemons: int = 1) -> float:
    """Returns the requests a second of one machine.

    Each connection belongs to a worker by lot, as with SO_REUSEPORT. A request queues at its worker, at one daemon's
    loop and at the other threads, for exponential times around its costs. Cores are dealt out by those costs.
    """
    lots, left = random.Random(cores), cores - daemons
    workers = max(1, min(left - 1, round(left * cost.workers / (cost.workers + cost.threads))))
    means = (cost.workers, cost.loops, cost.threads / (left - workers))
    free_at = ([0.0] * workers, [0.0] * daemons, [0.0])
    arrivals = sorted((0.0, 0, lots.randrange(workers)) for _ in range(workers * CONNECTIONS_A_WORKER))
    done = 0
    while done < SIMULATED_REQUESTS:
        now, stage, worker = arrivals[0]
        servers = free_at[stage]
        at = lots.randrange(len(servers)) if stage else worker
        servers[at] = max(now, servers[at]) + means[stage] * lots.expovariate(1)
        heapq.heapreplace(arrivals, (servers[at], (stage + 1) % len(means), worker))
        done += stage == len(means) - 1
    return done / free_at[-1][0]


def _used(daemons: list[int], workers: list[int]) -> list[float]:
    """Returns seconds so far: of workers, of the first daemon, of all daemons, of their loops."""
    loops = (Path(f"/proc/{pid}/task/{pid}/stat").read_text().rpartition(")")[2].split() for pid in daemons)
    ticks = sum(int(fields[11]) + int(fields[12]) for fields in loops)
    return [*(sum(map(cpu_seconds, pids)) for pids in (workers, daemons[:1], daemons)), ticks / TICKS_PER_SECOND]


def measure(cluster: Cluster, count: int, seconds: float, table: Table) -> dict[str, Cost]:
    """Starts the first node anew with so many workers, and adds a row for each kind. Idle time is taken off."""
    folder, costs = cluster.folder, {}
    for verb in ("stop", "start"):
        dwctl(folder, "dev", verb, "n1", "--dir", str(folder), environment={"DWD_GATEWAY_WORKERS": str(count)})
    daemons = [int((folder / name / "dwd.pid").read_text()) for name in cluster.names]
    workers = [one["pid"] for one in dwctl(folder, "worker", "gateways")["gateway_workers"]]
    for kib in {kib for _, kib in KINDS}:
        cluster.load(BUCKET, "put", kib << 10, concurrency=CONCURRENCY, seconds=60, count=STORED)
    before = _used(daemons, workers)
    time.sleep(IDLE_SECONDS)
    idle = [(now - then) / IDLE_SECONDS for now, then in zip(_used(daemons, workers), before, strict=True)]
    for verb, kib in KINDS:
        name, before, began = f"{verb} {kib} KiB", _used(daemons, workers), time.perf_counter()
        result = cluster.load(
            BUCKET, verb, kib << 10, concurrency=CONCURRENCY, seconds=seconds, count=WITHOUT_NUMBER, stored=STORED
        )
        if result.errors:
            sys.exit(f"{name} with {count} workers: {result.errors[:3]}")
        elapsed, done = time.perf_counter() - began, len(result.latencies)
        own, first, every, loops = (
            max(0.0, now - then - rest * elapsed) / done
            for now, then, rest in zip(_used(daemons, workers), before, idle, strict=True)
        )
        costs[name] = Cost(own, loops, max(0.0, every - loops))
        times = (own, first, every - first, loops, own + every)
        table.add_row(name, str(count), f"{done / result.seconds:,.0f}", *(f"{one * 1e3:.2f}" for one in times))
    table.add_section()
    return costs


def projection(alone: dict[str, Cost], shared: dict[str, Cost]) -> Table:
    columns = (
        "request",
        "no workers",
        *(f"{cores} cores" for cores in CORES),
        "64, 16 daemons",
        "workers a loop feeds",
    )
    table = Table(*columns, title="Simulated requests a second of one machine, with no limit of disks or network")
    for name, cost in shared.items():
        rates = (1 / alone[name].loops, *(simulate(cost, cores) for cores in CORES), simulate(cost, 64, daemons=16))
        table.add_row(name, *(f"{rate:,.0f}" for rate in rates), f"{cost.workers / cost.loops:.1f}")
    return table


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=6)
    parser.add_argument("--seconds", type=float, default=3.0, help="for each kind and number of workers")
    options, console = parser.parse_args(), Console(width=120)
    columns = ("request", "workers", "a second", "in workers", "their daemon", "other daemons", "daemons' loops", "all")
    table = Table(*columns, title=f"Measured ms a request: {os.cpu_count()} cores, load {os.getloadavg()[0]:.2f}")
    with tempfile.TemporaryDirectory(prefix="dwd-workers-") as scratch:
        profile = "rs-4-2" if options.nodes >= 6 else "auto"
        none = {"DWD_GATEWAY_WORKERS": "0"}
        cluster = Cluster.up(Path(scratch) / "cluster", nodes=options.nodes, profile=profile, environment=none)
        try:
            dwctl(cluster.folder, "bucket", "create", BUCKET)
            costs = [measure(cluster, count, options.seconds, table) for count in (0, 1, 2)]
        finally:
            console.print(table)
            cluster.down()
    console.print(projection(costs[0], costs[-1]))


if __name__ == "__main__":
    main()
