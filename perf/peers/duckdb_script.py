"""DuckDB by itself, as the yardstick: it answers one question about Parquet files on a disk or behind S3.

It runs as a script and imports nothing of dwd, so any Python that has DuckDB can run it. It takes a JSON order on its
input. It prints the rows, the seconds and the processor seconds of the question, without those of starting.
"""

import json
import sys
import time
from pathlib import Path
from typing import Any

import duckdb


def answer(order: dict[str, Any]) -> dict[str, Any]:
    config = {"threads": order["threads"], "autoinstall_known_extensions": False}
    if (of_conda := Path(sys.prefix, "duckdb", "extensions")).is_dir():  # conda-forge builds them, and cannot sign them
        config |= {"extension_directory": str(of_conda), "allow_unsigned_extensions": True}
    connection = duckdb.connect(config=config)
    if s3 := order.get("s3"):
        connection.load_extension("httpfs")
        connection.execute(
            "CREATE SECRET (TYPE s3, KEY_ID ?, SECRET ?, REGION ?, ENDPOINT ?, URL_STYLE 'path', USE_SSL false)",
            [s3["access_key"], s3["secret_key"], s3["region"], s3["endpoint"].removeprefix("http://")],
        )
    began, cpu = time.perf_counter(), time.process_time()
    rows = connection.execute(order["text"], order["parameters"]).fetchall()
    seconds, cpu = time.perf_counter() - began, time.process_time() - cpu
    return {"rows": rows, "seconds": seconds, "cpu": cpu, "version": duckdb.__version__}


if __name__ == "__main__":
    try:
        json.dump(answer(json.load(sys.stdin)), sys.stdout)
    except duckdb.Error as error:
        sys.exit(str(error))
