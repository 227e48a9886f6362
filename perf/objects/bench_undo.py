"""Compares an undo with emptying the same bucket, and a PUT with one that records no writer.

python -m perf.objects.bench_undo [--only undo|writer] [--objects 30_000] [--size 1000] [--nodes 1] [--rounds 7]
"""

import argparse
import shutil
import sys
import tempfile
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from statistics import median

from perf.harness.cluster import WITHOUT_NUMBER, Cluster, dwctl
from perf.objects.bench_bulk import write_files

TREE = Path(__file__).parents[2]
ROUND_SECONDS = 3.0
WRITER_COST_MAX = 1.03


def measure_undo(cluster: Cluster, root: Path, count: int, size: int) -> bool:
    """Overwrites every object of two versioned buckets once. Then times both commands, with their plans."""
    since = ""
    for bucket in ("undone", "emptied"):
        cluster.make_bucket(bucket)
        cluster.client().put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for folder in (root / "good", root / "bad"):
        write_files(folder, count, size)
        since = datetime.now(UTC).isoformat()
        for bucket in ("undone", "emptied"):
            dwctl(cluster.folder, "object", "cp", "-r", str(folder), f"dwd://{bucket}", "--yes")
    rates = []
    for words in (("undo", "undone", "--since", since), ("bucket", "empty", "emptied")):
        began = time.monotonic()
        job = dwctl(cluster.folder, *words, "--pace", "0", "--yes")
        rates.append(count / (time.monotonic() - began))
        print(f"{job['kind']}: {rates[-1]:,.0f} keys/s ({job['result'][:60]})")
        if int(job["done"]) < count:
            sys.exit(f"the job has processed only {job['done']} of {count} keys")
    print(f"undo over emptying: {rates[0] / rates[1]:.2f} (aim: at least 1)")
    return rates[0] >= rates[1]


def copy_tree_without_writers(target: Path) -> Path:
    for package in ("dwd", "dwctl"):
        shutil.copytree(TREE / package, target / package)
    with (target / "dwd/objects/attribution.py").open("a") as module:
        module.write("\nfrom dwd.base.writers import UNKNOWN\nidentify_writer = lambda _caller: UNKNOWN\n")
    return target


def measure_writer(recording: Cluster, plain: Cluster, size: int, rounds: int) -> bool:
    """Loads both clusters in turn, and compares their processor time for a PUT."""

    def measure_put(cluster: Cluster) -> float:
        used = cluster.cpu_seconds()
        result = cluster.load("puts", "put", size, concurrency=8, seconds=ROUND_SECONDS, count=WITHOUT_NUMBER)
        return (cluster.cpu_seconds() - used) / len(result.latencies)

    for cluster in (recording, plain):
        cluster.make_bucket("puts")
        measure_put(cluster)
    ratios = [measure_put(recording) / measure_put(plain) for _ in range(rounds)]
    spread = f"{min(ratios):.3f} to {max(ratios):.3f}"
    print(f"PUT with a writer over one without: {median(ratios):.3f} ({spread}; aim: at most {WRITER_COST_MAX})")
    return median(ratios) <= WRITER_COST_MAX


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("undo", "writer"))
    parser.add_argument("--objects", type=int, default=30_000)
    parser.add_argument("--size", type=int, default=1_000, help="bytes of each")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=7)
    options, met = parser.parse_args(), []
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        root = Path(name)
        cluster = Cluster.up(root / "cluster", nodes=options.nodes, profile="auto")
        stack.callback(cluster.down)
        if options.only != "undo":
            tree = copy_tree_without_writers(root / "tree")
            plain = Cluster.up(root / "plain", nodes=options.nodes, profile="auto", root=tree)
            stack.callback(plain.down)
            met.append(measure_writer(cluster, plain, options.size, options.rounds))
        if options.only != "writer":
            met.append(measure_undo(cluster, root, options.objects, options.size))
    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()
