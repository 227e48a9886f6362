"""Runs the Spark example of docs/s3.md#analytics-over-s3, with the page's settings, against a real node."""

import re
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from dwctl import manual
from tests.clients.cluster import program, run
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster

PAGE = manual.read_markdown(manual.resolve_topic("analytics-over-s3"))
LOCAL_SETTINGS = """
spark.master                   local[2]
spark.ui.enabled               false
spark.driver.host              127.0.0.1
spark.driver.bindAddress       127.0.0.1
spark.driver.extraJavaOptions  -XX:TieredStopAtLevel=1
"""
STATIC_CREDENTIALS = [
    "spark.hadoop.fs.s3a.aws.credentials.provider",
    "org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider",
]
"""Without this setting, S3A falls back to the instance metadata service."""


def read_example(heading: str, language: str) -> str:
    """Returns the first block of code in `language` below the page's heading."""
    below_heading = PAGE.split(f"# {heading}\n")[1]
    return below_heading.split(f"```{language}\n")[1].partition("```")[0]


@pytest.fixture
def spark_venv() -> Path:
    """Finds the virtual environment of `sagemaker-pyspark`, which brings both Spark and the S3A jars."""
    program("java")
    script = shutil.which("sagemakerpyspark-jars")
    if script is None:
        pytest.skip("Spark is not installed: put the scripts of PyPI's sagemaker-pyspark on PATH")
    return Path(script).resolve().parents[1]


def run_spark_example(venv: Path, s3: dict[str, str], directory: Path) -> str:
    """Runs the example on loopback, and returns what it printed."""
    settings = read_example("Spark", "properties").replace("https://s3.example.org", s3["endpoint"])
    pairs = [line.split() for line in settings.splitlines()]
    assert ["spark.hadoop.fs.s3a.endpoint", s3["endpoint"]] in pairs
    assert STATIC_CREDENTIALS in pairs
    (connector,) = venv.glob("lib/*/site-packages/sagemaker_pyspark/jars/hadoop-aws-*.jar")
    (sdk,) = connector.parent.glob("aws-java-sdk-bundle-*.jar")
    paths = f"spark.driver.extraClassPath {connector}:{sdk}\nspark.hadoop.hadoop.tmp.dir {directory}\n"
    (directory / "spark-defaults.conf").write_text(settings + LOCAL_SETTINGS + paths)
    environment = {
        "AWS_ACCESS_KEY_ID": s3["access_key"],
        "AWS_SECRET_ACCESS_KEY": s3["secret_key"],
        "AWS_EC2_METADATA_DISABLED": "true",
        "SPARK_CONF_DIR": str(directory),
        "SPARK_LOCAL_DIRS": str(directory),
        "SPARK_LOCAL_IP": "127.0.0.1",
    }
    return run(venv / "bin/python", "-c", read_example("Spark", "python"), environment=environment)


@pytest.mark.campaign
def test_spark_writes_and_aggregates_partitions(
    spark_venv: Path, make_cluster: Callable[[int], Cluster], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = make_cluster(1)
    s3 = cluster.document["s3"]
    client = client_at(s3, s3["endpoint"])
    client.create_bucket(Bucket="lake")
    with monkeypatch.context() as patch:
        patch.chdir(tmp_path)
        run(sys.executable, "-c", read_example("Before you begin", "python"))
        printed = run_spark_example(spark_venv, s3, tmp_path)

    totals = {2023 + first: sum(trip * trip % 9973 for trip in range(first, 300_000, 3)) for first in range(3)}
    assert f"100000 {totals[2024]}" in printed.splitlines()
    query = "select year, count(*), sum(cents) from read('lake/spark/*/*.parquet') group by year order by year"
    assert cluster.dwctl("sql", query).good().json["rows"] == [[year, 100_000, cents] for year, cents in totals.items()]
    keys = {re.sub(r"part-.*", "part", entry["Key"]) for entry in client.list_objects_v2(Bucket="lake")["Contents"]}
    assert keys == {"spark/_SUCCESS", *(f"spark/year={year}/part" for year in totals)}
