"""Any two nodes killed, paused or restarted while clients work: they go on, nothing acknowledged is lost or wrong."""

import pytest

from tests.support.daemons.clients import Load, bucket
from tests.support.daemons.harness import Cluster, until

BEFORE, DURING = 12, 9


def two_nodes(cluster: Cluster) -> tuple[str, str]:
    """The leader of the shard, and the node that the load's first client talks to (or the one after it)."""
    leader = cluster.leader("shard")
    return leader, next(name for name in cluster.names if name != leader)


@pytest.mark.slow
def test_clients_go_on_when_two_nodes_are_killed(cluster: Cluster) -> None:
    with bucket(cluster, "killed") as name:
        with Load(cluster, name) as load:
            until("objects are written", load.more(BEFORE))
            victims = two_nodes(cluster)
            cluster.act("kill", *victims)
            until("writes go on without two nodes", load.more(DURING))
            cluster.start_all(victims)
            until("writes go on with all nodes", load.more(DURING))
        load.check()
        cluster.wait_whole(pages=True)


@pytest.mark.campaign
def test_clients_go_on_when_two_nodes_are_paused_and_come_back_late(cluster: Cluster) -> None:
    with bucket(cluster, "paused") as name:
        with Load(cluster, name) as load:
            until("objects are written", load.more(BEFORE))
            victims = two_nodes(cluster)
            cluster.act("pause", *victims)
            until("writes go on without two nodes", load.more(DURING))
            down = set(victims)
            until("the others see that they are gone", lambda: down <= _absent(cluster))
            cluster.act("resume", *victims)
            until("writes go on with all nodes", load.more(DURING))
        load.check()
        cluster.wait_whole(pages=True)


def _absent(cluster: Cluster) -> set[str]:
    return {n["name"] for n in cluster.status()["nodes"] if n["state"] != "up"}


@pytest.mark.campaign
def test_clients_go_on_when_nodes_restart_in_turn(cluster: Cluster) -> None:
    with bucket(cluster, "rolling") as name:
        with Load(cluster, name) as load:
            until("objects are written", load.more(BEFORE))
            for node in cluster.names[:3]:
                cluster.act("stop", node)
                cluster.act("start", node)
            until("writes go on", load.more(DURING))
        load.check()
        cluster.wait_whole(pages=True)


@pytest.mark.campaign
def test_everything_is_there_when_all_nodes_were_killed_at_once(cluster: Cluster) -> None:
    with bucket(cluster, "blackout") as name:
        with Load(cluster, name) as load:
            until("objects are written", load.more(BEFORE))
            cluster.act("kill", *cluster.names)
            cluster.start_all(cluster.names)
            until("writes go on", load.more(DURING))
        load.check()
        cluster.wait_whole(pages=True)


@pytest.mark.campaign
def test_writes_are_refused_and_nobody_waits_forever_when_a_majority_is_gone(cluster: Cluster) -> None:
    """Three of five voters away: refused in time with something that may be retried; all is well once they are back."""
    with bucket(cluster, "majority") as name:
        with Load(cluster, name) as load:
            until("objects are written", load.more(BEFORE))
            found = cluster.status()
            names = {n["id"]: n["name"] for n in found["nodes"]}
            control = next(g for g in found["groups"] if g["kind"] == "control")
            victims = [names[m["node"]] for m in control["members"] if m["role"] == "voter"][:3]
            cluster.act("pause", *victims)
            refused = cluster.dwctl("bucket", "create", "refused")
            assert refused.code in {5, 6}, refused
            assert refused.json["error"]["retryable"]
            cluster.act("resume", *victims)
            until("writes go on", load.more(DURING))
        load.check()
        if "refused" in {b["name"] for b in cluster.dwctl("bucket", "list").good().json["buckets"]}:
            assert refused.code == 6  # an outcome that is not known may turn out either way
            cluster.dwctl("bucket", "delete", "refused", "--yes").good()
        cluster.wait_whole(pages=True)
