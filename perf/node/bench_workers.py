"""Measures the serial share of a node, and projects from it to larger machines.

    python -m perf.node.bench_workers [--nodes 6] [--seconds 6] [--rounds 5]

A node can have many gateway workers and device processes, but only one daemon. The serial share is the part of all CPU
time that the daemons' event loops take. The model leaves out their background work, which does not grow with the load.
Clients use TLS and are spread over all nodes. docs/s3.md#the-s3-gateway explains the model.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import NamedTuple

from rich.console import Console
from rich.table import Table

from perf.api.bench_minio import BUCKET, one_round
from perf.harness.aims import KIB, MIB, SIZES, Case, judged
from perf.harness.cluster import TICKS_PER_SECOND, Cluster, families, resident_mib
from perf.harness.report import case_name
from perf.harness.warm_up import warm_up

CASES = tuple(Case(verb=verb, size=size, concurrency=32) for size in SIZES for verb in ("put", "get"))
CORES = (8, 32, 64)
IDLE_SECONDS = 8.0
BACKGROUND_SECONDS, BACKGROUND_SAMPLES = 4.0, 3
SERIAL_PERCENT_MAX = {4 * KIB: 25, MIB: 5, 16 * MIB: 5}
DEVICE_MIB_MAX, TWO_OF_ONE = 70, 1.6
ALONE = {"DWD_GATEWAY_WORKERS": "0", "DWD_BLOCKS_DEVICE_PROCESSES": "false"}
SHARED = {"DWD_GATEWAY_WORKERS": "1", "DWD_BLOCKS_DEVICE_PROCESSES": "true"}


class Cost(NamedTuple):
    """Seconds of CPU time in the daemons' event loops, and in all processes."""

    loops: float
    total: float
    background: float = 0.0
    """What the event loops would have used anyway. The two other figures leave their background work out."""

    def rate(self, cores: int) -> float:
        """Returns the requests a second that one node could serve."""
        return 1 / max(self.total / cores, self.loops)


def _used(cluster: Cluster) -> Cost:
    loops = (Path(f"/proc/{pid}/task/{pid}/stat").read_text().rpartition(")")[2].split() for pid in cluster.pids)
    return Cost(sum(int(fields[11]) + int(fields[12]) for fields in loops) / TICKS_PER_SECOND, cluster.cpu_seconds())


def _per_second(cluster: Cluster, work: Callable[[], int]) -> tuple[Cost, float]:
    """Returns the CPU time and the requests per second."""
    before, began = _used(cluster), time.monotonic()
    done = work()
    seconds = time.monotonic() - began
    return Cost(*((now - then) / seconds for now, then in zip(_used(cluster), before, strict=True))), done / seconds


def _cost(cluster: Cluster, case: Case, seconds: float, idle: Cost) -> Cost:
    one_round(cluster, case, 1.0, is_first=True)
    busy, rate = _per_second(cluster, lambda: one_round(cluster, case, seconds, is_first=False).requests)
    # Busy cores delay background work, so the loops may take less time under load than at rest.
    background = min(idle.loops, busy.loops)
    return Cost((busy.loops - background) / rate, (busy.total - idle.total) / rate, background / rate)


def _wait() -> int:
    time.sleep(BACKGROUND_SECONDS)
    return 0


def _device_mib(cluster: Cluster) -> float:
    members = [one for family in families(cluster.pids) for one in family]
    devices = [one for one in members if b"device_processes" in Path(f"/proc/{one}/cmdline").read_bytes()]
    return max((resident_mib(one)[0] for one in devices), default=0.0)


def measure(cluster: Cluster, seconds: float) -> dict[Case, Cost]:
    """Returns the cost of one request of each kind."""
    warm_up(cluster, BUCKET)
    time.sleep(IDLE_SECONDS)
    if resident := _device_mib(cluster):
        print(f"an idle device process holds {judged(resident, most=DEVICE_MIB_MAX, digits=0)} MiB")
    idle = min(_per_second(cluster, _wait)[0] for _ in range(BACKGROUND_SAMPLES))
    return {case: _cost(cluster, case, seconds, idle) for case in CASES}


def lone_rate(cores: set[int], environment: dict[str, str], seconds: float) -> float:
    """Returns the large GETs a second of one node with one device on these cores, with the client's time set aside."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores)
    with tempfile.TemporaryDirectory(prefix="dwd-workers-") as scratch:
        cluster = Cluster.up(Path(scratch), nodes=1, profile="auto", environment=environment, tls=True)
        try:
            cluster.make_bucket(BUCKET)
            one_round(cluster, CASES[-1], 1.0, is_first=True)
            found = one_round(cluster, CASES[-1], seconds, is_first=False)
        finally:
            cluster.down()
            os.sched_setaffinity(0, before)
    return found.requests / (found.seconds - found.client_seconds / len(cores))


def gain_of_second_core(rounds: int, seconds: float) -> str:
    """Returns the median of alternating rounds, and their spread."""
    first, second, *_ = sorted(os.sched_getaffinity(0))
    two = SHARED | {"DWD_GATEWAY_WORKERS": "2"}
    gains = [lone_rate({first, second}, two, seconds) / lone_rate({first}, ALONE, seconds) for _ in range(rounds)]
    return f"{judged(median(gains), least=TWO_OF_ONE)} [{min(gains):.2f}, {max(gains):.2f}]"


def table_of(alone: dict[Case, Cost], shared: dict[Case, Cost]) -> Table:
    heads = ("ms alone", "serial %", "ms with processes", "serial % (aim)", "with background", "a second alone")
    table = Table("request", *heads, *(f"on {cores} cores" for cores in CORES), box=None)
    table.caption = "The last four columns are a model of one node, with no limit of disks or network."
    for case, cost in shared.items():
        own, rates = alone[case], (alone[case].rate(max(CORES)), *map(cost.rate, CORES))
        table.add_row(
            case_name(case),
            *(f"{own.total * 1e3:.1f}", f"{own.loops / own.total * 100:.0f}", f"{cost.total * 1e3:.1f}"),
            judged(cost.loops / cost.total * 100, most=SERIAL_PERCENT_MAX.get(case.size), digits=0),
            f"{(cost.loops + cost.background) / (cost.total + cost.background) * 100:.0f}",
            *(f"{rate:,.0f}" for rate in rates),
        )
    return table


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=6)
    parser.add_argument("--seconds", type=float, default=6.0, help="for each kind of request")
    parser.add_argument("--rounds", type=int, default=5, help="of one core beside two")
    options, found = parser.parse_args(), []
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.2f}")
    for environment in (ALONE, SHARED):
        with tempfile.TemporaryDirectory(prefix="dwd-workers-") as scratch:
            profile = "rs-4-2" if options.nodes >= 6 else "auto"
            cluster = Cluster.up(Path(scratch), nodes=options.nodes, profile=profile, environment=environment, tls=True)
            try:
                found.append(measure(cluster, options.seconds))
            finally:
                cluster.down()
    table = table_of(*found)
    Console(width=160).print(table)
    gain = gain_of_second_core(options.rounds, options.seconds)
    print(f"one node, {case_name(CASES[-1])}, two cores over one: {gain}")
    sys.exit(1 if any("!" in str(cell) for cell in (*table.columns[4].cells, gain)) else 0)


if __name__ == "__main__":
    main()
