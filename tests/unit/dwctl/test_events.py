"""dwctl events: pages, conditions, chains, and following while nodes go away."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from dwctl.commands.cluster import events
from dwd.base.errors import Unavailable
from dwd.pb.admin.v1 import events_pb2 as pb
from dwd.pb.admin.v1 import jobs_pb2
from tests.support.cli.replies import answer_in_turn
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
WHEN = "2026-03-01 12:00:00Z"


def event(number: int, **more: Any) -> pb.Event:
    facts = {"unix_ms": 1_772_366_400_000, "kind": "node.down", "text": f"text {number}", "severity": "info"}
    return pb.Event(id=f"e{number}", **{**facts, **more})


def page(*numbers: int, newest: int, oldest: int = 1, **more: Any) -> pb.ListEventsReply:
    return pb.ListEventsReply(events=map(event, numbers), oldest=f"e{oldest}", newest=f"e{newest}", **more)


def test_events_are_listed_with_their_causes(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListEvents"] = pb.ListEventsReply(events=[event(1), event(2, cause="e1", by="ann")], stale=True)
    ran = dwctl("events", "--node", "n3", "--shard", "0", "--kind", "node", "--kind", "job", "--warnings")
    assert ran.out.splitlines()[1:] == [
        f"e1\t{WHEN}\tnode.down\t-\ttext 1",
        f"e2\t{WHEN}\tnode.down\te1\ttext 2, by ann",
    ]
    assert "newer events may exist" in ran.err
    wanted = pb.ListEventsRequest(node="n3", shard=0, kinds=["node", "job"], warnings=True, latest=True, limit=50)
    assert node.asked == [("ListEvents", wanted)]


def test_since_reads_every_page(dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = answer_in_turn(node, monkeypatch, page(3, 4, newest=4, more=True), page(1, 2, newest=5))
    monkeypatch.setattr("time.time", lambda: 10_000)
    found = dwctl("events", "--since", "2h", "--json").document
    assert ([one["id"] for one in found["events"]], found["newest"]) == (["e1", "e2", "e3", "e4"], "e4")
    assert [(one.before, one.since_unix_ms) for one in asked] == [("", 2_800_000), ("e3", 2_800_000)]


@pytest.mark.parametrize("wrong", [("--since", "lately"), ("e1", "--follow"), ("--limit", "-1"), ("--shard", "x")])
def test_nothing_is_asked_when_the_options_are_wrong(dwctl: Dwctl, node: Node, wrong: tuple[str, ...]) -> None:
    assert (dwctl("events", *wrong).code, node.asked) == (2, [])


def test_follow_prints_each_event_once_when_its_node_is_lost_and_the_next_is_behind(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = answer_in_turn(
        node,
        monkeypatch,
        page(1, newest=2),
        page(3, newest=9, more=True),
        Unavailable("dwctl.connection_lost", "gone"),
        page(newest=2, stale=True),
        page(5, newest=9),
        page(newest=9),
        KeyboardInterrupt(),
    )
    ran = dwctl("events", "--follow", "--json")
    assert [json.loads(line)["id"] for line in ran.out.splitlines()] == ["e1", "e3", "e5"]
    assert [one.after for one in asked[1:]] == ["e2", "e3", "e3", "e3", "e9", "e9"]


def test_follow_says_what_it_cannot_show(dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    stale = page(newest=2, stale=True)
    answer_in_turn(node, monkeypatch, page(2, newest=2), stale, stale, page(7, oldest=7, newest=7), KeyboardInterrupt())
    ran = dwctl("events", "-f", "--limit", "0")
    assert ran.out == f"e7  {WHEN}  text 7\n"
    assert ran.err.splitlines()[:3] == [
        events.STALE,
        "events before e7 were pruned before they could be shown",
        "up to date again",
    ]


def test_one_event_is_shown_with_its_chain(dwctl: Dwctl, node: Node) -> None:
    node.answers["GetEvent"] = pb.GetEventReply(
        event=event(5, cause="e3", about=["node/n1"]), causes=[event(3, cause="e1")], effects=[event(6, cause="e5")]
    )
    assert dwctl("events", "e5").out.splitlines() == [
        f"e5  {WHEN}  text 5 (cause: e3)",
        "  kind: node.down (info)",
        "  about: node/n1",
        "causes:",
        "  e1 (not shown, or no longer retained)",
        f"  e3  {WHEN}  text 3 (cause: e1)",
        "effects:",
        f"  e6  {WHEN}  text 6 (cause: e5)",
    ]


def test_why_ends_with_the_latest_events(dwctl: Dwctl, node: Node) -> None:
    node.answers["Explain"] = jobs_pb2.ExplainReply(id="n1", what="node", standing="n1 is up", events=[event(4)])
    assert dwctl("why", "n1").out.splitlines()[-2:] == ["latest events:", f"  e4  {WHEN}  text 4"]
