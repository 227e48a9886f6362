"""Topology, goals, maintenance, autopilot and failover inside a region, on real daemons."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from dwctl.dev.cluster import fetch_http_status
from dwd.base.exits import Exit
from tests.support.daemons.clients import Anywhere, Load, content, verify
from tests.support.daemons.harness import Cluster, running, until


def doors(cluster: Cluster, name: str) -> tuple[int, int, int]:
    """Returns what a stranger is told by the probe for readiness, by S3 and by the blobs of the REST API."""
    node = cluster.node(name)
    asked = ((node["admin"], "/health/ready"), (node["s3"], "/"), (node["admin"], "/api/v1/blobs/any/any"))
    ready, s3, rest = (fetch_http_status(address, path) for address, path in asked)
    return ready, s3, rest


def leaders(cluster: Cluster) -> set[str]:
    found = cluster.status()
    return {node["name"] for node in found["nodes"] if node["id"] in {group["leader"] for group in found["groups"]}}


def goal(cluster: Cluster, name: str) -> dict[str, Any]:
    found: dict[str, Any] = cluster.dwctl("topology", "goals", name).good().json["goals"][0]
    return found


@pytest.fixture
def zoned(tmp_path: Path) -> Iterator[Cluster]:
    """Six nodes in three zones: n1 and n4 are in z1."""
    made = Cluster(tmp_path / "zoned", 6)
    running.append(made)
    try:
        up = made.dwctl("dev", "up", "--nodes", "6", "--zones", "3", "--shards", "2", "--dir", str(made.root))
        made.document = up.good().json
        yield made
    finally:
        made.down()
        running.remove(made)


@pytest.mark.slow
def test_a_node_that_is_failed_over_leads_nothing_and_serves_nobody_until_it_returns(cluster: Cluster) -> None:
    name = cluster.leader()
    try:
        done = cluster.dwctl("failover", "node", name, "--drain", "0s", "--yes").good().json
        assert done["result"].startswith(f"{name} can be shut down")
        assert name not in leaders(cluster)
        assert doors(cluster, name) == (503, 503, 503)
        tree = cluster.dwctl("topology", "tree", "--down-to", "node").good().json["domains"]
        assert [one["name"] for one in tree if one["level"] == "node" and one["notes"] == ["failed over"]] == [name]
    finally:
        cluster.dwctl("failover", "node", name, "--return", "--yes")
    until("it serves again", lambda: doors(cluster, name) == (200, 200, 401))
    back, away = cluster.dwctl("failover", "history").good().json["failovers"][:2]
    assert (back["manner"], away["manner"], away["source"], away["outcome"]) == ("return", "node", name, "done")


@pytest.mark.campaign
def test_a_zone_is_switched_off_and_on_under_load_and_the_goal_tells_the_truth(zoned: Cluster) -> None:
    name = "photos"
    zoned.dwctl("bucket", "create", name).good()
    zoned.dwctl("bucket", "survive", name, "zone").good()
    assert zoned.dwctl("bucket", "set-profile", name, "rs-4-1", "--yes").json["error"]["code"] == "blocks.against_goal"
    zoned.dwctl("bucket", "create", "thin", "--profile", "rs-4-1").good()
    assert zoned.dwctl("bucket", "survive", "thin", "zone").code == Exit.SAFETY_REFUSED
    Anywhere(zoned).put(name, "first", content("first", 600_000))
    until("the goal is kept", lambda: goal(zoned, name)["state"] == "kept")
    with Load(zoned, name) as load:
        until("writes go on", load.more(5))
        with ThreadPoolExecutor(2) as pool:  # a write that met a slow device may await repair, hence the force
            wishes = [("failover", "zone", zone, "--drain", "3s", "--yes", "--force") for zone in ("z1", "z2")]
            codes = [ran.code for ran in pool.map(lambda words: zoned.dwctl(*words), wishes)]
        assert sorted(codes) == [Exit.DONE, Exit.CONFLICT]
        zone, nodes = ("z1", ("n1", "n4")) if codes[0] == Exit.DONE else ("z2", ("n2", "n5"))
        assert zoned.dwctl("failover", "zone", "z3", "--yes", "--force").code == Exit.SAFETY_REFUSED
        zoned.dwctl("node", "maintenance", "on", "--zone", zone, "--for", "1h").good()
        zoned.act("kill", *nodes)
        until("writes go on without the zone", load.more(10))
        until("the goal is at risk", lambda: goal(zoned, name)["state"] == "at risk")
        zoned.start_all(nodes)
        zoned.wait_healthy()
        zoned.dwctl("failover", "zone", zone, "--return", "--yes").good()
    load.check()
    until("the goal is kept again", lambda: goal(zoned, name)["state"] == "kept", seconds=120)


@pytest.mark.campaign
def test_autopilot_removes_a_dead_node_once_its_maintenance_has_run_out(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(4, profile="replica-3")
    name, stored = "photos", {f"k{number}": 100_000 for number in range(8)}
    cluster.dwctl("bucket", "create", name).good()
    for key, size in stored.items():
        Anywhere(cluster).put(name, key, content(key, size))
    cluster.dwctl("settings", "set", "autopilot.enabled=on", "autopilot.grace=10s", "--yes").good()
    cluster.dwctl("node", "maintenance", "on", "n4", "--for", "1h").good()
    cluster.act("kill", "n4")

    def held_back() -> str:
        return str([one["waits_for"] for one in cluster.dwctl("topology", "autopilot").good().json["nodes"]])

    until("maintenance holds it back", lambda: "in maintenance" in held_back())
    cluster.dwctl("node", "maintenance", "on", "n4", "--for", "1s").good()
    until("it is removed", lambda: len(cluster.status()["nodes"]) == 3, seconds=150)
    kinds = [one["kind"] for one in cluster.dwctl("events", "--node", "n4").good().json["events"]]
    assert kinds.index("maintenance.ended") < kinds.index("autopilot.decided") < kinds.index("node.removed")
    verify(cluster, name, stored)
    cluster.wait_whole()
