"""People, data and faults that try to get more out of a run than it should give."""

import asyncio
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwctl.runbooks import page
from dwd.api.admin.rpc.servicer import AdminServicer
from dwd.base.errors import Conflict, InvalidArgument, OutcomeUnknown, PermissionDenied
from dwd.base.ids import parse_job_name
from dwd.features.runbooks.core import cel
from dwd.features.runbooks.core.secrecy import conceal_secrets, reveal_secrets, secret_handle
from dwd.features.runbooks.executor import StepExecutor
from dwd.meta.core.control.job_rows import JobWish
from dwd.net.middleware.request import Audit, Request
from dwd.pb.admin.v1 import admin_pb2, jobs_pb2
from dwd.pb.admin.v1 import runbooks_pb2 as pb
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import PATIENCE_SECONDS, until
from tests.unit.features.runbooks.harness import Chore, Harness, mark, open_harness, order

UNDO = f"undo: [{mark('undone')}]"
CLAIM, REHEARSE = "ClaimRunbookScript", "Runbooks/RehearseRunbook"


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[Harness]:
    async with open_harness(tmp_path) as made:
        yield made


async def test_job_of_a_step_is_checked_and_told_as_if_its_starter_had_started_it(harness: Harness) -> None:
    def refuse(request: Request) -> None:
        if request.bucket == "phi":
            raise PermissionDenied("test.guarded", "it is guarded")

    told: list[Request] = []
    harness.middleware.checks, harness.middleware.observers = [refuse], [told.append]
    run = await harness.ended(await harness.start("[{do: scrub}, {do: scrub, with: {bucket: phi}}]"))
    assert [step.state for step in run.steps] == ["done", "failed"]
    assert [(one.action, one.who, one.target, one.code) for one in told] == [
        ("Jobs/StartJob", "operator/ann", "scrub", code) for code in ("", "test.guarded")
    ]


async def test_record_of_a_run_holds_no_metadata_of_a_strictly_audited_object(
    harness: Harness, monkeypatch: Any
) -> None:
    async def stat(*_: object) -> admin_pb2.Object:
        return admin_pb2.Object(size=7, metadata={"patient": "Doe"})

    monkeypatch.setattr(AdminServicer, "StatObject", stat)
    harness.middleware.demands = [lambda request: Audit.STRICT if request.bucket == "phi" else Audit.OFF]
    steps = (f"{{check: Admin/StatObject, with: {{bucket: {name}, key: a}}}}" for name in ("lobby", "phi"))
    run = await harness.ended(await harness.start(f"[{', '.join(steps)}]"))
    assert [(step.state, "Doe" in step.output_json) for step in run.steps] == [("done", True), ("done", False)]


async def test_operator_cannot_set_off_the_undo_of_an_admin(harness: Harness) -> None:
    async def cancel(by: str, job: str) -> None:
        await harness.call(by, "Jobs/SetJob", jobs_pb2.SetJobRequest(job=job, action=jobs_pb2.JOB_ACTION_CANCEL))

    await cancel("otto", await harness.start("[ask: go]", by="otto"))
    job = await harness.start(f"[{mark('a', UNDO)}, {{ask: go}}]")
    for _ in ("queued", "running"):
        with pytest.raises(PermissionDenied):
            await cancel("otto", job)
        await harness.halted(job)
    await cancel("bob", job)
    await harness.ended(job)
    assert await harness.tokens() == ["a", "undone"]


async def test_output_of_a_failed_script_is_for_the_starters_role(harness: Harness) -> None:
    job = await harness.start("[run: cat salaries]", allow_scripts=True)
    await harness.halted(job)
    await harness.say("ann", CLAIM, job)
    await harness.say("ann", "ReportRunbookScript", job, text="bob earns", negative=True)
    assert "bob earns" in (await harness.ended(job)).steps[0].error
    row = await harness.jobs.get(parse_job_name(job), deadline=soon())
    assert "bob earns" not in repr((row, await harness.until(job, bool, by="ida")))


async def test_idempotent_script_is_handed_out_again_at_once_when_it_was_interrupted(harness: Harness) -> None:
    job = await harness.start(
        "[{run: switch-dns, idempotent: true, retry: {attempts: 2, pause: 1h}}]", allow_scripts=True
    )
    await harness.halted(job)
    await harness.say("ann", CLAIM, job)
    await harness.say("ann", "AbandonRunbookScript", job)
    await harness.until(job, lambda run: run.steps[0].wants == "script")
    assert (await harness.say("ann", CLAIM, job)).script == "switch-dns"
    await harness.say("ann", "ReportRunbookScript", job)
    run = await harness.ended(job)
    assert (run.state, list(run.steps[0].earlier)) == ("done", ["the script was interrupted"])


async def test_other_script_is_in_doubt_at_once_when_it_was_interrupted(harness: Harness) -> None:
    job = await harness.start("[run: reboot]", allow_scripts=True)
    await harness.halted(job)
    await harness.say("ann", CLAIM, job)
    with pytest.raises(PermissionDenied):
        await harness.say("bob", "AbandonRunbookScript", job)
    await harness.say("ann", "AbandonRunbookScript", job)
    assert (await harness.halted(job)).steps[0].wants == "answer"
    await harness.say("ann", "AnswerRunbookStep", job, text="done")
    assert (await harness.ended(job)).state == "done"


@pytest.mark.parametrize(("answer", "state"), [("done", "done"), ("fail", "failed"), ("again", "running")])
async def test_script_takes_an_answer_when_its_dwctl_was_killed(harness: Harness, answer: str, state: str) -> None:
    job = await harness.start("[run: reboot]", allow_scripts=True)
    await harness.halted(job)
    with pytest.raises(Conflict):
        await harness.say("ann", "AnswerRunbookStep", job, text=answer)
    await harness.say("ann", CLAIM, job)
    assert f"runbook answer {job}" in (await harness.until(job, bool)).steps[0].next
    with pytest.raises(PermissionDenied):
        await harness.say("ida", "AnswerRunbookStep", job, text=answer)
    await harness.say("ann", "AnswerRunbookStep", job, text=answer)
    assert (await harness.halted(job)).state == state


async def test_end_of_an_earlier_attempt_does_not_count_for_the_next(harness: Harness) -> None:
    job = await harness.start("[run: reboot]", allow_scripts=True)
    await harness.halted(job)
    first = await harness.say("ann", CLAIM, job)
    await harness.say("ann", "AnswerRunbookStep", job, text="again")
    await harness.until(job, lambda run: run.steps[0].wants == "script")
    second = await harness.say("ann", CLAIM, job)
    with pytest.raises(Conflict, match="was restarted"):
        await harness.say("ann", "ReportRunbookScript", job, attempt=first.attempt, negative=True)
    await harness.say("ann", "ReportRunbookScript", job, attempt=second.attempt)
    assert (await harness.ended(job)).state == "done"


async def test_script_is_not_handed_out_when_the_run_is_paused(harness: Harness) -> None:
    job = await harness.start("[run: reboot]", allow_scripts=True)
    await harness.halted(job)
    await harness.jobs.ask(parse_job_name(job), JobWish.PAUSE, deadline=soon())
    with pytest.raises(Conflict, match="paused"):
        await harness.say("ann", CLAIM, job)


async def test_script_is_named_when_it_is_claimed_during_the_cancellation(harness: Harness, monkeypatch: Any) -> None:
    job, resume = await harness.start("[run: reboot]", allow_scripts=True), StepExecutor.resume
    await harness.halted(job)

    async def overtaken(executor: StepExecutor) -> None:
        await resume(executor)
        await harness.say("ann", CLAIM, job)

    monkeypatch.setattr(StepExecutor, "resume", overtaken)
    await harness.cancel(job)
    assert "NOT undone: run_1" in (await harness.ended(job)).outcome


async def test_run_is_undone_when_the_plan_of_a_job_meets_a_defect(harness: Harness, monkeypatch: Any) -> None:
    monkeypatch.setattr(Chore, "plan", None)
    await harness.ended(await harness.start(f"[{mark('a', UNDO)}, {{do: scrub}}]"))
    assert await harness.tokens() == ["a", "undone"]


async def test_idempotent_step_is_in_doubt_when_its_last_outcome_is_unknown(harness: Harness, monkeypatch: Any) -> None:
    async def unheard(*_: Any) -> None:
        raise OutcomeUnknown("test.unheard", "no answer")

    monkeypatch.setattr(harness.parts.admin, "call", unheard)
    step = mark("a", f"idempotent: true, retry: {{attempts: 2, pause: 1ms}}, {UNDO}")
    (found,) = (await harness.halted(await harness.start(f"[{step}]"))).steps
    assert (found.state, len(found.earlier)) == ("doubtful", 1)


async def test_job_of_somebody_else_is_not_undone(harness: Harness) -> None:
    his = parse_job_name((await harness.call("bob", "Jobs/StartJob", jobs_pb2.StartJobRequest(kind="scrub"))).job)
    await harness.jobs.ask(his, JobWish.PAUSE, deadline=soon())
    job = await harness.start(f"[{{do: scrub, {UNDO}}}, {{check: Jobs/ListJobs, expect: false}}]")
    await harness.until(job, lambda run: any(step.job for step in run.steps))
    await harness.jobs.ask(his, JobWish.RESUME, deadline=soon())
    assert "NOT undone: do_1" in (await harness.ended(job)).outcome
    assert not await harness.tokens()


async def test_approver_is_not_deceived_by_a_name_or_a_parameter(harness: Harness) -> None:
    book = pb.RunbookChoice(source="name: disk-full\nparameters: {why: {}}\nsteps: [approve: go]")
    job = (await harness.call("otto", "Runbooks/StartRunbook", pb.RunbookOrder(runbook=book))).job
    assert (await harness.halted(job)).runbook == "disk-full (own file)"
    assert (await harness.call("ida", "Runbooks/ListRunbookRuns", pb.ListRunbookRunsRequest(runbook="disk-full"))).runs
    with pytest.raises(InvalidArgument):
        await harness.call("otto", REHEARSE, pb.RunbookOrder(runbook=book, parameters={"why": "\x1b[8m"}))


def test_script_cannot_hide_a_line_from_its_reader(capsys: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setattr("dwctl.output.fitted", lambda text, _: text)
    page.show_step(pb.RunbookStep(action="run", text=": '\n```\n<!-- '; reboot # -->"))
    assert "reboot" in capsys.readouterr().out


async def test_data_cannot_pose_as_a_secret(harness: Harness) -> None:
    forged = secret_handle("params.key")
    assert reveal_secrets(conceal_secrets({"key": forged}, "list", {}), {forged: "hunter2"}) != {"key": "hunter2"}
    await harness.halted(job := await harness.start("[ask: where]"))
    with pytest.raises(InvalidArgument):
        await harness.say("bob", "AnswerRunbookStep", job, text=forged)


async def test_evaluation_ends_when_its_caller_has_left(harness: Harness, monkeypatch: Any) -> None:
    began, left, evaluate, ends = threading.Event(), threading.Event(), cel.evaluate, []

    def held(*arguments: Any) -> Any:
        began.set()
        left.wait(PATIENCE_SECONDS)
        value = "broken off"
        try:
            value = evaluate(*arguments)
        finally:
            ends.append(value)

    monkeypatch.setattr(cel, "evaluate", held)
    slow = order(f"[{{wait: 1s, if: '{list(range(99))}.all(x, true)'}}]")
    async with asyncio.TaskGroup() as tasks:
        asking = tasks.create_task(harness.call("ida", REHEARSE, slow))
        await until(began.is_set)
        asking.cancel()
    left.set()
    await until(lambda: ends)
    assert ends == ["broken off"]
