"""Undoes accidents with awscli in a bucket with default settings, through splits, kills and a lost disk."""

import os
import random  # noqa: TID251 - seeded
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from io import BytesIO

import pytest

from dwd.base.units import MIB, format_instant
from tests.support import child_processes
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster, clock, until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
KEYS = 300


@pytest.fixture
def cluster(tmp_path):
    nodes = Cluster(tmp_path / "cluster", 3)
    nodes.env |= child_processes.daemon_environment()
    try:
        nodes.up().wait_healthy()
        child_processes.require_running(int((nodes.root / "n1/dwd.pid").read_text()))
        yield nodes
    finally:
        nodes.down()


class Bucket:
    """The bucket `photos`. `model` has what its honest writer wrote, and `script` is the key of the accidents."""

    def __init__(self, cluster):
        self.cluster, self.rng, self.model = cluster, random.Random(1), {}
        self.s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
        self.script = cluster.dwctl("key", "create", "admin").good().json
        self.s3.create_bucket(Bucket="photos")

    def write(self, numbers, sizes=(0, 100, 100, 100, 30_000)):
        def put(key):
            self.s3.upload_fileobj(BytesIO(bodies[key]), "photos", key, ExtraArgs={"Metadata": {"name": key}})

        bodies = {f"{number:03}": self.rng.randbytes(self.rng.choice(sizes)) for number in numbers}
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(put, bodies))
        self.model |= bodies

    def work(self):
        """Writes some keys, and deletes one of them."""
        self.write(numbers := self.rng.sample(range(KEYS), 4))
        self.s3.delete_object(Bucket="photos", Key=f"{numbers[0]:03}")
        del self.model[f"{numbers[0]:03}"]

    def run_accident(self, *words):
        """Runs `aws s3`, and returns the arguments of its undo."""
        since = format_instant(clock.unix_ms())
        self.work()
        environment = {
            "AWS_ACCESS_KEY_ID": self.script["id"],
            "AWS_SECRET_ACCESS_KEY": self.script["secret"],
            "AWS_DEFAULT_REGION": self.s3.meta.region_name,
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
        }
        command = [sys.executable, "-m", "awscli", "--endpoint-url", self.s3.meta.endpoint_url, "s3", *words]
        subprocess.run(command, env=environment, check=True, stdout=subprocess.DEVNULL, timeout=120)
        undo = ("undo", "photos", "--since", since, "--key", self.script["id"])
        assert "undo.incomplete" in str(self.cluster.dwctl(*undo, "--check"))
        return undo

    def list_keys(self):
        return [entry["Key"] for entry in self.s3.list_objects_v2(Bucket="photos").get("Contents", [])]

    def split(self, key):
        last = self.cluster.dwctl("shard", "list").good().json["shards"][-1]
        self.cluster.dwctl("shard", "split", str(last["group"]), "--at", f"photos/{key}", "--yes").good()

    def verify(self, undo):
        def compare(key):
            answer = self.s3.get_object(Bucket="photos", Key=key)
            assert (answer["Body"].read(), answer["Metadata"]) == (self.model[key], {"name": key})

        self.cluster.dwctl(*undo, "--check").good()
        assert self.list_keys() == sorted(self.model)
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(compare, self.model))
        assert "Status" not in self.s3.get_bucket_versioning(Bucket="photos")


def test_bucket_returns_to_its_model_after_each_accident(cluster, tmp_path):
    bucket = Bucket(cluster)
    bucket.write(range(KEYS))
    bucket.write([KEYS], [9 * MIB])

    undo = bucket.run_accident("rm", "--recursive", "s3://photos")
    bucket.split("100")
    job = cluster.dwctl(*undo, "--yes", "--no-wait", "--pace", "100").good().json["job"]
    assert len(until("a page is written", bucket.list_keys)) < len(bucket.model)
    cluster.act("kill", *cluster.names)
    cluster.start_all(cluster.names)
    cluster.wait_healthy()
    cluster.dwctl("job", "watch", job).good()
    bucket.verify(undo)

    (tmp_path / "wrong").mkdir()
    for name in ("new", *bucket.rng.sample(sorted(bucket.model), 30)):
        (tmp_path / "wrong" / name).write_bytes(b"wrong")
    undo = bucket.run_accident("sync", "--delete", str(tmp_path / "wrong"), "s3://photos")
    bucket.work()
    job = cluster.dwctl(*undo, "--yes", "--no-wait", "--pace", "20").good().json["job"]
    bucket.split("200")
    cluster.dwctl("job", "watch", job).good()
    bucket.verify(undo)

    cluster.wait_whole()
    undo = bucket.run_accident("rb", "--force", "s3://photos")
    cluster.act("kill", "n3")
    shutil.rmtree(cluster.device("n3"))
    cluster.dwctl(*undo, "--yes").good()
    cluster.act("start", "n3")
    bucket.verify(undo)
