"""dwctl geo conflict, against a node that answers as each test says."""

from collections.abc import Callable

from dwd.base.errors import Conflict
from dwd.pb.admin.v1 import conflicts_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
ONE = pb.ConflictInfo(
    key="k",
    id="a1",
    seen="b2",
    current=pb.ConflictSide(region="us", size=7, preview=b"top\nwon"),
    loser=pb.ConflictSide(region="eu", size=8, preview=b"top\n\x1b[2J", metadata={"tag:by": "bob"}),
    differing=["tag:by"],
)


def test_show_compares_the_sides_and_escapes_what_a_terminal_would_obey(dwctl: Dwctl, node: Node) -> None:
    node.answers["ShowConflict"] = ONE
    out = dwctl("geo", "conflict", "show", "bkt", "k").out
    assert out.endswith("+ tag:by: bob\n\nfirst bytes:\n  top\n- won\n+ \\x1b[2J\n")


def test_bulk_changes_nothing_in_a_dry_run_and_goes_on_past_refusals(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListConflicts"] = pb.ListConflictsReply(conflicts=[ONE, ONE])
    node.answers["ResolveConflict"] = Conflict("geo.conflict_changed", "it was changed")
    verb = ("geo", "conflict", "resolve", "bkt", "--keep", "loser")
    assert "--all" in dwctl(*verb, "--yes").err
    assert (dwctl(*verb, "--all", "--dry-run").out.count("would keep loser"), node.changed) == (2, [])
    ran = dwctl(*verb, "--all", "--yes", "--json")
    assert (ran.code, ran.document["refused"], node.asked[-1][1].seen) == (1, 2, "b2")


def test_replay_favours_the_same_region_on_either_side_and_spares_the_rest(dwctl: Dwctl, node: Node) -> None:
    def between(key: str, loser: str, current: str) -> pb.ConflictInfo:
        lost, won = pb.ConflictSide(region=loser), pb.ConflictSide(region=current)
        return pb.ConflictInfo(key=key, seen="b2", loser=lost, current=won, overtaken=key == "written")

    decided = [("k", "loser", ""), ("own", "both", "own.old"), ("usual", "both", "usual.conflict-eu-" + "a" * 15)]
    node.answers["ListConflictDecisions"] = log = pb.ListConflictDecisionsReply()
    for key, kept, new_key in decided:
        log.decisions.add(key=key, kept=kept, new_key=new_key, loser_region="eu", current_region="us")
    sides = [("same", "eu", "us"), ("swapped", "us", "eu"), ("third", "eu", "ap"), ("written", "eu", "us")]
    node.answers["ListConflicts"] = pb.ListConflictsReply(conflicts=[between(*one) for one in sides])
    node.answers["ResolveConflict"] = pb.ConflictOutcome()
    verb = ("geo", "conflict", "replay", "bkt")
    assert "no record of that decision" in dwctl(*verb, "k", "--id", "ff").err
    planned = [(one["key"], one["result"]) for one in dwctl(*verb, "k", "--dry-run", "--json").document["conflicts"]]
    assert (planned, node.changed) == ([("same", "would keep loser"), ("swapped", "would keep current")], [])
    for key, keep, suffix in (("k", "current", ""), ("own", "both", ".old"), ("usual", "both", "")):
        assert dwctl(*verb, key, "--yes").code == 0
        wish = pb.ResolveConflictRequest(bucket="bkt", key="swapped", seen="b2", keep=keep, suffix=suffix)
        assert node.asked[-1][1] == wish
