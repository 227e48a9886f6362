"""Alerts from their rule to the pager, through real daemons and dwctl."""

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.integration.faulty import Faulty
from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.vendors import Incident, PagerDuty, Slack, Vendor

RULE = "DescriptorsRunningOut"
"""With a threshold of 0 it holds on every node."""
PAGED_SECONDS = 30
KILLS = 10


def alert(cluster: Cluster, *words: str) -> Any:
    return cluster.dwctl("alert", *words).good().json


def incidents(vendor: Vendor, rule: str) -> list[Incident]:
    return [one for one in vendor.incidents if rule in one.dedup_key]


def states(vendor: Vendor, rule: str) -> list[str]:
    return [one.state for one in incidents(vendor, rule)]


@pytest.mark.slow
def test_alert_is_silenced_sent_acknowledged_and_resolved(cluster: Cluster, tmp_path: Path) -> None:
    with PagerDuty() as pager, ExitStack() as afterwards:
        # It takes no severity, so that it hears only of the rule that names it.
        alert(cluster, "channels", "add", "duty", *pager.arguments(tmp_path), "--severity", "none")
        afterwards.callback(alert, cluster, "channels", "remove", "duty", "--yes")
        alert(cluster, "escalation", "set", "duty", "--match", f"rule={RULE}", "--step", "duty")
        afterwards.callback(alert, cluster, "escalation", "remove", "duty")
        silence = alert(cluster, "silence", "add", f"rule={RULE}", "node=n1", "--for", "10m")["id"]
        afterwards.callback(alert, cluster, "silence", "end", silence)
        afterwards.callback(alert, cluster, "rules", "reset", RULE)
        alert(cluster, "rules", "set", RULE, "--threshold", "0", "--for", "0s")

        def all_fire() -> dict[str, Any]:
            found = {one["labels"]["node"]: one for one in alert(cluster, "list", f"rule={RULE}")["alerts"]}
            assert len(found) == cluster.size
            return found

        found = until("it fires on every node", all_fire)
        assert {node: one["muted_by"] for node, one in found.items() if one["muted_by"]} == {"n1": f"silence {silence}"}
        until("the pager has one incident", lambda: states(pager, RULE) == ["triggered"])
        one = found["n2"]["id"]
        assert alert(cluster, "show", one)["told"] == ["duty"]
        assert cluster.dwctl("why", one).json["reasons"][-1]["next"] == f"dwctl alert ack {one}"
        assert cluster.status()["alerts"]["warning"] >= cluster.size - 1
        alert(cluster, "ack", RULE, "--comment", "on it")
        alert(cluster, "rules", "disable", RULE)
        until("the incident is resolved", lambda: states(pager, RULE) == ["resolved"])
        assert alert(cluster, "history", f"rule={RULE}")["all"]["acknowledged"] == cluster.size
        assert alert(cluster, "show", one)["alert"]["comment"] == "on it"


@pytest.mark.campaign
def test_each_alert_is_one_incident_when_the_leader_is_killed_between_firing_and_sending(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(3)
    with PagerDuty() as pager:
        alert(cluster, "channels", "add", "pager", *pager.arguments(tmp_path))
        alert(cluster, "rules", "set", RULE, "--threshold", "0", "--for", "1h")

        def waiting() -> bool:
            outbox = alert(cluster, "outbox", "list")["deliveries"]
            return any(RULE in one["dedup_key"] and one["action"] == "trigger" for one in outbox)

        for kills in range(KILLS):
            cluster.wait_healthy()
            cluster.dwctl("worker", "set", "alerting.outbox", "--pause").good()
            alert(cluster, "rules", "set", RULE, "--for", "0s")
            alert(cluster, "rules", "enable", RULE)
            until("the trigger is in the outbox", waiting)
            leader = cluster.leader("control")
            cluster.act("kill", leader)
            assert states(pager, RULE) == ["resolved"] * kills
            for name in set(cluster.names) - {leader}:
                cluster.dwctl("worker", "set", "alerting.outbox", "--resume", "--node", name).good()
            until("the next leader sends it", lambda: states(pager, RULE)[kills:] == ["triggered"])  # noqa: B023
            cluster.act("start", leader)
            until("the rule is disabled", lambda: alert(cluster, "rules", "disable", RULE))
            until("it is resolved", lambda: set(states(pager, RULE)) == {"resolved"})
        assert len({one.dedup_key for one in incidents(pager, RULE)}) == len(incidents(pager, RULE)) == KILLS
        until("the outbox is empty", lambda: not alert(cluster, "outbox", "list")["deliveries"])
        until("the kills are resolved too", lambda: set(states(pager, "NodeDown")) <= {"resolved"}, seconds=120)
        assert pager.invalid == []


@pytest.mark.campaign
def test_pager_hears_of_a_killed_leader_and_of_a_lost_quorum_and_of_their_ends(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(3)
    with PagerDuty() as pager, Slack() as chat:
        alert(cluster, "channels", "add", "pager", *pager.arguments(tmp_path))
        alert(cluster, "channels", "add", "chat", *chat.arguments(tmp_path))
        cluster.wait_healthy()
        chat.revoke()
        first = cluster.leader("control")
        cluster.act("kill", first)
        (down,) = until("the node is paged", lambda: incidents(pager, "NodeDown"), seconds=PAGED_SECONDS)
        assert (down.summary, down.details["command"]) == (f"Node {first} is down", f"dwctl why node/{first}")
        until("the broken chat is paged", lambda: incidents(pager, "AlertDeliveryFailed"))
        assert "undelivered-alerts" in cluster.dwctl("doctor", json_out=False).out
        alert(cluster, "channels", "remove", "chat", "--yes")
        second = cluster.leader("control")
        cluster.act("kill", second)
        until("the quorum is paged", lambda: incidents(pager, "ControlQuorumLost"), seconds=PAGED_SECONDS)
        listed = cluster.dwctl("alert", "list").exits(5).json
        assert (listed["stale"], listed["alerts"][0]["rule"]) == (True, "ControlQuorumLost")
        cluster.act("kill", *(set(cluster.names) - {first, second}))
        cluster.start_all(cluster.names)
        for rule in ("ControlQuorumLost", "NodeDown", "AlertDeliveryFailed"):
            until(f"{rule} is resolved", lambda: set(states(pager, rule)) == {"resolved"}, seconds=120)  # noqa: B023
        assert len(incidents(pager, "ControlQuorumLost")) == 1


@pytest.mark.campaign
@pytest.mark.parametrize("nodes", [1, 3])
def test_pager_hears_when_the_disks_of_all_voters_are_full(tmp_path: Path, nodes: int) -> None:
    cluster = Faulty(tmp_path / "own", nodes)
    with PagerDuty() as pager, ExitStack() as afterwards:
        afterwards.callback(cluster.down)
        cluster.up().wait_healthy()
        alert(cluster, "channels", "add", "pager", *pager.arguments(tmp_path))
        cluster.obey(full=[node["id"] for node in cluster.status()["nodes"]])
        until("it is paged", lambda: incidents(pager, "ControlQuorumLost"), seconds=180)
        cluster.obey()
        until("it is resolved", lambda: states(pager, "ControlQuorumLost") == ["resolved"], seconds=120)
