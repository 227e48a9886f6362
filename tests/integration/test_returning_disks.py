"""Disks that were given up, or whose node is dead, bring their data back."""

import shutil

import pytest

from perf.upgrade.wheels import export_commit
from tests.support.daemons.clients import Anywhere, content, verify
from tests.support.daemons.harness import until
from tests.support.daemons.upgrading import require_tag

BUCKET = "disks"
OBJECTS = {f"object-{number}": 1_100_000 for number in range(20)}

pytestmark = pytest.mark.campaign


@pytest.fixture(autouse=True)
def _with_processes(monkeypatch):
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    monkeypatch.setenv("DWD_BLOCKS_DEVICE_PROCESSES", "true")


def fill(cluster):
    client = Anywhere(cluster)
    client.call(lambda s3: s3.create_bucket(Bucket=BUCKET))
    for key, size in OBJECTS.items():
        client.put(BUCKET, key, content(key, size))


def states(cluster):
    return sorted(device["state"] for device in cluster.status()["devices"])


@pytest.mark.parametrize("removed_first", [False, True])
def test_only_copies_return_when_a_dead_nodes_disk_is_put_into_another(make_cluster, tmp_path, removed_first):
    cluster = make_cluster(3, profile="none")
    fill(cluster)
    cluster.act("kill", "n3")
    cluster.dwctl("wait", "node/n3=down").good()
    assert cluster.recount()["blocks_unknown"]
    if removed_first:
        cluster.dwctl("node", "remove", "n3", "--force", "--yes").good()
    paths = (cluster.device("n2"), cluster.device("n3").rename(tmp_path / "moved"))
    with cluster.config("n2").open("a") as config:
        config.writelines(f'\n[[device]]\npath = "{path}"\n' for path in paths)
    cluster.act("stop", "n2")
    cluster.act("start", "n2")
    cluster.wait_whole(pages=True)
    assert states(cluster) == ["active"] * 3
    verify(cluster, BUCKET, OBJECTS)


def test_disk_that_release_1_2_marked_lost_is_taken_back(make_cluster, tmp_path):
    (source := tmp_path / "source").mkdir()
    export_commit(require_tag("1.2.0"), source)
    cluster = make_cluster(1, source=source)
    fill(cluster)
    cluster.act("stop", "n1")
    disk = cluster.device("n1").rename(tmp_path / "disk")
    cluster.device("n1").mkdir()
    cluster.act("start", "n1")
    until("1.2 has given the disk up", lambda: states(cluster) == ["active", "lost"])
    cluster.act("stop", "n1")
    cluster.device("n1").rename(tmp_path / "mount-point")
    disk.rename(cluster.device("n1"))
    cluster.source = None
    cluster.act("start", "n1")
    cluster.wait_whole(pages=True)
    verify(cluster, BUCKET, OBJECTS)
    until("the bare mount point is given up", lambda: states(cluster) == ["active", "lost"])


@pytest.mark.parametrize("is_new_disk", [True, False])
def test_cluster_is_never_healthy_before_an_empty_disk_is_counted(make_cluster, is_new_disk):
    cluster = make_cluster(3)
    fill(cluster)
    cluster.wait_healthy()
    cluster.act("stop", "n3")
    cluster.dwctl("wait", "node/n3=down").good()
    for node in ("n1", "n2"):
        cluster.dwctl("worker", "set", "blocks.walk", "--pause", "--node", node).good()
    if is_new_disk:
        shutil.rmtree(cluster.device("n3"))
        cluster.device("n3").mkdir()
    else:
        for volume in list(cluster.device("n3").rglob("volume-*")):
            volume.unlink()
    cluster.act("start", "n3")

    def is_being_counted():
        status = cluster.status()
        if status["health"] == "healthy" or status["redundancy"]["fully_redundant"]:
            pytest.fail(f"called healthy: {status['reasons']}")
        return all("fragments" in reason or "block" in reason for reason in status["reasons"])

    until("only the blocks are in doubt", is_being_counted)
    for node in ("n1", "n2"):
        cluster.dwctl("worker", "set", "blocks.walk", "--resume", "--node", node).good()
    cluster.wait_healthy()
    assert not cluster.recount()["blocks_degraded"]
