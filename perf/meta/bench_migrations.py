"""How fast an online migration goes over a shard, and what its clients notice.

    python -m perf.meta.bench_migrations --objects 1_000_000 [--pause 0.1]

Three daemons get one shard of small objects, as in `perf.cluster.bench_split`. They start again as the synthetic next
release, whose migration fills a new table from every object. Clients put and get while that upgrade is finalised. Their
latency is compared with that before. The rate is that of the shard's own ledger, and includes the pass that verifies.

Without a pause the clients take all the processor time that they can get, and a small machine has none to spare.
"""

import argparse
import os
import sys
import tempfile
import time
import zipfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import apsw

from dwd.meta.core.migrations import applied_table
from dwd.meta.core.migrations.commands import LedgerRow
from dwd.meta.store.database import SqliteTx
from perf.cluster.bench_split import SIDES, ask, fill, p99
from perf.harness.cluster import Cluster, dwctl
from perf.meta.bench_large_bucket import shard_directory
from perf.meta.bench_listing import Figure
from perf.upgrade.wheels import NEXT, wheel

ROWS_PER_SECOND_MIN, SLOWER_MAX = 20_000, 2.0
"""The aims."""
VERBS = ("put", "get")
ROUND_SECONDS, PATIENCE_SECONDS = 10.0, 1_800.0

Samples = list[tuple[float, float]]
"""When each request ended, in Unix seconds, and how long it took."""


def one_round(cluster: Cluster, seconds: float, pause: float) -> tuple[list[Samples], int]:
    """Returns the samples of each verb, and how many requests failed."""

    def client(side: str, verb: str) -> tuple[Samples, int]:
        result = ask(cluster, side, verb, seconds=seconds, pause_seconds=pause)
        began = time.time() - result.seconds
        return [(began + at, took) for at, took in zip(result.ended, result.latencies, strict=True)], len(result.errors)

    with ThreadPoolExecutor() as pool:
        found = list(pool.map(client, SIDES, VERBS))
    return [samples for samples, _ in found], sum(failed for _, failed in found)


def finished_walk(cluster: Cluster) -> LedgerRow | None:
    (path,) = shard_directory(cluster.folder, cluster.names[0]).rglob("state.db")
    with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as connection:
        return next(
            (
                row
                for row in applied_table.list_applied(SqliteTx(connection))
                if row.rows and row.is_done(backward=False)
            ),
            None,
        )


def measure(cluster: Cluster, root: Path, arguments: Sequence[str], pause: float) -> tuple[list[Figure], bool]:
    """Returns the figures, and whether all aims are met."""
    one_round(cluster, ROUND_SECONDS / 2, pause)
    before, failed = one_round(cluster, 2 * ROUND_SECONDS, pause)
    during: list[Samples] = [[] for _ in VERBS]
    began = time.time()
    with ThreadPoolExecutor() as pool:
        job = pool.submit(dwctl, cluster.folder, "job", "start", "upgrade.finalize", *arguments, "--yes", root=root)
        while (walk := finished_walk(cluster)) is None:
            if time.time() > began + PATIENCE_SECONDS or (job.done() and job.exception()):
                sys.exit(f"the migration did not end: {job.exception(0)}\n{cluster.complaints()}")
            samples, more_failed = one_round(cluster, ROUND_SECONDS, pause)
            during, failed = [old + new for old, new in zip(during, samples, strict=True)], failed + more_failed
        job.result()
    start, seconds = walk.started_unix_ms / 1000, walk.duration_ms / 1000
    figures = [
        Figure(name="planned and rehearsed in", value=start - began, unit="s"),
        Figure(name=f"{walk.rows:,} rows (aim {ROWS_PER_SECOND_MIN:,}/s)", value=walk.rows / seconds, unit="/s"),
        Figure(name="requests that failed", value=failed, unit="", aim=0.5),
    ]
    for verb, usual, samples in zip(VERBS, before, during, strict=True):
        calm = p99([took for _, took in usual])
        figures.append(Figure(name=f"{verb.upper()}: p99 before", value=1_000 * calm, unit="ms"))
        for name, first, last in (("rehearsal", began, start), ("migration", start, start + seconds)):
            if latencies := [took for at, took in samples if first <= at <= last]:
                slower = p99(latencies) / calm
                figures.append(Figure(name=f"  p99 beside the {name}", value=slower, unit="times", aim=SLOWER_MAX))
    missed = walk.rows / seconds < ROWS_PER_SECOND_MIN or any(one.aim and one.value > one.aim for one in figures)
    return figures, not missed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--objects", type=int, default=1_000_000, help="in the shard that is migrated")
    parser.add_argument("--rows-per-second", type=int, help="the pace, if not the job's default")
    parser.add_argument("--pause", type=float, default=0.0, help="seconds that a client waits after each request")
    chosen = parser.parse_args()
    arguments = [f"rows_per_second={chosen.rows_per_second}"] if chosen.rows_per_second else []
    with tempfile.TemporaryDirectory(prefix="dwd-migrations-") as scratch:
        folder, root = Path(scratch, "cluster"), Path(scratch, NEXT)
        with zipfile.ZipFile(wheel(NEXT)) as archive:
            archive.extractall(root)
        fill(folder, chosen.objects)
        print(f"load average {os.getloadavg()[0]:.2f}, {os.cpu_count()} cores", flush=True)
        cluster = Cluster.up(folder, nodes=3, profile="auto", root=root)
        try:
            figures, met = measure(cluster, root, arguments, chosen.pause)
        finally:
            cluster.down()
    print(*figures, sep="\n")
    return 0 if met else 1


if __name__ == "__main__":
    sys.exit(main())
