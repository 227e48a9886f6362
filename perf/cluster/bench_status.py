"""Measures what one cluster status costs: the processor time of all daemons, and the time until the reply.

`--against TREE` measures the code of another tree too, in alternating rounds, and prints the ratios. One object is
written before each call in the rounds "under writes", so that no cached count is current.
"""

import argparse
import contextlib
import tempfile
import time
from pathlib import Path
from statistics import median

from dwctl.context import read_cluster
from dwctl.session import cluster_status, connected
from perf.harness.aims import KIB
from perf.harness.cluster import Cluster

BUCKET = "status"
RATIO_MAX = 1.2


def measure_round(cluster: Cluster, calls: int, *, writes: bool) -> tuple[float, float]:
    """Returns the daemons' processor time and the median latency of one call, in milliseconds."""
    s3, latencies = cluster.client(), []

    def repeat(action: str) -> float:
        began = cluster.cpu_seconds()
        for _ in range(calls):
            if writes:
                s3.put_object(Bucket=BUCKET, Key="changing", Body=b"x")
            if action == "status":
                asked = time.perf_counter()
                cluster_status(client)
                latencies.append(time.perf_counter() - asked)
        return cluster.cpu_seconds() - began

    with connected(read_cluster(cluster.folder / "cluster.json")) as client:
        cluster_status(client)
        seconds = repeat("status") - repeat("nothing")
    return 1e3 * seconds / calls, 1e3 * median(latencies)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", type=Path, help="another tree")
    parser.add_argument("--nodes", type=int, default=6)
    parser.add_argument("--calls", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="dwd-status-") as scratch, contextlib.ExitStack() as stack:
        clusters = []
        for root in (None, options.against.resolve()) if options.against else (None,):
            clusters.append(
                Cluster.up(Path(scratch, str(len(clusters))), nodes=options.nodes, profile="auto", root=root)
            )
            stack.callback(clusters[-1].down)
            clusters[-1].make_bucket(BUCKET)
            clusters[-1].load(BUCKET, "put", 256 * KIB, concurrency=4, seconds=60, count=100)
        for name, writes in (("idle", False), ("under writes", True)):
            rounds = [
                [measure_round(one, options.calls, writes=writes) for one in clusters] for _ in range(options.rounds)
            ]
            costs = [tuple(map(median, zip(*results, strict=True))) for results in zip(*rounds, strict=True)]
            for cluster, (processor_ms, latency_ms) in zip(clusters, costs, strict=True):
                print(f"{name}, {cluster.name}: {processor_ms:.1f} ms of processor time, reply in {latency_ms:.1f} ms")
            if options.against:
                processor, latency = (ours / theirs for ours, theirs in zip(*costs, strict=True))
                print(f"{name}: processor time {processor:.2f} times (aim {RATIO_MAX}), latency {latency:.2f} times")


if __name__ == "__main__":
    main()
