"""What HIPAA mode costs a PUT and a GET. Aim: at most 15 % of the requests a second.

Part of `make perf`. Two encrypted buckets of one cluster are loaded in turns over TLS, and one is under HIPAA. So the
difference is that of the enforcer and of the audit trail, which fails closed there.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from dwctl.dev.layout import DevFolder
from dwctl.dev.tls import offer_tls
from perf.cluster import WITHOUT_NUMBER, Cluster, dwctl

COST_MAX = 0.15
STORED = 256
ORDINARY, GUARDED = BUCKETS = ("ordinary", "guarded")


def prepare(cluster: Cluster, size: int) -> None:
    folder = cluster.folder
    for bucket in BUCKETS:
        dwctl(folder, "bucket", "create", bucket, "--encryption", "on")
        cluster.load(bucket, "put", size, concurrency=16, seconds=60, count=STORED)
    dwctl(folder, "compliance", "key", "assign", cluster.s3["access_key"], "bench")
    dwctl(folder, "compliance", "grant", "add", "bench", "--bucket", GUARDED, "--role=editor", "--purpose=operations")
    dwctl(folder, "compliance", "enable", "hipaa", "--bucket", GUARDED, "--yes")


def measure(cluster: Cluster, verb: str, options: argparse.Namespace) -> bool:
    """Prints the medians of the rounds, and returns whether the aim was met."""
    rates: dict[str, list[float]] = {bucket: [] for bucket in BUCKETS}
    for turn in range(options.rounds):
        for bucket in BUCKETS[:: -1 if turn % 2 else 1]:
            result = cluster.load(
                bucket,
                verb,
                options.size,
                concurrency=options.concurrency,
                seconds=options.seconds,
                count=WITHOUT_NUMBER,
                stored=STORED,
            )
            if result.errors:
                sys.exit(f"{len(result.errors)} requests failed: {result.errors[0]}")
            rates[bucket].append(len(result.latencies) / result.seconds)
    ordinary, guarded = (statistics.median(rates[bucket]) for bucket in BUCKETS)
    cost = 1 - guarded / ordinary
    print(f"{verb.upper()}: {ordinary:,.0f}/s, under HIPAA {guarded:,.0f}/s; it costs {cost:.1%} (aim: {COST_MAX:.0%})")
    return cost <= COST_MAX


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--size", type=int, default=4_096, help="of an object, in bytes")
    parser.add_argument("--concurrency", type=int, default=64)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3.0, help="of each load in a round")
    options = parser.parse_args()
    print(
        f"{options.nodes} nodes, {options.size:,} bytes, {options.concurrency} at once; load {os.getloadavg()[0]:.2f}"
    )
    with tempfile.TemporaryDirectory(prefix="dwd-hipaa-") as name:
        folder = Path(name)
        offer_tls(DevFolder(root=folder))
        cluster = Cluster.up(folder, nodes=options.nodes, profile="auto")
        try:
            prepare(cluster, options.size)
            met = [measure(cluster, verb, options) for verb in ("put", "get")]
        finally:
            dwctl(folder, "dev", "down", "--dir", name)
    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()
