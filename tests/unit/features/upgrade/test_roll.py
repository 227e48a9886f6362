"""Upgrades and rollbacks from start to end, on a site in virtual time."""

import asyncio
from dataclasses import replace

import pytest

from dwd.base.errors import Conflict, NotFound, SafetyRefused
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.base.policy import Goal
from dwd.base.slo.objectives import Indicator, Objective
from dwd.base.units import MIB
from dwd.features.slo.core.burns import Burn
from dwd.features.upgrade.core.values import FINALIZE, ROLLBACK, Phase, Stage
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command, list_absences
from dwd.meta.core.control.job_rows import JobState, JobWish
from dwd.meta.core.control.slo_counters.commands import TallySum
from tests.support.fakes.upgrade_site import NEW, OLD, Flaws, Site
from tests.support.features.upgrades import (
    failed,
    impatient,  # noqa: F401 - a fixture
    is_at,
    refused,
    resumed,
    virtually,
)

BURNING = Burn(
    objective=Objective(name="availability", indicator=Indicator.AVAILABILITY, target=0.999),
    before=TallySum(total=1_000),
    since=TallySum(total=1_000, bad=100),
)


@virtually
async def test_every_node_arrives_one_at_a_time_and_the_leader_of_control_last() -> None:
    site = Site(zones="aabb")
    announced: list[bool] = []
    site.on_switch = lambda name: announced.append(
        site.leader != name and site.noticed(AbsenceKind.FAILOVER) == site.noticed(AbsenceKind.MAINTENANCE) == {name}
    )
    row = await site.run()
    assert row.state is JobState.DONE
    is_at(site, NEW, Phase.UPGRADED)
    assert [name for name, _ in site.switches] == ["n2", "n3", "n4", "n1"]
    assert announced == [True] * 4
    assert (row.done, row.total, site.upgrade.by, site.upgrade.source) == (4, 4, "ann", OLD)
    assert "n2 showed no problems in 20.0 s, based on 500 requests" in row.result
    assert all(list(one.took_ms) == ["leaving", "switching", "catching up", "healing"] for one in site.passages())
    switched = "upgrade.node_switched"
    assert site.events() == ["upgrade.canary", switched, "upgrade.rolling", *[switched] * 3, "upgrade.upgraded"]


@virtually
async def test_nodes_of_a_zone_leave_together_when_every_bucket_survives_a_zone() -> None:
    site = Site(zones="aabbcc", goal=Goal.ZONE)
    site.away_max = 2
    await site.run()
    is_at(site, NEW, Phase.UPGRADED)
    began = {one.node: one.began_unix_ms for one in site.passages()}
    assert began["n2"] < began["n3"] == began["n4"] < began["n5"] == began["n6"] < began["n1"]


@pytest.mark.parametrize(
    ("flaws", "soak", "text"),
    [
        (Flaws(never_starts={"n2"}), 20, "it never got ready"),
        (Flaws(crash_loops={"n2"}), 20, "it has crashed 3 times"),
        (Flaws(slow_after=0), 20, "it is slow"),
        pytest.param(Flaws(slow_after=560), 600, "it is slow", marks=pytest.mark.campaign),
        (Flaws(leak_per_second=2 * MIB), 600, "its memory usage keeps growing"),
    ],
)
@virtually
async def test_canary_goes_back_by_itself_when_it_is_flawed(flaws: Flaws, soak: int, text: str) -> None:
    site = Site()
    site.flaws = flaws
    failed(await site.run(soak=str(soak)), "upgrade.rolled_back", text)
    is_at(site, OLD, Phase.ROLLED_BACK)
    assert {name for name, _ in site.switches} == {"n2"}
    assert "upgrade.node_failed" in site.events()


@pytest.mark.campaign
@virtually
async def test_canary_goes_back_when_it_crashes_after_nine_minutes() -> None:
    site = Site()
    await site.activate("n3", NEW)
    job = await site.start(soak="600")
    await asyncio.sleep(545)
    site.crash("n3")
    failed(await site.cluster.over(job), "upgrade.rolled_back", "n3 failed: its daemon exited after 9 min")
    is_at(site, OLD, Phase.ROLLED_BACK)


@virtually
async def test_canary_goes_back_when_its_machine_falls_silent_and_returns() -> None:
    site = Site()
    job = await site.start(soak="600")
    await asyncio.sleep(30)
    site.power("n2", on=False)
    await site.until(lambda: site.upgrade.phase is Phase.ROLLING_BACK, 60)
    site.power("n2", on=True)
    failed(await site.cluster.over(job), "upgrade.rolled_back", "has not responded")
    is_at(site, OLD, Phase.ROLLED_BACK)


@virtually
async def test_time_in_a_pause_is_no_soak() -> None:
    site = Site()
    job = await site.start(soak="60")
    await asyncio.sleep(30)
    assert (await site.desk.pause()).state is JobState.PAUSED
    await asyncio.sleep(100)
    assert (await site.desk.resume(by="bob")).job == job
    await asyncio.sleep(25)
    assert (site.upgrade.phase, len(site.switches)) == (Phase.CANARY, 1)
    await site.cluster.over(job)
    is_at(site, NEW, Phase.UPGRADED)


@pytest.mark.parametrize(
    ("flaws", "text"),
    [
        (Flaws(never_starts={"n3"}), "n3 failed: it never got ready"),
        (Flaws(never_catches_up={"n3"}), "n3 is behind in the control group"),
        (Flaws(loses_device={"n3"}), "device d of n3 is failed"),
        (Flaws(never_heals={"n3"}), "repair is pending for 1 block"),
    ],
)
@virtually
async def test_upgrade_stops_when_a_node_fails_and_another_operator_resumes_it(flaws: Flaws, text: str) -> None:
    site = Site()
    site.flaws = flaws
    failed(await site.run(), "upgrade.stopped", text)
    assert (site.upgrade.phase, site.machines["n1"].runs) == (Phase.STOPPED, OLD)
    assert "`dwctl upgrade resume`" in (await refused("upgrade.under_way", site.start(by="bob"))).hint
    site.flaws = Flaws()
    assert (await resumed(site)).state is JobState.DONE
    is_at(site, NEW, Phase.UPGRADED)
    assert site.switches.count(("n2", NEW)) == 1


@pytest.mark.parametrize(
    ("crashes", "text"), [(0, "its gateway worker 1 was killed by SIGSEGV"), (3, "it has crashed 3 times")]
)
@virtually
async def test_upgrade_stops_when_a_node_of_an_earlier_wave_crashes(crashes: int, text: str) -> None:
    site = Site(zones="abcd")

    def crash_n3(switching: str) -> None:
        if switching == "n4" and crashes:
            for _ in range(crashes):
                site.crash("n3")
        elif switching == "n4":
            site.machines["n3"].worker_crashed_at = site.clock.monotonic()

    site.on_switch = crash_n3
    failed(await site.run(), "upgrade.stopped", f"n3 failed: {text}")
    assert site.machines["n1"].runs == OLD
    assert (await resumed(site)).state is JobState.DONE
    is_at(site, NEW, Phase.UPGRADED)


@pytest.mark.parametrize(("name", "text"), [("n2", "it has crashed 3 times"), ("n3", "it has crashed 3 more times")])
@virtually
async def test_nodes_that_were_switched_before_a_resume_are_still_checked(name: str, text: str) -> None:
    site = Site(zones="abcde")
    crashing = {"n4": "n3", "n5": name}

    def crash(switching: str) -> None:
        for _ in range(3 if switching in crashing else 0):
            site.crash(crashing[switching])

    site.on_switch = crash
    failed(await site.run(), "upgrade.stopped", "n3 failed: it has crashed 3 times")
    failed(await resumed(site), "upgrade.stopped", f"{name} failed: {text}")
    assert site.machines["n1"].runs == OLD
    assert (await resumed(site)).state is JobState.DONE


@virtually
async def test_all_go_back_and_the_broken_node_first_when_that_was_ordered() -> None:
    site = Site()
    site.flaws = Flaws(crash_loops={"n3"})
    failed(await site.run(on_failure="rollback"), "upgrade.rolled_back", "n3 failed")
    is_at(site, OLD, Phase.ROLLED_BACK)
    assert site.switches[2:] == [("n3", OLD), ("n2", OLD)]


@pytest.mark.campaign
@virtually
async def test_upgrade_stops_when_a_slot_is_gone_and_when_a_node_that_had_arrived_runs_the_old_release() -> None:
    site = Site(zones="abcd")
    site.machines["n4"].lacks = NEW
    failed(await site.run(), "upgrade.stopped", "cannot switch n4: 1.2.0 is not installed")
    site.machines["n4"].lacks = ""
    job = (await site.desk.resume(by="bob")).job
    await site.until(lambda: any(one.node == "n4" and one.stage is Stage.DONE for one in site.passages()))
    await site.jobs.ask(job, JobWish.PAUSE, deadline=1e12)
    await site.activate("n4", OLD)
    failed(await resumed(site), "upgrade.stopped", "n4 failed: it is running 1.1.0 again")
    await resumed(site)
    is_at(site, NEW, Phase.UPGRADED)


@virtually
async def test_no_further_node_leaves_when_an_objective_burns() -> None:
    site = Site()

    def burn(name: str) -> None:
        site.burning = (BURNING,) if name == "n3" else ()

    site.on_switch = burn
    failed(await site.run(), "upgrade.stopped", "objective availability is burning")
    assert site.machines["n1"].runs == OLD


@virtually
async def test_no_node_leaves_while_another_is_down_and_nothing_goes_back_for_that() -> None:
    site = Site(zones="abcde")
    job = await site.start(on_failure="rollback")
    await site.until(lambda: site.events()[-1:] == ["upgrade.node_switched"])
    site.power("n5", on=False)
    failed(await site.cluster.over(job), "upgrade.stopped", "cannot restart n3: no response from n5")
    assert site.switches == [("n2", NEW)]


@virtually
async def test_record_tells_why_when_the_job_meets_an_error_that_does_not_pass() -> None:
    site = Site()
    job = await site.start()
    site.refusal = Conflict("test.refused", "this node cannot do that")
    failed(await site.cluster.over(job), "test.refused", "")
    assert (site.upgrade.phase, site.upgrade.reason) == (Phase.STOPPED, "this node cannot do that")


@virtually
async def test_rollback_does_not_take_nodes_for_down_when_they_answer_late() -> None:
    site = Site()
    await site.run()
    site.busy = True
    await site.run(ROLLBACK)
    is_at(site, OLD, Phase.ROLLED_BACK)


@virtually
async def test_two_operators_who_start_at_once_get_one_upgrade() -> None:
    site = Site()
    jobs = await asyncio.gather(site.start(by="ann"), site.start(by="bob", soak="10"))
    rows = [await site.cluster.over(job) for job in jobs]
    assert sorted(row.error_code for row in rows) == ["", "upgrade.under_way"]
    assert len(await site.store.history()) == 1
    assert len(site.switches) == 3
    is_at(site, NEW, Phase.UPGRADED)


@virtually
async def test_cancelling_stops_the_upgrade_and_keeps_an_operators_own_maintenance() -> None:
    site = Site()
    own = absence_command(AbsenceKind.MAINTENANCE, NodeId(3), Notice(seconds=9_000, by="eve"))
    site.cluster.apply(NodeId(0), CONTROL_GROUP, own, None)
    job = await site.start()
    await site.until(lambda: site.noticed(AbsenceKind.FAILOVER) == {"n3"})
    await site.jobs.ask(job, JobWish.CANCEL, deadline=1e12)
    assert (await site.cluster.over(job)).state is JobState.CANCELLED
    assert (site.upgrade.phase, site.noticed(AbsenceKind.FAILOVER)) == (Phase.STOPPED, set())
    await refused("upgrade.not_running", site.desk.pause())
    await resumed(site)
    assert site.releases() == {NEW}
    assert list_absences(site.control.topology(), AbsenceKind.MAINTENANCE)[NodeId(3)].notice.by == "eve"
    await refused("upgrade.not_stopped", site.desk.resume(by="bob"))


@virtually
async def test_rollback_takes_over_a_job_that_is_in_the_middle_of_a_node() -> None:
    site = Site()
    roll = await site.start()
    await site.until(lambda: ("n3", NEW) in site.switches)
    assert (await site.run(ROLLBACK)).state is JobState.DONE
    assert (await site.cluster.over(roll)).state is JobState.CANCELLED
    is_at(site, OLD, Phase.ROLLED_BACK)
    await refused("upgrade.back_already", site.start(ROLLBACK))


@virtually
async def test_upgrade_with_a_manual_canary_can_be_rolled_back_and_repeated() -> None:
    site = Site()
    await site.activate("n1", NEW)
    await refused("upgrade.canary", site.start(canary="n2"))
    await site.run()
    is_at(site, NEW, Phase.UPGRADED)
    assert (await site.run(ROLLBACK)).result == f"every node runs {OLD} again"
    is_at(site, OLD, Phase.ROLLED_BACK)
    await site.run()
    is_at(site, NEW, Phase.UPGRADED)
    assert [one.number for one in await site.store.history()] == [1, 2]


@virtually
async def test_the_only_node_of_a_cluster_is_upgraded_and_goes_back() -> None:
    site = Site(zones="a")
    await site.activate("n1", NEW)
    await site.run(waive="quorum")
    assert site.upgrade.source == OLD
    await site.run(ROLLBACK)
    assert site.releases() == {OLD}


@virtually
async def test_the_only_node_is_not_switched_again_and_again_to_a_release_that_never_starts() -> None:
    site = Site(zones="a")
    site.flaws = Flaws(never_starts={"n1"})
    failed(await site.run(waive="quorum"), "upgrade.rolled_back", "it never got ready")
    assert site.switches == [("n1", NEW)]


@virtually
async def test_rollback_stops_while_a_node_is_off_and_is_resumed_as_a_rollback() -> None:
    site = Site()
    await site.run()
    site.power("n3", on=False)
    failed(await site.run(ROLLBACK), "upgrade.stopped", "the rollback has stopped: n3 failed")
    assert site.machines["n1"].runs == site.machines["n2"].runs == NEW
    site.power("n3", on=True)
    assert (await resumed(site)).kind == ROLLBACK
    is_at(site, OLD, Phase.ROLLED_BACK)


@virtually
async def test_rollback_is_refused_without_an_upgrade_and_without_the_old_slot() -> None:
    site = Site()
    with pytest.raises(NotFound):
        await site.start(ROLLBACK)
    await site.run()
    site.machines["n3"].lacks = OLD
    with pytest.raises(SafetyRefused, match=r"1\.1\.0 is not installed on n3"):
        await site.start(ROLLBACK)


@virtually
async def test_finalising_starts_by_the_clock_once_and_a_rollback_then_lowers_the_version_first() -> None:
    site = Site()
    await site.run(auto_finalize="100")
    await asyncio.sleep(90)
    assert site.jobs.live() == ()
    await site.until(lambda: site.upgrade.auto_finalize_job, 30)
    (row,) = site.jobs.live()
    assert (row.kind, row.asked_by) == (FINALIZE, "ann (auto-finalize)")
    await site.store.change(1, lambda old: replace(old, phase=Phase.FINALIZING, job=row.job), fence=None)
    with pytest.raises(Conflict, match="being finalized"):
        await site.start(ROLLBACK)
    await site.cluster.over(row.job)
    await site.store.change(1, lambda old: replace(old, phase=Phase.FINALIZED), fence=None)
    back = await site.run(ROLLBACK)
    assert "the active version falls to 18" in back.plan.lines
    assert site.lowered == [18]
    is_at(site, OLD, Phase.ROLLED_BACK)


@virtually
async def test_a_patch_needs_no_finalising_and_the_next_upgrade_may_follow() -> None:
    site = Site(target="1.1.1")
    await site.run(auto_finalize="0")
    await asyncio.sleep(20)
    assert not site.upgrade.auto_finalize_job
    await refused("upgrade.nothing", site.start())
    site.source, site.target = "1.1.1", NEW
    await site.run()
    is_at(site, NEW, Phase.UPGRADED)
