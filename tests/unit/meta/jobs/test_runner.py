"""The runner: steps in order, retries with the reason as blocker, failures, wishes, giving back, stalls."""

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import replace
from itertools import pairwise
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import DwError, SafetyRefused, Unavailable
from dwd.base.ids import JobId, NodeId, job_name
from dwd.meta.core.control.commands import AskJob, LeaseJob, ReportJob
from dwd.meta.core.control.job_rows import JobRow, JobState, JobWish
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.shard.queries import GetFences
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.meta.jobs.leased import JobOptions
from dwd.meta.jobs.store import JobStore
from dwd.runtime.observability.metrics import Gauge, Key, instruments
from dwd.runtime.silence import record_progress
from tests.support.fakes.job_cluster import OPTIONS, JobCluster, JobNode
from tests.support.fakes.virtual_time import run_mortally
from tests.support.jobs.counting import STEPS, Counting, Meet, all_pieces, pieces

Story = Callable[[JobCluster, JobId], Coroutine[Any, Any, None]]
OPERATOR = NodeId(0)


def tell(
    story: Story,
    *,
    meets: Meet | None = None,
    verifies: Meet | None = None,
    options: JobOptions = OPTIONS,
    jobs: int = 1,
) -> None:
    """A cluster of three with one job, or the first of several."""

    async def run() -> None:
        cluster = JobCluster(lambda _node: (Counting(meets=meets, verifies=verifies),), options=options)
        plan = await Counting().plan({}, force=False)
        made = [cluster.create("test.count", {"number": str(number)}, plan) for number in range(jobs)]
        await story(cluster, made[0])
        assert [node.failures for node in cluster.nodes.values() if node.failures] == []

    run_mortally(run())


def ask(cluster: JobCluster, job: JobId, wish: JobWish) -> None:
    cluster.apply(OPERATOR, 0, AskJob(job=job, wish=wish), None)  # type: ignore[arg-type]


async def until(cluster: JobCluster, job: JobId, holds: Callable[[JobRow], bool]) -> JobRow:
    async with asyncio.timeout(600):
        while not holds(cluster.job(job)):  # noqa: ASYNC110 - virtual time
            await asyncio.sleep(0.05)
    return cluster.job(job)


def runner_of(cluster: JobCluster, row: JobRow) -> JobNode:
    return cluster.nodes[row.runner]


async def asleep(job: RunningJob) -> None:
    """A piece that takes half a minute."""
    await job.wait(30)


def test_steps_are_done_in_order_and_the_result_kept() -> None:
    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await cluster.over(job, seconds=10)
        assert (row.state, row.result, row.done, row.step) == (JobState.DONE, "counted", 9, len(STEPS))
        assert pieces(cluster) == all_pieces(3)
        assert (row.attempts, row.epoch) == (1, 1)

    tell(story)


def test_reports_are_written_at_most_once_a_second_and_the_last_one_by_the_steps_end() -> None:
    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await cluster.over(job)
        reports = [a.command for a in cluster.log if isinstance(a.command, ReportJob)]
        assert len(reports) == len(STEPS), "one at the end of each step: nothing took a second"
        assert row.done == 9

    tell(story, options=replace(OPTIONS, report=1.0))


def test_lease_is_kept_while_a_step_waits() -> None:
    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await cluster.over(job)
        assert (row.state, row.attempts) == (JobState.DONE, 1)

    tell(story, meets=asleep)


def test_passing_error_shows_as_blocker_and_is_tried_again_with_growing_pauses() -> None:
    failures: list[float] = []

    async def fails(_job: RunningJob) -> None:
        if len(failures) < 4:
            failures.append(asyncio.get_running_loop().time())
            raise Unavailable("x.y", "n4 does not answer")

    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await until(cluster, job, lambda row: bool(row.blocker))
        assert (row.blocker, row.state) == ("n4 does not answer; retrying", JobState.RUNNING)
        row = await cluster.over(job)
        assert (row.state, row.blocker, row.attempts) == (JobState.DONE, "", 1)
        pauses = [b - a for a, b in pairwise(failures)]
        assert pauses == sorted(pauses)
        assert pauses[-1] > 2 * pauses[0]

    tell(story, meets=fails)


@pytest.mark.parametrize(
    ("error", "code", "text"),
    [
        (SafetyRefused("x.unsafe", "quorum would be lost", hint="say --force"), "x.unsafe", "say --force"),
        (ValueError("a bug"), "job.unexpected", "ValueError: a bug"),
    ],
)
@pytest.mark.parametrize("where", ["meets", "verifies"])
def test_job_fails_with_the_reason_when_an_error_does_not_pass(
    error: Exception, code: str, text: str, where: str
) -> None:
    async def fails(_job: RunningJob) -> None:
        raise error

    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await cluster.over(job)
        assert (row.state, row.error_code, row.result) == (JobState.FAILED, code, "")
        assert text in row.error
        assert len(cluster.finishes(job)) == 1
        assert row.step_name == ("verify" if where == "verifies" else "one")

    tell(story, **{where: fails})


@pytest.mark.parametrize("wish", [JobWish.PAUSE, JobWish.CANCEL])
def test_step_is_interrupted_when_an_operator_wishes_so(wish: JobWish) -> None:
    interrupted: list[bool] = []

    async def meets(job: RunningJob) -> None:
        if job.step == 1:
            try:
                await asyncio.sleep(100 if not interrupted else 0)
            except asyncio.CancelledError:
                interrupted.append(True)
                raise

    async def story(cluster: JobCluster, job: JobId) -> None:
        await until(cluster, job, lambda row: row.step == 1)
        ask(cluster, job, wish)
        await asyncio.sleep(3)
        assert interrupted == [True]
        if wish is JobWish.PAUSE:
            row = cluster.job(job)
            assert (row.state, row.runner, row.step) == (JobState.PAUSED, 0, 1)
            before = len(cluster.log)
            await asyncio.sleep(100)
            assert len(cluster.log) == before, "nobody touches a paused job"
            ask(cluster, job, JobWish.RESUME)
            assert (await cluster.over(job)).state is JobState.DONE
            assert pieces(cluster) == all_pieces(3)
        else:
            row = await cluster.over(job)
            assert (row.state, row.step) == (JobState.CANCELLED, 1)
            assert cluster.nodes[NodeId(1)].topology().setting("undone") == "yes"
            assert pieces(cluster) < all_pieces(3)

    tell(story, meets=meets)


def test_job_is_cancelled_also_when_nobody_ran_it_yet() -> None:
    async def story(cluster: JobCluster, job: JobId) -> None:
        ask(cluster, job, JobWish.CANCEL)
        row = await cluster.over(job)
        assert (row.state, pieces(cluster)) == (JobState.CANCELLED, set())
        assert cluster.nodes[NodeId(1)].topology().setting("undone") == "yes"

    tell(story)


def test_another_node_goes_on_at_once_when_the_runners_node_stops() -> None:
    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await until(cluster, job, lambda row: row.step == 1 and bool(row.runner))
        stopped = runner_of(cluster, row)
        before = cluster.clock.monotonic()
        await stopped.tasks.close()
        row = cluster.job(job)
        assert (row.state, row.runner, row.step) == (JobState.QUEUED, 0, 1)
        row = await until(cluster, job, lambda row: bool(row.runner))
        assert row.runner != stopped.id
        assert cluster.clock.monotonic() - before < 5
        await cluster.over(job)
        assert pieces(cluster) == all_pieces(3)

    tell(story, meets=asleep)


@pytest.mark.parametrize("known", [True, False])
def test_another_node_takes_over_when_the_runner_dies(*, known: bool) -> None:
    """At once when the cluster knows that it is down, else when its lease is over."""

    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await until(cluster, job, lambda row: row.step == 1)
        dead, died = row.runner, cluster.clock.monotonic()
        cluster.kill(dead)
        if not known:
            cluster.judge(dead, Liveness.UP)
        row = await until(cluster, job, lambda row: row.runner not in {0, dead})
        waited = cluster.clock.monotonic() - died
        assert (waited < 5) if known else (OPTIONS.lease - OPTIONS.renew < waited < OPTIONS.lease + 10)
        assert (row.step, row.attempts) == (1, 2)
        await cluster.over(job)
        assert pieces(cluster) == all_pieces(3)

    tell(story, meets=asleep)


def test_runner_stops_acting_when_its_reports_do_not_get_through() -> None:
    acted: list[float] = []

    async def meets(job: RunningJob) -> None:
        if job.step == 1:
            while job.fence.epoch == 1:
                acted.append(asyncio.get_running_loop().time())
                await job.wait(0.5)

    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await until(cluster, job, lambda row: row.step == 1)
        cut = cluster.clock.monotonic()
        cluster.cut_off.add(row.runner)
        await cluster.over(job)
        assert acted[-1] < cut + OPTIONS.lease + 1
        assert acted[-1] > cut + OPTIONS.lease - OPTIONS.renew - 2, "it went on while it could know that it might"

    tell(story, meets=meets)


def test_step_that_stands_still_is_given_to_another_node() -> None:
    stuck: list[NodeId] = []

    async def meets(job: RunningJob) -> None:
        if job.step == 1 and not stuck:
            stuck.append(NodeId(job.fence.epoch))
            await asyncio.Event().wait()

    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await cluster.over(job)
        assert (row.state, row.attempts) == (JobState.DONE, 2)

    tell(story, meets=meets, options=replace(OPTIONS, stall=60.0))


def test_step_is_not_stalled_while_its_transfer_moves() -> None:
    async def meets(job: RunningJob) -> None:
        while pauses:
            await asyncio.sleep(pauses.pop())
            record_progress()

    async def story(cluster: JobCluster, job: JobId) -> None:
        assert (await cluster.over(job)).attempts == 1

    pauses = [5] * 8
    tell(story, meets=meets, options=replace(OPTIONS, stall=10.0))


@pytest.mark.parametrize("code", ["meta.control_stale", "node.cannot_load"])
def test_job_goes_to_another_node_when_only_its_runner_is_at_fault(code: str) -> None:
    async def meets(job: RunningJob) -> None:
        if job.fence.epoch == 1:
            raise Unavailable(code, "nothing can be applied")
        await job.wait(1)

    async def story(cluster: JobCluster, job: JobId) -> None:
        first = await until(cluster, job, lambda row: bool(row.blocker))
        assert (await until(cluster, job, lambda row: row.attempts == 2)).runner != first.runner
        assert (await cluster.over(job)).state is JobState.DONE

    tell(story, meets=meets)


@pytest.mark.slow
def test_jobs_are_spread_over_the_nodes_and_bounded_on_each() -> None:
    async def story(cluster: JobCluster, _first: JobId) -> None:
        most: dict[NodeId, int] = {}
        async with asyncio.timeout(600):
            while live := cluster.nodes[NodeId(1)].live_jobs():
                for node in cluster.nodes:
                    most[node] = max(most.get(node, 0), sum(row.runner == node for row in live))
                await asyncio.sleep(1)
        assert all(0 < count <= 2 for count in most.values()), most

    tell(story, meets=asleep, jobs=9, options=replace(OPTIONS, at_once=2))


def test_nodes_rarely_ask_for_the_same_lease() -> None:
    async def story(cluster: JobCluster, _first: JobId) -> None:
        async with asyncio.timeout(600):
            while cluster.nodes[NodeId(1)].live_jobs():  # noqa: ASYNC110 - virtual time
                await asyncio.sleep(1)
        refused = [command for _, command, _ in cluster.refused if isinstance(command, LeaseJob)]
        assert len(refused) <= 2

    tell(story, jobs=12)


def test_job_of_a_kind_that_no_node_knows_is_left_alone() -> None:
    async def story(cluster: JobCluster, job: JobId) -> None:
        other = cluster.create("test.later", {}, JobPlan(steps=("x",)))
        await cluster.over(job)
        await asyncio.sleep(30)
        assert (cluster.job(other).state, cluster.job(other).attempts) == (JobState.QUEUED, 0)

    tell(story)


def test_shards_are_told_of_a_new_lease_before_its_steps_go_on() -> None:
    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await until(cluster, job, lambda row: row.step == 1)
        cluster.kill(row.runner)
        await until(cluster, job, lambda row: row.step == 1 and row.epoch == 2 and row.done > 3)
        for group in cluster.machines:
            if group:
                found = await cluster.nodes[NodeId(1)].read_group(group, GetFences(), deadline=0.0)
                assert [(f.job, f.epoch) for f in found.fences] == [(job, 2)], group

    tell(story, meets=asleep)


def test_job_goes_on_while_a_shard_does_not_answer_its_new_runner(monkeypatch: pytest.MonkeyPatch) -> None:
    async def unanswered(self: JobNode, group: int, command: Any, **options: Any) -> Any:
        if group == 2 and type(command).__name__ == "HoldFence":
            await asyncio.sleep(100)
            raise DwError("test.never", "not reached")
        return await real(self, group, command, **options)

    real: Any = JobNode.shard
    monkeypatch.setattr(JobNode, "shard", unanswered)

    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await until(cluster, job, lambda row: row.step == 1)
        cluster.kill(row.runner)
        assert (await cluster.over(job)).state is JobState.DONE

    tell(story, meets=asleep)


def test_gauges_tell_how_far_a_job_has_come_while_it_runs() -> None:
    def readings() -> dict[str, list[tuple[float, Key]]]:
        return {
            one.name: list(one.readings()) for one in instruments() if isinstance(one, Gauge) and "jobs." in one.name
        }

    async def story(cluster: JobCluster, job: JobId) -> None:
        row = await until(cluster, job, lambda row: row.done == 2)
        with runner_of(cluster, row).runner.register_gauges():
            assert readings()["dwd.jobs.running"] == [(1, ())]
            assert readings()["dwd.jobs.progress"] == [(2 / 9, (("job_id", job_name(job)), ("kind", "test.count")))]
            await cluster.over(job, seconds=600)
            await asyncio.sleep(1)
            assert (readings()["dwd.jobs.running"], readings()["dwd.jobs.progress"]) == ([(0, ())], [])

    tell(story, meets=asleep)


def test_job_waits_for_admission_before_its_first_step_only_and_takes_no_place_meanwhile() -> None:
    blockers = ["the budget"]

    async def admission(_kind: str) -> str:
        return blockers[-1]

    async def story(cluster: JobCluster, job: JobId) -> None:
        for node in cluster.nodes.values():
            node.runner.admission = admission
        every = [JobId(job + number) for number in range(4)]
        for one in every:
            await until(cluster, one, lambda row: row.blocker == "the budget")
        assert not pieces(cluster)
        blockers.append("")
        for one in every:
            await until(cluster, one, lambda row: row.step > 0)
        blockers.append("the budget")
        assert [(await cluster.over(one)).state for one in every] == [JobState.DONE] * 4

    tell(story, options=replace(OPTIONS, at_once=1), jobs=4)


def test_a_job_is_started_however_long_its_plan_took() -> None:
    class Slow(Counting):
        async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
            await asyncio.sleep(120)
            return await super().plan(arguments, force=force)

    async def run() -> None:
        cluster = JobCluster(lambda _node: (Counting(),))
        node = cluster.nodes[NodeId(1)]

        async def control(command: Any, *, deadline: float, fence: None) -> Any:
            assert deadline - cluster.clock.monotonic() == pytest.approx(25)
            return await node.control(command, deadline=deadline, fence=fence)

        meta: Any = SimpleNamespace(control=control, retry_on_wrong_shard=node.retry_on_wrong_shard)
        book = JobStore(meta=meta, kinds=(Slow(),), clock=cluster.clock)
        deadline = cluster.clock.monotonic() + 25
        job, _ = await book.start("test.count", {}, agreed="", force=False, asked_by="ann", deadline=deadline)
        assert (await cluster.over(job)).state is JobState.DONE

    run_mortally(run())


def test_secret_in_the_reason_of_a_job_is_not_stored() -> None:
    async def run() -> None:
        cluster = JobCluster(lambda _node: (Counting(),))
        book = JobStore(meta=cluster.nodes[NodeId(1)], kinds=(Counting(),), clock=cluster.clock)
        typed, deadline = {"reason": "password=hush for 4111111111111111"}, cluster.clock.monotonic() + 25
        job, _ = await book.start("test.count", typed, agreed="", force=False, asked_by="ann", deadline=deadline)
        (reason,) = (await cluster.over(job)).arguments
        assert reason.value.startswith("password=[redacted] for ")
        assert "4111111111111111" not in reason.value

    run_mortally(run())


def test_job_stops_midway_while_its_starter_lacks_a_right_and_can_still_be_cancelled() -> None:
    missing = [""]

    async def slow(job: RunningJob) -> None:
        await job.wait(4)

    async def story(cluster: JobCluster, job: JobId) -> None:
        for node in cluster.nodes.values():
            node.runner.missing_right = AsyncMock(side_effect=lambda _: missing[-1])
        await until(cluster, job, lambda row: row.step > 0)
        missing.append("a grant")
        done = pieces(cluster)
        await asyncio.sleep(20)
        assert (cluster.job(job).blocker, pieces(cluster)) == ("a grant", done)
        ask(cluster, JobId(job + 1), JobWish.CANCEL)
        assert (await cluster.over(JobId(job + 1), seconds=600)).state is JobState.CANCELLED
        missing.append("")
        assert (await cluster.over(job, seconds=600)).state is JobState.DONE

    tell(story, meets=slow, jobs=2)


@pytest.mark.parametrize("fit", [1, 2, 3, None])
def test_job_goes_to_the_node_that_is_fit_and_still_runs_if_none_is(fit: int | None) -> None:
    async def story(cluster: JobCluster, job: JobId) -> None:
        for number, node in cluster.nodes.items():
            node.runner.is_unfit = AsyncMock(return_value=number != fit)
        row = await until(cluster, job, lambda row: row.done > 0)
        assert row.runner == fit if fit else row.attempts == 4

    tell(story, meets=asleep)


@pytest.mark.parametrize("hangs", [False, True])
def test_job_gives_up_on_one_item_in_time_though_its_runner_changes(hangs: bool) -> None:
    async def fails(job: RunningJob) -> None:
        await job.report()
        await asyncio.sleep(1_000 if hangs else 5)
        raise Unavailable("x.y", "block 7 is unreadable")

    async def story(cluster: JobCluster, job: JobId) -> None:
        await asyncio.sleep(140)
        cluster.kill(cluster.job(job).runner)
        row = await cluster.over(job, seconds=100)
        assert (row.state, row.error_code) == (JobState.FAILED, "job.no_progress")
        assert ("'one' is stalled" if hangs else "block 7") in row.error

    tell(story, meets=fails, options=replace(OPTIONS, give_up=180.0, stall=60.0, retry_max=1.0))


@pytest.mark.parametrize("reason", ["remote.unreachable", "objects.kms_unavailable", "progress", "endless"])
def test_job_outlasts_the_retry_limit(reason: str) -> None:
    attempts = iter(range(1, 9))

    async def fails(job: RunningJob) -> None:
        if attempt := next(attempts, 0):
            await job.report(done=attempt if reason == "progress" else 0)
            raise Unavailable(reason if "." in reason else "x.y", "not now")

    async def story(cluster: JobCluster, job: JobId) -> None:
        for node in cluster.nodes.values():
            node.runner.add(Counting(meets=fails), endless=reason == "endless")
        assert (await cluster.over(job)).state is JobState.DONE

    tell(story, options=replace(OPTIONS, give_up=2.0, retry_max=1.0))


def test_job_that_cannot_be_started_again_is_paused_instead(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.meta.jobs.runner.PAUSED_KINDS", {Counting.name})
    fails = AsyncMock(side_effect=Unavailable("x.y", "block 7 is unreadable"))

    async def story(cluster: JobCluster, job: JobId) -> None:
        await until(cluster, job, lambda row: row.state is JobState.PAUSED)
        fails.side_effect = None
        ask(cluster, job, JobWish.RESUME)
        assert (await cluster.over(job)).state is JobState.DONE

    tell(story, meets=fails, options=replace(OPTIONS, give_up=2.0))
