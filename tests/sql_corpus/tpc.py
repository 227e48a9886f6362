"""Writes the tables and queries of TPC-H and TPC-DS for tests/integration/test_sql_postgres_answers.py.

The generators are extensions of an older DuckDB, so this script needs packages of its own:

    pip install --target /tmp/generators duckdb==1.4.1 duckdb-extension-tpch==1.4.1 duckdb-extension-tpcds==1.4.1
    PYTHONPATH=/tmp/generators python tests/sql_corpus/tpc.py "$TPC_DIR"
"""

import sys
from pathlib import Path

import duckdb

SCALE_FACTOR = 0.01


def write_suite(folder: Path, generator: str) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    (extension,) = Path(duckdb.__file__).parents[1].rglob(f"{folder.name}.duckdb_extension")
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as connection:
        connection.load_extension(str(extension))
        connection.execute(f"CALL {generator}(sf = {SCALE_FACTOR})")
        for (table,) in connection.execute("SHOW TABLES").fetchall():
            connection.table(table).write_parquet(f"{folder}/{table}.parquet")
        for number, text in connection.table_function(f"{folder.name}_queries").fetchall():
            (folder / f"q{number:02}.sql").write_text(text)


if __name__ == "__main__":
    write_suite(Path(sys.argv[1], "tpch"), "dbgen")
    write_suite(Path(sys.argv[1], "tpcds"), "dsdgen")
