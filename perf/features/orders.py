"""A table of orders as Parquet or CSV, and the question that the benchmark asks of it.

The table has the usual mix of columns, and DuckDB's defaults for compression and row groups. The filter is on columns
without order, so no row group can be skipped.
"""

from pathlib import Path

import duckdb

FILE_ROWS = 1_500_000
CSV_ROW_BYTES = 86
QUESTIONS = {
    "filter and sum": "SELECT count(*), sum((quantity * price * 100)::BIGINT) FROM read($files) "
    "WHERE country = 'DE' AND discount < 20",
    "every column": "SELECT max(COLUMNS(*)) FROM read($files)",
}
"""Their answers are exact in CSV too, where a price is a DOUBLE."""
_SUM = "SELECT count(*), sum(quantity * price)::VARCHAR "
_FILTER = " WHERE country = $country AND discount < $most"
IN_DWD = _SUM + "FROM read($files)" + _FILTER
IN_DUCKDB = _SUM + "FROM read_parquet($files)" + _FILTER
PARAMETERS = {"country": "DE", "most": 20}
_ORDERS = """
    SELECT
        n AS id,
        TIMESTAMP '2026-01-01' + to_milliseconds(n * 700 + (hash(n, 1) % 700)::BIGINT) AS ordered_at,
        (hash(n, 2) % 5_000_000)::BIGINT AS customer,
        (hash(n, 3) % 50_000)::INTEGER AS product,
        ['US', 'DE', 'FR', 'GB', 'JP', 'BR', 'IN', 'CA'][1 + (hash(n, 4) % 8)::INTEGER] AS country,
        ['web', 'app', 'shop'][1 + (hash(n, 5) % 3)::INTEGER] AS channel,
        (1 + hash(n, 6) % 20)::INTEGER AS quantity,
        ((100 + hash(n, 7) % 100_000) / 100)::DECIMAL(12, 2) AS price,
        (hash(n, 8) % 40)::INTEGER AS discount,
        'ref-' || hex(hash(n, 9)) AS reference
    FROM range($first, $end) numbers(n)
"""


def write(folder: Path, size: int) -> list[Path]:
    """Writes files until they hold at least `size` bytes."""
    files: list[Path] = []
    with duckdb.connect() as connection:
        while sum(file.stat().st_size for file in files) < size:
            first = len(files) * FILE_ROWS
            files.append(folder / f"part-{len(files):03}.parquet")
            connection.sql(_ORDERS, params={"first": first, "end": first + FILE_ROWS}).write_parquet(str(files[-1]))
    return files


def write_csv(folder: Path, size: int) -> list[Path]:
    """Writes one file of about `size` bytes."""
    file = folder / "part-000.csv"
    with duckdb.connect() as connection:
        connection.sql(_ORDERS, params={"first": 0, "end": size // CSV_ROW_BYTES}).write_csv(str(file))
    return [file]
