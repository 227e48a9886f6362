"""Fills a bucket from a directory, compares, copies and empties it, all with dwctl. Clients write beside the emptying.

python -m perf.objects.bench_bulk [--objects 700_000] [--size 1000] [--nodes 3]
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from rich import box
from rich.console import Console
from rich.table import Table

from perf.harness.cluster import WITHOUT_NUMBER, Cluster, dwctl

FILES_A_DIRECTORY = 1_000
CLIENT_SECONDS = 3.0


def write_files(root: Path, count: int, size: int) -> None:
    for number in range(count):
        folder = root / f"{number // FILES_A_DIRECTORY:04}"
        if not number % FILES_A_DIRECTORY:
            folder.mkdir(parents=True)
        (folder / f"{number:07}").write_bytes(os.urandom(size))


def timed(cluster: Cluster, what: str, count: int, *words: str) -> tuple[str, ...]:
    began, used = time.monotonic(), cluster.cpu_seconds()
    dwctl(cluster.folder, *words)
    seconds = time.monotonic() - began
    return what, f"{seconds:.1f}", f"{count / seconds:,.0f}", f"{(cluster.cpu_seconds() - used) / count * 1e3:.3f}"


def clients(cluster: Cluster) -> str:
    result = cluster.load("beside", "put", 4096, concurrency=4, seconds=CLIENT_SECONDS, count=WITHOUT_NUMBER)
    ordered = sorted(result.latencies) or [0.0]
    rate, p99 = len(result.latencies) / result.seconds, ordered[int(len(ordered) * 0.99)]
    return f"{rate:,.0f} PUT/s, p99 {p99 * 1e3:.1f} ms, {len(result.errors)} errors"


def measure(cluster: Cluster, root: Path, count: int, notes: list[str]) -> Iterator[tuple[str, ...]]:
    for bucket in ("filled", "copied", "beside"):
        cluster.make_bucket(bucket)
    fill = ("object", "cp", "-r", str(root / "in"), "dwd://filled")
    yield timed(cluster, "fill", count, *fill)
    yield timed(cluster, "fill again: all is the same", count, *fill)
    yield timed(cluster, "into a directory", count, "object", "cp", "-r", "dwd://filled", str(root / "out"))
    yield timed(cluster, "into another bucket", count, "object", "cp", "-r", "dwd://filled", "dwd://copied", "--yes")
    notes.append(f"4 clients alone: {clients(cluster)}")
    with ThreadPoolExecutor(1) as pool:
        emptying = pool.submit(timed, cluster, "empty, paced", count, "bucket", "empty", "copied", "--yes")
        beside = clients(cluster)
        notes.append(f"4 clients beside the paced job{', which ended first' if emptying.done() else ''}: {beside}")
        yield emptying.result()
    yield timed(cluster, "empty, --pace 0", count, "bucket", "empty", "filled", "--pace", "0", "--yes")
    for bucket in ("filled", "copied"):
        dwctl(cluster.folder, "bucket", "delete", bucket, "--yes")  # it is refused unless the bucket is empty


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=700_000)
    parser.add_argument("--size", type=int, default=1_000, help="bytes of each")
    parser.add_argument("--nodes", type=int, default=3)
    options = parser.parse_args()
    title = f"{options.objects:,} objects of {options.size:,} bytes on {options.nodes} nodes"
    table = Table("", "seconds", "objects/s", "server ms each", title=title, box=box.SIMPLE_HEAD)
    notes = [f"load average at the start: {os.getloadavg()[0]:.2f}"]
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        write_files(root / "in", options.objects, options.size)
        cluster = Cluster.up(root / "cluster", nodes=options.nodes, profile="auto")
        try:
            for row in measure(cluster, root, options.objects, notes):
                print(f"{row[0]}: {row[1]} s", file=sys.stderr)
                table.add_row(*row)
            notes.append(f"the largest daemon took {cluster.memory().peak_mib:.0f} MiB at most")
        finally:
            cluster.down()
    Console().print(table, *notes, sep="\n")


if __name__ == "__main__":
    main()
