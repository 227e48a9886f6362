"""A restore on real daemons uses all nodes, and finishes when one of them, or the one that runs it, is killed."""

import hashlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import pytest

from dwd.base.units import KIB, MIB
from tests.support import child_processes
from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.campaign

SIZES = {f"k{number:03}": (100, 20 * KIB, 4 * MIB)[number % 3] for number in range(120)}
TAKES_PART = "taking part in another node's restore"


def make_body(key: str) -> bytes:
    return hashlib.shake_128(key.encode()).digest(SIZES[key])


def connect(cluster: Cluster, node: str):
    keys = cluster.document["s3"]
    session = boto3.Session(keys["access_key"], keys["secret_key"], region_name=keys["region"])
    return session.client("s3", endpoint_url=f"http://{cluster.node(node)['s3']}")


@pytest.fixture
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Cluster]:
    """Yields a cluster with a backup of the bucket `photos`, which makes several slices."""
    nodes = Cluster(tmp_path / "own", request.param)
    nodes.env |= child_processes.daemon_environment()
    try:
        nodes.up().wait_healthy()
        child_processes.require_running(int((nodes.root / "n1/dwd.pid").read_text()))
        s3 = connect(nodes, "n1")
        s3.create_bucket(Bucket="photos")
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda key: s3.put_object(Bucket="photos", Key=key, Body=make_body(key)), SIZES))
        (vault := tmp_path / "vault").mkdir()
        recipient = nodes.dwctl("backup", "keygen", str(tmp_path / "key")).good().json["recipient"]
        nodes.dwctl("backup", "repo", "add", "vault", str(vault), "--recipient", recipient).good()
        nodes.dwctl("backup", "policy", "set", "all", "--repo", "vault").good()
        nodes.dwctl("backup", "run", "all").good()
        yield nodes
    finally:
        nodes.down()


def start_restore(cluster: Cluster, bucket: str, bandwidth: str) -> str:
    words = ("restore", "vault", "--bucket", "photos", "--to-bucket", bucket, "--bandwidth", bandwidth)
    return cluster.dwctl(*words, "--yes", "--no-wait").good().json["job"]


def show_job(cluster: Cluster, job: str):
    return cluster.dwctl("job", "show", job).good().json


def finish_and_check(cluster: Cluster, job: str, bucket: str, node: str) -> None:
    assert until("the limit is lifted", lambda: cluster.dwctl("backup", "throttle", job, "0").good())
    until("the restore ends", lambda: show_job(cluster, job)["over"], seconds=180)
    assert (row := show_job(cluster, job))["state"] == "done", row
    proof = cluster.dwctl("backup", "proof", job).good().json["proof"]
    assert (proof["proven"], proof["restored_root"]) == (len(SIZES), proof["saved_root"])
    s3 = connect(cluster, node)
    assert not [key for key in SIZES if s3.get_object(Bucket=bucket, Key=key)["Body"].read() != make_body(key)]


@pytest.mark.parametrize("cluster", [4], indirect=True)
@pytest.mark.parametrize("is_runner_lost", [False, True])
def test_restore_finishes_when_a_node_is_killed(cluster: Cluster, is_runner_lost: bool) -> None:
    job = start_restore(cluster, "copy", "4MiB")
    runner = until("the job runs", lambda: show_job(cluster, job)["runner_name"])
    others = [name for name in cluster.names if name != runner]
    until("all nodes take part", lambda: all(TAKES_PART in cluster.log(name) for name in others))
    until("data is written", lambda: show_job(cluster, job)["done"] > 8 * MIB)
    cluster.act("kill", runner if is_runner_lost else others[0])
    finish_and_check(cluster, job, "copy", others[1])


@pytest.mark.parametrize("cluster", [1], indirect=True)
def test_only_node_continues_after_a_crash(cluster: Cluster) -> None:
    job = start_restore(cluster, "copy", "1MiB")
    until("the limit is changed", lambda: cluster.dwctl("backup", "throttle", job, "2MiB").good())
    done = until("data is written", lambda: show_job(cluster, job)["done"])
    cluster.act("kill", "n1")
    cluster.act("start", "n1")
    assert (row := show_job(cluster, job))["done"] >= done
    assert not row["over"]
    finish_and_check(cluster, job, "copy", "n1")
