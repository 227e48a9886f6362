"""Failovers in a federation of one process, with the workers that a daemon runs."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict, InvalidArgument, OutcomeUnknown, SafetyRefused, Unavailable
from dwd.base.failovers import FailoverKind, LossBasis, Outcome, Partition
from dwd.base.regions import RegionState
from dwd.base.replication import REPLICATION, Replication, encode_replication
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.control.commands import Holder, Quota, SetQuota, SetSetting
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.control.replication.federation_config import decode_charter, encode_charter
from dwd.meta.core.shard.commands import DeleteObject
from dwd.meta.core.shard.replication.commands import SetWriteGate
from dwd.meta.core.shard.replication.rows import Slot
from dwd.objects import region_gate
from dwd.objects.bodies import GivenBody
from dwd.objects.values import ObjectHeaders
from dwd.regions.failover import auto_failover, isolation, planned, region_prober, removal, waivers
from dwd.regions.failover.auto_failover import AutoFailover
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.inventory import Inventory
from dwd.regions.failover.job_spec import describe_loss
from dwd.regions.failover.loss_counter import AskReceived
from dwd.regions.failover.messages import Probe
from dwd.regions.failover.write_gate import WriteGate
from dwd.regions.replication import dead_letters, lag, lag_watch, sender
from dwd.regions.replication.rollback.watermarks import Watermarks
from dwd.regions.settings import WHEN_CUT_OFF
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation, later
from tests.support.fakes.waiting import until
from tests.support.regions.failover import Run, charter, hold_objects, own
from tests.support.regions.replication import configure
from tests.support.regions.strong import declare

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _brisk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(region_prober, "PROBE_SECONDS", 0.1)
    monkeypatch.setattr(region_prober, "RENEW_MS", 300)
    monkeypatch.setattr(lag_watch, "LOOK_SECONDS", 0.1)
    monkeypatch.setattr(sender, "BACKOFF_SECONDS_MAX", 0.1)
    monkeypatch.setattr(AutoFailover, "idle_seconds", 0.1)
    monkeypatch.setattr("dwd.regions.membership.config_gossip.ConfigGossip.idle_seconds", 0.1)


@pytest.fixture
async def two(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us") as made:
        await sees(made, made.sites[1], Partition.NONE)
        yield made


@pytest.fixture
async def three(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as made:
        await sees(made, made.sites[1], Partition.NONE)
        yield made


async def opens(site: Site) -> None:
    await until(lambda: own(site).takes_writes and site.rows("SELECT refusal FROM write_gate") == [("",)])


async def read_counted_loss(site: Site) -> tuple[LossBasis, int, int]:
    await until(lambda: charter(site).failovers[0].is_risk_known)
    record = charter(site).failovers[0]
    return record.loss_basis, record.risk.operations, record.risk.bytes


async def sees(world: World, site: Site, kind: Partition) -> None:
    async def seen() -> bool:
        return (await site.parts.failover.read_health_matrix()).classify_partition() is kind

    await world.eventually(seen, kind)


async def test_no_write_commits_behind_the_proof_when_a_node_has_not_heard(
    two: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = two.sites
    eu.workers.pause(WriteGate.name)
    monkeypatch.setattr(region_gate, "HOLD_SECONDS_MAX", 0)
    run = await Run(us, "failover", region="eu", reason="works").plan()
    await eu.put("last", bytes(100_000))
    await run.steps(planned.STOP, planned.DELIVER)
    assert await us.get("last") == bytes(100_000)
    await eu.meta.shard(SHARD, SetWriteGate(revision=1, refusal=""), deadline=soon())
    unaware = eu.meta.keyed(DeleteObject(bucket=BUCKET, key="last", bucket_epoch=2**62), deadline=soon())
    for write in (unaware, eu.put("late", b"x"), eu.objects.create_bucket(USER, "new", deadline=soon())):
        with pytest.raises(Unavailable, match=r"^region eu is draining and does not accept writes; write to region us"):
            await write
    await us.put("inward", b"y")
    await two.eventually(lambda: eu.get("inward"))

    await run.steps(planned.SWITCH)
    await run.kind.verify(run.job)
    await eu.put("again", b"z")
    assert own(eu).successor == us.region.number
    await Run(us, "failback", region="eu").whole()
    assert [(one.successor, one.takes_writes) for one in charter(us).regions] == [(0, True)] * 2
    assert [(one.reason, one.rto_ms is not None) for one in charter(us).failovers] == [("works", True), ("", True)]


async def test_writes_wait_for_a_planned_switch_and_not_for_a_drain(two: World) -> None:
    eu, us = two.sites
    run = await Run(us, "failover", region="eu").plan()
    await run.steps(planned.STOP, planned.DELIVER)
    eu.workers.pause(WriteGate.name)
    async with asyncio.TaskGroup() as group:
        put = group.create_task(eu.put("held", bytes(100_000)))
        made = group.create_task(eu.objects.create_bucket(USER, "new", deadline=soon()))
        await us.put("meanwhile", b"x")
        await two.eventually(lambda: eu.get("meanwhile"))
        assert not put.done()
        assert not made.done()
        await run.steps(planned.SWITCH)
        await made
        assert not put.done(), "its shard is still closed"
        await run.kind.verify(run.job)
    assert await eu.get("held") == bytes(100_000)
    await two.converge()
    await (await Run(us, "drain", region="eu").plan()).steps(planned.STOP, planned.DELIVER)
    with pytest.raises(Unavailable, match="eu is draining"):
        await asyncio.wait_for(eu.put("late", b"x"), region_gate.HOLD_SECONDS_MAX / 2)


async def test_the_source_opens_when_lag_stays_or_the_job_is_cancelled(
    two: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = two.sites
    hold_objects(two, "eu")
    await eu.put("stuck", b"x")
    monkeypatch.setattr(planned, "CLOSED_MS_MAX", 0)
    run = await Run(us, "failover", region="eu").plan()
    with pytest.raises(Conflict, match="replication of 1 change"):
        await run.steps(planned.STOP, planned.DELIVER)
    await opens(eu)

    run = await Run(us, "failover", region="eu").plan()
    await run.steps(planned.STOP)
    await run.kind.cancelled(run.job)
    with pytest.raises(Conflict, match="was cancelled"):
        await run.steps(planned.STOP, planned.SWITCH)
    await opens(eu)
    assert [one.outcome for one in charter(us).failovers] == [Outcome.CANCELLED] * 2


@pytest.mark.parametrize("slow", ["eu", "us"])
async def test_a_fenced_region_opens_only_when_it_has_caught_up_both_ways(three: World, slow: str) -> None:
    eu, us, ap = three.sites
    with pytest.raises(Unavailable, match="ap is a witness"):
        await ap.objects.create_bucket(USER, "new", deadline=soon())
    hold_objects(three, "eu")
    await eu.put("unsent", b"12345")

    async def reported() -> bool:
        risk = (await us.parts.failover.read_health_matrix()).estimate_data_loss(eu.region, us.region)
        return risk is not None and risk.operations > 0

    await three.eventually(reported)
    three.wires.cut("eu", "us", "ap")
    assert "at risk: an estimated 1 change (5 B); RPO about" in await Run(us, "fence", region="eu").whole()
    await us.put("meanwhile", b"y")
    hold_objects(three, slow)
    three.wires.heal()
    await three.eventually(lambda: eu.get("meanwhile") if slow == "eu" else us.get("unsent"))
    await until(lambda: own(eu).epoch == 2)
    await AutoFailover(eu.parts.failover).work()
    with pytest.raises(Unavailable, match="eu is fenced"):
        await eu.put("early", b"x")
    hold_objects(three)
    await opens(eu)
    assert (await us.get("unsent"), await eu.get("meanwhile")) == (b"12345", b"y")
    assert own(eu).successor == us.region.number
    assert charter(eu).failovers[0].returned_unix_ms


async def test_risk_is_unknown_when_the_last_report_showed_no_lag(three: World) -> None:
    eu, us, _ = three.sites

    async def reported() -> bool:
        risk = (await us.parts.failover.read_health_matrix()).estimate_data_loss(eu.region, us.region)
        return risk is not None and not risk.operations

    await three.eventually(reported)
    three.wires.cut("eu", "us", "ap")
    assert "at risk: not known yet; the region's last report showed no" in await Run(us, "fence", region="eu").whole()


@pytest.mark.parametrize(("kind", "state"), [("fence", RegionState.FENCED), ("remove", RegionState.REMOVED)])
async def test_one_of_two_decides_alone_only_when_forced(two: World, kind: str, state: RegionState) -> None:
    us = two.sites[1]
    two.wires.cut("eu", "us")
    with pytest.raises(SafetyRefused):
        await Run(us, kind, region="eu").plan()
    await Run(us, kind, region="eu").whole(force=True)
    assert charter(us).regions[0].state is state


async def test_removal_is_refused_while_something_would_be_lost(two: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us = two.sites
    monkeypatch.setattr(removal, "SETTLE_SECONDS", 0)
    with pytest.raises(SafetyRefused, match="still accepts writes"):
        await Run(us, "remove", region="eu").plan()
    hold_objects(two, "eu")
    await eu.put("unsent", b"x")
    drain = await Run(us, "drain", region="eu").plan()
    await drain.steps(planned.STOP)
    with pytest.raises(SafetyRefused, match="changes that are not replicated yet"):
        await Run(us, "remove", region="eu").plan()
    hold_objects(two)
    await drain.steps(planned.DELIVER, planned.SWITCH)
    alone = encode_replication(Replication(regions=("eu",)))
    await eu.meta.set_bucket_document(BUCKET, REPLICATION, alone, fenced=False, deadline=soon())
    with pytest.raises(SafetyRefused, match="these buckets: bkt"):
        await Run(us, "remove", region="eu").plan()
    await eu.meta.set_bucket_document(BUCKET, REPLICATION, b"", fenced=False, deadline=soon())
    monkeypatch.setattr(removal, "SETTLE_SECONDS", 60)
    assert await Run(us, "remove", region="eu").whole() == "region eu is removed"
    assert await us.get("unsent") == b"x"


async def test_a_region_is_failed_over_unasked_only_when_nobody_hears_it(three: World) -> None:
    us = three.sites[1]
    await us.parts.failover.change_config(lambda known: replace(known, auto_failover_seconds=1))
    three.wires.cut("eu", "us")
    await sees(three, us, Partition.SINGLE_LINK)
    assert not charter(us).failovers
    three.wires.cut("eu", "ap")
    await until(lambda: any(one.rto_ms for one in charter(us).failovers))
    assert [(one.manner, one.source, one.target) for one in charter(us).failovers] == [(FailoverKind.AUTOMATIC, 1, 2)]


async def test_a_lagging_region_is_not_failed_over_unasked_above_the_limit(three: World) -> None:
    eu, us, _ = three.sites
    failover = us.parts.failover
    await failover.change_config(lambda known: replace(known, auto_failover_seconds=1, auto_failover_lag_seconds_max=1))
    hold_objects(three, "eu")
    await eu.put("unsent", b"x")

    async def knows_the_lag() -> bool:
        backlog = (await failover.read_health_matrix()).find_backlog(eu.region, us.region)
        return backlog is not None and backlog.age_ms > 1_000

    async def has_said_why() -> bool:
        return any(event.kind == "region.failover_held" for event in us.meta.view.events(ListEvents()).events)

    await three.eventually(knows_the_lag)
    three.wires.cut("eu", "us")
    three.wires.cut("eu", "ap")
    await three.eventually(has_said_why)
    assert not charter(us).failovers
    assert "the limit is 1" in (await failover.read_health_matrix()).health(eu.region)[1][-1]
    await failover.change_config(lambda known: replace(known, auto_failover_lag_seconds_max=3_600))
    await until(lambda: charter(us).failovers)


@pytest.mark.parametrize("is_scan_old", [False, True])
async def test_idle_region_is_failed_over_at_the_lowest_lag_limit_unless_its_scan_is_old(
    three: World, monkeypatch: pytest.MonkeyPatch, is_scan_old: bool
) -> None:
    eu, us, _ = three.sites
    failover = us.parts.failover
    monkeypatch.setattr(region_prober, "RENEW_MS", 3_600_000)
    if is_scan_old:
        monkeypatch.setattr(lag_watch.LagWatch, "oldest_scan_seconds", 20.0)
    await failover.change_config(
        partial(replace, auto_failover_seconds=1, auto_failover_lag_seconds_max=transitions.LAG_LIMIT_SECONDS_MIN)
    )
    reported = set()

    async def renews_its_report() -> bool:
        report = (await eu.parts.failover.read_health_matrix()).reports[eu.region.number]
        reported.update([report.at_unix_ms] if report.scan_age_ms else [])
        return len(reported) > 5

    def is_held() -> bool:
        return any(event.kind == "region.failover_held" for event in us.meta.view.events(ListEvents()).events)

    await three.eventually(renews_its_report)
    three.wires.cut("eu", "us", "ap")
    await until(lambda: is_held() or charter(us).failovers)
    assert (is_held(), bool(charter(us).failovers)) == (is_scan_old, not is_scan_old)


@pytest.mark.parametrize("age", ["oldest_scan_seconds", "age_seconds"])
async def test_region_is_not_ready_under_a_lag_limit_until_it_has_reported_its_lag(three, monkeypatch, age):
    eu, us, _ = three.sites

    async def is_lag_unknown() -> bool:
        findings = (await us.parts.failover.readiness.check("eu", "us")).findings
        return any(finding.is_warning and "has not reported its lag" in finding.problem for finding in findings)

    async def is_lag_known() -> bool:
        return not await is_lag_unknown()

    assert await is_lag_known()
    with monkeypatch.context() as patch:
        patch.setattr(lag_watch.LagWatch, age, float("inf"))
        await us.parts.failover.change_config(
            partial(replace, auto_failover_seconds=600, auto_failover_lag_seconds_max=30)
        )
        await until(lambda: charter(us).auto_failover_lag_seconds_max)

        async def has_report_under_the_limit() -> bool:
            matrix = await us.parts.failover.read_health_matrix()
            is_uncounted = matrix.find_backlog(eu.region, us.region) is None
            return age == "oldest_scan_seconds" or bool(is_uncounted and matrix.scan_age_ms(eu.region))

        await three.eventually(has_report_under_the_limit)
        assert await is_lag_unknown()
    await three.eventually(is_lag_known)


async def test_unchanged_shards_are_read_again_under_a_lag_limit(three: World) -> None:
    eu = three.sites[0]
    await eu.parts.failover.change_config(partial(replace, auto_failover_lag_seconds_max=30))
    await until(lambda: charter(eu).auto_failover_lag_seconds_max)
    watch = lag_watch.LagWatch(meta=eu.meta, clock=CLOCK)
    await watch.work()
    between_scans = CLOCK.monotonic()
    await watch.work()
    assert watch.oldest_scan_seconds <= CLOCK.monotonic() - between_scans


async def test_a_paused_region_takes_over_by_force_and_stopped_buckets_are_named(two: World) -> None:
    us = two.sites[1]
    us.parts.failover.readiness.collect = AsyncMock(return_value=Inventory())
    await configure(us, consistency="quorum")
    await declare(us, "us", RegionState.PAUSED)
    two.wires.cut("eu", "us")
    summary = await Run(us, "fence", region="eu", to="us").whole(force=True)
    assert own(us).state is RegionState.ACTIVE
    assert summary.endswith(f"(in us, run `dwctl geo bucket {BUCKET} --consistency local`)")


@pytest.mark.parametrize("closing", ["drain", "fence"])
async def test_a_closed_region_is_opened_by_force_when_the_other_is_lost(two: World, closing: str) -> None:
    eu, us = two.sites
    await eu.workers.remove(AutoFailover.name)
    await Run(us, closing, region="eu").whole()
    two.wires.cut("eu", "us")
    with pytest.raises(SafetyRefused, match="may lack"):
        await Run(eu, "fence", region="us", to="eu").plan()
    await Run(eu, "fence", region="us", to="eu").whole(force=True)
    await eu.put("k", b"x")
    two.wires.heal()
    await until(lambda: own(us).epoch == 2)
    await opens(us)
    assert await us.get("k") == b"x"


async def test_a_fenced_region_opens_although_both_sides_made_a_bucket_of_one_name(two: World) -> None:
    eu, us = two.sites
    two.wires.cut("eu", "us")
    await Run(us, "fence", region="eu").whole(force=True)
    for site in two.sites:
        await site.objects.create_bucket(USER, "today", deadline=soon())
        await site.objects.set_document(USER, "today", "cors", site.region.name.encode(), deadline=soon())
        await site.objects.put(USER, "today", "k", GivenBody(b"x"), headers=ObjectHeaders(), deadline=soon())
    two.wires.heal()
    await until(lambda: own(eu).epoch == 2)
    await opens(eu)
    await until(lambda: charter(us).region_by_number(eu.region.number).takes_writes)
    with pytest.raises(SafetyRefused, match="a different bucket named today"):
        await Run(us, "failback", region="eu").plan()


async def when_cut_off(site: Site, chosen: str) -> None:
    await site.meta.control(SetSetting(name=WHEN_CUT_OFF.name, value=chosen), deadline=soon())


def diverted(site: Site) -> str:
    return isolation.Isolation(site.meta.view, CLOCK).why_diverted(site.meta.view.federation())


@pytest.mark.parametrize("policy", ["refuse-writes", "divert"])
async def test_region_that_nobody_reaches_loses_its_lease_under_a_lag_limit(three, monkeypatch, policy):
    eu, us, _ = three.sites
    await when_cut_off(eu, policy)
    await us.parts.failover.change_config(partial(replace, auto_failover_seconds=600, auto_failover_lag_seconds_max=30))
    await until(lambda: charter(eu).auto_failover_lag_seconds_max)
    monkeypatch.setattr(isolation, "LEASE_MS", 1_000)

    def drop_requests_to_eu(_, receiver, request):
        if receiver == "eu":
            raise Unavailable("test.cut", "cut")
        return request

    await until(lambda: not diverted(eu))
    three.wires.meddle = drop_requests_to_eu
    await until(lambda: diverted(eu))
    three.wires.meddle = lambda _sender, _receiver, request: request
    await until(lambda: not diverted(eu))


async def test_a_region_lets_go_of_its_clients_only_without_a_majority(
    three: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us, _ = three.sites
    monkeypatch.setattr(isolation, "LEASE_MS", 0)
    three.wires.cut("eu", "us")
    await sees(three, eu, Partition.SINGLE_LINK)
    assert not diverted(eu)
    three.wires.cut("eu", "ap")
    await until(lambda: "eu has been unable to reach a majority" in diverted(eu))
    assert not diverted(us)
    await eu.put("taken", b"x")
    await when_cut_off(eu, "serve")
    assert not diverted(eu)
    await when_cut_off(eu, "divert")
    monkeypatch.setattr(isolation, "LEASE_MS", 3_600_000)
    assert not diverted(eu)
    monkeypatch.setattr(isolation, "LEASE_MS", 0)
    three.wires.heal()
    await until(lambda: not diverted(eu))


async def test_one_of_two_keeps_its_clients_and_the_plan_says_so(two: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us = two.sites
    monkeypatch.setattr(isolation, "LEASE_MS", 0)
    await when_cut_off(eu, "refuse-writes")
    two.wires.cut("eu", "us")
    await sees(two, eu, Partition.SPLIT)
    await eu.put("taken", b"x")
    assert not diverted(eu)
    assert (
        "with only two regions, it is unknown"
        in (await Run(us, "fence", region="eu").plan(force=True)).job.plan.lines[1]
    )


async def leasing(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us, _ = world.sites
    monkeypatch.setattr(isolation, "LEASE_MS", 1_500)
    monkeypatch.setattr(isolation, "CLOCKS_APART_MS", 0)
    await when_cut_off(eu, "refuse-writes")

    async def reported() -> bool:
        return bool((await us.parts.failover.read_health_matrix()).lease_ms(eu.region))

    await world.eventually(reported)


async def test_no_write_is_taken_once_the_failover_of_a_leasing_region_is_done(
    three: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Eu still probes the witness, and hears of nothing else."""
    eu, us, _ = three.sites
    await leasing(three, monkeypatch)

    def meddle(source: str, target: str, request: Any) -> Any:
        if "eu" in {source, target} and not (isinstance(request, Probe) and target == "ap"):
            raise Unavailable("test.cut", "cut")
        return request

    three.wires.meddle = meddle
    assert "eu rejects writes" in await Run(us, "fence", region="eu").whole()
    assert own(eu).state is RegionState.ACTIVE
    with pytest.raises(Unavailable, match="eu has been unable to reach a majority"):
        await eu.put("late", b"x")
    hold_objects(three)
    await until(lambda: own(eu).epoch == 2)
    await opens(eu)
    await until(lambda: not diverted(eu))


async def test_a_write_is_not_acknowledged_when_the_lease_ends_under_it(
    three: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu = three.sites[0]
    monkeypatch.setattr(isolation, "LEASE_MS", 3_600_000)
    await when_cut_off(eu, "refuse-writes")
    await until(eu.meta.view.region_reports)

    async def write() -> None:
        monkeypatch.setattr(isolation, "LEASE_MS", 0)

    with pytest.raises(OutcomeUnknown, match="unable to reach a majority"):
        await eu.node.context.gate.write(write, deadline=soon())


async def test_the_rpo_is_corrected_by_what_the_region_took_while_it_was_cut_off(three: World) -> None:
    eu, us, _ = three.sites
    three.wires.cut("eu", "us", "ap")
    assert "not known yet" in await Run(us, "fence", region="eu").whole()
    assert not charter(us).failovers[0].is_risk_known
    first = await eu.put("a", b"12")
    await eu.put("b", bytes(100_000))
    last = await eu.put("c", b"345")
    eu.workers.pause(AutoFailover.name)
    three.wires.heal()
    await us.put("meanwhile", b"y")
    await three.eventually(lambda: eu.get("meanwhile"))
    await until(lambda: own(eu).epoch == 2)
    await eu.run_worker(sender.Sender.name)
    with pytest.raises(Unavailable, match="still counting"):
        await eu.parts.sender.make_replicator(us.region, eu.meta.view.bucket(BUCKET)).send_version(
            Slot(key="a", name=NULL_VERSION)
        )
    eu.workers.resume(AutoFailover.name)
    await opens(eu)
    record = charter(eu).failovers[0]
    assert (record.is_risk_known, record.risk.operations, record.risk.bytes) == (True, 3, 100_005)
    assert record.risk.rpo_ms == last.modified_unix_ms - first.modified_unix_ms


@pytest.mark.parametrize("does_target_refuse", [False, True])
async def test_loss_leaves_out_changes_that_arrived_without_acknowledgement(
    three: World, does_target_refuse: bool
) -> None:
    eu, us, _ = three.sites
    eu.workers.pause(sender.Sender.name)
    for key in ("arrived", "overwritten"):
        await eu.put(key, b"old")
        replicator = eu.parts.sender.make_replicator(us.region, eu.meta.view.bucket(BUCKET))
        await replicator.send_version(Slot(key=key, name=NULL_VERSION))
    three.wires.cut("eu", "us", "ap")
    first = await eu.put("twice", b"1")
    await eu.put("overwritten", b"22")
    last = await eu.put("twice", b"333")
    await Run(us, "fence", region="eu").whole()
    # There is an estimate only if eu had reported its backlog before the cut.
    assert charter(us).failovers[0].loss_basis in {LossBasis.ESTIMATE, LossBasis.UNKNOWN}

    def meddle(_source: str, _target: str, request: Any) -> Any:
        if does_target_refuse and isinstance(request, AskReceived):
            raise Conflict("geo.refused", "cannot count")
        return request

    three.wires.meddle = meddle
    three.wires.heal()
    await until(lambda: charter(us).failovers[0].is_risk_known)
    record = charter(us).failovers[0]
    if does_target_refuse:
        assert (record.loss_basis, record.risk.operations) == (LossBasis.UPPER_BOUND, 3)
    else:
        assert (record.loss_basis, record.risk.operations, record.risk.bytes) == (LossBasis.EXACT, 2, 5)
        assert record.risk.oldest_unix_ms == first.modified_unix_ms
        assert record.risk.rpo_ms == last.modified_unix_ms - first.modified_unix_ms


async def test_loss_leaves_out_a_write_that_a_third_region_relays_after_the_failover(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        ap.workers.pause(sender.Sender.name)
        eu.workers.pause(sender.Sender.name)
        slot = Slot(key="relayed", name=NULL_VERSION)
        await eu.put(slot.key, b"1")
        await eu.parts.sender.make_replicator(ap.region, eu.meta.view.bucket(BUCKET)).send_version(slot)
        await eu.put("lost", b"22")
        world.wires.cut("eu", "us", "ap")
        await Run(us, "fence", region="eu", to="us").whole(force=True)
        await ap.parts.sender.make_replicator(us.region, ap.meta.view.bucket(BUCKET)).send_version(slot)
        assert await us.get(slot.key) == b"1"
        world.wires.heal()
        await until(lambda: charter(us).failovers[0].is_risk_known)
        record = charter(us).failovers[0]
        assert (record.loss_basis, record.risk.operations, record.risk.bytes) == (LossBasis.EXACT, 1, 2)


async def test_transfer_that_began_before_the_region_learned_of_its_failover_waits_for_the_count(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    require_purged, proceed = Watermarks.require_purged, asyncio.Event()

    async def check_slowly(watermarks: Watermarks, peer: Any, *, deadline: float) -> None:
        if (task := asyncio.current_task()) and task.get_name() == "transfer":
            await proceed.wait()
        await require_purged(watermarks, peer, deadline=deadline)

    monkeypatch.setattr(Watermarks, "require_purged", check_slowly)
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as world:
        eu, us, _ = world.sites
        for worker in (sender.Sender.name, AutoFailover.name):
            eu.workers.pause(worker)
        for number in range(8):
            await eu.put(f"unsent-{number}", b"x")
        replicator = eu.parts.sender.make_replicator(us.region, eu.meta.view.bucket(BUCKET))

        async def transfer(key: str) -> None:
            with suppress(Unavailable):
                await replicator.send_version(Slot(key=key, name=NULL_VERSION))

        async with asyncio.TaskGroup() as group:
            for number in range(8):
                group.create_task(transfer(f"unsent-{number}"), name="transfer")
            await Run(us, "fence", region="eu").whole(force=True)
            await until(lambda: own(eu).epoch == 2)
            proceed.set()
        eu.workers.resume(AutoFailover.name)
        assert await read_counted_loss(us) == (LossBasis.EXACT, 8, 8)


async def test_loss_includes_a_write_that_the_target_has_overwritten_before_the_count(three: World) -> None:
    eu, us, _ = three.sites
    three.wires.cut("eu", "us", "ap")
    await eu.put("retried", b"first")
    await Run(us, "fence", region="eu").whole()
    await later()
    await us.put("retried", b"second")
    eu.workers.pause(AutoFailover.name)
    three.wires.heal()
    await until(lambda: len(eu.rows("SELECT 1 FROM entries")) == 2)
    assert await eu.get("retried") == b"second"
    eu.workers.resume(AutoFailover.name)
    assert await read_counted_loss(us) == (LossBasis.EXACT, 1, 5)


async def test_loss_leaves_out_a_write_that_arrived_and_was_overwritten_in_a_third_region(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        for site in world.sites:
            site.workers.pause(sender.Sender.name)
        slot = Slot(key="contested", name=NULL_VERSION)
        for source, target in ((eu, us), (ap, eu)):
            await later()
            await source.put(slot.key, source.region.name.encode())
            await source.parts.sender.make_replicator(target.region, source.meta.view.bucket(BUCKET)).send_version(slot)
        assert (await eu.get(slot.key), await us.get(slot.key)) == (b"ap", b"eu")
        await Run(us, "fence", region="eu", to="us").whole(force=True)
        assert await read_counted_loss(us) == (LossBasis.EXACT, 0, 0)


@pytest.mark.parametrize("writes", [0, 2])
async def test_count_that_release_1_4_has_stored_is_an_estimate(two: World, writes: int) -> None:
    _, us = two.sites
    two.wires.cut("eu", "us")
    await Run(us, "fence", region="eu").whole(force=True)
    stored = json.loads(encode_charter(charter(us)))
    stored["failovers"][0]["risk"] = {"operations": writes, "bytes": writes, "rpo_ms": writes, "is_measured": True}
    (record,) = decode_charter(json.dumps(stored).encode()).failovers
    assert record.loss_basis is LossBasis.ESTIMATE
    assert describe_loss(record.risk).startswith("an estimated ")


async def test_backlog_is_no_upper_bound_while_a_shard_does_not_track_what_the_target_lacks(
    three: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us, _ = three.sites
    monkeypatch.setattr(auto_failover, "EXACT_COUNT_SECONDS", 1)
    await eu.put("kept", b"x")
    for key in "abc":
        await eu.put(key, b"x")
    await three.converge()
    three.wires.cut("eu", "us", "ap")
    for key in "abc":
        await eu.delete(key)
    monkeypatch.setattr(lag, "_list_following", lambda *_: set())  # the backlog is then the bucket's one object
    await Run(us, "fence", region="eu").whole()
    three.wires.heal()
    assert (await read_counted_loss(us))[0] is LossBasis.ESTIMATE


async def test_the_rpo_stays_not_known_when_the_region_has_sent_before_it_could_count(
    three: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us, _ = three.sites
    monkeypatch.setattr(sender, "COUNT_SECONDS", 0)
    three.wires.cut("eu", "us", "ap")
    await Run(us, "fence", region="eu").whole()
    await eu.put("unsent", b"x")
    eu.workers.pause(AutoFailover.name)
    three.wires.heal()
    await three.eventually(lambda: us.get("unsent"))
    eu.workers.resume(AutoFailover.name)
    await opens(eu)
    assert not charter(eu).failovers[0].is_risk_known


async def test_a_dead_letter_does_not_make_later_writes_count_against_a_return(two: World) -> None:
    eu, us = two.sites
    await eu.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=50)), deadline=soon())
    await us.put("large", bytes(100))
    await until(lambda: us.rows("SELECT 1 FROM debts WHERE parked"))
    standing = partial(eu.parts.failover.gate.fetch_status, charter(eu), us.region, eu.region, without_parked=True)
    mark = (await standing()).mark
    hold_objects(two, "us")
    await us.put("later", b"x")
    assert [(await standing(mark=one)).is_caught_up for one in (mark, 0)] == [True, False]


@pytest.mark.parametrize("waived", [False, True])
async def test_a_region_stays_closed_while_its_changes_are_refused(
    three: World, monkeypatch: pytest.MonkeyPatch, waived: bool
) -> None:
    eu, us, _ = three.sites
    refusals = AsyncMock(wraps=waivers.is_waived)
    monkeypatch.setattr(auto_failover, "is_waived", refusals)
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=50)), deadline=soon())
    await eu.put("large", bytes(100))
    await until(lambda: eu.rows("SELECT 1 FROM debts WHERE parked"))
    await Run(us, "fence", region="eu").whole()
    await until(lambda: refusals.await_count > 2 or any(record.returned_unix_ms for record in charter(eu).failovers))
    assert own(eu).state is RegionState.FENCED

    async def is_explained() -> bool:
        return "stays closed while us rejects" in str((await us.parts.failover.read_health_matrix()).health(own(eu)))

    await three.eventually(is_explained)
    if waived:
        with pytest.raises(InvalidArgument, match="only region eu"):
            await waivers.waive_refused_changes(us.parts.failover, own(eu))
        await waivers.waive_refused_changes(eu.parts.failover, own(eu))
        assert not await waivers.is_waived(eu.parts.failover, replace(own(eu), epoch=own(eu).epoch + 1))
    else:
        await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=500)), deadline=soon())
        await dead_letters.retry_dead_letters(eu.meta, BUCKET, us.region.number, force=False, deadline=soon())
    await opens(eu)
    assert await us.get("large") == (None if waived else bytes(100))
