"""Regions that join, return with less than they had, and are removed."""

import asyncio
import os
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.api.admin.context import OPERATOR
from dwd.base.errors import Conflict, Corrupt, SafetyRefused, Unavailable
from dwd.base.estimates import Speed, Work
from dwd.base.regions import RegionState
from dwd.base.units import format_duration
from dwd.regions.failover import region_prober, seed_job
from dwd.regions.failover.auto_failover import AutoFailover
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.health_matrix import Health
from dwd.regions.membership.core.config_changes import with_region
from dwd.regions.replication import anti_entropy, send_queues, sender
from dwd.regions.replication.anti_entropy import AntiEntropy, SyncCheck
from dwd.regions.replication.seeded import SeedWatch
from tests.support.cli.regions import backup, rest
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, World, federation, later
from tests.support.fakes.waiting import until
from tests.support.regions.failover import Run, charter, hold_objects, own


@pytest.fixture
async def two(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    monkeypatch.setattr(region_prober, "PROBE_SECONDS", 0.05)
    monkeypatch.setattr(sender, "BACKOFF_SECONDS_MAX", 0.1)
    monkeypatch.setattr(anti_entropy, "PROOF_PAUSE_SECONDS_MIN", 0)
    monkeypatch.setattr(SeedWatch, "idle_seconds", 0.05)
    monkeypatch.setattr(AntiEntropy, "idle_seconds", 0.05)
    async with federation(tmp_path, "eu", "us") as made:
        for site in made.sites:
            await site.workers.remove(AutoFailover.name)
            await site.workers.remove(AntiEntropy.name)
        yield made


async def lose_in_us(world: World) -> None:
    """Has us forget the object `k`, which it has acknowledged. Nothing travels until `hold_objects` says so."""
    eu, us = world.sites
    restore = backup(us)
    await eu.put("k", b"x")
    await rest(world)
    hold_objects(world, "eu")
    restore()


async def as_newcomer(world: World) -> None:
    us = world.sites[1]
    await later()
    joined = replace(own(us), seeding=True, joined_unix_ms=CLOCK.unix_ms())
    await us.parts.failover.change_config(lambda known: with_region(known, joined))


async def test_a_removed_region_serves_only_its_operators_until_it_secedes(two: World) -> None:
    eu, us = two.sites
    await us.put("k", b"x")
    with pytest.raises(Conflict, match="has not been notified"):
        await us.parts.paxos.secede(deadline=soon())
    two.wires.cut("eu", "us")
    before = await eu.parts.failover.change_config(lambda known: transitions.remove(known, 2), without=2)
    two.wires.heal()
    await us.run_worker(us.parts.gossip.name)
    await until(lambda: own(us).state is RegionState.REMOVED)
    for request in (us.get("k"), us.objects.buckets(USER, deadline=soon())):
        with pytest.raises(Unavailable, match=r"geo\.region_removed"):
            await request
    await us.objects.bucket(OPERATOR, BUCKET, deadline=soon())

    assert await us.parts.paxos.secede(deadline=soon()) == await us.parts.paxos.secede(deadline=soon())
    await us.run_worker(us.parts.failover.gate.name)
    await us.put("alone", b"z")
    assert await us.get("k") == b"x"
    with pytest.raises(Conflict, match="another federation"):
        await eu.parts.paxos.exchange_config(us.region, before, deadline=soon())


async def test_a_fenced_region_stays_closed_while_it_lacks_what_it_had_acknowledged(two: World) -> None:
    us = two.sites[1]
    await lose_in_us(two)
    await us.parts.failover.change_config(
        lambda known: with_region(known, replace(us.region, state=RegionState.FENCED))
    )
    controller = AutoFailover(us.parts.failover)

    async def opened() -> bool:
        await controller.work()
        return own(us).takes_writes

    assert [await opened(), await opened()] == [False, False]
    hold_objects(two)
    await two.eventually(opened)
    assert await us.get("k") == b"x"


async def test_a_proof_waits_for_older_writes_and_not_for_younger_ones(two: World) -> None:
    eu, us = two.sites
    hold_objects(two, "eu")
    before = CLOCK.unix_ms()
    await later()
    await eu.put("k", b"x")
    proofs = (SyncCheck(since_unix_ms=since) for since in (before, CLOCK.unix_ms()))
    assert [await us.parts.anti_entropy.advance_sync_check(us.region, eu.region, one) for one in proofs] == [
        True,
        False,
    ]


async def test_a_region_is_degraded_after_a_cut_until_the_trees_agree(two: World) -> None:
    eu, us = two.sites
    await lose_in_us(two)
    eu.workers.add(eu.parts.anti_entropy)

    def health() -> tuple[Health, list[str]]:
        matrix = eu.parts.failover.prober.latest
        return (Health.UNKNOWN, []) if matrix is None else matrix.health(us.region)

    two.wires.cut("eu", "us")
    await until(lambda: health()[0] is Health.UNHEALTHY)
    two.wires.heal()
    await until(lambda: eu.rows("SELECT 1 FROM debts") and "Merkle" in "".join(health()[1]))
    hold_objects(two)
    await until(lambda: health()[0] is Health.HEALTHY)
    assert await us.get("k") == b"x"


async def test_a_new_region_serves_once_it_has_everything(two: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us = two.sites
    await lose_in_us(two)
    await eu.put("large", bytes(7_200))
    await as_newcomer(two)
    monkeypatch.setattr(eu.parts.throttle, "limit", lambda _: 1)
    monkeypatch.setattr(eu.parts.throttle, "share", lambda _: 1e9)  # so that nothing waits for the limit
    run = await Run(us, "seed").plan()
    assert run.job.plan.estimates == ("from eu: 1 change (7 KiB), 2 h at its limit of 1 B/s",)
    with pytest.raises(Conflict, match="still being seeded"):
        await Run(us, "failover", region="eu", to="us").plan()
    monkeypatch.setattr(run.job, "wait", lambda _: asyncio.sleep(0.02))
    async with asyncio.TaskGroup() as group:
        group.create_task(run.steps(*seed_job.STEPS))
        await until(lambda: run.job.reports > 1)
        assert (run.job.step, run.job.done, run.job.total, own(us).seeding) == (0, 0, 7_200, True)
        hold_objects(two)
    assert (await us.get("k"), await us.get("large"), own(us).seeding) == (b"x", bytes(7_200), False)


IN_A_BLOCK = os.urandom(100_000)


async def plan_seeding_with_unreadable_object(world: World, monkeypatch, *, is_lost) -> tuple[Run, list]:
    """Returns the job, and the failed reads of the object `bad`. It is readable again once the list holds None."""
    eu, us = world.sites
    read, failures = eu.node.context.blocks.read, []

    async def read_all_but_one(block, *, owner, **options):
        if owner.key == "bad" and None not in failures:
            failures.append(block)
            raise Unavailable("blocks.unreadable", "too few fragments", known_lost=is_lost)
        return await read(block, owner=owner, **options)

    monkeypatch.setattr(eu.node.context.blocks, "read", read_all_but_one)
    monkeypatch.setattr(send_queues, "DEFERRED_MS_MAX", 20)
    await as_newcomer(world)
    await eu.put("bad", IN_A_BLOCK)
    await eu.put("good", IN_A_BLOCK)
    run = await Run(us, "seed").plan()
    monkeypatch.setattr(run.job, "wait", lambda _: asyncio.sleep(0.02))
    return run, failures


async def test_seeding_ends_and_counts_what_the_source_has_lost(two: World, monkeypatch) -> None:
    us = two.sites[1]
    run, failures = await plan_seeding_with_unreadable_object(two, monkeypatch, is_lost=True)
    with pytest.raises(Corrupt, match=r"arrived except 1 version that eu cannot read \(1 of 2 are here\)"):
        await asyncio.wait_for(run.steps(*seed_job.STEPS), 20)
    assert (await us.get("good"), own(us).seeding) == (IN_A_BLOCK, True)

    failures.append(None)
    await rest(two)
    await run.steps(*seed_job.STEPS)
    assert (await us.get("bad"), own(us).seeding) == (IN_A_BLOCK, False)


async def test_seeding_waits_for_a_device_that_is_away(two: World, monkeypatch) -> None:
    us = two.sites[1]
    run, failures = await plan_seeding_with_unreadable_object(two, monkeypatch, is_lost=False)
    async with asyncio.TaskGroup() as group:
        group.create_task(run.steps(*seed_job.STEPS))
        await until(lambda: len(failures) > 4)
        failures.append(None)
    assert (await us.get("bad"), own(us).seeding) == (IN_A_BLOCK, False)


async def test_the_plan_and_progress_of_a_seeding_weigh_objects_and_bytes(
    two: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    us = two.sites[1]
    await as_newcomer(two)
    gate, left = us.parts.failover.gate, {"operations": 1_000_000, "bytes": 10**9}
    fetch_status = gate.fetch_status

    async def report_backlog(*arguments, **options):
        status = await fetch_status(*arguments, **options)
        return replace(status, arrears=replace(status.arrears, **left), accounts_differ=True)

    async def deliver_the_large_objects(_seconds):
        if left["bytes"] == 10**6:
            raise TimeoutError
        left.update(operations=999_000, bytes=10**6)

    monkeypatch.setattr(gate, "fetch_status", report_backlog)
    monkeypatch.setattr(seed_job, "SEEDING_SPEED", Speed(objects_per_second=100, bytes_per_second=10**8))
    monkeypatch.setattr(seed_job, "INLINE_OBJECTS_PER_SECOND", 100)
    run = await Run(us, "seed").plan()
    assert run.job.plan.estimates[0].endswith(f"{format_duration(10_010)} at 1 Gbit/s")
    monkeypatch.setattr(run.job, "wait", deliver_the_large_objects)
    for _ in ("first runner", "next runner"):
        with pytest.raises(TimeoutError):
            await run.steps(seed_job.SEED)
        assert run.job.done / run.job.total == pytest.approx(20 / 10_010, rel=0.01)


@pytest.mark.parametrize(
    ("size", "seconds_min", "seconds_max"), [(4_096, 0.00059, 0.00118), (20_480, 0.00166, 0.00332), (2**24, 0.2, 0.4)]
)
async def test_seeding_is_planned_within_a_factor_of_two_of_measured_times(two, size, seconds_min, seconds_max):
    """The times are those of `perf.full.bench_small_objects` for an object, with two cores and with one."""
    work = Work(objects=1, bytes=size)
    planned = seed_job.SeedKind(two.sites[1].parts.failover)._get_speed(0, work).estimate_seconds(work)
    assert seconds_max / 2 <= planned <= 2 * seconds_min


async def test_a_seeding_is_estimated_when_the_source_cannot_call_the_newcomer_yet(two: World) -> None:
    def one_way(origin: str, _to: str, request: object) -> object:
        if origin == "eu":
            raise Unavailable("federation.unreachable", "us does not answer")
        return request

    eu, us = two.sites
    await as_newcomer(two)
    await rest(two)
    two.wires.meddle = one_way
    await eu.put("k", b"four")
    assert (await seed_job.SeedKind(us.parts.failover).plan({}, force=False)).total == 4


async def test_a_new_region_serves_unseeded_only_when_forced(two: World) -> None:
    us = two.sites[1]
    await as_newcomer(two)
    with pytest.raises(SafetyRefused, match="will fail until"):
        await Run(us, "seed", serve="now").plan()
    await Run(us, "seed", serve="now").whole(force=True)
    assert not charter(us).region_by_name("us").seeding
