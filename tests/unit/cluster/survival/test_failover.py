"""Failover of a leader, a node and a zone: what is done, what is refused, and what happens to its runner."""

import asyncio
import math
from collections import Counter
from dataclasses import replace
from itertools import chain, repeat
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.admission import Admission
from dwd.base.errors import Conflict, DwError, SafetyRefused
from dwd.base.ids import GroupId, NodeId
from dwd.cluster.survival.assessor import Assessor
from dwd.cluster.survival.core.snapshot import BlockCounts
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command, find_nodes_barred_from_leading
from dwd.meta.core.control.commands import AskJob, UpdateNode
from dwd.meta.core.control.job_rows import JobRow, JobState, JobWish
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.rows import Domain, Liveness, NodeAddresses
from tests.support.fakes.job_cluster import JobCluster
from tests.support.jobs.harness import Scenario, survive
from tests.unit.cluster.survival.site import (
    HAND_OVER_SECONDS,
    THREE_ZONES,
    Site,
    SiteAssessor,
    SiteSurvey,
    kinds,
    site,
    site_of,
    virtual,
)

OPEN, CLOSING, CLOSED = Admission


def doors(at: Site) -> dict[int, Admission]:
    """Returns those that are not open."""
    return {node: at.admission(node) for node in at.cluster.nodes if at.admission(node) is not OPEN}


@virtual
async def test_a_zone_hands_over_closes_and_returns_with_both_in_the_history() -> None:
    at = site(shards=11)
    job = await at.start("failover.zone", {"zone": "z1", "drain": "30s", "reason": "power"})
    await asyncio.sleep(20)
    assert doors(at) == {1: CLOSING, 4: CLOSING}
    assert Counter(at.leader.values()) == {2: 4, 3: 4, 5: 4}
    at.requests[NodeId(4)] = 1
    await asyncio.sleep(40)
    assert doors(at) == {1: CLOSED, 4: CLOSED}
    assert at.cluster.job(job).blocker == "requests in progress on n4"
    at.requests.clear()
    assert (await at.cluster.over(job)).result.startswith(
        "zone z1 can be shut down; leadership of 12 groups transferred, longest interr"
    )

    assert (
        "is serving again; leadership of 4 groups"
        in (await at.carry_out("failover.zone", zone="z1", return_="yes")).result
    )
    assert not doors(at)
    assert sorted(Counter(at.leader.values()).values()) == [2, 2, 2, 3, 3]
    away, back = await at.history().list_failovers()
    assert (away.manner, away.subject, away.by, away.reason, away.outcome) == (
        "zone",
        "zone z1",
        "ann",
        "power",
        "done",
    )
    assert HAND_OVER_SECONDS <= away.longest_ms / 1000 < 2 * HAND_OVER_SECONDS
    assert (back.manner, back.targets) == ("return", ("n1", "n4"))


@virtual
async def test_a_plan_waits_for_an_election_but_not_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    at = site()
    at.electing_until = at.cluster.clock.monotonic() + 2
    assert (await at.carry_out("failover.leader", group="1")).state is JobState.DONE

    async def nothing_stored() -> tuple[BlockCounts, set[int]]:
        return at.stock, set()

    assessor = Assessor(SiteSurvey(at.cluster.nodes[NodeId(3)]))
    monkeypatch.setattr(assessor, "_read_block_counts", nothing_stored)
    at.electing_until = at.cluster.clock.monotonic() + 2
    assert all(group.working for group in (await assessor.picture()).groups)
    at.electing_until = math.inf
    with pytest.raises(DwError, match="group 1 has no leader"):
        await at.start("failover.leader", {"group": "1"})


@virtual
async def test_a_node_may_not_be_switched_off_while_another_has_failed_meanwhile() -> None:
    at = site()
    job = await at.start("failover.zone", {"zone": "z1"})
    await asyncio.sleep(8)
    at.cluster.judge(NodeId(6), Liveness.DOWN)
    await asyncio.sleep(60)
    assert at.cluster.job(job).blocker.startswith(
        "do not shut it down yet: if zone z1 were shut down, blocks with profile rs-4-2"
    )
    at.cluster.judge(NodeId(6), Liveness.UP)
    assert (await at.cluster.over(job)).state is JobState.DONE


@virtual
async def test_a_zone_may_not_be_switched_off_when_a_node_has_joined_it_meanwhile() -> None:
    at = site(stored="replica-3")
    job = await at.start("failover.zone", {"zone": "z1"})
    await asyncio.sleep(8)
    at.apply(UpdateNode(node=NodeId(6), addresses=NodeAddresses(grpc="", s3="", admin=""), domain=Domain(zone="z1")))
    ended = await at.cluster.over(job)
    assert (ended.state, "n6 joined zone z1 during the failover" in str(ended)) == (JobState.FAILED, True)


@virtual
async def test_the_result_says_so_when_a_request_never_ends() -> None:
    at = site()
    at.requests[NodeId(1)] = 1
    assert (await at.carry_out("failover.node", node="n1")).result.endswith("clients may still be using n1")


@virtual
async def test_cancelling_takes_the_node_back_when_nobody_takes_over() -> None:
    at = site()
    at.refusing = True
    job = await at.start("failover.node", {"node": "n1"})
    await asyncio.sleep(20)
    assert "another voter to take over the control group, group 1" in at.cluster.job(job).blocker
    at.apply(AskJob(job=job, wish=JobWish.CANCEL))
    await at.cluster.over(job)
    assert not doors(at)
    assert [entry.outcome for entry in await at.history().list_failovers()] == ["cancelled"]


@virtual
async def test_one_leader_goes_where_it_is_sent_or_the_job_fails() -> None:
    at = site()
    assert (await at.carry_out("failover.leader", group="2", to="n5")).result.startswith(
        "n5 leads group 2; leadership of 1 group"
    )
    assert at.leader == {0: 1, 1: 1, 2: 5}
    at.refusing = True
    assert (await at.carry_out("failover.leader", group="control")).error_code == "failover.not_taken_over"
    assert [entry.outcome for entry in await at.history().list_failovers()] == ["done", "failed"]


@virtual
async def test_a_relieved_node_is_spared_for_a_while_and_is_the_last_resort() -> None:
    at = site(("a", "b", "c"), stored="replica-3")
    for name in ("n1", "n2"):
        await at.carry_out("failover.leader", node=name)
    assert set(at.leader.values()) == {3}
    assert not doors(at)
    await at.carry_out("failover.node", node="n3")
    assert set(at.leader.values()) == {1, 2}
    assert find_nodes_barred_from_leading(at.topology(), at.cluster.clock.unix_ms() + 600_000) == {3}


@pytest.mark.parametrize(
    ("places", "stored", "down", "kind", "arguments", "refusal"),
    [
        (("a", "a", "a"), "replica-3", (), "zone", {"zone": "a"}, "zone a is the only zone"),
        (
            ("a", "a", "b"),
            "replica-3",
            (),
            "zone",
            {"zone": "a"},
            "the control group, group 1, group 2 would have no quorum",
        ),
        (("a", "b", "c"), "replica-3", (2,), "node", {"node": "n1"}, "would have no quorum"),
        (("a", "b", "c"), "none", (), "node", {"node": "n1"}, "it stores the last copies"),
        (THREE_ZONES, "rs-4-1", (), "zone", {"zone": "z2"}, "blocks with profile rs-4-1 would be unreadable"),
    ],
)
@virtual
async def test_force_does_not_override(
    places: tuple[str, ...], stored: str, down: tuple[int, ...], kind: str, arguments: dict[str, str], refusal: str
) -> None:
    at = site(places, stored=stored)
    at.down(*down)
    with pytest.raises(SafetyRefused, match=refusal):
        await at.start(f"failover.{kind}", arguments, force=True)


@virtual
async def test_busy_disks_are_asked_twice_and_then_named(monkeypatch: pytest.MonkeyPatch) -> None:
    at = site()
    whole = at.picture()
    busy = replace(whole, spaces={})
    monkeypatch.setattr(SiteAssessor, "picture", AsyncMock(side_effect=chain([busy] * 3, repeat(whole))))
    with pytest.raises(SafetyRefused, match=r"would be unreadable.*; no response from device"):
        await at.start("failover.node", {"node": "n1"})
    await at.start("failover.node", {"node": "n1"})


@pytest.mark.parametrize("arguments", [{"group": "1"}, {"node": "n1"}])
@virtual
async def test_the_last_voter_keeps_its_group(arguments: dict[str, str]) -> None:
    at = site()
    at.voters[GroupId(1)] = (NodeId(1),)
    with pytest.raises(SafetyRefused, match="no other voter could lead group 1"):
        await at.start("failover.leader", arguments)


@pytest.mark.parametrize("trouble", ["full", "astray"])
@virtual
async def test_only_force_passes_what_cannot_be_proven(trouble: str) -> None:
    at = site()
    if trouble == "full":
        at.full = {NodeId(2), NodeId(3), NodeId(5)}
    else:
        at.stock = BlockCounts(blocks=at.stock.blocks, astray=1)
    with pytest.raises(SafetyRefused, match=r"photos would be unwritable|repair is pending"):
        await at.start("failover.zone", {"zone": "z1"})
    assert (await at.carry_out("failover.zone", zone="z1", force=True)).state is JobState.DONE


@pytest.mark.parametrize(
    ("kind", "arguments", "code"),
    [
        ("leader", {}, "failover.arguments"),
        ("leader", {"group": "1", "node": "n1"}, "failover.arguments"),
        ("leader", {"group": "77"}, "raft.no_group"),
        ("leader", {"group": "1", "to": "n1"}, "failover.leads_already"),
        ("leader", {"group": "1", "to": "n6"}, "failover.no_heir"),
        ("node", {"node": "n9"}, "node.not_found"),
        ("node", {"node": "n1", "colour": "red"}, "failover.arguments"),
        ("node", {"node": "n1", "drain": "1d"}, "failover.arguments"),
        ("node", {"node": "n1", "reason": "\x1b[2J"}, "node.bad_reason"),
        ("node", {"node": "n1", "return": "yes"}, "failover.not_away"),
        ("zone", {"zone": "z9"}, "node.no_such_zone"),
    ],
)
@virtual
async def test_bad_input_is_refused_with_a_hint(kind: str, arguments: dict[str, str], code: str) -> None:
    with pytest.raises(DwError) as refused:
        await site().start(f"failover.{kind}", arguments)
    assert (refused.value.code, bool(refused.value.hint)) == (code, True)


@virtual
async def test_the_second_operator_is_told_who_came_first() -> None:
    at = site()
    first = await at.start("failover.zone", {"zone": "z1"})
    with pytest.raises(Conflict, match=rf"ann has already started failover.zone \(zone z1\): job j{first}"):
        await at.start("failover.zone", {"zone": "z2"})


@virtual
async def test_a_refusal_names_the_nodes_that_are_failed_over_already() -> None:
    at = site()
    await at.cluster.over(await at.start("failover.zone", {"zone": "z1"}))
    with pytest.raises(SafetyRefused, match=r"no quorum \(already failed over: n1, n4\)"):
        await at.start("failover.zone", {"zone": "z2"})


@pytest.mark.parametrize("late", [False, True], ids=["beside it", "after it"])
@pytest.mark.parametrize("zone", ["z1", "z2"])
@virtual
async def test_of_two_plans_that_were_both_safe_only_the_first_is_carried_out(zone: str, late: bool) -> None:
    at = site()
    wishes = ({"zone": "z1"}, {"zone": zone, "reason": "other"})
    plans = [(await at.book().plan("failover.zone", wish, force=False))[0] for wish in wishes]
    first = at.cluster.create("failover.zone", wishes[0], plans[0])
    if late:
        await at.cluster.over(first)
    second = await at.cluster.over(at.cluster.create("failover.zone", wishes[1], plans[1]))
    assert (second.state, second.error_code) == (JobState.FAILED, "job.plan_changed")
    assert ("the plan is out of date" if late else "has already started failover.zone") in second.error
    assert (await at.cluster.over(first)).state is JobState.DONE
    assert doors(at) == {1: CLOSED, 4: CLOSED}


@virtual
async def test_a_plan_is_stale_once_the_leader_or_the_margin_has_changed_but_not_by_traffic() -> None:
    at = site()
    wishes = {"failover.leader": {"group": "1"}, "failover.node": {"node": "n2"}}
    hashes = {kind: (await at.book().plan(kind, wish, force=False))[1] for kind, wish in wishes.items()}
    at.leader[GroupId(1)] = NodeId(2)
    assert (await at.book().plan("failover.node", wishes["failover.node"], force=False))[1] == hashes["failover.node"]
    at.down(5)
    for kind, wish in wishes.items():
        with pytest.raises(Conflict, match="has changed since it was shown"):
            await at.start(kind, wish, agreed=hashes[kind])


def prepare(cluster: JobCluster, *, away: bool) -> None:
    """A killed runner stays alive as a member: the loss of a second node is another test's subject."""
    at = Site(cluster, ("a", "b", "c"), stored="replica-3")

    def kill(node: NodeId) -> None:
        cluster.nodes[node].life.over = True

    cluster.kill = kill  # type: ignore[method-assign]
    if away:
        at.leader = dict.fromkeys(at.leader, NodeId(2))
        at.apply(absence_command(AbsenceKind.FAILOVER, NodeId(1), Notice(closed=True)))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "arguments", "closed", "leads"),
    [
        ("leader", {"group": "1", "to": "n2"}, {}, 1),
        pytest.param("leader", {"node": "n1"}, {}, 0, marks=pytest.mark.campaign),
        ("zone", {"zone": "a"}, {1: CLOSED}, 0),
        pytest.param("node", {"node": "n1"}, {1: CLOSED}, 0, marks=pytest.mark.campaign),
        pytest.param("node", {"node": "n1", "return": "yes"}, {}, 1, marks=pytest.mark.campaign),
    ],
)
@pytest.mark.sampled
def test_it_ends_once_when_its_runner_dies_or_sleeps(
    kind: str, arguments: dict[str, str], closed: dict[int, Admission], leads: int
) -> None:
    def check(cluster: JobCluster, _row: JobRow) -> None:
        at = site_of(cluster)
        records: list[Any] = [one.command for one in cluster.log if isinstance(one.command, SetRecord)]
        assert doors(at) == closed
        assert list(at.leader.values()).count(NodeId(1)) == leads
        assert len({record.path for record in records}) == 1
        assert b'"outcome":"done"' in records[-1].body

    scenario = Scenario(
        kinds=kinds,
        kind=f"failover.{kind}",
        arguments=arguments,
        prepare=lambda cluster: prepare(cluster, away="return" in arguments),
        check=check,
        shards=1,
    )
    assert survive(scenario) > 20
