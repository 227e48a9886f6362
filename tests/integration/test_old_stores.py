"""A store from before release 1.5 upgrades itself when this tree opens it, in whatever state its three nodes are.

The daemons of the past releases come out of git.
"""

import itertools
import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from functools import partial

import pytest
from botocore.exceptions import ClientError

from dwctl.dev.cluster import fetch_http_status, has_started
from dwd.base.releases import THIS_SERIES
from dwd.meta.core.versions import OLDEST_SERVED
from perf.upgrade.wheels import TAGGED
from tests.support.daemons.clients import SIZES, Anywhere, client_at, content, verify
from tests.support.daemons.harness import Daemon, dwd, until
from tests.support.daemons.quorum_loss import apply
from tests.support.daemons.stored_data import hashes_of_files
from tests.support.daemons.upgrading import export_release

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
BUCKET = "old"
OBJECTS = {f"{letter}{size}": size for letter in "az" for size in SIZES}
DEATH_DELAYS = ("0", "0.002", "0", "0.005")
"""In seconds. The later deaths come while the next steps are being written or applied."""


@pytest.fixture
def make_old_store(make_cluster, tmp_path):
    def make(release, **options):
        cluster = make_cluster(3, source=export_release(release, tmp_path / release), **options)
        Anywhere(cluster).call(lambda s3: s3.create_bucket(Bucket=BUCKET))
        write(cluster, OBJECTS)
        return cluster

    return make


def write(cluster, objects):
    client = Anywhere(cluster)
    for key, size in objects.items():
        client.call(lambda s3, key=key, size=size: s3.put_object(Bucket=BUCKET, Key=key, Body=content(key, size)))


def kill_all(cluster):
    """Kills the nodes at one moment, so that none goes on with the work of another. Later commands are this tree's."""
    for file in cluster.root.glob("*/dwd.pid"):
        os.kill(int(file.read_text()), signal.SIGKILL)
    cluster.source = None
    cluster.down()


def read_versions(cluster):
    return {group["version"] for group in cluster.dwctl("raft", "status").good().json["groups"]}


def list_shards(cluster):
    return [group["group"] for group in cluster.status()["groups"] if group["kind"] == "shard"]


def read_job(cluster, job):
    return cluster.dwctl("job", "show", job).good().json


def await_end(cluster, job):
    until(f"{job} has ended", lambda: read_job(cluster, job)["state"] in {"done", "failed", "cancelled"}, seconds=180)
    return read_job(cluster, job)


def require_serving(cluster):
    write(cluster, added := {f"added{size}": size for size in SIZES})
    verify(cluster, BUCKET, OBJECTS | added)
    until("every group is upgraded", lambda: read_versions(cluster) == {OLDEST_SERVED})


def require_finalizable(cluster):
    until("it is finalized", lambda: cluster.dwctl("upgrade", "finalize", "--yes").good())
    assert read_versions(cluster) == {THIS_SERIES.version}
    verify(cluster, BUCKET, OBJECTS)
    cluster.wait_whole(pages=True)


def test_store_opens_without_a_dead_node_which_returns_only_with_this_release(make_old_store):
    cluster = make_old_store("1.4.0")
    earlier = cluster.source
    kill_all(cluster)
    cluster.start_all(["n1", "n2"])
    require_serving(cluster)
    assert "n3" in cluster.dwctl("upgrade", "finalize", "--yes").json["error"]["message"]

    with Daemon(cluster.config("n3"), cluster.root / "n3" / "dwd.log", source=earlier) as daemon:
        until("the earlier release gives up", lambda: daemon.process.poll() is not None)
        assert daemon.end() != 0
    cluster.act("start", "n3")
    cluster.wait_healthy()
    require_finalizable(cluster)


def test_store_is_finalized_once_its_dead_node_is_removed(make_old_store):
    cluster = make_old_store("1.2.0", profile="replica-2")
    kill_all(cluster)
    cluster.start_all(["n2", "n3"])
    require_serving(cluster)
    until("n1 is removed", lambda: cluster.dwctl("node", "remove", "n1", "--force", "--yes").good())
    require_finalizable(cluster)


def test_node_without_a_quorum_serves_nothing_and_says_why_until_another_starts(make_old_store):
    cluster = make_old_store("1.4.0")
    kill_all(cluster)
    node = cluster.node("n1")
    with Daemon(cluster.config("n1"), cluster.root / "n1" / "dwd.log"):
        until("it says why", lambda: "is being upgraded" in cluster.dwctl("user", "list").err)
        assert "is being upgraded" in cluster.dwctl("status").out
        assert fetch_http_status(node["admin"], "/health/ready") == 503
        with pytest.raises(ClientError) as refused:
            client_at(cluster.document["s3"], f"http://{node['s3']}").list_objects_v2(Bucket=BUCKET)
        assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
        cluster.act("start", "n2")
        require_serving(cluster)


def test_only_surviving_node_opens_after_a_recovery_of_the_quorum(make_old_store):
    cluster = make_old_store("1.4.0", profile="replica-3")
    cluster.wait_whole()
    kill_all(cluster)

    def make_plan():
        plan = cluster.dwctl("cluster", "recover", "plan").good().json
        return not plan["alive"] and plan

    with Daemon(cluster.config("n1"), cluster.root / "n1" / "dwd.log"):
        assert apply(cluster, until("no group has a quorum", make_plan)["hash"]).good().json["unrecovered"] == []
        verify(cluster, BUCKET, OBJECTS)
        until("every group is upgraded", lambda: read_versions(cluster) == {OLDEST_SERVED})


@pytest.mark.parametrize(
    ("release", "verb", "started"),
    [("1.1.0", "split", 3), ("1.3.0", "merge", 3), ("1.4.0", "split", 3), ("1.4.0", "split", 2)],
)
def test_store_opens_with_an_unfinished_split_or_merge(make_old_store, release, verb, started):
    cluster = make_old_store(release)
    command = ("shard", "split", "1", "--at", f"{BUCKET}/m", "--yes")
    if verb == "merge":
        cluster.dwctl(*command).good()
        command = ("shard", "merge", "2", "--yes")
    shards = list_shards(cluster)
    cluster.dwctl("worker", "set", "shards.reshard", "--pause").good()
    job = cluster.dwctl(*command, "--no-wait").good().json["job"]
    until("the job waits for the nodes", lambda: read_job(cluster, job)["blocker"])
    kill_all(cluster)

    cluster.start_all(cluster.names[:started])
    require_serving(cluster)
    cluster.start_all(cluster.names)
    cluster.wait_healthy()
    if await_end(cluster, job)["state"] != "done":
        assert list_shards(cluster) == shards
        cluster.dwctl(*command).good()
    assert len(list_shards(cluster)) == {"split": 2, "merge": 1}[verb]
    require_finalizable(cluster)


@pytest.mark.parametrize("release", ["1.3.0", "1.4.0"])
def test_copy_and_backup_that_were_running_are_finished(make_old_store, release, tmp_path):
    cluster = make_old_store(release)
    write(cluster, slow := {f"slow{number}": 300_000 for number in range(3)})
    vault = str(tmp_path / "vault")
    recipient = cluster.dwctl("backup", "keygen", str(tmp_path / "key")).good().json["recipient"]
    cluster.dwctl("backup", "repo", "add", "vault", vault, "--recipient", recipient).good()
    slowly = ("--bucket", BUCKET, "--schedule", "off", "--bandwidth", "64KiB")
    cluster.dwctl("backup", "policy", "set", "slow", "--repo", "vault", *slowly).good()
    cluster.dwctl("bucket", "create", "copied").good()
    commands = (
        ("backup", "run", "slow"),
        ("job", "start", "bucket.copy", f"from={BUCKET}/", "to=copied/", "rate=64KiB", "--yes"),
    )
    jobs = [cluster.dwctl(*command, "--no-wait").good().json["job"] for command in commands]
    until("a copy is made", lambda: Anywhere(cluster).call(lambda s3: s3.list_objects_v2(Bucket="copied"))["KeyCount"])
    assert [read_job(cluster, job)["state"] for job in jobs] == ["running"] * 2
    kill_all(cluster)

    cluster.start_all(cluster.names)
    require_serving(cluster)
    ended = [await_end(cluster, job) for job in jobs]
    assert [job["state"] for job in ended] == ["done"] * 2, ended
    cluster.dwctl("backup", "verify", "vault", "--depth", "content").good()
    cluster.dwctl("restore", "vault", "--bucket", BUCKET, "--to-bucket", "restored", "--yes").good()
    for bucket in ("copied", "restored"):
        verify(cluster, bucket, OBJECTS | slow)
    require_finalizable(cluster)


def test_nothing_is_lost_when_the_upgrading_node_is_killed_at_every_step(make_old_store):
    cluster = make_old_store("1.0.0")
    kill_all(cluster)
    delays, daemons, deaths = itertools.cycle(DEATH_DELAYS), {}, []
    with ExitStack() as stack:

        def start(name):
            log = stack.enter_context((cluster.root / name / "dwd.log").open("ab"))
            module = ("-m", "tests.integration.daemon_killed_in_upgrade", next(delays))
            command = [sys.executable, *module, "run", "--config", cluster.config(name)]
            daemons[name] = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
            stack.callback(daemons[name].kill)

        def restart_the_dead():
            for name in cluster.names:
                if (code := daemons[name].poll()) is not None:
                    deaths.append(code)
                    start(name)
            return all(has_started(cluster.node(name)["admin"]) for name in cluster.names)

        for name in cluster.names:
            start(name)
        until("the store serves", restart_the_dead, seconds=600)
    assert set(deaths) == {-signal.SIGKILL}
    assert len(deaths) > len(DEATH_DELAYS)
    cluster.start_all(cluster.names)
    require_serving(cluster)
    cluster.wait_healthy()
    require_finalizable(cluster)


@pytest.mark.parametrize("release", ["1.0.0", "1.4.0", TAGGED])
def test_node_is_refused_beside_a_cluster_that_is_not_finalized_at_1_5(make_old_store, release, tmp_path):
    cluster = make_old_store("1.4.0" if release == TAGGED else release)
    if release == TAGGED:
        cluster.down()
        cluster.source = export_release(TAGGED, tmp_path / TAGGED)
        cluster.start_all(cluster.names)
    cluster.act("stop", "n2")
    read_files = partial(hashes_of_files, cluster.root / "n2")
    before = read_files()
    refused = dwd("run", "--config", str(cluster.config("n2")))
    assert refused.code != 0
    assert f"node n1 runs dwd {release}" in refused.err
    assert "stop every node" in refused.err
    scratch = {"ballast", "last-settings.toml"}  # the earlier release, which starts below, ignores them
    after = {path: digest for path, digest in read_files().items() if path in before or path.name not in scratch}
    assert after == before

    cluster.act("start", "n2")
    verify(cluster, BUCKET, OBJECTS)
    cluster.down()
    cluster.source = None
    cluster.start_all(cluster.names)
    require_serving(cluster)
