"""Two nodes are a mirror: either can be lost for good, and the other has every acknowledged object."""

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dwctl.tables import format_utc
from dwd.meta.store.databases import get_group_directory
from dwd.meta.store.generations import Generations
from dwd.node.metadata_copy.manifest import read_manifest
from dwd.runtime.os_files import OsFiles
from tests.support.daemons.clients import SIZES, content
from tests.support.daemons.harness import Cluster, clock, dwd, until
from tests.support.daemons.install import Node
from tests.support.daemons.mirror import (
    OBJECT_BYTES,
    check_serves,
    connect,
    fill,
    plan_without_quorum,
    wait_for_mirror,
)
from tests.support.daemons.quorum_loss import BUCKET, RUNNING, apply, groups, kill_at_once, start_fenced, writing


@pytest.mark.campaign
def test_mirror_has_every_acknowledged_write_when_the_voter_dies(make_cluster, tmp_path) -> None:
    started_ms = clock.unix_ms()
    cluster = make_cluster(2)
    fill(cluster)
    wait_for_mirror(cluster)
    with writing(cluster) as acknowledged:
        until("writes are going on", lambda: len(acknowledged) >= RUNNING)
        kill_at_once(cluster, ["n1"])
    plan = plan_without_quorum(cluster)
    assert all(started_ms <= group["kept_until_unix_ms"] <= clock.unix_ms() for group in plan["groups"])
    assert apply(cluster, plan["hash"]).good().json["fenced"] == ["n1"]
    check_serves(cluster, "n2", tuple(acknowledged))
    cluster.dwctl("wait", "node/n1=down", "--timeout", "1m").good()
    cluster.dwctl("node", "remove", "n1", "--force", "--yes").good()
    s3 = connect(cluster, "n2")
    until("a block is written", lambda: s3.put_object(Bucket=BUCKET, Key="large", Body=bytes(OBJECT_BYTES)))
    second = Node(tmp_path / "second", "second")
    second.dwd("join", "-", stdin=cluster.dwctl("node", "join-token").good().json["token"] + "\n").good()
    with second.daemon() as daemon:
        second.wait_ready(daemon)
        wait_for_mirror(cluster)
    check_serves(cluster, "n2")
    cluster.dwctl("node", "remove", "second", "--force", "--yes").good()
    assert [len(group["members"]) for group in groups(cluster)] == [1, 1, 1]
    check_serves(cluster, "n2")


@pytest.mark.campaign
def test_recovery_from_a_lagging_mirror_names_what_is_lost(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(2)
    s3, written = connect(cluster, "n1"), {}

    def write(prefix: str, sizes: tuple[int, ...] = (100,) * 5) -> None:
        for size in sizes:
            key = f"{prefix}/{len(written)}"
            until("it is written", partial(s3.put_object, Bucket=BUCKET, Key=key, Body=content(key, size)))
            written[key] = (content(key, size), clock.unix_ms())

    fill(cluster)
    wait_for_mirror(cluster)
    write("mirrored", SIZES * 2)
    cluster.act("pause", "n2")
    write("buffered")  # the mirror still reads some of these entries from its socket
    cluster.dwctl("wait", "node/n2=down", "--timeout", "2m").good()
    write("alone")
    s3.delete_object(Bucket=BUCKET, Key="a")
    s3.put_object(Bucket=BUCKET, Key="k", Body=b"replaced")
    with pytest.raises(ClientError, match="would not survive"):
        s3.put_object(Bucket=BUCKET, Key="large", Body=bytes(OBJECT_BYTES))
    assert not any(member["in_sync"] for group in cluster.status()["groups"] for member in group["members"])
    kill_at_once(cluster, ["n1"])
    cluster.act("resume", "n2")
    plan = plan_without_quorum(cluster)
    (shard,) = (group for group in plan["groups"] if group["kind"] == "shard")
    assert shard["losses_possible"]
    text = cluster.dwctl("cluster", "recover", "plan", json_out=False).good().out
    assert f"after {format_utc(shard['kept_until_unix_ms'])} can be missing" in " ".join(text.split())
    apply(cluster, plan["hash"]).good()
    s3, lost = connect(cluster, "n2"), set()
    check_serves(cluster, "n2")  # the deleted and the replaced object are back, as the plan says
    for key, (body, _) in written.items():
        try:
            assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body
        except s3.exceptions.NoSuchKey:
            lost.add(key)
    named = {key for key, (_, acknowledged_ms) in written.items() if acknowledged_ms >= shard["kept_until_unix_ms"]}
    assert {key for key in written if key.startswith("alone")} <= lost <= named
    assert len([key for key in named if key.startswith("mirrored")]) <= 1, "only the last entry is at that very time"


@pytest.mark.campaign
def test_mirror_has_the_new_shards_as_soon_as_a_split_merge_or_move_ends(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(2)
    fill(cluster)
    wait_for_mirror(cluster)
    cluster.dwctl("shard", "split", "1", "--at", f"{BUCKET}/m", "--yes").good()
    cluster.dwctl("shard", "move", "3", "--from", "n1", "--to", "n2", "--force", "--yes").good()
    wait_for_mirror(cluster)
    cluster.dwctl("shard", "merge", "2", "--yes").good()
    wait_for_mirror(cluster)
    cluster.dwctl("shard", "split", "4", "--at", f"{BUCKET}/c", "--yes").good()
    kill_at_once(cluster, ["n1"])
    assert cluster.log("n2").count("shard created") == 5, "it built each shard itself, and needed no snapshot"
    assert apply(cluster, plan_without_quorum(cluster)["hash"]).good().json["finished"]
    check_serves(cluster, "n2")


@pytest.mark.campaign
def test_two_nodes_are_a_mirror_after_a_dead_third_is_removed(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(3)
    fill(cluster)
    cluster.act("kill", "n3")
    cluster.dwctl("node", "remove", "n3", "--force", "--yes").good()
    wait_for_mirror(cluster)
    voter = cluster.leader()
    kill_at_once(cluster, [voter])
    apply(cluster, plan_without_quorum(cluster)["hash"]).good()
    check_serves(cluster, "n1" if voter == "n2" else "n2")


@pytest.mark.campaign
def test_shard_that_only_the_fenced_node_has_is_taken_back(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(2)
    fill(cluster)
    wait_for_mirror(cluster)
    cluster.dwctl("raft", "member", "remove", "1", "n2", "--yes").good()
    until("n2 has dropped the shard", lambda: not list(cluster.data("n2").glob("groups/group-*01/CURRENT")))
    rejoin = ("rejoin", "--config", str(cluster.config("n1")))
    kill_at_once(cluster, ["n1"])
    assert "node.not_fenced" in dwd(*rejoin).err
    plan = plan_without_quorum(cluster)
    assert "no surviving node has group 1" in plan["refusal"]
    refused = apply(cluster, plan["hash"])
    assert (refused.code, cluster.status()["recovery_epoch"]) == (4, 0), refused.err
    forced = cluster.dwctl("cluster", "recover", "apply", "--hash", plan["hash"], "--force", "--yes", json_out=False)
    assert forced.good().out.startswith("partly recovered")
    assert cluster.dwctl("node", "remove", "n1", "--force", "--yes").code != 0, "it has the last copy of the shard"
    with cluster.logged("n1") as said:
        start_fenced(cluster, "n1")
        assert '"serving"' not in said(), "it would have acknowledged writes that the cluster never sees"
    dwd(*rejoin).good()
    cluster.act("start", "n1")
    plan = plan_without_quorum(cluster)
    assert [(group["group"], group["set_aside"]) for group in plan["groups"]] == [(1, True)]
    assert apply(cluster, plan["hash"]).good().json["unrecovered"] == []
    check_serves(cluster, "n2")
    cluster.act("kill", "n1")
    cluster.act("start", "n1")
    check_serves(cluster, "n1")


@pytest.fixture
def copied(make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """Two nodes with objects that both the mirror and the voter's metadata copy have."""
    monkeypatch.setenv("DWD_BLOCKS_METADATA_COPY", "always")
    monkeypatch.setenv("DWD_BLOCKS_DEVICE_PROCESSES", "true")
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster = make_cluster(2)
    fill(cluster)
    wait_for_mirror(cluster)
    now_ms = clock.unix_ms()
    connect(cluster, "n1").put_object(Bucket=BUCKET, Key="last", Body=b"last")
    until("it is copied", lambda: read_manifest(OsFiles(), cluster.device("n1")).unix_ms > now_ms)
    return cluster


def restore(cluster: Cluster, name: str, *options: str) -> Any:
    return dwd("restore-metadata", *options, "--config", str(cluster.config(name)))


def restore_voter(cluster: Cluster, *options: str) -> None:
    for name in ("log", "groups"):
        shutil.rmtree(cluster.data("n1") / name)
    restore(cluster, "n1", *options).good()


def write_past_the_copy(cluster: Cluster) -> None:
    cluster.dwctl("worker", "set", "metadata.copy", "--pause").good()
    connect(cluster, "n1").put_object(Bucket=BUCKET, Key="later", Body=content("later", OBJECT_BYTES))


def check_later_object(cluster: Cluster) -> None:
    for name in cluster.names:
        reply = until("it is back", partial(connect(cluster, name).get_object, Bucket=BUCKET, Key="later"))
        assert reply["Body"].read() == content("later", OBJECT_BYTES)


def check_take_back_is_refused_with_three_nodes(cluster: Cluster, directory: str) -> None:
    (peers,) = (cluster.root / "n2").glob("*/peers.json")
    two = peers.read_text()
    peers.write_text(json.dumps(json.loads(two) | {"3" * 16: "127.0.0.1:1"}))
    assert "only in a cluster of two nodes" in restore(cluster, "n2", "--take-back", directory).err
    peers.write_text(two)


def interrupt_take_back(cluster: Cluster, directory: str) -> None:
    """Ends the command after it has exchanged the databases, and before it exchanges the log."""
    program = (
        "import os; from dwd.node.cli import main; from dwd.runtime.os_files import OsFiles; rename = OsFiles.rename\n"
        "OsFiles.rename = lambda f, a, b: os._exit(9) if a.match('taking-back.new/log') else rename(f, a, b); main()"
    )
    config = ("--config", str(cluster.config("n2")))
    assert subprocess.call([sys.executable, "-c", program, "restore-metadata", "--take-back", directory, *config]) == 9
    assert "--take-back" in dwd("run", *config).err


def list_keys(cluster: Cluster) -> set[str]:
    listing = until("it is listed", lambda: connect(cluster, "n2").list_objects_v2(Bucket=BUCKET))
    return {item["Key"] for item in listing["Contents"]}


@pytest.mark.campaign
@pytest.mark.parametrize(("leave", "come_back"), [("kill", "start"), ("pause", "resume")])
def test_later_changes_can_be_taken_back_when_the_mirror_returns_late(copied: Cluster, leave, come_back) -> None:
    cluster = copied
    write_past_the_copy(cluster)
    cluster.act("kill", "n1")
    cluster.act(leave, "n2")
    restore_voter(cluster)
    cluster.act("start", "n1")
    until("n1 serves", lambda: connect(cluster, "n1").put_object(Bucket=BUCKET, Key="since", Body=b"since"))
    cluster.act(come_back, "n2")
    wait_for_mirror(cluster)
    assert list_keys(cluster) & {"later", "since"} == {"since"}
    (directory,) = re.findall(r"`dwd restore-metadata --take-back (\S+)`", cluster.log("n2"))
    (recovery,) = cluster.dwctl("cluster", "recover", "history").good().json["recoveries"]
    assert recovery["ordered_by"] == "dwd restore-metadata", "this record keeps the unreferenced fragments"
    until("the alert fires", lambda: "MetadataSetAside" in cluster.dwctl("alert", "list").out, seconds=120)
    assert restore(cluster, "n2", "--take-back", directory).code != 0, "the daemon is running"
    cluster.act("stop", "n2")
    assert "metadata_copy.missing" in restore(cluster, "n2", "--take-back", str(cluster.data("n2"))).err
    check_take_back_is_refused_with_three_nodes(cluster, directory)
    interrupt_take_back(cluster, directory)
    taken = restore(cluster, "n2", "--take-back", directory, "--json").good()
    cluster.act("start", "n2")
    check_later_object(cluster)
    wait_for_mirror(cluster)
    assert "since" not in list_keys(cluster)
    assert not list(cluster.root.glob("n?/data/set-aside/*/later-changes"))
    s3 = connect(cluster, "n1")
    until("a block is written", lambda: s3.put_object(Bucket=BUCKET, Key="large", Body=bytes(OBJECT_BYTES)))
    cluster.wait_whole(pages=True)

    cluster.act("stop", "n2")
    restore(cluster, "n2", "--take-back", taken.json["set_aside"]).good()
    cluster.act("start", "n2")
    check_serves(cluster, "n2", ("since",))
    wait_for_mirror(cluster)


@pytest.mark.campaign
def test_late_mirror_rejoins_quietly_when_it_has_nothing_newer(copied: Cluster) -> None:
    copied.act("kill", "n2")
    copied.act("stop", "n1")
    restore_voter(copied)
    copied.act("start", "n1", "n2")
    wait_for_mirror(copied)
    check_serves(copied, "n2")
    assert "--take-back" not in copied.log("n2")


@pytest.mark.campaign
def test_restored_voter_does_not_start_alone_when_the_mirror_is_required(copied: Cluster) -> None:
    write_past_the_copy(copied)
    copied.act("kill", "n1", "n2")
    restore_voter(copied, "--require-mirror")
    assert "node.mirror_required" in dwd("run", "--config", str(copied.config("n1"))).err
    copied.start_all(copied.names)
    check_later_object(copied)


@pytest.mark.campaign
def test_restored_voter_overwrites_a_newer_quarantined_replica_only_when_told(copied: Cluster) -> None:
    write_past_the_copy(copied)
    copied.act("kill", "n1", "n2")
    restore_voter(copied)
    shard = get_group_directory(copied.data("n2") / "groups", 1)
    Generations(shard, OsFiles()).quarantine("a test")
    with copied.logged("n2") as said, copied.launch("n2"):
        until("n2 answers", lambda: '"serving"' in said())
        assert "later changes in group 1" in dwd("run", "--config", str(copied.config("n1"))).err
        (copied.data("n1") / "overwrite-unusable").touch()
        copied.act("start", "n1")
    wait_for_mirror(copied)
    check_serves(copied, "n2")
