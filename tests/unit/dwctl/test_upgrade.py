"""dwctl upgrade, also where only some nodes know upgrades, or none."""

from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from dwctl.client import describe_release_mismatch
from dwctl.commands.features.upgrade import launch
from dwctl.plans import planning_timeout
from dwctl.upgrades.page import STAGES
from dwd.base.errors import Unavailable
from dwd.features.upgrade.core.arguments import parse_spec
from dwd.features.upgrade.core.values import Method, OnFailure, Stage, UpgradeSpec
from dwd.features.upgrade.preflight import RELEASE_SECONDS, SOURCE_SECONDS
from dwd.pb.admin.v1 import jobs_pb2
from dwd.pb.admin.v1 import upgrades_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
PLAN = jobs_pb2.JobPlanInfo(steps=["canary"], lines=["n2 goes first"], hash="ab" * 32)
ROLLING = pb.UpgradeStatus(
    summary="the upgrade is rolling out",
    upgrade=pb.UpgradeInfo(number=1, source="1.0.0", target="1.1.0", phase="rolling"),
    nodes=[pb.UpgradeNode(name=f"n{n}", release=release) for n, release in enumerate(("1.0.0", "1.1.0", ""), start=1)],
    passages=[
        pb.UpgradePassage(node_name="n2", release="1.1.0", stage="done", seconds={"leaving": 5, "switching": 1.5})
    ],
)


def ends(node: Node, **job: Any) -> None:
    node.answers |= {"ShowUpgrade": ROLLING, "PlanJob": PLAN, "StartJob": jobs_pb2.StartJobReply(job="j7")}
    node.answers["WatchJob"] = [jobs_pb2.JobInfo(job="j7", over=True, **job)]


def test_the_words_of_dwctl_are_those_of_the_daemon() -> None:
    assert list(map(str, (*launch.Method, *launch.OnFailure))) == list(map(str, (*Method, *OnFailure)))
    assert [*STAGES, "done", "failed"] == list(Stage)


def test_dwctl_waits_longer_for_a_plan_than_pre_flight_may_take() -> None:
    assert planning_timeout("upgrade.roll") > SOURCE_SECONDS + RELEASE_SECONDS


def test_every_option_of_start_reaches_the_order(dwctl: Dwctl, node: Node) -> None:
    ends(node, state="done")
    options = "--method hook --canary n2 --soak 0s --on-failure rollback --auto-finalize 72h --at-once 2 --drain 9s"
    assert dwctl("upgrade", "start", "1.1.0", "-y", "--waive", "disk", "--waive", "backups", *options.split()).code == 0
    assert parse_spec(dict(node.asked)["StartJob"].arguments) == UpgradeSpec(
        target="1.1.0",
        method=Method.HOOK,
        canary="n2",
        soak_seconds=0,
        on_failure=OnFailure.ROLLBACK,
        auto_finalize_seconds=72 * 3600,
        waived=("backups", "disk"),
        at_once=2,
        leave_seconds=9,
    )


def test_earlier_nodes_are_no_cause_for_a_warning_in_the_verbs_of_upgrades(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    warned = []

    def ask(*_: object, **__: object) -> None:
        warned.append((bool(describe_release_mismatch("0.9.0")), bool(describe_release_mismatch("99.0.0"))))
        raise Unavailable("test.down", "nobody answers")

    monkeypatch.setattr(node, "ask", ask)
    dwctl("upgrade", "history")
    dwctl("node", "list")
    assert warned == [(False, True), (True, True)]


def test_a_malformed_release_is_refused_before_a_node_is_asked(dwctl: Dwctl, node: Node) -> None:
    assert (dwctl("upgrade", "start", "latest", "-y").code, node.asked) == (2, [])


def test_plan_shows_every_check_and_exits_4_when_one_blocks(dwctl: Dwctl, node: Node) -> None:
    fine = pb.UpgradeCheck(check="nodes", state="passed")
    late = partial(pb.UpgradeCheck, check="backups", hint="take one", waivable=True)
    node.answers = {"CheckUpgrade": pb.CheckUpgradeReply(checks=[fine, late(state="blocks")]), "PlanJob": PLAN}
    ran = dwctl("upgrade", "plan", "1.1.0")
    assert (ran.code, "nodes\tpassed" in ran.out) == (4, True)
    assert "backups: take one; or accept it with --waive backups" in ran.err
    node.answers["CheckUpgrade"] = pb.CheckUpgradeReply(checks=[fine, late(state="waived")])
    ran = dwctl("upgrade", "plan", "1.1.0", "--waive", "backups", "--json")
    assert (ran.code, ran.document["hash"], len(ran.document["checks"]), node.changed) == (0, PLAN.hash, 2, [])


def test_the_end_of_the_last_upgrade_does_not_hold_when_the_next_is_queued(dwctl: Dwctl, node: Node) -> None:
    last = pb.UpgradeInfo(number=1, source="1.1.0", target="1.1.1", phase="upgraded", job="j7")
    node.answers["ShowUpgrade"] = pb.UpgradeStatus(upgrade=last, job=jobs_pb2.JobInfo(job="j9", state="queued"))
    assert dwctl("wait", "upgrade=upgraded", "--timeout", "0s").code == 1
    node.answers["ShowUpgrade"] = pb.UpgradeStatus(upgrade=last)
    assert dwctl("wait", "upgrade=upgraded", "--timeout", "0s").code == 0


def test_start_exits_8_when_another_operators_job_opened_its_upgrade_first(dwctl: Dwctl, node: Node) -> None:
    ends(node, state="failed", error_code="upgrade.under_way")
    assert dwctl("upgrade", "start", "1.1.0", "-y").code == 8


def test_resume_follows_the_job_and_says_how_to_go_on_when_it_stops_again(dwctl: Dwctl, node: Node) -> None:
    ends(node, state="failed", error_code="upgrade.stopped", error="n2 does not start")
    node.answers["ResumeUpgrade"] = jobs_pb2.JobInfo(job="j7", kind="upgrade.roll")
    ran = dwctl("upgrade", "resume")
    assert (ran.code, "n2 does not start" in ran.err, "dwctl upgrade rollback" in ran.err) == (1, True, True)


def test_a_dry_run_of_migrations_exits_1_when_one_would_fail(dwctl: Dwctl, node: Node) -> None:
    final = pb.MigrationInfo(number=2, name="new-index", irreversible="the old index is dropped", rows_left=9_000)
    node.answers["ListMigrations"] = pb.ListMigrationsReply(migrations=[final])
    assert "migration 2 cannot be undone: the old index is dropped" in dwctl("upgrade", "migrations").out
    node.answers["RehearseMigrations"] = pb.MigrationRehearsal(groups=1, rows=9_000, faults=["row 7 has no key"])
    ran = dwctl("upgrade", "migrations", "--dry-run")
    assert (ran.code, "9,000 rows in 1 group" in ran.out, "row 7 has no key" in ran.err) == (1, True, True)


@pytest.mark.parametrize("verb", ["rollback", "finalize"])
def test_the_plan_is_shown_and_nothing_is_started_without_a_yes(dwctl: Dwctl, node: Node, verb: str) -> None:
    ends(node, state="done")
    ran = dwctl("upgrade", verb)
    assert (ran.code, "n2 goes first" in ran.err, node.changed) == (4, True, [])
