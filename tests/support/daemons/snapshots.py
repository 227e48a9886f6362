"""Makes a node of a real cluster catch up by snapshot."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from tests.support.daemons.clients import Anywhere, content
from tests.support.daemons.harness import Cluster, until

SHARD = 1
BODY_BYTES = 8_000
"""Inline: the database grows by it."""
AWAY = 10


def write(cluster: Cluster, name: str, first: int, count: int) -> None:
    clients = [Anywhere(cluster, 0) for _ in range(8)]

    def put(worker: int) -> None:
        for number in range(first + worker, first + count, len(clients)):
            clients[worker].put(name, f"k{number:05d}", content(f"k{number:05d}", BODY_BYTES))

    with ThreadPoolExecutor(len(clients)) as pool:
        list(pool.map(put, range(len(clients))))


def members(cluster: Cluster) -> list[str]:
    """Nodes with a replica of the shard."""
    names = {n["id"]: n["name"] for n in cluster.document["nodes"]}
    (group,) = cluster.dwctl("raft", "status", str(SHARD)).good().json["groups"]
    return [names[m["node"]] for m in group["members"]]


def cut_past(cluster: Cluster, node: str, index: int) -> None:
    """Cuts the node's log beyond `index`. A leader keeps for a while what a silent follower has not read."""

    def cut() -> bool:
        (done,) = cluster.dwctl("raft", "compact", str(SHARD), "--node", node).good().json["nodes"]
        return bool(done["first_index"] > index)

    until(f"{node} has cut its log", cut)


def received(log: Callable[[], str]) -> list[dict[str, Any]]:
    found = [json.loads(line) for line in log().splitlines() if '"snapshot received"' in line]
    return [line for line in found if line["group"] == SHARD]


def catch_up_by_snapshot(cluster: Cluster, name: str, away: str, first: int) -> dict[str, Any]:
    here = members(cluster)
    cluster.act("stop", away)
    last = next(group["last_index"] for group in cluster.status()["groups"] if group["group"] == SHARD)
    write(cluster, name, first, AWAY)
    for node in here:
        if node != away:
            cut_past(cluster, node, last + 1)
    with cluster.logged(away) as log:
        cluster.act("start", away)
        write(cluster, name, first + AWAY, AWAY)
        (done, *_) = until("it received a snapshot", lambda: received(log))
    cluster.wait_healthy()
    return done
