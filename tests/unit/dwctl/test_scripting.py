"""What a script learns when a plan is stale, another operator came first, time runs out, or a node goes away."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from dwctl.client import describe_release_mismatch, unsupported_method_error
from dwd.base.errors import Conflict, DeadlineExceeded, DwError, Unavailable
from dwd.base.version import VERSION
from dwd.pb.admin.v1 import jobs_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
DRAIN = ("node", "drain", "n4")
BEFORE = pb.JobPlanInfo(steps=["move"], lines=["n4 is emptied", "n5 takes the vote"], hash="a" * 64)
AFTER = pb.JobPlanInfo(steps=["move"], lines=["n4 is emptied", "n6 takes the vote"], hash="b" * 64)
DIFFERENCE = "  - n5 takes the vote\n  + n6 takes the vote\n  running: j6 node.drain, started by operator/bob\n"
RUNNING, DONE = pb.JobInfo(job="j7", state="running"), pb.JobInfo(job="j7", state="done", over=True)


@pytest.fixture(autouse=True)
def _answers(node: Node) -> None:
    others = pb.ListJobsReply(jobs=[pb.JobInfo(job="j6", kind="node.drain", asked_by="operator/bob")])
    node.answers |= {"PlanJob": BEFORE, "StartJob": pb.StartJobReply(job="j7"), "WatchJob": [DONE], "ListJobs": others}


def test_the_plan_of_a_dry_run_is_started_by_its_hash(dwctl: Dwctl, node: Node) -> None:
    shown = dwctl(*DRAIN, "--dry-run").err.split()[-1]
    assert dwctl(*DRAIN, "--plan", shown, "--yes").code == 0
    assert [request.plan_hash for method, request in node.asked if method == "StartJob"] == [BEFORE.hash]


def test_what_changed_is_told_when_a_saved_plan_is_stale(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    (file := tmp_path / "plan.json").write_text(dwctl(*DRAIN, "--dry-run", "--json").out)
    node.answers["PlanJob"] = AFTER
    ran = dwctl(*DRAIN, "--plan", str(file), "--yes")
    assert (ran.code, node.changed, DIFFERENCE in ran.err) == (8, [], True)


@pytest.mark.parametrize("content", ["", "[]", '{"hash": "", "lines": [], "warnings": [], "steps": []}'])
def test_nothing_starts_when_the_file_holds_no_plan(dwctl: Dwctl, node: Node, tmp_path: Path, content: str) -> None:
    (file := tmp_path / "plan.json").write_text(content)
    assert (dwctl(*DRAIN, "--plan", str(file), "--yes").code, node.changed) == (2, [])


@pytest.mark.usefixtures("person")
def test_what_changed_is_told_when_the_plan_changes_while_a_person_reads_it(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    def answer() -> str:
        node.answers |= {"PlanJob": AFTER, "StartJob": Conflict("job.plan_changed", "no longer")}
        return "y"

    monkeypatch.setattr("sys.stdin.readline", answer)
    ran = dwctl(*DRAIN, "--quiet")
    assert (ran.code, ran.err.startswith("n4 is emptied\n"), DIFFERENCE in ran.err) == (8, True, True)


def watching(node: Node, *rounds: list[Any]) -> None:
    """Has each watch yield the states of a round, and raise the error that ends it."""
    left = list(rounds)

    def stream(*_: object, **__: object) -> Iterator[Any]:
        for one in left.pop(0):
            if isinstance(one, BaseException):
                raise one
            yield one

    node.stream = stream  # type: ignore[method-assign]


@pytest.mark.parametrize(
    "seen",
    [
        [Unavailable("dwctl.connection_lost", "gone before the first word")],
        [RUNNING, Unavailable("dwctl.connection_lost", "gone")],
        [RUNNING, DwError("dwctl.rpc_failed", "CANCELLED")],
        [RUNNING, DeadlineExceeded("dwctl.deadline", "the job takes longer")],
    ],
)
def test_exit_is_6_with_the_id_when_a_started_job_is_not_seen_to_end(dwctl: Dwctl, node: Node, seen: list[Any]) -> None:
    watching(node, seen)
    ran = dwctl(*DRAIN, "--yes", "--json", "--timeout", "0s")
    assert (ran.code, json.loads(ran.err)["error"]["fields"]) == (6, {"job": "j7"})


def test_a_watch_is_renewed_in_silence_when_only_its_time_is_over(dwctl: Dwctl, node: Node) -> None:
    watching(node, [RUNNING, DeadlineExceeded("dwctl.deadline", "over")], [DONE])
    ran = dwctl(*DRAIN, "--yes")
    assert (ran.code, "other nodes" in ran.err) == (0, False)


def test_a_script_gets_the_id_when_it_is_interrupted(dwctl: Dwctl, node: Node) -> None:
    watching(node, [RUNNING, KeyboardInterrupt()])
    ran = dwctl(*DRAIN, "--yes", "--json")
    assert (ran.code, json.loads(ran.err)["error"]["fields"]) == (130, {"job": "j7"})


def test_it_is_said_which_side_is_older() -> None:
    assert (
        describe_release_mismatch(VERSION)
        == describe_release_mismatch("")
        == describe_release_mismatch(f"{VERSION.rpartition('.')[0]}.99")
        == ""
    )
    assert f"dwctl {VERSION} is older than the node (dwd 99.0.0)" in describe_release_mismatch("99.0.0")
    assert f"dwctl {VERSION} is newer than the node (dwd 0.0.9)" in describe_release_mismatch("0.0.9")
    assert unsupported_method_error("99.0.0", "").hint == "install dwctl 99.0.0"
    assert f"an older dwd (0.0.9; dwctl is {VERSION})" in unsupported_method_error("0.0.9", "").message
