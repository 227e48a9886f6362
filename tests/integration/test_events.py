"""The history and `dwctl why` on real daemons."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest

from tests.integration.faulty import Faulty
from tests.support.daemons.clients import Anywhere, bucket, content
from tests.support.daemons.harness import Cluster, clock, until

DAY_MS = 86_400_000


def events(cluster: Cluster, *options: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = cluster.dwctl("events", *options).good().json["events"]
    return found


def why(cluster: Cluster, thing: str) -> dict[str, Any]:
    found: dict[str, Any] = cluster.dwctl("why", thing).good().json
    return found


def rest(cluster: Cluster, node: str, token: str, path: str) -> Any:
    request = Request(
        f"http://{cluster.node(node)['admin']}/api/v1/{path}", headers={"Authorization": f"Bearer {token}"}
    )
    with urlopen(request, timeout=20) as answer:
        return json.load(answer)


@contextmanager
def following(cluster: Cluster, into: Path) -> Iterator[None]:
    command = [sys.executable, "-m", "dwctl.main", "events", "--follow", "--since", "1h", "--json"]
    with into.open("w") as file, subprocess.Popen(command, env={**os.environ, **cluster.env}, stdout=file) as process:
        try:
            yield
        finally:
            process.kill()


def test_bucket_and_its_object_are_explained_while_they_live_and_remembered_after(cluster: Cluster) -> None:
    with bucket(cluster, "events") as name:
        Anywhere(cluster).put(name, "a/b", content("events", 2_000_000))
        told = why(cluster, f"{name}/a/b")
        assert (told["what"], "1 block" in told["standing"]) == ("object", True), told
        assert cluster.dwctl("why", f"{name}/none").code == 3
    kinds = [one["kind"] for one in events(cluster, "--bucket", name, "--since", "1h")]
    assert kinds == ["bucket.created", "bucket.deleted"]
    gone = why(cluster, name)
    assert (gone["standing"], gone["events"][-1]["kind"]) == ("no longer exists", "bucket.deleted")
    assert why(cluster, "shard/1")["what"] == "shard"
    assert cluster.dwctl("events", "--node", "n99").code == 3


@pytest.mark.campaign
def test_death_of_a_leader_is_one_story_while_a_clock_is_a_day_ahead(tmp_path: Path) -> None:
    cluster, followed = Faulty(tmp_path / "c", 3), tmp_path / "followed"
    try:
        cluster.up().wait_healthy()
        token = cluster.dwctl("token", "create", "history", "--role", "auditor").good().json["secret"]
        with following(cluster, followed):
            until("following has begun", followed.read_text)
            cluster.dwctl("bucket", "create", "photos").good()
            Anywhere(cluster).put("photos", "a/b", content("events", 2_000_000))
            _lose_the_first_node(cluster, token)
            cluster.obey(clock_ms={cluster.node("n3")["id"]: DAY_MS})
            until("the clock is noticed", lambda: "its clock" in str(why(cluster, "n3")["reasons"]))
            cluster.dwctl("bucket", "create", "later").good()
            whole = events(cluster, "--since", "1h")
            until("all is followed", lambda: followed.read_text().count("\n") >= len(whole))
        printed = [json.loads(line)["id"] for line in followed.read_text().splitlines()[: len(whole)]]
        assert printed == [one["id"] for one in whole] == [f"e{n + 1}" for n in range(len(whole))]
        times = [one["unix_ms"] for one in whole]
        assert times == sorted(times)
        assert times[-1] < clock.unix_ms() + 60_000
        assert rest(cluster, "n3", token, "events?limit=1000")["events"][: len(whole)] == whole

        cluster.act("kill", "n2", "n3")
        alone = cluster.dwctl("events", "--since", "1h").exits(5).json
        assert (alone["stale"], alone["events"][0]) == (True, whole[0])
    finally:
        cluster.down()


def _lose_the_first_node(cluster: Faulty, token: str) -> None:
    """It leads the shard, and it is the one that dwctl asks."""
    cluster.dwctl("raft", "transfer", "1", "--to", "n1")
    until("n1 leads", lambda: cluster.leader() == "n1")
    cluster.act("kill", "n1")
    down = until("n1 is down", lambda: events(cluster, "--kind", "node.down", "--node", "n1"))[0]["id"]
    until("the election is told", lambda: [e for e in events(cluster, "--shard", "1") if e["cause"] == down])
    assert "group.elected" in [one["kind"] for one in rest(cluster, "n2", token, f"events/{down}")["effects"]]
    told = rest(cluster, "n2", token, "why/photos/a/b")
    assert "readable but degraded" in told["standing"]
    assert down in [one["id"] for one in told["events"]]
    cluster.begin("n1")
    cluster.wait_healthy()
    up = events(cluster, "--kind", "node.up", "--node", "n1")[0]["id"]
    assert [one["id"] for one in cluster.dwctl("events", up).good().json["causes"]] == [down]


@pytest.mark.campaign
def test_shards_failovers_and_goals_are_explained(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(3)
    cluster.wait_healthy()
    cluster.dwctl("bucket", "create", "photos").good()
    cluster.dwctl("bucket", "survive", "photos", "node").good()
    cluster.dwctl("settings", "set", "shards.mode=manual", "shards.split_objects=100", "--yes").good()
    client = Anywhere(cluster)
    for number in range(120):
        client.put("photos", f"k{number:03}", b"x")
    until("it is too large", lambda: "dwctl why shard/1" in str(why(cluster, "photos")["reasons"]))
    assert why(cluster, "shard/1")["reasons"][0]["next"] == "dwctl shard split 1"

    job = cluster.dwctl("shard", "split", "1", "--yes").good().json["job"]
    gone = why(cluster, "1")
    assert (gone["what"], gone["standing"]) == ("shard", "no longer exists")
    assert [one["kind"] for one in events(cluster, "--job", job)] == ["job.started", "shard.split", "job.done"]

    leader = cluster.leader()
    job = cluster.dwctl("failover", "node", leader, "--drain", "1s", "--yes").good().json["job"]
    started = events(cluster, "--job", job)[0]["id"]
    until(
        "the handover is its effect", lambda: "group.elected" in str(cluster.dwctl("events", started).json["effects"])
    )
    cluster.act("kill", leader)
    until("the goal is at risk", lambda: "goal node, which is at risk" in str(why(cluster, "photos")["reasons"]))
    assert f"dwctl failover node {leader} --return" in [one["next"] for one in why(cluster, leader)["reasons"]]
