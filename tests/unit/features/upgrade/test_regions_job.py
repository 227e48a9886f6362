"""Upgrades of regions in a federation of one process, with real runners. Only the rolling of nodes is played."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied, SafetyRefused, Unavailable, VersionRefused
from dwd.base.failovers import Partition
from dwd.base.ids import JobId
from dwd.base.releases import SERIES, Release
from dwd.features.upgrade.core.preflight import Check, build_passed_result, require_no_blockers
from dwd.features.upgrade.core.values import ROLL, UPGRADES, Phase, Upgrade, UpgradeSpec
from dwd.features.upgrade.regions import job as regions_job
from dwd.features.upgrade.regions.agent import RegionAgent
from dwd.features.upgrade.regions.core.values import REGIONS, RegionStage, RegionStep
from dwd.features.upgrade.regions.job import RegionsKind
from dwd.features.upgrade.regions.messages import REQUESTS, DismissRegion, PlanRegion, RollRegion, SteerRegion
from dwd.features.upgrade.regions.store import RolloutStore
from dwd.features.upgrade.regions.weight import Weight
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.control.job_rows import JobArgument, JobRow, JobState, JobWish
from dwd.meta.core.control.state import Part
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.meta.jobs.leased import JobOptions
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from dwd.meta.records import Records, zero_padded_name
from dwd.regions.failover import region_prober
from dwd.regions.replication import lag_watch, sender
from dwd.regions.replication.messages import Offer
from dwd.runtime.clock import SystemRng
from dwd.runtime.pacing import PACE_FULL
from dwd.runtime.tasks import Tasks
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import Site, World, federation

TARGET = "1.2.0"
LADDER = [0, 5, 10, 25, 50, 75, 100]
campaign = pytest.mark.campaign


class PlayedRoll:
    """Stands for "upgrade.roll". It ends in the phase `outcome`, and notes the region's weight while it ran."""

    name = ROLL

    def __init__(self, store: UpgradeStore, weight: Weight) -> None:
        self.store, self._weight = store, weight
        self.outcome, self.blocker = Phase.UPGRADED, ""
        self.weights: list[int] = []
        self.plans = 0

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        assert dict(arguments, waive="disk") == {"target": TARGET, "waive": "disk"}
        self.plans += 1
        if self.blocker:
            raise SafetyRefused("upgrade.blocked", self.blocker)
        return JobPlan(steps=("roll",))

    async def run(self, job: RunningJob) -> None:
        self.weights.append(await self._weight.compute_percent())
        await self.store.open(
            job, Upgrade(number=0, order=UpgradeSpec(target=TARGET), source="1.1.0", phase=Phase.CANARY)
        )
        await self.enter(self.outcome)

    async def enter(self, phase: Phase) -> None:
        number = (await self.store.require_newest()).number
        await self.store.change(number, lambda old: replace(old, phase=phase, reason="n1 is slow"), fence=None)

    async def verify(self, job: RunningJob) -> None:
        """There is nothing to look at."""

    async def cancelled(self, job: RunningJob) -> None:
        """There is nothing to undo."""


class Place:
    """One region with its agent and its runner."""

    def __init__(self, world: World, site: Site, tasks: Tasks) -> None:
        meta, self.world, self.site = site.meta, world, site
        self.misses, self.series = "", SERIES[2]
        self.weight, self.rollouts = Weight(meta, CLOCK), RolloutStore(meta, CLOCK)
        self.roll = PlayedRoll(UpgradeStore(meta, CLOCK), self.weight)
        self.jobs = JobStore(meta=meta, kinds=(), clock=CLOCK)
        self.agent = RegionAgent(
            meta=meta,
            links=site.parts.links,
            federation=meta.view.federation,
            jobs=self.jobs,
            misses=self._misses,
            series=lambda: self.series,
            clock=CLOCK,
        )
        kinds = (self.roll, RegionsKind(self.agent, self.rollouts, site.parts.failover))
        for kind in kinds:
            self.jobs.add(kind)
        for request in REQUESTS:
            site.parts.links.serve(request, self.agent.answer)
        options = JobOptions(report=0.05, keep=0.05, retry_min=0.02, retry_max=0.1)
        node = meta.view.topology().nodes[0].node
        runner = JobRunner(
            node=node, meta=meta, kinds=kinds, tasks=tasks, clock=CLOCK, rng=SystemRng(), options=options
        )
        site.workers.add(runner, pace=PACE_FULL)
        meta.view.watch(lambda: site.workers.wake(runner.name), frozenset({Part.JOBS}))
        self.job = JobId(0)

    async def _misses(self, _since: int) -> str:
        return self.misses

    async def start(self, *, force: bool = False, **more: str) -> None:
        arguments = {"target": TARGET, "hold": "0", "approve": "none", **more}
        self.job, _ = await self.jobs.start(REGIONS, arguments, agreed="", force=force, asked_by="ann", deadline=soon())

    async def row(self) -> JobRow:
        return await self.jobs.get(self.job, deadline=soon())

    async def ended(self) -> JobRow:
        async def over() -> bool:
            return (await self.row()).is_finished

        await self.world.eventually(over, "the job to end")
        return await self.row()

    async def waits_for(self, text: str) -> None:
        async def blocked() -> bool:
            row = await self.row()
            assert not row.is_finished, row
            return text in row.blocker

        await self.world.eventually(blocked, text)

    async def weighs(self, percent: int) -> None:
        async def holds() -> bool:
            return await self.weight.compute_percent() == percent

        await self.world.eventually(holds, f"a weight of {percent}")

    async def sees(self, kind: Partition) -> None:
        async def seen() -> bool:
            return (await self.site.parts.failover.read_health_matrix()).classify_partition() is kind

        await self.world.eventually(seen, kind)

    async def leg(self, region: str) -> RegionStep:
        rollout = await self.rollouts.newest()
        assert rollout is not None
        return rollout.get_step(region)


@pytest.fixture(autouse=True)
def _brisk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(region_prober, "PROBE_SECONDS", 0.1)
    monkeypatch.setattr(lag_watch, "LOOK_SECONDS", 0.1)
    monkeypatch.setattr(sender, "BACKOFF_SECONDS_MAX", 0.1)
    monkeypatch.setattr(regions_job, "LOOK_SECONDS", 0.03)


@asynccontextmanager
async def places(root: Path, *names: str, witness: str = "") -> AsyncIterator[list[Place]]:
    """All but the first have allowed the upgrade."""
    async with (
        federation(root, *names, witness=witness) as world,
        Tasks("jobs", lambda _, error: world.failures.append(error)) as tasks,
    ):
        made = [Place(world, site, tasks) for site in world.sites]
        for place in made:
            await place.sees(Partition.NONE)
        for place in made[1:]:
            await place.agent.allow_upgrade(TARGET, by="bob")
        yield made


@pytest.fixture
async def two(tmp_path: Path) -> AsyncIterator[list[Place]]:
    async with places(tmp_path, "eu", "us") as made:
        yield made


def ordered(world: World, region: str) -> list[int]:
    """Returns the weights that a region was told, from its first fall on and without repeats."""
    told = [one.percent for _, to, one in world.wires.carried if to == region and isinstance(one, SteerRegion)]
    told = told[told.index(0) :] if 0 in told else []
    return [percent for percent, before in zip(told, [None, *told], strict=False) if percent not in {before, None}]


@pytest.mark.slow
async def test_regions_are_upgraded_without_clients_and_get_them_back_when_approved(two: list[Place]) -> None:
    eu, us = two
    await eu.start(approve="25")
    await eu.waits_for("approve us 25")
    assert (await us.weight.compute_percent(), await eu.weight.compute_percent(), eu.roll.weights) == (10, 100, [])
    with pytest.raises(Conflict, match="has already started a multi-region upgrade"):
        await eu.start()
    await eu.rollouts.approve("us", 25, by="bob")
    await eu.waits_for("approve eu 25")
    assert (await us.weight.compute_percent(), await eu.weight.compute_percent()) == (100, 10)
    await eu.rollouts.approve("eu", 25, by="bob")
    assert (await eu.ended()).state is JobState.DONE
    assert (us.roll.weights, eu.roll.weights, ordered(eu.world, "us")) == ([0], [0], LADDER)
    consent = await us.agent.read_consent()
    assert (consent.target, consent.live_claim) == ("", None)
    with pytest.raises(SafetyRefused, match="already"):
        await eu.start()


@pytest.mark.slow
async def test_clients_leave_again_when_an_slo_is_missed_and_return_when_the_job_is_cancelled(two: list[Place]) -> None:
    eu, us = two
    await eu.start(approve="50")
    await eu.waits_for("approve us 50")
    us.misses = "the objective reads is burning"
    await eu.waits_for("approve us 5`; at 25 % the objective reads is burning")
    await us.weighs(0)
    await eu.jobs.ask(eu.job, JobWish.CANCEL, deadline=soon())
    assert (await eu.ended()).state is JobState.CANCELLED
    assert (await us.weight.compute_percent(), (await eu.leg("us")).stage, eu.roll.weights) == (
        100,
        RegionStage.FAILED,
        [],
    )


@campaign
async def test_nothing_is_changed_when_a_region_refuses_the_plan(two: list[Place]) -> None:
    eu, us = two
    us.roll.blocker = "no backup"
    with pytest.raises(SafetyRefused, match="in region us: no backup"):
        await eu.start()
    await us.agent.withdraw()
    with pytest.raises(PermissionDenied, match="does not allow"):
        await eu.start()

    def too_old(_from: str, _to: str, request: Any) -> Any:
        if isinstance(request, PlanRegion):
            raise VersionRefused("rpc.unknown_method", "no such method")
        return request

    eu.world.wires.meddle = too_old
    with pytest.raises(SafetyRefused, match="supports managed upgrades"):
        await eu.start()
    assert not eu.jobs.live()


@campaign
async def test_no_other_region_follows_when_one_stops_and_is_rolled_back(two: list[Place]) -> None:
    eu, us = two
    us.roll.outcome = Phase.STOPPED
    await eu.start()
    await eu.waits_for("has stopped (n1 is slow)")
    assert await us.weight.compute_percent() == 0
    await eu.jobs.ask(eu.job, JobWish.PAUSE, deadline=soon())
    await us.roll.enter(Phase.ROLLED_BACK)
    assert await us.weight.compute_percent() == 100, "it does not wait for the job"
    await eu.jobs.ask(eu.job, JobWish.RESUME, deadline=soon())
    assert (await eu.ended()).error_code == "upgrade.rolled_back"
    assert (eu.roll.weights, (await eu.agent.read_consent()).live_claim) == ([], None)

    us.roll.outcome = Phase.UPGRADED
    await eu.start()
    assert (await eu.ended()).state is JobState.DONE
    assert us.roll.weights == [0, 0]


@pytest.mark.slow
async def test_failure_keeps_its_reason_when_the_job_is_interrupted_after_releasing_the_regions(
    two: list[Place], monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = two
    end, reasons = regions_job._RolloutRun.end, []

    async def end_and_fail_once(run: Any, reason: str) -> None:
        await end(run, reason)
        reasons.append(reason)
        if len(reasons) == 1:
            raise Unavailable("meta.unavailable", "the leader has changed")

    monkeypatch.setattr(regions_job._RolloutRun, "end", end_and_fail_once)
    us.roll.outcome = Phase.ROLLED_BACK
    await eu.start()
    assert (await eu.ended()).error_code == "upgrade.rolled_back"
    assert reasons == ["region us was rolled back: n1 is slow"] * 2


@campaign
@pytest.mark.parametrize("phase", [Phase.UPGRADED, Phase.ROLLED_BACK])
async def test_region_is_upgraded_when_it_tried_a_patch_while_it_waited(two: list[Place], phase: Phase) -> None:
    eu, _ = two
    await eu.start(approve="5")
    await eu.waits_for("approve us 5")
    patch = Upgrade(number=1, order=UpgradeSpec(target="1.1.1"), source="1.1.0", phase=phase)
    await Records(UPGRADES, Upgrade, meta=eu.site.meta, clock=CLOCK).put(zero_padded_name(1), patch)
    await eu.rollouts.approve("us", 5, by="bob")
    await eu.waits_for("approve eu 5")
    assert eu.roll.weights == [0]


@campaign
async def test_region_is_upgraded_in_place_only_by_force_when_the_other_is_down(two: list[Place]) -> None:
    eu, us = two
    eu.world.wires.cut("eu", "us")
    await eu.sees(Partition.SPLIT)
    with pytest.raises(SafetyRefused, match="us does not answer"):
        await eu.start(force=True)
    with pytest.raises(SafetyRefused, match="no other region can serve"):
        await eu.start(regions="eu")
    await eu.start(regions="eu", force=True)
    assert (await eu.ended()).state is JobState.DONE
    assert eu.roll.weights == [100]

    eu.world.wires.heal()
    for place in two:
        await place.sees(Partition.NONE)
    await eu.start()
    assert (await eu.ended()).plan.lines[1] == f"eu already runs {TARGET}"
    assert (us.roll.weights, eu.roll.weights) == ([0], [100])


@campaign
async def test_region_takes_its_clients_back_by_itself_while_the_other_is_lost(two: list[Place]) -> None:
    eu, us = two
    await eu.start(approve="5")
    await eu.waits_for("approve us 5")
    assert await us.weight.compute_percent() == 0
    eu.world.wires.cut("eu", "us")
    await us.weighs(100)
    eu.world.wires.heal()
    await us.weighs(0)
    await us.agent.withdraw()
    assert await us.weight.compute_percent() == 100
    assert (await eu.ended()).state is JobState.FAILED


@campaign
async def test_second_upgrade_fails_when_another_region_runs_one(two: list[Place]) -> None:
    eu, us = two
    await eu.agent.allow_upgrade(TARGET, by="ann")
    await eu.start(approve="5")
    await eu.waits_for("approve us 5")
    await us.start()
    assert (await us.ended()).error_code == "upgrade.region_claimed"
    assert (await us.weight.compute_percent(), await eu.weight.compute_percent(), (await eu.row()).is_finished) == (
        0,
        100,
        False,
    )


@campaign
async def test_last_region_keeps_its_clients_when_two_upgrades_name_different_regions(two: list[Place]) -> None:
    eu, us = two
    await eu.start(regions="eu", approve="5")
    await eu.waits_for("approve eu 5")
    await us.start(regions="us")
    await us.waits_for("another upgrade has claimed")
    assert (await eu.weight.compute_percent(), await us.weight.compute_percent()) == (0, 100)
    assert us.roll.plans == 1, "no pre-flight loads the nodes while the job waits for something else"
    await eu.rollouts.approve("eu", 5, by="ann")
    assert (await us.ended()).state is JobState.DONE


@campaign
@pytest.mark.parametrize("source", ["us", "eu"])
async def test_clients_are_not_moved_until_their_writes_have_arrived(
    two: list[Place], monkeypatch: pytest.MonkeyPatch, source: str
) -> None:
    eu, us = two
    monkeypatch.setattr(regions_job, "CLOSE_BEHIND_MS", 0)

    def hold(_from: str, _to: str, request: Any) -> Any:
        if isinstance(request, Offer):
            raise Unavailable("test.held", "held back")
        return request

    eu.world.wires.meddle = hold
    await (us if source == "us" else eu).site.put("k", b"new")
    await eu.start(regions="us")
    await eu.waits_for(f"{source} still has to replicate 1 change")
    assert await us.weight.compute_percent() == (100 if source == "us" else 0)
    eu.world.wires.meddle = lambda _from, _to, request: request
    assert (await eu.ended()).state is JobState.DONE


@campaign
async def test_witness_is_upgraded_first_and_keeps_its_weight(tmp_path: Path) -> None:
    async with places(tmp_path, "eu", "us", "ap", witness="ap") as (eu, us, ap):
        await eu.start()
        assert (await eu.ended()).plan.steps[1:] == ("region ap", "region us", "region eu")
        assert [one.roll.weights for one in (eu, us, ap)] == [[0], [0], [100]]


@campaign
async def test_each_region_rolls_once_when_the_runner_is_replaced_at_every_request(
    two: list[Place], monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = two
    seen: set[object] = set()
    ask = eu.agent.ask

    async def ask_and_die(region: Any, request: Any) -> Any:
        """The answer to each new request is lost, together with the lease."""
        answer = await ask(region, request)
        gist = (region.name, type(request), getattr(request, "percent", None), getattr(answer, "phase", ""))
        if isinstance(request, SteerRegion | RollRegion | DismissRegion) and gist not in seen:
            seen.add(gist)
            await asyncio.shield(replace_runner())
            raise Unavailable("test.lost", "the answer is lost")
        assert 100 in {await eu.weight.compute_percent(), await us.weight.compute_percent()}
        return answer

    async def replace_runner() -> None:
        for wish in (JobWish.PAUSE, JobWish.RESUME):
            await eu.jobs.ask(eu.jobs.live()[0].job, wish, deadline=soon())

    monkeypatch.setattr(eu.agent, "ask", ask_and_die)
    await eu.start()
    row = await eu.ended()
    assert (row.state, row.epoch > 2 * len(LADDER)) == (JobState.DONE, True), row
    assert (us.roll.weights, eu.roll.weights, ordered(eu.world, "us")) == ([0], [0], LADDER)


async def test_region_refuses_a_waiver_that_its_consent_does_not_name(tmp_path: Path) -> None:
    async with places(tmp_path, "eu", "us") as (eu, us):
        wish = PlanRegion(arguments=(JobArgument(name="target", value=TARGET), JobArgument(name="waive", value="disk")))
        region = us.agent._get_own_region()
        with pytest.raises(PermissionDenied, match="waive"):
            await eu.agent.ask(region, wish)
        with pytest.raises(InvalidArgument, match="cannot be waived"):
            await us.agent.allow_upgrade(TARGET, by="bob", waivable=["all"])
        await us.agent.allow_upgrade(TARGET, by="bob", waivable=["disk"])
        assert not (await eu.agent.ask(region, wish)).upgraded


async def test_preflight_refuses_to_leave_a_region_two_series_behind(
    two: list[Place], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def warnings(target: str) -> tuple[str, ...]:
        found = await two[0].agent.check_region_versions(build_passed_result(Check.VERSIONS, ""), Release.parse(target))
        return require_no_blockers([found], ())

    assert await warnings("1.3.0") == ()
    two[1].series = SERIES[1]
    assert await warnings("1.2.1") == ()
    with pytest.raises(SafetyRefused, match=r"is at 1\.1, which is not compatible with 1\.3\.0"):
        await warnings("1.3.0")
    cut = Unavailable("test.cut", "no link")
    monkeypatch.setattr(two[0].agent, "_links", Mock(ask=AsyncMock(side_effect=[cut, Mock(series="1.1"), cut, cut])))
    with pytest.raises(SafetyRefused, match=r"is at 1\.1"):  # its second node answers
        await warnings("1.3.0")
    assert "must run 1.2 or later" in (await warnings("1.3.0"))[0]
