"""Counts the table `objects` by prefix, through dwctl and a real daemon.

    python -m perf.features.bench_sql_tables --rows 10_000_000

It makes a cluster of one node and stores one object of a MiB through S3. While the daemon is stopped, one SQLite
statement copies that row under other keys. The copies share its block and are in no hash, so the cluster is good for
nothing else, and is removed. The page cache is left as the filling left it. Times are those that the daemon reports.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import apsw

from perf.harness.cluster import Cluster, cpu_seconds, dwctl, resident_mib
from perf.meta.bench_large_bucket import fill_up, shard_of
from perf.meta.bench_listing import BUCKET

ROWS_OF_AIM, SECONDS_MAX = 10_000_000, 5.0
PREFIXES = 20
RUNS = 3
_FILL = """
WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < ?1)
INSERT INTO objects
SELECT bucket, CAST(format('p/%02d/%07d/image-%04d.jpg', n * ?2 / ?1, n / 100, n % 100) AS BLOB), version, size,
       format('%032x', n), modified, changed, headers, checksum, part_count, inline_id, blocks, manifest, inline_bytes,
       sealing
FROM model CROSS JOIN numbers
"""
QUERIES = {
    "count of one prefix, which has all": "SELECT count(*) FROM objects WHERE key LIKE 'p/%'",
    "counts by the first folder": "SELECT count(*), split_part(key, '/', 1) FROM objects GROUP BY 2",
    "counts by the second folder": "SELECT count(*), split_part(key, '/', 2) FROM objects GROUP BY 2",
}


def fill(folder: Path, rows: int) -> None:
    fill_up(folder, 0)
    machine, reader = shard_of(folder)
    with closing(machine), closing(reader):
        path = machine.live.path
    with closing(apsw.Connection(str(path))) as database:
        database.execute("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF").fetchall()
        database.execute("CREATE TEMP TABLE model AS SELECT * FROM objects WHERE bucket = ?", (BUCKET,))
        database.execute(_FILL, (rows, PREFIXES))
        database.execute("PRAGMA journal_mode = WAL").fetchall()


def seconds_of(folder: Path, text: str, rows: int) -> float:
    answer = dwctl(folder, "sql", text)
    counted = sum(row[0] for row in answer["rows"])
    if counted not in {rows, rows + 1}:  # the first object is outside the prefix
        sys.exit(f"{text} counted {counted:,} of {rows:,} rows")
    return float(answer["summary"]["seconds"])


def main(arguments: Sequence[str] | None = None) -> int:
    """Returns 1 if a count of ROWS_OF_AIM or more misses the aim."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--rows", type=int, default=1_000_000)
    rows, missed = parser.parse_args(arguments).rows, False
    with tempfile.TemporaryDirectory(prefix="dwd-objects-") as name:
        folder, began = Path(name), time.perf_counter()
        fill(folder, rows)
        print(f"{rows:,} rows filled in {time.perf_counter() - began:.0f} s; load average {os.getloadavg()[0]:.1f}")
        cluster = Cluster.up(folder, nodes=1, profile="auto")
        try:
            dwctl(folder, "sql", "SELECT 1")
            for what, text in QUERIES.items():
                used = cpu_seconds(cluster.pids[0])
                seconds = statistics.median(seconds_of(folder, text, rows) for _ in range(RUNS))
                slow = seconds * ROWS_OF_AIM > SECONDS_MAX * rows
                verdict = "" if rows < ROWS_OF_AIM else f"; {'MISSES' if slow else 'meets'} the aim"
                used = (cpu_seconds(cluster.pids[0]) - used) / RUNS
                print(f"{what}: {seconds:.2f} s, with {used:.2f} s of processor in the daemon{verdict}")
                missed |= slow and rows >= ROWS_OF_AIM
            print(f"the daemon's memory at its peak: {max(resident_mib(cluster.pids[0])):.0f} MiB")
        finally:
            cluster.down()
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
