"""Copies of control that follow by a relay, on real daemons: five voters, two learners at the top, one below."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster, until

NODES = 8


def learners(cluster: Cluster) -> list[dict[str, Any]]:
    """Return the learners of control in the order of the tree, each with its node's name."""
    (group,) = cluster.dwctl("raft", "status", "0").good().json["groups"]
    names = {node["id"]: node["name"] for node in cluster.document["nodes"]}
    found = [{**member, "name": names[member["node"]]} for member in group["members"] if member["role"] == "learner"]
    return sorted(found, key=lambda member: int(member["replica"], 16))


def relayed(cluster: Cluster) -> list[bool]:
    return [member["relayed"] and member["state"] == "replicate" for member in learners(cluster)]


def states(cluster: Cluster) -> dict[str, str]:
    return {node["name"]: node["state"] for node in cluster.status()["nodes"] if node["state"] != "up"}


def serves_new_key(cluster: Cluster, name: str, key: dict[str, Any]) -> None:
    """Listing buckets needs the key in that node's copy of control, and a read that the leader confirms."""
    s3 = {**cluster.document["s3"], "access_key": key["id"], "secret_key": key["secret"]}
    client = client_at(s3, f"http://{cluster.node(name)['s3']}")

    def serves() -> bool:
        with suppress(ClientError):  # a copy of control may be a few seconds old
            return "Buckets" in client.list_buckets()
        return False

    until(f"{name} knows the key", serves)


@pytest.mark.campaign
def test_copy_of_control_follows_when_a_relay_feeds_it_dies_and_returns(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_RAFT_RELAY_ABOVE", str(NODES - 1))
    monkeypatch.setenv("DWD_RAFT_RELAY_FAN_OUT", "2")
    cluster = make_cluster(NODES)
    until("the last learner is relayed", lambda: relayed(cluster) == [False, False, True])
    relay, _, leaf = (member["name"] for member in learners(cluster))
    cluster.dwctl("user", "create", "joe").good()

    def new_key() -> Any:
        return cluster.dwctl("key", "create", "joe").good().json

    serves_new_key(cluster, leaf, new_key())

    cluster.act("kill", relay)
    serves_new_key(cluster, leaf, new_key())
    until("only the relay is down", lambda: states(cluster) == {relay: "down"})
    cluster.act("start", relay)
    until("the relay feeds again", lambda: relayed(cluster) == [False, False, True])

    cluster.act("kill", leaf)
    until("only the leaf is down", lambda: states(cluster) == {leaf: "down"})
    key = new_key()
    serves_new_key(cluster, relay, key)
    cluster.dwctl("raft", "compact", "0", "--node", relay).good()
    cluster.act("start", leaf)
    serves_new_key(cluster, leaf, key)
    until("the leaf is relayed again", lambda: relayed(cluster) == [False, False, True])

    cluster.act("kill", cluster.leader("control"))
    serves_new_key(cluster, leaf, until("control has a leader", new_key))
    until("the new leader goes by the tree", lambda: relayed(cluster) == [False, False, True])
