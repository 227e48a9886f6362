"""What `dwctl trace` costs a request, and how long `dwctl du` takes for 10,000 buckets.

    python -m perf.features.bench_trace

Trace: the daemons' processor time for each 4 KiB request, in alternating rounds. A round without a trace starts only
after the last trace's lease has ended, and the first such round comes before any trace. The trace has no filter.
Each round writes new keys, because overwriting costs more with every state that the trash has of a key.
Du: one node gets its buckets while it is stopped, each with an object. The time includes the start of dwctl.
"""

import argparse
import itertools
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dwctl.dev.layout import DevFolder
from dwd.meta.core.shard.commands import PutObject
from dwd.runtime.observability.watched_requests import LEASE_SECONDS
from perf.harness.cluster import DWCTL, WITHOUT_NUMBER, Cluster, dwctl
from perf.harness.seeding import StoppedCluster
from perf.limits.seeding import FIRST_SHARD, add_customers
from perf.limits.store import apply_offline
from perf.meta.bench_listing import Figure

SIZE, STORED, BUCKETS = 4_096, 500, 10_000
VERBS = ("get", "put")
TRACED_PERCENT_MAX = 10.0
NOISE_PERCENT = 5.0
DU_SECONDS_MAX = 1.0
_rounds = itertools.count()


@contextmanager
def run_cluster(nodes: int, workers: int) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="dwd-trace-") as scratch:
        environment = {"DWD_GATEWAY_WORKERS": str(workers)}
        cluster = Cluster.up(Path(scratch), nodes=nodes, profile="auto", environment=environment)
        try:
            cluster.make_bucket("bench")
            yield cluster
        finally:
            cluster.down()


@contextmanager
def run_trace(folder: Path) -> Iterator[None]:
    own = {"DWCTL_CLUSTER": str(folder / "cluster.json"), "XDG_CONFIG_HOME": str(folder / "home")}
    command = [*DWCTL, "trace"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, env=os.environ | own) as trace:
        try:
            if trace.stderr is None or not trace.stderr.readline().startswith(b"tracing on"):
                sys.exit("dwctl trace did not start")
            yield
        finally:
            trace.terminate()


def measure_requests(cluster: Cluster, seconds: float) -> dict[str, float]:
    """Returns the daemons' microseconds of processor time for a request of each verb."""
    costs, load = {}, {"bucket": "bench", "size": SIZE, "concurrency": 16, "count": WITHOUT_NUMBER, "stored": STORED}
    for verb in VERBS:
        prefix = f"{SIZE}" if verb == "get" else f"round{next(_rounds)}"
        before = cluster.cpu_seconds()
        done = cluster.ask(verb=verb, prefix=prefix, seconds=seconds, **load)
        costs[verb] = 1e6 * (cluster.cpu_seconds() - before) / len(done.latencies)
    return costs


def measure_trace(nodes: int, rounds: int, seconds: float) -> Iterator[Figure]:
    with run_cluster(nodes, workers=1) as cluster:
        cluster.load("bench", "put", SIZE, concurrency=16, seconds=60, count=STORED)
        measure_requests(cluster, seconds / 2)
        plain, traced = [measure_requests(cluster, seconds)], []
        for _ in range(rounds):
            with run_trace(cluster.folder):
                traced.append(measure_requests(cluster, seconds))
            time.sleep(LEASE_SECONDS + 1)
            plain.append(measure_requests(cluster, seconds))
    for verb in VERBS:
        usual, during, after = (statistics.median(costs[verb] for costs in part) for part in (plain, traced, plain[1:]))
        yield Figure(name=f"{verb}, untraced", value=usual, unit="µs")
        yield Figure(
            name=f"{verb}, traced, more by", value=100 * (during / usual - 1), unit="%", aim=TRACED_PERCENT_MAX
        )
        more = 100 * (after / plain[0][verb] - 1)
        yield Figure(name=f"{verb}, after a trace, more by", value=more, unit="%", aim=NOISE_PERCENT)


def measure_du() -> Iterator[Figure]:
    with run_cluster(1, workers=0) as cluster:
        folder, names = cluster.folder, [f"customer-{number}" for number in range(BUCKETS - 1)]
        dwctl(folder, "dev", "stop", "n1", "--dir", str(folder))
        stopped = StoppedCluster(DevFolder(root=folder))
        add_customers(stopped, "bench", names)
        puts = (PutObject(bucket=name, key="k", bucket_epoch=1, size=1, etag="e", inline=b"x") for name in names)
        apply_offline(stopped, FIRST_SHARD, puts)
        dwctl(folder, "dev", "start", "n1", "--dir", str(folder))
        times = []
        for _ in range(5):
            began, entries = time.monotonic(), dwctl(folder, "du")["entries"]
            times.append(time.monotonic() - began)
            if sum(entry["objects"] for entry in entries) != len(names):
                sys.exit("dwctl du did not count every object")
    yield Figure(name=f"du of {BUCKETS:,} buckets", value=statistics.median(times), unit="s", aim=DU_SECONDS_MAX)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="one node and one short round")
    parser.add_argument("--only", choices=("trace", "du"))
    options = parser.parse_args()
    figures: list[Figure] = []
    if options.only != "du":
        figures += measure_trace(1, rounds=1, seconds=2.0) if options.quick else measure_trace(3, rounds=7, seconds=4.0)
    if options.only != "trace":
        figures += measure_du()
    for figure in figures:
        aim = f" (aim: at most {figure.aim:g})" if figure.aim else ""
        print(f"{figure.name:<32}{figure.value:8.2f} {figure.unit}{aim}")
    if any(figure.aim and figure.value > figure.aim for figure in figures):
        sys.exit("an aim was missed")


if __name__ == "__main__":
    main()
