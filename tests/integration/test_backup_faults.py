"""Three daemons back up, archive and restore while they are killed. What the clients were told is the judge."""

import math
import os
import random  # noqa: TID251 - a failure prints the time that was drawn
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from dwd.base.ids import stamp_from_unix_ms
from dwd.features.backup.restore.core.spec import format_stamp_time
from tests.support import child_processes
from tests.support.daemons.clients import SIZES, Anywhere, catch_up, client_at, content
from tests.support.daemons.harness import Cluster, clock, until

pytestmark = pytest.mark.campaign

BUCKETS = ("apples", "zebras")
BALLAST = {f"old-{number}": content(str(number), 300_000) for number in range(100)}
PATIENCE_SECONDS = 180
HELPS, LEFT_OUT = "scanning for another node's backup", "takes no part in a backup"


@dataclass
class Write:
    """A put, or a deletion without a body. One that was never acknowledged never ends."""

    body: bytes | None
    began: float
    ended: float = math.inf


class Ledger:
    """Each key has one client, which gives the key up after a failure. So its writes follow each other."""

    def __init__(self) -> None:
        self.writes: dict[tuple[str, str], list[Write]] = {}
        self.acknowledged: list[int] = []

    @contextmanager
    def writing(self, cluster: Cluster) -> Iterator[None]:
        s3, stop = cluster.document["s3"], threading.Event()
        with ThreadPoolExecutor() as pool:
            clients = [pool.submit(self._write, client_at(s3, url), stop) for url in s3["endpoints"]]
            try:
                yield
            finally:
                stop.set()
        for client in clients:
            client.result()

    def goes_on(self) -> None:
        wanted = len(self.acknowledged) + 15
        until("clients write", lambda: len(self.acknowledged) >= wanted, seconds=PATIENCE_SECONDS)

    def judge(self, bucket: str, at: int, found: dict[str, bytes]) -> None:
        for (owner, key), writes in self.writes.items():
            if owner == bucket:
                settled = [None, *(one.body for one in writes if one.ended <= at)][-1]
                right = found.pop(key, None) in [settled, *(one.body for one in writes if one.began <= at < one.ended)]
                assert right, (bucket, key, at, [(one.began, one.ended) for one in writes])
        assert not found.keys()

    def _write(self, s3: Any, stop: threading.Event) -> None:
        keys: dict[int, tuple[str, str]] = {}
        while not stop.wait(0.4):
            slot, size = random.randrange(6), random.choice((0, SIZES[0], *SIZES))
            bucket, key = keys.setdefault(slot, (BUCKETS[slot % 2], os.urandom(6).hex()))
            write = Write(os.urandom(size) or None, clock.unix_ms())
            self.writes.setdefault((bucket, key), []).append(write)
            try:
                put = partial(s3.put_object, Body=write.body, ServerSideEncryption="AES256")
                (put if size else s3.delete_object)(Bucket=bucket, Key=key)
            except BotoCoreError, ClientError:
                del keys[slot]
            else:
                write.ended = clock.unix_ms()
                self.acknowledged.append(write.ended)


def held(cluster: Cluster, bucket: str) -> dict[str, bytes]:
    s3 = Anywhere(cluster)
    listed = s3.call(lambda one: one.list_objects_v2(Bucket=bucket)).get("Contents", [])
    return {one["Key"]: s3.get(bucket, one["Key"]) for one in listed}


def ask(cluster: Cluster, *arguments: str) -> Any:
    return until(" ".join(arguments), lambda: cluster.dwctl(*arguments).good(), seconds=PATIENCE_SECONDS).json


def hit(cluster: Cluster, number: signal.Signals, *names: str) -> None:
    for name in names:
        os.kill(int((cluster.root / name / "dwd.pid").read_text()), number)


def runner_of(cluster: Cluster, job: str, *, but: str = "") -> str:
    def look() -> str:
        name: str = cluster.dwctl("job", "show", job).json["runner_name"]
        return "" if name == but else name

    return until(f"job {job} has a runner", look, seconds=PATIENCE_SECONDS)


def prepare(cluster: Cluster, root: Path) -> None:
    s3, keys = Anywhere(cluster), cluster.document["s3"]
    for bucket in (*BUCKETS, "ballast"):
        ask(cluster, "bucket", "create", bucket, "--profile", "replica-2" if bucket in BUCKETS else "replica-3")
    catch_up(cluster)
    s3.call(lambda one: one.put_bucket_versioning(Bucket=BUCKETS[1], VersioningConfiguration={"Status": "Enabled"}))
    for key, body in BALLAST.items():
        s3.put("ballast", key, body)
    recipient = ask(cluster, "backup", "keygen", str(root / "key"))["recipient"]
    for name, setting in (("all", "--continuous"), ("slow", "--bandwidth=64KiB")):
        ask(cluster, "backup", "repo", "add", name, str(root / name), "--recipient", recipient)
        ask(cluster, "backup", "policy", "set", name, "--repo", name, setting)
    cluster.dwctl("backup", "run", "all").good()
    cluster.env |= {"AWS_ACCESS_KEY_ID": keys["access_key"], "AWS_SECRET_ACCESS_KEY": keys["secret_key"]}
    cluster.dwctl("remote", "add", "far", "--endpoint", keys["endpoint"], "--region", keys["region"]).good()
    cluster.dwctl("bucket", "quota", "apples", "--objects", "54321").good()
    cluster.dwctl("token", "create", "survivor", "--role", "auditor").good()


def torment(cluster: Cluster, ledger: Ledger) -> None:
    """Does everything to the archiver of one policy, and to a throttled run of the other."""
    job = ask(cluster, "backup", "run", "slow", "--no-wait")["job"]
    cluster.dwctl("bucket", "set-profile", "ballast", "replica-2", "--yes").good()
    cluster.dwctl("keyring", "rotate", "--yes").good()
    cluster.dwctl("backup", "run", "all", "--full").good()
    hit(cluster, signal.SIGKILL, victim := cluster.leader("control"))
    ledger.goes_on()
    cluster.act("start", victim)
    for choose in (partial(cluster.leader, "control"), partial(runner_of, cluster, job)):
        hit(cluster, signal.SIGSTOP, victim := choose())
        try:
            ledger.goes_on()
            runner_of(cluster, job, but=victim)
        finally:
            hit(cluster, signal.SIGCONT, victim)
    drain = ask(cluster, "device", "drain", cluster.wait_healthy()["devices"][0]["id"], "--force", "--yes", "--no-wait")
    ledger.goes_on()
    ask(cluster, "backup", "policy", "set", "slow", "--bandwidth", "0", "--urgent")
    later = ask(cluster, "backup", "run", "all", "--no-wait")["job"]
    hit(cluster, signal.SIGKILL, *cluster.names)
    cluster.start_all(cluster.names)
    ledger.goes_on()
    for one in (job, later, drain["job"]):
        cluster.dwctl("job", "watch", one).good()


@pytest.fixture
def nodes() -> int:
    return 3


@pytest.fixture
def sharded(tmp_path: Path, nodes: int) -> Iterator[Cluster]:
    """Yields a cluster with two shards, one for each of the buckets that clients write to."""
    cluster = Cluster(tmp_path / "own", nodes)
    cluster.env |= child_processes.daemon_environment()
    try:
        up = ("dev", "up", "--nodes", str(nodes), "--shards", "2", "--dir", str(cluster.root))
        cluster.document = cluster.dwctl(*up).good().json
        cluster.wait_healthy()
        child_processes.require_running(int((cluster.root / "n1/dwd.pid").read_text()))
        yield cluster
    finally:
        cluster.down()


def test_any_moment_comes_back_whoever_was_killed(sharded: Cluster, tmp_path: Path) -> None:
    cluster, ledger, new = sharded, Ledger(), Cluster(tmp_path / "new", 1)
    prepare(cluster, tmp_path)
    with ledger.writing(cluster):
        torment(cluster, ledger)
    until("all is shipped", lambda: ask(cluster, "backup", "policy", "show", "all")["rpo_seconds"] == 0)
    end = clock.unix_ms()
    for number, at in enumerate((end, *random.sample(ledger.acknowledged, 7))):
        bucket, beside = BUCKETS[number % 2], f"beside-{number}"
        where = ("--bucket", bucket, "--to-bucket", beside)
        cluster.dwctl("restore", "all", "--at", format_stamp_time(stamp_from_unix_ms(at)), *where, "--yes").good()
        ledger.judge(bucket, at, held(cluster, beside))

    job = ask(cluster, "restore", "slow", "--bucket", "ballast", "--to-bucket", "again", "--yes", "--no-wait")["job"]
    s3 = Anywhere(cluster)
    until("the bucket is made", lambda: "'again'" in str(s3.call(lambda one: one.list_buckets())))
    s3.put("again", "old-98", b"the client's")
    hit(cluster, signal.SIGKILL, *cluster.names)
    cluster.start_all(cluster.names)
    s3.call(lambda one: one.delete_object(Bucket="again", Key="old-99"))
    assert s3.get("again", "old-97") == BALLAST["old-97"]
    cluster.dwctl("job", "watch", job).good()
    assert held(cluster, "again") == {key: BALLAST[key] for key in list(BALLAST)[:98]} | {"old-98": b"the client's"}
    cluster.dwctl("backup", "verify", "all", "--depth", "content").good()
    cluster.wait_whole()
    cluster.down()

    origin = ("--from-backup", str(tmp_path / "all"), "--identity", str(tmp_path / "key"))
    try:
        up = (
            "dev",
            "up",
            "--nodes",
            "1",
            "--dir",
            str(new.root),
            *origin,
            "--at",
            format_stamp_time(stamp_from_unix_ms(end)),
        )
        new.document = {"s3": cluster.document["s3"] | {"endpoints": new.dwctl(*up).good().json["s3"]["endpoints"]}}
        for bucket in BUCKETS:
            ledger.judge(bucket, end, held(new, bucket))
        new.dwctl("restore", "origin", "--versions", "none", "--connect", "--yes").good()
        assert "'far'" in str(ask(new, "remote", "list"))
        assert "survivor" in str(ask(new, "token", "list"))
        assert "54321" in str(ask(new, "bucket", "quota", "apples"))
    finally:
        new.down()


def prepare_large_scan(cluster: Cluster, tmp_path: Path) -> dict[str, bytes]:
    """Stores 76 versions under the policy `all`, and returns those of the second bucket."""
    s3 = Anywhere(cluster)
    for bucket in BUCKETS:
        ask(cluster, "bucket", "create", bucket)
    catch_up(cluster)
    s3.put("apples", "source", os.urandom(16 << 20))
    for number in range(70):  # the copies share their blocks, and make the scan long enough to be divided
        s3.call(lambda one, key=str(number): one.copy_object(Bucket="apples", Key=key, CopySource="apples/source"))
    bodies = {str(size): os.urandom(size) for size in (0, 100, 20_000, 300_000, 16 << 20)}
    for key, body in bodies.items():
        s3.put("zebras", key, body)
    recipient = ask(cluster, "backup", "keygen", str(tmp_path / "key"))["recipient"]
    ask(cluster, "backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient)
    ask(cluster, "backup", "policy", "set", "all", "--repo", "vault")
    return bodies


def check_restore(cluster: Cluster, bodies: dict[str, bytes]) -> None:
    cluster.dwctl("backup", "verify", "vault", "--depth", "content").good()
    cluster.dwctl("restore", "vault", "--bucket", "zebras", "--to-bucket", "back", "--yes").good()
    catch_up(cluster)
    assert held(cluster, "back") == bodies


@pytest.mark.parametrize("nodes", [2, 3])
def test_other_nodes_take_part_in_a_large_scan(sharded: Cluster, tmp_path: Path, nodes: int) -> None:
    cluster, bodies = sharded, prepare_large_scan(sharded, tmp_path)
    assert "contains 76 versions" in cluster.dwctl("backup", "run", "all").good().json["result"]
    logs = [cluster.log(name) for name in cluster.names]
    assert sum(HELPS in log for log in logs) == nodes - 1
    assert not any(LEFT_OUT in log for log in logs)
    check_restore(cluster, bodies)


@pytest.mark.parametrize("role", ["helper", "runner"])
def test_scan_finishes_when_one_of_its_nodes_is_killed(sharded: Cluster, tmp_path: Path, role: str) -> None:
    cluster, bodies = sharded, prepare_large_scan(sharded, tmp_path)
    ask(cluster, "backup", "policy", "set", "all", "--bandwidth", "3MiB")
    job = ask(cluster, "backup", "run", "all", "--no-wait")["job"]
    until("both other nodes scan", lambda: sum(HELPS in cluster.log(name) for name in cluster.names) == 2)
    victim = next(name for name in cluster.names if (HELPS in cluster.log(name)) == (role == "helper"))
    hit(cluster, signal.SIGKILL, victim)
    assert not list((tmp_path / "vault").glob("manifests/*")), "the scan has ended before the kill"
    ask(cluster, "job", "watch", job)
    assert "contains 76 versions" in ask(cluster, "job", "show", job)["result"]
    assert role == "runner" or any(LEFT_OUT in cluster.log(name) for name in cluster.names)
    cluster.act("start", victim)
    cluster.wait_healthy()
    check_restore(cluster, bodies)
