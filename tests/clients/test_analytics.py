"""docs/s3.md: its own blocks of code write partitioned Parquet to the cluster, and all give the same answer."""

import io
import json
import os
import re
import shlex
import sys
from pathlib import Path

import duckdb
import pyarrow.parquet as pq
import pytest

from dwctl import manual
from tests.clients.cluster import S3, run

PAGE = manual.read_markdown(manual.resolve_topic("analytics-over-s3"))
SECTIONS = dict(re.findall(r"(?ms)^#+ ([^\n]+)\n(.*?)(?=^#|\Z)", PAGE))
PYTHON = {name: code[1] for name, text in SECTIONS.items() if (code := re.search(r"(?s)```python\n(.*?)```", text))}
MAKE_TRIPS = PYTHON.pop("Before you begin")
del PYTHON["Spark"]  # It needs Java and its own environment: tests/integration/test_spark.py runs it.
QUIET = {"DO_NOT_TRACK": "1", "RAY_USAGE_STATS_ENABLED": "0", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}
"""Nothing reports its use, and Ray stays on loopback."""
SMALL_RAY = {"RAY_worker_niceness": "0", "RAY_DATA_PARQUET_FOOTER_NUM_ACTORS": "1"}
"""By default, Ray starts eight processes for each read, at a priority so low that they starve on a busy machine."""


def test_every_tool_of_the_page_has_its_code() -> None:
    assert list(PYTHON) == ["pyarrow", "polars", "DuckDB", "DuckDB through fsspec", "Daft", "Ray Data"]


@pytest.mark.parametrize("tool", PYTHON)
def test_a_tool_writes_and_reads_partitions(
    tool: str, s3: S3, bucket: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if tool == "DuckDB" and not _has_httpfs():
        pytest.skip("DuckDB's extension httpfs is not installed")
    monkeypatch.chdir(tmp_path)
    run(sys.executable, "-c", MAKE_TRIPS)
    trips = sorted(zip(*pq.read_table("trips.parquet").to_pydict().values(), strict=True))
    fares = [cents for _, year, cents in trips if year == 2024]

    # Without this file, Ray queries cloud metadata addresses even though its usage reports are off.
    (tmp_path / "ray_bootstrap_config.yaml").write_text("{}")
    environment = {**s3.environment, **QUIET, **SMALL_RAY, "HOME": str(Path.home() if tool == "DuckDB" else tmp_path)}
    printed = run(sys.executable, "-c", PYTHON[tool].replace("lake/", f"{bucket}/"), environment=environment)

    assert f"{len(fares)} {sum(fares)}" in printed.splitlines()
    assert _stored(s3, bucket) == trips
    assert _asked_of_dwctl(bucket) == [[len(fares), sum(fares)]]


def _has_httpfs() -> bool:
    found = duckdb.execute("SELECT installed FROM duckdb_extensions() WHERE extension_name = 'httpfs'").fetchall()
    return found == [(True,)]


def _stored(s3: S3, bucket: str) -> list[tuple[int, int, int]]:
    """Returns all rows as another client finds them, each with the year of its folder."""
    client, rows = s3.boto3(), []
    for one in client.list_objects_v2(Bucket=bucket)["Contents"]:
        if found := re.fullmatch(r"\w+/year=(\d+)/[^/]+\.parquet", one["Key"]):
            file = pq.read_table(io.BytesIO(client.get_object(Bucket=bucket, Key=one["Key"])["Body"].read()))
            rows += ((row["trip"], int(found[1]), row["cents"]) for row in file.to_pylist())
    return sorted(rows)


def _asked_of_dwctl(bucket: str) -> list[list[int]]:
    (line,) = re.findall(r"(?m)^\$ dwctl (.*)", SECTIONS["dwctl sql"])
    words = shlex.split(line.replace("lake/pyarrow/", f"{bucket}/*/"))
    context = {"DWCTL_CLUSTER": os.environ["DWD_S3_CLUSTER"]}
    return json.loads(run(os.environ["DWD_DWCTL"], *words, "--json", environment=context))["rows"]
