"""Every scenario with real daemons, and drills whose runner is killed."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from dwd.features.backup.repository.identities import new_identity
from dwd.features.drills.scenarios.region_failover import CHECK_SECONDS
from dwd.features.drills.scratch.reaper import find_processes_in
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.campaign
BODY = os.urandom(300_000)
Make = Callable[..., Cluster]


def start(cluster: Cluster, *words: str) -> str:
    """Starts a drill as soon as the cluster is healthy enough."""
    return until(
        "the drill starts", lambda: cluster.dwctl("drill", "run", *words, "-y", "--no-wait").good().json["job"]
    )


def report(cluster: Cluster, job: str, result: str = "passed") -> dict[str, Any]:
    cluster.dwctl("job", "watch", job)
    found = cluster.dwctl("drill", "report", job).good().json
    assert found["result"] == result, found
    return found


def store(cluster: Cluster, folder: Path, *options: str) -> None:
    (folder / "body").write_bytes(BODY)
    cluster.dwctl("bucket", "create", "things", *options).good()
    cluster.dwctl("object", "put", "things", "one", str(folder / "body")).good()


@pytest.mark.parametrize("scenario", ["corruption", "node-loss", "region-failover", "quorum-loss", "backup-attack"])
def test_scratch_drill_passes_and_leaves_nothing(make_cluster: Make, scenario: str) -> None:
    cluster = make_cluster(1)
    found = report(cluster, start(cluster, scenario))
    assert not found["live"]
    if scenario == "region-failover":
        assert found["client_rto"]["seconds"] > 2 * CHECK_SECONDS, "two checks of the balancer went unanswered"
    assert not list(cluster.data("n1").glob("scratch/drill-*"))


def test_real_node_is_refused_when_the_cluster_cannot_spare_it(make_cluster: Make) -> None:
    cluster = make_cluster(3)
    words = ("drill", "run", "node-loss", "--node", "n3", "--force", "--dry-run")
    until("the refusal", lambda: "cannot safely drain n3" in cluster.dwctl(*words).err)


def test_restores_pass_until_the_repository_is_damaged(make_cluster: Make, tmp_path: Path) -> None:
    cluster, daily, escrow = make_cluster(1), new_identity(), new_identity()
    (tmp_path / "daily").write_text(daily.text())
    (tmp_path / "escrow").write_text(escrow.text())
    (vault := tmp_path / "vault").mkdir()
    until("canaries are on", lambda: cluster.dwctl("drill", "canary", "on", "--every", "1s").good())
    store(cluster, tmp_path)
    keys = ("--recipient", daily.recipient, "--escrow", escrow.recipient)
    cluster.dwctl("backup", "repo", "add", "vault", str(vault), *keys).good()
    cluster.dwctl("backup", "policy", "set", "all", "--repo", "vault", "--continuous").good()
    until("a canary is written", lambda: cluster.dwctl("drill", "list").good().json["canaries"]["written"])
    cluster.dwctl("job", "start", "backup.run", "policy=all", "--yes").good()
    for words in (("full-restore",), ("point-in-time",), ("key-loss", "--identity", str(tmp_path / "escrow"))):
        assert "canary" in report(cluster, start(cluster, *words))["rpo"]["basis"]
    report(cluster, start(cluster, "quorum-loss", "--repo", "vault"))
    report(cluster, start(cluster, "key-loss", "--identity", str(tmp_path / "daily")), "failed")
    shutil.rmtree(vault / "packs")
    assert "packs/" in report(cluster, start(cluster, "full-restore"), "failed")["failures"][0]


def test_sample_passes_as_a_sample_until_the_repository_is_damaged(make_cluster: Make, tmp_path: Path) -> None:
    cluster = make_cluster(1)
    (vault := tmp_path / "vault").mkdir()
    until("canaries are on", lambda: cluster.dwctl("drill", "canary", "on", "--every", "1s").good())
    store(cluster, tmp_path)
    cluster.dwctl("backup", "repo", "add", "vault", str(vault), "--recipient", new_identity().recipient).good()
    cluster.dwctl("backup", "policy", "set", "all", "--repo", "vault").good()
    cluster.dwctl("backup", "run", "all").good()
    found = report(cluster, start(cluster, "full-restore", "--sample", "10%"))
    assert (found["sample"]["size"], found["rto"]["projected"]) == ("10%", True)
    assert found["whole_store"]["seconds"] > 0
    assert "of this cluster on 1 node" in found["whole_store"]["basis"]
    assert "canary" in found["rpo"]["basis"]
    assert found["sample"]["seed"] in cluster.dwctl("drill", "list").good().json["scenarios"][0]["runs"][0]["sample"]
    shutil.rmtree(vault / "packs")
    failed = report(cluster, start(cluster, "full-restore", "--sample=10%", "--seed=again"), "failed")
    assert (failed["sample"]["seed"], "packs/" in failed["failures"][0]) == ("again", True)


def test_real_node_is_taken_back_and_nothing_stays_when_the_runner_is_killed(
    make_cluster: Make, tmp_path: Path
) -> None:
    cluster = make_cluster(4)
    store(cluster, tmp_path, "--profile", "replica-2")
    assert report(cluster, start(cluster, "node-loss", "--node", "n4"))["live"]
    assert {node["standing"] for node in cluster.status()["nodes"]} == {"active"}
    job = start(cluster, "region-failover")
    root = until("a scratch daemon runs", lambda: list(cluster.root.glob("n*/data/scratch/drill-*/*/*/n1/dwd.pid")))[0]
    root = root.parents[3].resolve()
    assert find_processes_in(root)
    cluster.act("kill", root.parents[2].name)
    until("the stop", lambda: cluster.dwctl("drill", "stop", "--all").good())
    until("the scratch cluster is gone", lambda: not find_processes_in(root) and not root.exists())
    report(cluster, job, "stopped")
    assert "degraded" in cluster.dwctl("drill", "run", "corruption", "--yes").err


def test_real_region_gets_its_clients_back_also_when_the_drill_is_stopped(tmp_path: Path) -> None:
    with federation(tmp_path, nodes=1) as world:
        us = world.clusters["us"]
        us.dwctl("drill", "canary", "on").good()
        found = report(us, start(us, "region-failover", "--region", "eu"))
        assert found["live"]
        assert found["client_rto"]["seconds"] > 0
        start(us, "region-failover", "--region", "eu")
        us.dwctl("drill", "stop", "--all")
        until("all is undone", lambda: us.dwctl("drill", "stop", "--all").good())
        regions = us.dwctl("region", "health").json["regions"]
        assert {(one["state"], one["clients_go_to"]) for one in regions} == {("active", "")}


def test_rebuild_drill_projects_the_time_until_a_sample_cannot_be_decoded(make_cluster: Make, tmp_path: Path) -> None:
    cluster = make_cluster(3)
    words = ("drill", "run", "array-rebuild", "--dry-run")
    until("the refusal", lambda: "stores no blocks" in cluster.dwctl(*words).err)
    store(cluster, tmp_path, "--profile", "replica-3")
    passed = report(cluster, start(cluster, "array-rebuild"))
    assert passed["live"]
    assert passed["rto"]["seconds"] > 0
    assert "onto a replacement" in passed["rto"]["basis"]
    assert "takes about" in cluster.dwctl("node", "drain", "n3", "--force", "--dry-run", json_out=False).good().out
    assert not cluster.dwctl("heal", "list").good().json["repairs"]
    for volume in cluster.root.glob("n[12]/data/devices/*/volumes/*"):
        if (offset := volume.read_bytes().find(BODY[1_000:1_032])) >= 0:
            with volume.open("r+b") as stream:
                stream.seek(offset)
                stream.write(bytes(32))
    failed = report(cluster, start(cluster, "array-rebuild", "--node", "n3"), "failed")
    assert "things/one" in failed["failures"][0]
    assert failed["rto"]["seconds"] is None
