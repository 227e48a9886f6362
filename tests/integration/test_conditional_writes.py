"""Conditional writes in real regions: through gateway workers, and from Delta Lake through failovers."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.federation import federation
from tests.support.daemons.harness import Daemon, until

pytestmark = pytest.mark.campaign
PYTHON = Path(__file__).parents[2] / ".venv-s3/bin/python"
TABLE = "s3://lake/table"
COMMITS_A_PHASE = 3
_WRITER = """
import itertools, pathlib, sys, time
import pyarrow as pa
from deltalake import write_deltalake

table, name, log = sys.argv[1:]
for number in itertools.count():
    if pathlib.Path(log + ".stop").exists():
        break
    try:
        write_deltalake(table, pa.table({"row": [f"{name}-{number}"]}), mode="append")
    except Exception as error:  # it may have been committed or not, so the next attempt has another row
        print(name, error, file=sys.stderr)
    else:
        with open(log, "a") as file:
            print(f"{name}-{number}", file=file)
    time.sleep(0.2)
"""
_READER = """
import json, os, sys
from deltalake import DeltaTable

table = DeltaTable(sys.argv[1])
print(json.dumps([table.version(), table.to_pyarrow_table()["row"].to_pylist()]), flush=True)
os._exit(0)  # pyarrow's threads can abort an orderly exit
"""


def count_forwarded(world, operation):
    """Returns how many requests the worker of us has passed on to its daemon."""
    with urlopen(f"http://{world.clusters['us'].node('n1')['admin']}/metrics", timeout=60) as answer:
        lines = answer.read().decode().splitlines()
    wanted = (line for line in lines if line.startswith("dwd_gateway_passed_on") and f'"{operation}"' in line)
    return sum(float(line.split()[-1]) for line in wanted)


@contextmanager
def with_worker(cluster):
    """Starts the node anew with a gateway worker, which a development cluster lacks."""
    cluster.act("stop", "n1")
    config = cluster.config("n1")
    config.write_text(config.read_text().replace("workers = 0", "workers = 1"))
    with Daemon(config, cluster.root / "n1" / "dwd.log"):
        cluster.wait_healthy()
        yield


def test_workers_forward_conditional_writes_and_no_others(tmp_path):
    with federation(tmp_path) as world, with_worker(world.clusters["us"]):
        eu, us, bucket = world.s3["eu"], world.s3["us"], world.bucket("locks")
        until(
            "the worker of us takes requests",
            lambda: (
                us.put_object(Bucket=bucket, Key=os.urandom(8).hex(), IfNoneMatch="*")
                and count_forwarded(world, "PutObject")
            ),
        )
        before = count_forwarded(world, "PutObject")

        def create(s3, key):
            try:
                return s3.put_object(Bucket=bucket, Key=key, Body=key, IfNoneMatch="*")["ETag"]
            except ClientError as error:
                assert error.response["Error"]["Code"] == "PreconditionFailed"  # noqa: PT017 - one of two fails
                return ""

        etags = {}
        with ThreadPoolExecutor(2) as pool:
            for key in "abcde":
                (etags[key],) = filter(None, pool.map(create, (eu, us), (key, key)))
        us.put_object(Bucket=bucket, Key="plain")
        assert us.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "plain"}]})["Deleted"]
        assert (count_forwarded(world, "PutObject") - before, count_forwarded(world, "DeleteObjects")) == (5, 0)

        objects = [{"Key": "a", "ETag": etags["a"]}, {"Key": "b", "ETag": '"other"'}, {"Key": "c"}]
        answer = us.delete_objects(Bucket=bucket, Delete={"Objects": objects})
        assert [entry["Key"] for entry in answer["Deleted"]] == ["a", "c"]
        assert [(entry["Key"], entry["Code"]) for entry in answer["Errors"]] == [("b", "PreconditionFailed")]
        assert count_forwarded(world, "DeleteObjects") == 1
        us.delete_object(Bucket=bucket, Key="d", IfMatchSize=1)
        assert [world.read("us", bucket, key) for key in "abcd"] == [None, b"b", None, None]


def build_environment(world, region):
    s3 = world.document["regions"][region]["s3"]
    return {
        "AWS_ACCESS_KEY_ID": s3["access_key"],
        "AWS_SECRET_ACCESS_KEY": s3["secret_key"],
        "AWS_REGION": s3["region"],
        "AWS_ENDPOINT_URL": s3["endpoint"],
        "AWS_ALLOW_HTTP": "true",
        "AWS_EC2_METADATA_DISABLED": "true",
    }


@contextmanager
def appending(world, region):
    """Appends rows in a region during the block. Yields a function that returns the acknowledged ones."""
    (log := world.root / f"{region}.rows").touch()
    with subprocess.Popen([PYTHON, "-c", _WRITER, TABLE, region, log], env=build_environment(world, region)) as writer:
        try:
            yield lambda: log.read_text().split()
            log.with_name(f"{log.name}.stop").touch()
            writer.wait(timeout=180)
        finally:
            writer.kill()


def await_commits(*writers):
    for list_rows in writers:
        wanted = len(list_rows()) + COMMITS_A_PHASE
        until("more rows are committed", lambda rows=list_rows, wanted=wanted: len(rows()) >= wanted, seconds=240)


@pytest.mark.skipif(not PYTHON.exists(), reason="`make s3` installs deltalake")
def test_delta_lake_writers_in_two_regions_lose_no_commit_through_failovers(tmp_path):
    with federation(tmp_path, "eu,us,ap", witness="ap") as world:
        world.bucket("lake")
        with appending(world, "us") as in_us:
            await_commits(in_us)
            with appending(world, "eu") as in_eu:
                await_commits(in_eu, in_us)
                world.dwctl("eu", "failover", "region", "eu", "--to", "us", "--yes").good()
                await_commits(in_us)
                world.dwctl("eu", "failover", "back", "eu", "--yes").good()
                await_commits(in_eu, in_us)
            world.dwctl("eu", "geo", "sync", "--wait").good()  # an unplanned failover loses what has not been sent
            world.dev("kill", "eu")
            world.dwctl("us", "failover", "region", "eu", "--to", "us", "--unplanned", "--force", "--yes").good()
            await_commits(in_us)
        command = [PYTHON, "-c", _READER, TABLE]
        version, rows = json.loads(subprocess.check_output(command, env=build_environment(world, "us"), timeout=180))
        assert {*in_eu(), *in_us()} <= set(rows)
        assert len(set(rows)) == len(rows) == version + 1
