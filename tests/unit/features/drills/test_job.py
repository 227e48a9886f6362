"""The frame of a drill: verdicts, safety, and a runner that dies."""

import asyncio
import itertools
from typing import Any
from unittest.mock import Mock

import pytest

from dwd.base.errors import Busy, InvalidArgument, NotFound, SafetyRefused
from dwd.base.ids import NodeId
from dwd.base.slo.objectives import Indicator
from dwd.features.backup.catalogue.entries import Depth, Outcome, verification_records
from dwd.features.drills import cleanup
from dwd.features.drills import job as frame
from dwd.features.drills.archive import Archive
from dwd.features.drills.core.report import Result
from dwd.features.drills.core.spec import KIND
from dwd.features.drills.escrow import send_identity
from dwd.features.slo.drills import LatencyCheck
from dwd.features.slo.reader import SloReader
from dwd.meta.core.control.commands import CreateJob
from dwd.meta.core.control.job_rows import JobWish, arguments_of, plan_hash
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import NodeStanding
from dwd.meta.core.control.slo_counters.commands import MINUTE, AddTallies, TallyCell
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.records import Records
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import until
from tests.support.features.drills import (
    LIVE,
    Stage,
    stage,
)

__all__ = ["stage"]  # a fixture


@pytest.mark.slow
async def test_report_and_verdict_follow_from_proof_and_objectives(stage: Stage) -> None:
    async def run(**more: str) -> tuple[Result, Outcome]:
        report = await stage.report(await stage.node.start(KIND, scenario="full-restore", repo="vault", **more))
        return report.result, (await verification_records(stage.node.parts, "vault").find(Depth.RESTORE)).value.outcome

    assert await run() == (Result.PASSED, Outcome.SUCCESSFUL)
    assert await run(rpo="1s") == (Result.FAILED, Outcome.SUCCESSFUL)
    stage.holds = False
    assert await run() == (Result.FAILED, Outcome.FAILED)
    stage.hangs = True
    assert await run(timeout="1s") == (Result.TIMED_OUT, Outcome.TIMED_OUT)
    trend = (await Archive(stage.node.parts).get_report("full-restore")).trend
    assert [one.rto_seconds is None for one in trend] == [False, False, True, True]


async def test_drill_is_refused_with_the_reason_when_it_is_unsafe_or_misspelt(stage: Stage) -> None:
    plan = stage.node.parts.jobs.plan
    with pytest.raises(NotFound):
        await plan(KIND, {"scenario": "flood"}, force=False)
    with pytest.raises(InvalidArgument, match="identity"):
        await plan(KIND, {"scenario": "key-loss", "identity": "x"}, force=False)
    stage.reasons, stage.size = ("node n2 is down",), 1 << 70
    with pytest.raises(SafetyRefused, match="n2 is down"):
        await plan(KIND, LIVE, force=True)
    with pytest.raises(SafetyRefused, match="for the scratch cluster"):
        await plan(KIND, {"scenario": "corruption"}, force=True)


async def test_injection_is_undone_when_the_cluster_degrades_or_the_scenario_breaks(stage: Stage) -> None:
    job = await stage.hanging()
    with pytest.raises(Busy):
        await stage.node.start(KIND, scenario="corruption")
    stage.reasons = ("node n2 is down",)
    assert (await stage.report(job)).failures == ("this cluster became degraded: node n2 is down",)
    stage.reasons, stage.hangs, stage.breaks = (), False, True
    assert "a defect" in (await stage.report(await stage.node.start(KIND, **LIVE))).failures[0]


async def test_stop_leaves_a_report_of_how_far_the_drill_got(stage: Stage) -> None:
    job = await stage.hanging()
    assert await cleanup.stop(stage.node.parts, None) == ([job], [])
    report = await stage.report(job)
    assert (report.result, report.timeline[-1].text) == (Result.STOPPED, "harm was done")


async def test_janitor_undoes_only_when_the_drill_does_not_run(stage: Stage) -> None:
    job, janitor = await stage.hanging(), cleanup.Janitor(stage.node.parts)
    await janitor.work()
    assert not await stage.is_clean()
    await stage.node.parts.jobs.ask(job, JobWish.PAUSE, deadline=soon())
    await janitor.work()
    assert await stage.is_clean()


@pytest.mark.slow
async def test_drill_ends_clean_when_its_runner_dies_after_any_write(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    put, run, left, results = Records.put, frame.DrillKind.run, 0, set()
    runners: list[Any] = []

    async def running(*arguments: Any) -> None:
        runners.append(asyncio.current_task())
        await run(*arguments)

    async def dying(*arguments: Any, **options: Any) -> int:
        nonlocal left
        revision, left = await put(*arguments, **options), left - 1
        if not left:
            runners[-1].cancel()
            await asyncio.Event().wait()
        return revision

    monkeypatch.setattr(Records, "put", dying)
    monkeypatch.setattr(frame.DrillKind, "run", running)
    for writes in itertools.count(1):
        left = writes
        results.add((await stage.report(await stage.node.start(KIND, **LIVE))).result)
        if left > 0:
            break
    assert results == {Result.STOPPED, Result.PASSED}


async def test_escrow_identity_reaches_the_runner_and_is_not_kept(stage: Stage) -> None:
    secret, job = b"kept in a safe", await stage.node.start(KIND, scenario="key-loss")
    await send_identity(stage.node.parts, job, secret, deadline=soon())
    await stage.report(job)
    assert stage.secret == secret
    await until(lambda: not stage.node.parts.meta.view.has_records("drill.envelope"))


async def test_node_stays_out_when_an_operator_removes_it_meanwhile(stage: Stage) -> None:
    job, parts = await stage.hanging(), stage.node.parts
    arguments, plan = arguments_of({"node": "n2"}), JobPlan(steps=("go",), lines=())
    digest = plan_hash("node.remove", arguments, plan)
    his = CreateJob(kind="node.remove", arguments=arguments, plan=plan, plan_hash=digest, asked_by="operator/op")
    await parts.meta.control(his, deadline=soon())
    assert await cleanup.stop(parts, None) == ([job], [])
    assert (await parts.meta.read(GetTopology(), deadline=soon())).node(NodeId(2)).standing is NodeStanding.DRAINING


async def test_drill_counts_for_its_objectives_and_stops_when_an_slo_burns(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def burning(*_: object) -> list[str]:
        return ["the error budget of availability burns"]

    await stage.report(await stage.node.start(KIND, scenario="full-restore", repo="vault", rpo="1s"))
    stage.began = False
    job = await stage.hanging()
    monkeypatch.setattr(frame, "burning", burning)
    report = await stage.report(job)
    assert (report.result, "availability burns" in report.failures[0]) == (Result.STOPPED, True)
    standings = await SloReader(stage.node.parts.meta, stage.node.parts.clock).read_current_statuses()
    assert [(one.counts.total, one.counts.bad) for one in standings[-2:]] == [(1, 0), (1, 1)]


async def test_drill_stops_after_one_slow_minute_in_a_good_hour(stage: Stage, monkeypatch) -> None:
    monkeypatch.setattr("dwd.features.slo.drills.TICK_SECONDS", 0)  # or a start after second 58 skips two minutes
    job, parts = await stage.hanging(), stage.node.parts
    ledger = SloReader(parts.meta, parts.clock)
    latency = next(one for one in ledger.catalogue.read_local() if one.indicator is Indicator.LATENCY)
    minute = ledger.now // MINUTE * MINUTE
    cells = [
        TallyCell(series=latency.series, start=minute - ago * MINUTE, total=1_000, bad=0) for ago in range(59, 1, -1)
    ]
    cells += [TallyCell(series=latency.series, start=minute + ahead * MINUTE, total=100, bad=100) for ahead in (0, 1)]
    await parts.meta.control(AddTallies(stream="test", sequence=1, cells=tuple(cells)), deadline=soon())
    async with asyncio.timeout(10):
        report = await stage.report(job)
    assert (report.result, f"{latency.name} is burning" in report.failures[0]) == (Result.STOPPED, True)


async def test_earlier_requests_of_its_first_minute_count_neither_against_a_drill_nor_for_it(stage: Stage) -> None:
    parts = stage.node.parts
    ledger = SloReader(parts.meta, parts.clock)
    latency = next(one for one in ledger.catalogue.read_local() if one.indicator is Indicator.LATENCY)
    first, stopped = (ledger.now // MINUTE - 2) * MINUTE, []
    for number, bad in enumerate((0, 100, 100)):
        cell = TallyCell(series=latency.series, start=first + number * MINUTE, total=100, bad=bad)
        await parts.meta.control(AddTallies(stream="test", sequence=number + 1, cells=(cell,)), deadline=soon())
        stopped.append(
            bool(await LatencyCheck(parts.meta, parts.clock, (first + MINUTE + 30) * 1000).describe_slowdown())
        )
    assert stopped == [False, False, True]


@pytest.mark.parametrize("second", [0, 59])
async def test_drill_stops_when_its_first_minute_turns_slow(stage: Stage, second: int) -> None:
    meta, clock = stage.node.parts.meta, Mock(wraps=stage.node.parts.clock)
    ledger = SloReader(meta, clock)
    latency = next(one for one in ledger.catalogue.read_local() if one.indicator is Indicator.LATENCY)
    began, stopped = (ledger.now // MINUTE - 2) * MINUTE + second, []
    check = LatencyCheck(meta, clock, began * 1000)
    for number, (after, bad) in enumerate(((-MINUTE, 0), (1, 900), (10, 0), (20, 0), (30, 900))):
        clock.unix_ms.return_value = (began + after) * 1000
        cell = TallyCell(series=latency.series, start=(began + after) // MINUTE * MINUTE, total=bad or 100, bad=bad)
        await meta.control(AddTallies(stream="test", sequence=number + 1, cells=(cell,)), deadline=soon())
        stopped.append(bool(await check.describe_slowdown()))
    assert stopped == [False, False, False, False, True]
