"""When autopilot removes a dead node, and how maintenance begins and ends."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.ids import DeviceId, NodeId
from dwd.base.policy import Goal, Policy
from dwd.base.settings.proposal import Proposal
from dwd.blocks.healing.core.needs import is_dead
from dwd.cluster.survival.autopilot import Autopilot
from dwd.cluster.survival.core.dead import AUTOPILOT, GRACE
from dwd.cluster.survival.maintenance import Maintenance
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command, list_absences
from dwd.meta.core.control.commands import AskJob, CreateJob, SetSetting
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.job_rows import JobState, JobWish
from dwd.meta.core.control.rows import DeviceState, Liveness, NodeRow
from tests.unit.cluster.survival.site import Site, site, virtual

SEVEN = ("a", "b", "c", "a", "b", "c", "a")
GRACE_SECONDS = 60


class Watch:
    """The two workers on node 1, which leads control. Removals stay under way, for no votes move on a site."""

    def __init__(self, places: tuple[str, ...] = SEVEN, *, on: bool = True) -> None:
        self.site: Site = site(places, stored="replica-3")
        node = self.site.cluster.nodes[NodeId(1)]
        self.ahead_ms = 0
        self.now_ms = node.clock.unix_ms
        own: Any = SimpleNamespace(monotonic=node.clock.monotonic, unix_ms=lambda: self.now_ms() + self.ahead_ms)
        self.autopilot = Autopilot(meta=node, jobs=self.site.book(1), clock=own, now_ms=self.now_ms)
        self.maintenance = Maintenance(node, own, now_ms=self.now_ms)
        self.site.apply(SetSetting(name=AUTOPILOT.name, value="on" if on else ""))
        self.site.apply(SetSetting(name=GRACE.name, value=f"{GRACE_SECONDS}s"))

    async def passes(self, seconds: int) -> None:
        for _ in range(seconds // 10):
            await self.autopilot.work()
            await self.maintenance.work()
            await asyncio.sleep(10)

    def proposed(self, kind: type[Any]) -> list[Any]:
        return [one.command for one in self.site.cluster.log if isinstance(one.command, kind)]

    def removals(self) -> list[str]:
        return [job.arguments[0].value for job in self.proposed(CreateJob)]

    def row(self, node: int) -> NodeRow:
        return self.site.topology().nodes[node - 1]

    def in_maintenance(self, node: int) -> bool:
        found = list_absences(self.site.topology(), AbsenceKind.MAINTENANCE).get(NodeId(node))
        return found is not None and found.is_active(self.now_ms())

    def is_rebuilt(self, node: int) -> bool:
        return is_dead(self.site.blocks.devices()[DeviceId(100 + node)], self.site.cluster.clock.unix_ms(), 1000)

    async def waits_for(self) -> str:
        return (await self.autopilot.review_dead_nodes())[0].waits_for


@virtual
async def test_dead_nodes_are_removed_after_the_grace_and_one_at_a_time() -> None:
    watch = Watch()
    await watch.passes(GRACE_SECONDS + 10)
    watch.site.down(5)
    await watch.passes(20)
    watch.site.down(4)
    await watch.passes(GRACE_SECONDS - 30)
    assert watch.removals() == []
    await watch.passes(3 * GRACE_SECONDS)
    assert watch.removals() == ["n5"]
    assert watch.proposed(CreateJob)[0].asked_by == "autopilot"
    assert "node.remove is in progress" in (await watch.autopilot.review_dead_nodes())[1].waits_for


@virtual
async def test_a_new_leader_of_control_waits_for_nodes_that_are_starting_too() -> None:
    watch = Watch()
    watch.site.down(5)
    await asyncio.sleep(2 * GRACE_SECONDS)
    await watch.passes(GRACE_SECONDS - 10)
    assert watch.removals() == []


@pytest.mark.parametrize(
    ("places", "on", "down", "why"),
    [
        (SEVEN, False, (5,), "autopilot is off"),
        (SEVEN, True, (2, 5, 7), "looks like an outage"),
        (("a", "b", "c"), True, (2,), "fewer than 3 working nodes"),
    ],
)
@virtual
async def test_nothing_is_removed_when(places: tuple[str, ...], on: bool, down: tuple[int, ...], why: str) -> None:
    watch = Watch(places, on=on)
    watch.site.down(*down)
    await watch.passes(2 * GRACE_SECONDS)
    assert watch.removals() == []
    assert why in await watch.waits_for()


@pytest.mark.parametrize("goal", [Goal.NODE, Goal.ZONE])
@virtual
async def test_the_last_node_of_a_zone_is_removed_only_where_no_goal_needs_the_zone(goal: Goal) -> None:
    watch = Watch(("a", "b", "a", "b", "a", "c"))
    watch.site.policies = {Policy(profile="replica-3", goal=goal): "photos"}
    watch.site.down(6)
    await watch.passes(4 * GRACE_SECONDS)
    assert watch.removals() == ([] if goal is Goal.ZONE else ["n6"])
    if goal is Goal.ZONE:
        assert "bucket photos must survive the loss of a zone, but the quorum of" in await watch.waits_for()
        assert {event.kind for event in watch.proposed(RecordEvent)} == {"autopilot.refused"}


@virtual
async def test_a_node_that_is_failed_over_is_never_removed() -> None:
    watch = Watch()
    watch.site.apply(absence_command(AbsenceKind.FAILOVER, NodeId(5), Notice()))
    watch.site.down(5)
    await watch.passes(2 * GRACE_SECONDS)
    assert watch.removals() == []


@virtual
async def test_a_removal_that_an_operator_cancelled_is_not_started_again() -> None:
    watch = Watch()
    watch.site.down(5)
    await watch.passes(GRACE_SECONDS + 20)
    (job,) = watch.site.book().live()
    watch.site.apply(AskJob(job=job.job, wish=JobWish.CANCEL))
    await watch.passes(3 * GRACE_SECONDS)
    assert watch.removals() == ["n5"]
    assert "ended as cancelled" in await watch.waits_for()


@virtual
async def test_a_node_that_returns_before_its_removal_begins_keeps_its_devices() -> None:
    at = site(SEVEN, stored="replica-3")
    at.cluster.judge(NodeId(5), Liveness.DOWN)
    plan, _ = await at.book().plan("node.remove", {"node": "n5"}, force=False)
    at.cluster.judge(NodeId(5), Liveness.UP)
    row = await at.cluster.over(at.cluster.create("node.remove", {"node": "n5"}, plan))
    assert (row.state, row.error_code) == (JobState.FAILED, "node.came_back")
    assert {device.state for device in at.topology().devices} == {DeviceState.ACTIVE}


@virtual
async def test_maintenance_holds_back_rebuilds_and_the_grace_begins_at_its_end() -> None:
    watch = Watch()
    await watch.maintenance.begin([watch.row(5)], 150, by="ann", reason="new fans")
    watch.site.down(5)
    await watch.passes(140)
    assert watch.in_maintenance(5)
    assert not watch.is_rebuilt(5)
    await watch.passes(GRACE_SECONDS)
    assert not watch.in_maintenance(5)
    assert watch.is_rebuilt(5)
    assert watch.removals() == []
    await watch.passes(30)
    assert watch.removals() == ["n5"]
    assert [e.kind for e in watch.proposed(RecordEvent)] == [
        "maintenance.began",
        "maintenance.ended",
        "autopilot.decided",
    ]


@virtual
async def test_maintenance_that_is_ended_leaves_nothing_behind_and_a_renewed_one_stays() -> None:
    watch = Watch()
    await watch.maintenance.begin([watch.row(4), watch.row(5)], 600, by="ann", reason="")
    await watch.maintenance.end([watch.row(4), watch.row(6)], by="ann")
    await watch.passes(10)
    (first,) = list_absences(watch.site.topology(), AbsenceKind.MAINTENANCE).values()
    assert first.node == 5
    await watch.maintenance.begin([watch.row(5)], 600, by="ann", reason="")
    with pytest.raises(Conflict):
        watch.site.apply(first.removal_command())


@virtual
async def test_extended_maintenance_keeps_its_reason() -> None:
    watch = Watch()
    await watch.maintenance.begin([watch.row(5)], 600, by="ann", reason="new fans")
    await watch.maintenance.begin([watch.row(4), watch.row(5)], 900, by="ann", reason="")
    absences = list_absences(watch.site.topology(), AbsenceKind.MAINTENANCE)
    assert {node: absence.notice.reason for node, absence in absences.items()} == {4: "", 5: "new fans"}


@pytest.mark.parametrize(("seconds", "reason"), [(8 * 86_400, ""), (60, "two\nlines"), (60, "x" * 101)])
@virtual
async def test_maintenance_refuses_bad_input_and_changes_nothing(seconds: int, reason: str) -> None:
    watch = Watch()
    with pytest.raises(InvalidArgument):
        await watch.maintenance.begin([watch.row(5)], seconds, by="ann", reason=reason)
    assert not list_absences(watch.site.topology(), AbsenceKind.MAINTENANCE)


@virtual
async def test_no_grace_and_no_maintenance_ends_when_the_clock_of_the_leader_jumps_a_day_ahead() -> None:
    watch = Watch()
    await watch.maintenance.begin([watch.row(4)], 600, by="ann", reason="")
    await watch.passes(GRACE_SECONDS + 10)
    watch.site.down(5)
    watch.ahead_ms = 86_400_000
    await watch.passes(30)
    assert watch.removals() == []
    assert watch.in_maintenance(4)


def test_warning_about_autopilot_is_a_whole_sentence() -> None:
    (warning,) = Proposal({AUTOPILOT.name: AUTOPILOT}, {}, {AUTOPILOT.name: "on"}).list_warnings()
    assert (warning[0].isupper(), warning[-1]) == (True, ".")
