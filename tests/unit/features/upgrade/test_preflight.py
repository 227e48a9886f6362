"""The pre-flight checks: what blocks an upgrade, what the blocker says, and what may be waived."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, MagicMock

import pytest

from dwd.api.admin.rpc.snapshot import decode_snapshot
from dwd.api.admin.snapshot import ClusterSnapshot, NodeSnapshot
from dwd.base.errors import DwError, InvalidArgument, SafetyRefused, Unavailable
from dwd.base.ids import NodeId, hex_id
from dwd.base.installation import Fitness, Installation
from dwd.base.policy import Goal, Policy, Tier
from dwd.base.releases import Release, Series
from dwd.base.slo.objectives import Unit, default_objectives
from dwd.base.units import DAY_SECONDS, GIB
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.survival import assessor
from dwd.cluster.survival.assessor import Assessor
from dwd.cluster.survival.core.goals import BucketGoal, GoalState, GoalStatus
from dwd.features.diagnosis.core.machine import Disk
from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.upgrade import preflight as gathering
from dwd.features.upgrade.core import preflight
from dwd.features.upgrade.core.preflight import Check, NodeInspection
from dwd.features.upgrade.core.values import Method, PreflightResult, UpgradeSpec
from dwd.meta.core.control.job_rows import JobPlan
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.core.control.slo_counters.commands import TallySum
from dwd.pb.admin.v1 import admin_pb2
from dwd.runtime.concurrency import iter_with_pauses
from tests.support.fakes.dr_node import dr_node
from tests.unit.cluster.survival.site import site, virtual

FIRST, SECOND = Series(name="1.0", follows="", version=17), Series(name="1.1", follows="1.0", version=18)
OLD, NEW = Release.parse("1.0.0"), Release.parse("1.1.0")
BOTH = Installation(active=OLD, installed=(OLD, NEW), running=True)
ROOMY = Disk(path="/data", holds_log=True, free=50 * GIB, total=100 * GIB)


@pytest.fixture(autouse=True)
def early_series(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keeps these tests independent of the releases that exist. To the checks, 2.0 is a release of the future."""
    monkeypatch.setattr(preflight, "SERIES", (FIRST, SECOND, Series(name="1.3", follows="1.2", version=20)))


def outcome(finding: PreflightResult) -> str:
    return "passed" if finding.passed else "waivable" if finding.waivable else "blocks"


@pytest.mark.parametrize(
    ("running", "finalized", "target", "wanted", "says"),
    [
        ("1.0.0 1.0.0", FIRST, "1.1.0", "passed", "1.0.0 to 1.1.0"),
        ("1.1.0 1.0.0", FIRST, "1.1.0", "passed", "1.0.0 to 1.1.0"),
        ("1.1.0", FIRST, "1.1.1", "passed", "finalized at 1.0"),
        ("1.1.0", SECOND, "1.1.1", "passed", "finalized at 1.1"),
        ("1.1.0", SECOND, "2.0.0", "passed", "1.1.0 to 2.0.0"),
        ("2.0.0", FIRST, "2.0.1", "passed", "finalized at 1.0"),
        ("1.1.0", FIRST, "2.0.0", "blocks", "upgrade finalize"),
        ("1.1.0", SECOND, "1.3.0", "blocks", "skips a version"),
        ("1.1.0", SECOND, "1.0.0", "blocks", "upgrade rollback"),
        ("1.1.0 1.1.0", FIRST, "1.1.0", "passed", "manually"),
        ("1.1.0 1.1.0", SECOND, "1.1.0", "blocks", "already"),
        ("1.0.0 1.1.0", FIRST, "1.1.1", "blocks", "the nodes run 1.0.0, 1.1.0"),
    ],
)
def test_rolling_upgrade_goes_only_to_the_next_release_or_a_patch(
    running: str, finalized: Series, target: str, wanted: str, says: str
) -> None:
    daemons = [NodeSnapshot(name="n", version=one) for one in running.split()]
    found = preflight.check_versions(Release.parse(target), daemons, finalized, [])
    assert (outcome(found), says in found.text + found.hint) == (wanted, True), found


def test_a_version_is_skipped_when_the_binary_says_so_whatever_its_number_suggests() -> None:
    told = NodeInspection(node="n1", fitness=Fitness(series=Series(name="2.0", follows="1.1", version=19)))
    found = preflight.check_versions(Release.parse("2.0.0"), [NodeSnapshot(name="n1", version="1.0.0")], FIRST, [told])
    assert (outcome(found), found.text) == ("blocks", "1.0.0 to 2.0.0 skips a version")
    assert "upgrade to 1.1 and finalize first" in found.hint


def test_a_node_that_was_switched_by_hand_must_have_its_way_back() -> None:
    lone = NodeInspection(node="n2", installation=Installation(active=NEW, installed=(NEW,), running=True))
    assert preflight.check_installed(NEW, [NodeInspection(node="n1", installation=BOTH)]).passed
    assert (
        preflight.check_installed(NEW, [NodeInspection(node="n1", installation=BOTH), lone]).text
        == "1.0.0 is not installed on n2"
    )


def test_nodes_block_when_one_is_down_or_failed_over() -> None:
    up = NodeSnapshot(name="n1")
    assert preflight.check_nodes([up]).passed
    assert preflight.check_nodes([up, NodeSnapshot(name="n2", state="down")]).text == "no response from n2"
    assert outcome(preflight.check_nodes([replace(up, failed_over=True)])) == "blocks"


@virtual
async def test_the_quorum_is_waivable_only_where_the_cluster_is_too_small_to_keep_it() -> None:
    assert outcome(preflight.check_quorum(site(["z1"], stored="none").picture())) == "waivable"
    three = site(["z1", "z2", "z3"], stored="replica-3")
    picture = three.picture()
    assert preflight.check_quorum(picture).passed
    broken = replace(picture.groups[1], working=frozenset({NodeId(1), NodeId(2)}))
    found = preflight.check_quorum(replace(picture, groups=(picture.groups[0], broken)))
    assert (outcome(found), found.text[:-1]) == ("blocks", "group 1 loses quorum without node n")
    lost = replace(broken, working=frozenset({NodeId(1)}))
    assert preflight.check_quorum(replace(picture, groups=(lost,))).text == "group 1 has no quorum"


@virtual
async def test_survival_fails_for_single_copies_pending_repair_and_missed_goals() -> None:
    assert "cannot be read without node" in preflight.check_survival(site(stored="none").picture(), []).text
    picture = site().picture()
    assert preflight.check_survival(picture, []).passed
    assert (
        "repair is pending"
        in preflight.check_survival(replace(picture, stock=replace(picture.stock, astray=2)), []).text
    )
    aim = BucketGoal(bucket="photos", policy=Policy(goal=Goal.ZONE), shards=())
    found = preflight.check_survival(
        picture, [(aim, GoalStatus(state=GoalState.AT_RISK, reason="why", remedy="do this"))]
    )
    assert (found.text, found.hint) == ("the goal of photos is at risk: why", "do this")


@virtual
async def test_only_jobs_that_must_not_be_interrupted_block() -> None:
    cluster = site().cluster
    scrub, rotation = (cluster.job(cluster.create(k, {}, JobPlan(steps=("a",)))) for k in ("scrub", "keyring.rotate"))
    assert preflight.check_jobs([scrub]).passed
    found = preflight.check_jobs([scrub, rotation])
    assert (outcome(found), "(keyring.rotate) has not finished" in found.text) == ("blocks", True)
    assert not preflight.check_jobs([cluster.job(cluster.create("node.restart", {}, JobPlan(steps=("a",))))]).passed


@pytest.mark.parametrize(
    ("disk", "wanted"),
    [
        (ROOMY, "passed"),
        (replace(ROOMY, free=4 * GIB), "waivable"),
        (replace(ROOMY, free=GIB // 2, total=2 * GIB), "waivable"),
        (replace(ROOMY, free=GIB // 2, total=2 * GIB, holds_log=False), "passed"),
        (replace(ROOMY, free=0), "blocks"),
        (replace(ROOMY, error="no response"), "blocks"),
    ],
)
def test_a_disk_needs_room(disk: Disk, wanted: str) -> None:
    assert outcome(preflight.check_disk_space({"n1": [ROOMY], "n2": [disk]})) == wanted


@pytest.mark.parametrize(
    ("days", "alarmed", "wanted"), [(60, False, "passed"), (5, True, "waivable"), (-1, True, "blocks")]
)
def test_a_certificate_that_has_ended_has_no_waiver(days: int, alarmed: bool, wanted: str) -> None:
    reply = admin_pb2.ClusterStatusReply(now_unix_ms=2_000 * DAY_SECONDS)
    held = reply.nodes.add(name="n1").certificate
    held.ends_unix_ms, held.alarm = reply.now_unix_ms + days * DAY_SECONDS * 1000, "overdue" if alarmed else ""
    status = decode_snapshot(reply)
    assert outcome(preflight.check_certificates(status.certificates, status.now_ms)) == wanted


@pytest.mark.parametrize(
    ("unsaved", "wanted"),
    [({"a": 0.0}, "passed"), ({}, "waivable"), ({"a": None}, "waivable"), ({"a": 5.0, "b": 90_000.0}, "waivable")],
)
def test_backups_must_be_fresh(unsaved: dict[str, float | None], wanted: str) -> None:
    assert outcome(preflight.check_backups(unsaved)) == wanted


def test_an_error_budget_that_is_spent_or_burns_blocks_unless_it_is_that_of_drills() -> None:
    def standing(unit: Unit, left: float | None, **burn: float) -> BudgetStatus:
        objective = next(one for one in default_objectives(Tier.ENTERPRISE) if one.unit is unit)
        rates = {name.removeprefix("over_"): rate for name, rate in burn.items()}
        return BudgetStatus(objective=objective, counts=TallySum(total=9, bad=1), budget_left=left, burn=rates)

    fine = [standing(Unit.REQUESTS, 0.5), standing(Unit.SECONDS, None), standing(Unit.DRILLS, -1.0)]
    assert preflight.check_error_budget(fine).passed
    assert "exhausted" in preflight.check_error_budget([standing(Unit.REQUESTS, -0.1)]).text
    assert "burning" in preflight.check_error_budget([standing(Unit.REQUESTS, 0.5, over_1h=20, over_5m=20)]).text


def test_a_waiver_lifts_only_its_own_blocker_and_only_a_waivable_one() -> None:
    found = [preflight.check_backups({}), preflight.check_disk_space({"n1": [replace(ROOMY, free=0)]})]
    assert preflight.require_no_blockers(found[:1], ["backups"]) == ("check backups is waived",)
    with pytest.raises(SafetyRefused) as refused:
        preflight.require_no_blockers(found, ["disk"])
    assert refused.value.fields["checks"] == "backups,disk"
    assert "--waive backups" in refused.value.hint
    assert "--waive disk" not in refused.value.hint
    for name, why in (("versions", "cannot be waived"), ("moon", "is not a known check")):
        with pytest.raises(InvalidArgument, match=why):
            preflight.require_no_blockers([], [name])


@dataclass
class World:
    """The daemons, the fleet and the switcher of one node. `examined` are the next answers of the new release."""

    installation: Installation | DwError = BOTH
    examined: list[Fitness | DwError] = field(default_factory=list)
    missed_answers: int = 0

    async def status(self) -> ClusterSnapshot:
        self.missed_answers -= 1
        node = admin_pb2.NodeInfo(name="n1", state="up" if self.missed_answers < 0 else "down", version="1.1.0")
        return decode_snapshot(admin_pb2.ClusterStatusReply(nodes=[node]))

    async def disks(self, _node: NodeId) -> Sequence[Disk]:
        return (ROOMY,)

    async def groups(self) -> None:
        raise Unavailable("rpc.unavailable", "nobody tells of groups")

    spaces = reports = groups

    async def look(self, _node: NodeRow) -> Installation:
        if isinstance(self.installation, DwError):
            raise self.installation
        return self.installation

    async def examine(self, _node: NodeRow, _release: Release) -> Fitness:
        if isinstance(answer := self.examined.pop(0), DwError):
            raise answer
        return answer


async def test_every_check_is_answered_whatever_source_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gathering, "AGAIN_SECONDS", 0)
    patch = Release.parse("1.1.1")
    ready, fit = Installation(active=NEW, installed=(NEW, patch), running=True), Fitness(series=SECOND)
    async with dr_node(tmp_path) as node:

        async def findings(world: Any, method: Method = Method.SLOTS) -> dict[str, PreflightResult]:
            survey = Survey(meta=node.parts.meta, topology=world, fleet=world, clock=node.parts.clock)
            checking = gathering.Preflight(survey=survey, dr=node.parts, vitals=world)
            return {
                one.check: one for one in await checking.run_checks(UpgradeSpec(target="1.1.1", method=method), world)
            }

        found = await findings(World(ready, [replace(fit, faults=("sql.port: it is not known any more",))]))
        assert list(found) == list(Check)
        assert {name: outcome(one) for name, one in found.items() if not one.passed} == {
            "quorum": "blocks",
            "survival": "waivable",
            "backups": "waivable",
            "configuration": "blocks",
        }
        assert found["quorum"].text == "the check could not run: nobody tells of groups"
        assert found["configuration"].text.endswith(": sql.port: it is not known any more")

        assert (await findings(World(missed_answers=1)))["nodes"].passed
        assert (await findings(World(missed_answers=2)))["nodes"].text == "no response from n1"
        assert "1.1.1 is not installed" in (await findings(World()))["installed"].text
        silent = Unavailable("slot.silent", "no supervisor answers")
        assert "no supervisor answers" in (await findings(World(silent)))["installed"].text
        pulled = await findings(World(examined=[Unavailable("kube.pulling", "it is pulled"), fit]), Method.KUBERNETES)
        assert pulled["installed"].passed
        assert "accepts the settings" in pulled["configuration"].text


@pytest.mark.parametrize(("seconds", "starts"), [(2, [0, 2, 4]), (200, [0, *[gathering.TURN_SECONDS] * 2])])
@virtual
async def test_nodes_are_examined_in_turn_unless_that_takes_too_long(seconds: int, starts: list[float]) -> None:
    now, began = asyncio.get_running_loop().time, []

    async def examine(_node: NodeRow, _release: Release) -> Fitness:
        began.append(now())
        await asyncio.sleep(seconds)
        return Fitness(series=SECOND)

    switcher: Any = SimpleNamespace(look=World().look, examine=examine)
    rows: Any = [SimpleNamespace(name=name) for name in ("n1", "n2", "n3")]
    await gathering.inspect_nodes(rows, NEW, switcher, fetches=False)
    assert [one - began[0] for one in began] == pytest.approx(starts)


@pytest.mark.parametrize("missed", [1, 2])
@virtual
async def test_busy_disks_are_asked_twice_and_then_named(missed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = site().picture()
    answering, *busy = sorted(whole.spaces)
    pictures = iter([*[replace(whole, spaces={answering: whole.spaces[answering]})] * missed, whole][:2])
    monkeypatch.setattr(Assessor, "picture", AsyncMock(side_effect=pictures))
    monkeypatch.setattr(gathering, "iter_pages_with_goal", lambda _view: iter_with_pauses([[MagicMock()]]))
    monkeypatch.setattr(assessor, "policy_of", lambda _bucket, _topology: Policy(goal=Goal.NODE))
    survey = MagicMock(aside=AsyncMock(side_effect=lambda work: work()), clock=MagicMock(monotonic=float))
    _, found = await gathering.Preflight(survey=survey, dr=MagicMock(), vitals=World())._check_survival()
    assert (found.passed, f"no response from device {hex_id(busy[0])}" in found.text) == (missed == 1, missed == 2)
