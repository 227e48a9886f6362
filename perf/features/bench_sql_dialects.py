"""Compares the CPU time of 40 everyday reporting queries in PostgreSQL's dialect and in DuckDB's.

    python -m perf.features.bench_sql_dialects [--rows 100_000] [--rounds 2]

Each query reads one Parquet file from memory in a real worker. The time is that of the worker and of this process,
which stands in for the daemon. Both dialects use the same encoding. The rounds are averaged.
"""

import argparse
import asyncio
import os
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import mean

import duckdb

from dwd.features.sql.core.catalogue import Catalogue, View
from dwd.features.sql.core.statements import Dialect, Encoding
from perf.harness.aims import judged
from perf.harness.cluster import TICKS_PER_SECOND
from tests.support.fakes.sql_worker import Sql

TOTAL_TIMES_MAX, QUERY_TIMES_MAX = 1.5, 3.0
POLL_SECONDS = 0.02
CATALOGUE = Catalogue(views=(View(name="sales", pattern="lake/sales.parquet", format="parquet"),))
_SALES = """SELECT i AS id, (hash(i) % 500)::INT AS buyer, 'r' || i % 7 AS region,
    DATE '2024-01-01' + (i % 365)::INT AS day, (1 + hash(i + 1) % 50000 / 100)::DECIMAL(12, 2) AS amount,
    (5 * (i % 4))::INT AS discount, (1 + i % 9)::INT AS qty, (10 + 10 * (i % 47))::INT AS minutes,
    (hash(i + 2) % 1000000000)::BIGINT AS bytes FROM range(?) r(i)"""


def read_descendants() -> dict[int, tuple[str, int]]:
    """Returns the state and the ticks of each descendant. A zombie counts, because its parent lacks its ticks."""
    stats = {}
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            stats[int(path.name)] = (path / "stat").read_text().rpartition(")")[2].split()
    descendants, parents = dict[int, tuple[str, int]](), {os.getpid()}
    while parents := {pid for pid, fields in stats.items() if int(fields[1]) in parents}:
        descendants |= {pid: (stats[pid][0], sum(map(int, stats[pid][11:15]))) for pid in parents}
    return descendants


async def settle_workers() -> float:
    """Waits until the last worker has exited and the next is ready. Returns the CPU seconds of all so far."""
    previous = None
    while (current := read_descendants()) != previous or any(state == "R" for state, _ in current.values()):
        previous = current
        await asyncio.sleep(POLL_SECONDS)
    return sum(ticks for _, ticks in current.values()) / TICKS_PER_SECOND


def measure(sql: Sql, text: str, dialect: Dialect, sales: bytes) -> float:
    workers, began = sql.runner.run(settle_workers()), time.process_time()
    sql.run(text, files={"lake/sales.parquet": sales}, catalogue=CATALOGUE, dialect=dialect, encoding=Encoding.POSTGRES)
    return time.process_time() - began + sql.runner.run(settle_workers()) - workers


def main(arguments: Sequence[str] | None = None) -> int:
    """Returns 1 if an aim is missed."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=2)
    options, times = parser.parse_args(arguments), []
    with tempfile.TemporaryDirectory(prefix="dwd-dialects-") as folder, asyncio.Runner() as runner:
        with duckdb.connect() as connection:
            connection.sql(_SALES, params=[options.rows]).write_parquet(f"{folder}/sales.parquet")
        sales, sql = Path(folder, "sales.parquet").read_bytes(), Sql(runner, Path(folder))
        try:
            measure(sql, "select 1", Dialect.DUCKDB, sales)
            print("DuckDB ms  PostgreSQL ms  ratio")
            for text in Path(__file__).with_name("everyday.sql").read_text().splitlines():
                plain, translated = (
                    mean(measure(sql, text, dialect, sales) for _ in range(options.rounds))
                    for dialect in (Dialect.DUCKDB, Dialect.POSTGRES)
                )
                times.append((plain, translated))
                print(f"{plain * 1e3:9.0f} {translated * 1e3:14.0f} {translated / plain:6.2f}  {text:.85}")
        finally:
            runner.run(sql.pool.close())
    worst = max(translated / plain for plain, translated in times)
    plain, translated = map(sum, zip(*times, strict=True))
    print(f"{len(times)} queries: {plain:.2f} s in DuckDB's dialect, {translated:.2f} s in PostgreSQL's")
    print(f"in sum {judged(translated / plain, most=TOTAL_TIMES_MAX)}, at worst {judged(worst, most=QUERY_TIMES_MAX)}")
    return int(translated > TOTAL_TIMES_MAX * plain or worst > QUERY_TIMES_MAX)


if __name__ == "__main__":
    sys.exit(main())
