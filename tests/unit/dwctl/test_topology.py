"""The verbs of topology, maintenance, goals and failover inside a region."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from dwctl.commands.cluster.topology import _format_node_notes, _render_tree_labels
from dwd.api.console.pages.topology import describe_domain_loss
from dwd.base.exits import Exit
from dwd.pb.admin.v1 import admin_pb2, jobs_pb2, settings_pb2
from dwd.pb.admin.v1 import topology_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
SAFE = pb.LossCost(fragments_spare=1, votes_spare=0)
FATAL = pb.LossCost(fragments_spare=-1, unreadable=["rs-4-2"], votes_spare=-1, groups_stopped=2)
DOMAINS = [
    pb.FailureDomain(level="region", name="eu", health="up", used_bytes=1, total_bytes=4, if_lost=FATAL),
    pb.FailureDomain(level="zone", name="z1", depth=1, health="up", if_lost=SAFE),
    pb.FailureDomain(level="node", name="n1", depth=2, health="up", notes=["maintenance"], if_lost=SAFE),
    pb.FailureDomain(level="device", name="0123456789abcdef", depth=3, health="up", if_lost=SAFE),
    pb.FailureDomain(level="zone", name="", depth=1, health="down"),
    pb.FailureDomain(level="node", name="n2", depth=2, health="down"),
]


def test_the_tree_has_lines_on_a_terminal_and_paths_in_a_pipe(dwctl: Dwctl, node: Node) -> None:
    assert _render_tree_labels(DOMAINS) == [
        "region eu",
        "├ zone z1",
        "│ └ n1",
        "│   └ 01234567",
        "└ zone (none)",
        "  └ n2",
    ]
    assert list(_format_node_notes(DOMAINS)) == ["maintenance: n1"]
    node.answers["ShowTree"] = pb.ShowTreeReply(domains=DOMAINS, now=FATAL, doubts=["1 shard did not tell"])
    ran = dwctl("topology", "tree")
    rows = [line.split("\t") for line in ran.out.splitlines()]
    assert rows[1] == ["eu", "up", "25%", "4 B", "unreadable", "lost: 2 groups", "-", "-"]
    assert rows[3] == ["eu/z1/n1", "up", "-", "-", "safe, 1 spare", "safe, 0 spare", "maintenance", "-"]
    assert rows[6][0] == "eu/-/n2"
    assert all(
        words in ran.err
        for words in ("rs-4-2 may already be unreadable", "without quorum: 2 groups", "1 shard did not tell")
    )


def make_verdict(outcome: str, need: str = "fragments", **fields) -> admin_pb2.LossVerdict:
    findings = [] if outcome == "serves" else [admin_pb2.LossFinding(outcome=outcome, need=need, text="why\x1b")]
    return admin_pb2.LossVerdict(outcome=outcome, findings=findings, **fields)


@pytest.mark.parametrize(
    ("verdict", "cells"),
    [
        (make_verdict("lost"), ["unreadable", "safe, 0 spare", "-", "data is lost"]),
        (make_verdict("unknown"), ["unknown", "safe, 0 spare", "-", "unknown"]),
        (make_verdict("unknown", "metadata"), ["safe, 1 spare", "unknown", "-", "unknown"]),
    ],
)
def test_tree_does_not_say_safe_against_the_verdict(dwctl: Dwctl, node: Node, verdict, cells) -> None:
    domain = pb.FailureDomain(level="node", name="n1", health="up", if_lost=SAFE, verdict=verdict)
    node.answers["ShowTree"] = pb.ShowTreeReply(domains=[domain])
    assert dwctl("topology", "tree").out.splitlines()[1].split("\t")[4:] == cells
    assert describe_domain_loss(domain).text == cells[-1]


@pytest.mark.parametrize(
    ("outcome", "code"), [("serves", 0), ("recoverable", 10), ("unknown", 11), ("lost", 12), ("of a later release", 11)]
)
def test_what_if_exits_with_the_code_of_the_outcome(dwctl: Dwctl, node: Node, outcome: str, code: int) -> None:
    node.answers["WhatIf"] = pb.WhatIfReply(verdict=make_verdict(outcome, commands=["dwctl node remove n2 --force"]))
    ran = dwctl("what-if", "--node", "n2")
    assert ran.code == code
    assert "  dwctl node remove n2 --force" in ran.out
    assert "\x1b" not in ran.out
    assert json.loads(dwctl("what-if", "--node", "n2", "--json").out)["verdict"]["outcome"] == outcome


def test_goals_are_listed_with_reason_and_remedy(dwctl: Dwctl, node: Node) -> None:
    goal = pb.GoalInfo(bucket="b", goal="zone", state="at risk", reason="n2 is down", remedy="start it")
    node.answers["ListGoals"] = pb.ListGoalsReply(goals=[goal])
    assert dwctl("topology", "goals").out.splitlines()[1] == "b\tzone\tat risk\tn2 is down; start it"


def test_a_goal_is_set_as_a_setting_of_the_bucket(dwctl: Dwctl, node: Node) -> None:
    node.answers["PlanSettings"] = settings_pb2.SettingsChange()
    node.answers["ListGoals"] = pb.ListGoalsReply(goals=[pb.GoalInfo(state="not kept", reason="old blocks")])
    assert "the goal is not kept: old blocks" in dwctl("bucket", "survive", "photos", "zone").err
    (wish,) = node.asked[0][1].wishes
    assert (wish.name, wish.value, wish.bucket) == ("survival.goal", "zone", "photos")


def test_autopilot_says_what_holds_each_node_back(dwctl: Dwctl, node: Node) -> None:
    dead = pb.DeadNodeInfo(name="n4", waits_for="it is failed over")
    node.answers["ShowAutopilot"] = pb.ShowAutopilotReply(enabled=True, grace_seconds=3600, nodes=[dead])
    out = dwctl("topology", "autopilot").out
    assert "stay down for 1 h" in out
    assert "n4\t-\tit is failed over" in out


def test_maintenance_is_asked_for_in_seconds_and_shown_with_the_node(dwctl: Dwctl, node: Node) -> None:
    node.answers["SetMaintenance"] = pb.SetMaintenanceReply(nodes=["n2"], until_unix_ms=60_000)
    assert dwctl("node", "maintenance", "on", "n2", "--for", "2h").out.startswith("in maintenance until 1970-01-01")
    assert dwctl("node", "maintenance", "off", "--zone", "z1").code == 0
    assert [(list(r.nodes), r.zone, r.seconds) for _, r in node.asked] == [(["n2"], "", 7200), ([], "z1", 0)]
    for time in ("0s", "soon"):
        assert dwctl("node", "maintenance", "on", "n2", "--for", time).code == Exit.USAGE
    assert len(node.changed) == 2
    info = admin_pb2.NodeInfo(id="a1", name="n2", standing="active", failed_over=True, maintenance_until_unix_ms=60_000)
    node.answers["ClusterStatus"] = admin_pb2.ClusterStatusReply(nodes=[info])
    assert "\tfailed over, maintenance\t" in dwctl("node", "list").out
    assert "in maintenance until 1970-01-01 00:01:00Z" in dwctl("node", "show", "n2").out


@pytest.mark.parametrize(
    ("words", "arguments"),
    [
        ("leader 3 --to n2", {"group": "3", "to": "n2"}),
        ("leader --all-of n1", {"node": "n1"}),
        ("node n1 --drain 1m", {"node": "n1", "drain": "1m"}),
        ("zone z1 --return", {"zone": "z1", "return": "yes"}),
    ],
)
def test_a_failover_that_was_overtaken_exits_with_8(
    dwctl: Dwctl, node: Node, words: str, arguments: dict[str, str]
) -> None:
    failed = jobs_pb2.JobInfo(
        job="j7", state="failed", over=True, error_code="job.plan_changed", error="ann came first"
    )
    node.answers |= {
        "PlanJob": jobs_pb2.JobPlanInfo(),
        "StartJob": jobs_pb2.StartJobReply(job="j7"),
        "WatchJob": [failed],
    }
    ran = dwctl("failover", *words.split(), "--yes")
    assert (ran.code, "ann came first" in ran.err) == (Exit.CONFLICT, True)
    assert (node.asked[0][1].kind, dict(node.asked[0][1].arguments)) == (
        f"failover.{words.partition(' ')[0]}",
        arguments,
    )


def test_more_zones_than_nodes_are_refused(dwctl: Dwctl, tmp_path: Path) -> None:
    assert dwctl("dev", "up", "--nodes", "2", "--zones", "3", "--dir", str(tmp_path)).code == Exit.USAGE
