"""Runs through the Runbooks service, on real metadata and jobs."""

import asyncio
import hmac
import json
from collections.abc import AsyncIterator
from itertools import count
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from structlog.testing import capture_logs

from dwctl.runbooks.follower import run_script
from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied, SafetyRefused, Unavailable
from dwd.base.ids import parse_job_name
from dwd.features.runbooks import executor as performer
from dwd.features.runbooks import journal
from dwd.features.runbooks.api.local_admin import LocalAdmin
from dwd.meta.core.control.commands import CreateApiToken, RevokeOperator
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.records.commands import ListRecords
from dwd.meta.core.control.rows import Role
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import LeaseLost
from dwd.meta.jobs.leased import LeasedJob
from dwd.objects.service import ObjectService
from dwd.pb.admin.v1 import jobs_pb2, tokens_pb2
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import USER
from tests.unit.features.runbooks.harness import Harness, mark, open_harness, order

FAIL = "{id: bad, check: Jobs/ListJobs, expect: false}"
APPROVE, ANSWER = "ApproveRunbookStep", "AnswerRunbookStep"


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[Harness]:
    async with open_harness(tmp_path) as made:
        yield made


async def records(harness: Harness) -> Any:
    return (await harness.meta.read(ListRecords(prefix="runbook."), deadline=soon())).records


async def chores(harness: Harness) -> Any:
    return (await harness.jobs.page(over=True, kind="scrub", limit=100, deadline=soon())).jobs


async def test_steps_are_undone_in_reverse_when_one_fails(harness: Harness) -> None:
    undo = mark("un-${{ steps.each.name }}")
    loop = mark("${{ item }}", f"""id: each, for_each: "['a', 'b', 'c']", if: "item != 'b'", undo: [{undo}]""")
    bad = FAIL[:-1] + f", retry: {{attempts: 2, pause: 1ms}}, on_failure: [{mark('handled')}]}}"
    run = await harness.ended(await harness.start(f"[{loop}, {{parallel: [{bad}, {{wait: 1ms}}]}}, {mark('never')}]"))
    assert (run.state, run.outcome) == ("failed", "bad: expected false; steps undone: 2")
    assert await harness.tokens() == ["a", "c", "handled", "un-c", "un-a"]
    assert [len(step.earlier) for step in run.steps if step.step == "bad"] == [1]
    assert json.loads(run.steps[0].input_json)["name"] == json.loads(run.steps[0].output_json)["name"] == "a"
    assert not (await harness.until(run.job, bool, by="ida")).steps[0].output_json


async def test_child_is_cancelled_and_steps_undone_when_the_run_is_cancelled(harness: Harness) -> None:
    first = mark("a", f"undo: [{mark('un-a')}]")
    job = await harness.start(
        f"[{first}, {{parallel: [{{do: scrub, with: {{stay: 1}}}}, {{ask: why}}]}}, {mark('never')}]"
    )
    await harness.until(job, lambda run: any(step.job for step in run.steps))
    await harness.cancel(job)
    assert (await harness.ended(job)).state == "cancelled"
    assert [row.state.name for row in await chores(harness)] == ["CANCELLED"]
    assert await harness.tokens() == ["a", "un-a"]


async def test_steps_fail_when_their_time_is_over(harness: Harness) -> None:
    steps = "{do: scrub, with: {stay: 1}, timeout: 1ms}, {approve: go, timeout: 1ms}"
    run = await harness.ended(await harness.start(f"[{{parallel: [{steps}], optional: true}}]"))
    assert (run.state, run.outcome) == ("done", "steps: 2 failed")


@pytest.mark.slow
async def test_nothing_is_done_twice_when_the_runner_dies_at_any_write(harness: Harness, monkeypatch: Any) -> None:
    control, left, verdicts = harness.meta.control, 0, set()

    async def dying(command: Any, **options: Any) -> Any:
        nonlocal left
        receipt = await control(command, **options)
        if options.get("fence") or isinstance(command, CreateApiToken):
            left -= 1
            if not left:
                raise LeaseLost(FENCED, "killed")
        return receipt

    monkeypatch.setattr(harness.meta, "control", dying)
    for turn in count(1):
        left, name = turn, f"t{turn}"
        job = await harness.start(f"[{{do: scrub, undo: [{mark(name)}]}}, {FAIL}]")
        if not (run := await harness.halted(job)).over:
            assert run.steps[-1].state == "doubtful"
            assert run.steps[-1].error.endswith("the job runner was interrupted")
            verdicts.add(verdict := "done" if name in await harness.tokens() else "again")
            await harness.say("ann", ANSWER, job, text=verdict)
        assert (await harness.ended(job)).outcome == "bad: expected false; steps undone: 1"
        assert len(await harness.tokens()) == len(await chores(harness)) == turn
        if left > 0:
            break
    assert verdicts == {"done", "again"}


async def test_approval_needs_other_people_of_the_role(harness: Harness) -> None:
    async def token(by: str) -> str:
        return str(
            (await harness.call(by, "Tokens/CreateToken", tokens_pb2.CreateTokenRequest(name="t", role="admin"))).id
        )

    job = await harness.start("[{approve: go, role: admin, count: 2}, {approve: sure}]", by=await token("ann"))
    await harness.halted(job)
    for by in ("ann", await token(await token("ann")), "otto", "ida"):
        with pytest.raises(PermissionDenied):
            await harness.say(by, APPROVE, job)
    with pytest.raises(Conflict):
        await harness.say("ann", ANSWER, job, step="approve_1", text="done")
    assert (await harness.say("bob", APPROVE, job)).wants
    with pytest.raises(Conflict, match="already"):
        await harness.say(await token("bob"), APPROVE, job)
    await harness.say("cat", APPROVE, job)
    await harness.halted(job)
    await harness.say("otto", APPROVE, job, negative=True, text="Not today.")
    run = await harness.ended(job)
    assert [one.by for one in run.steps[0].replies] == ["operator/bob", "operator/cat"]
    assert run.outcome == "approve_2: operator/otto rejected the step. Not today."


@pytest.mark.parametrize("fate", ["not allowed to call", "revoked", "not the identity"])
async def test_step_is_refused_when_the_starter_has_lost_the_right(harness: Harness, fate: str) -> None:
    job = await harness.start(f"[{{ask: go, choices: [yes]}}, {mark('a')}]")
    await harness.halted(job)
    if fate == "not allowed to call":
        await harness.admit("ann", Role.OPERATOR)
    else:
        await harness.meta.control(RevokeOperator(name="ann"), deadline=soon())
    if fate == "not the identity":
        await harness.admit("ann", Role.ADMIN, b"another")
    for by, text, refusal in (("otto", "yes", PermissionDenied), ("bob", "no", InvalidArgument)):
        with pytest.raises(refusal):
            await harness.say(by, ANSWER, job, text=text)
    await harness.say("bob", ANSWER, job, text="yes")
    assert fate in (await harness.ended(job)).outcome
    assert not await harness.tokens()


async def test_job_start_gives_no_more_rights(harness: Harness, monkeypatch: Any) -> None:
    async def outcome(**arguments: str) -> str:
        request = jobs_pb2.StartJobRequest(kind="runbook.run", arguments={"runbook": "trial", **arguments})
        return str((await harness.ended((await harness.call("otto", "Jobs/StartJob", request)).job)).outcome)

    monkeypatch.setattr(
        "dwd.features.runbooks.library.shipped", lambda: {"trial": order("[do: keyring.rotate]").runbook.source}
    )
    assert "is not allowed to manage" in await outcome()
    with pytest.raises(InvalidArgument, match="secret"):
        await outcome(key="hunter2")
    ann = await harness.parts.admin.identify("operator/ann")
    hers = journal.Run(runbook="trial", source="", parameters={}, starter=ann, began_unix_ms=0)
    await journal.Journal(harness.parts).orders.put("hers", hers)
    assert "requested by someone else" in await outcome(order="hers")


async def test_secrets_reach_methods_and_scripts_and_nothing_else(harness: Harness) -> None:
    posted: list[tuple[bytes, str]] = []

    async def hook(request: web.BaseRequest) -> web.Response:
        posted.append((await request.read(), request.headers["X-Dwd-Signature-256"]))
        return web.Response()

    steps = """
      - {id: made, do: Tokens/CreateToken, with: {name: t, role: auditor}}
      - do: Remotes/SetRemote
        with: {name: chat, endpoint: "URL", source: stored, access_key: a, secret_key: "${{ params.key }}"}
      - {notify: "made ${{ steps.made.secret }}", to: chat/room}
      - {run: echo $A $B, with: {A: "${{ params.key }}", B: "${{ steps.made.secret }}"}}
      - {do: scrub, with: {node: "${{ steps.made.secret }}"}}
    """
    with pytest.raises(SafetyRefused):
        await harness.start(steps)
    async with RawTestServer(hook) as server:
        with capture_logs() as logs:
            steps = steps.replace("URL", f"http://127.0.0.1:{server.port}")
            job = await harness.start(steps, secrets={"key": "hunter2"}, allow_scripts=True)
            assert not (await harness.halted(job)).outcome
            with pytest.raises(PermissionDenied):
                await harness.say("bob", "ClaimRunbookScript", job)
            given = await harness.say("ann", "ClaimRunbookScript", job)
            with pytest.raises(Conflict):
                await harness.say("ann", "ClaimRunbookScript", job)
            _, said = run_script(given.script, given.environment, given.seconds) or (1, "")
            await harness.say("ann", "ReportRunbookScript", job, text=said)
            run = await harness.ended(job)
    assert "cannot contain a secret" in run.outcome
    assert json.loads(run.steps[3].output_json) == {"output": "*** ***"}
    assert posted[0][1] == "sha256=" + hmac.digest(b"hunter2", posted[0][0], "sha256").hex()
    seen = repr((run, logs, posted, await records(harness), harness.meta.view.job(parse_job_name(job))))
    assert [secret in seen for secret in said.split()] == [False, False]
    assert not any(row.sealed for row in await records(harness))


async def test_dry_run_tries_everything_and_changes_nothing(harness: Harness) -> None:
    later = mark("${{ steps.made.id }}")
    steps = f"[{{check: Jobs/ListJobs}}, {mark('a', 'id: made')}, {later}, {{do: scrub}}, {FAIL}, {{approve: go}}]"
    run = await harness.call("ann", "Runbooks/RehearseRunbook", order(steps))
    assert [step.state for step in run.steps] == ["done", "planned", "unsure", "planned", "unsure", "planned"]
    assert (run.outcome, run.steps[3].text) == ("", "- it would work")
    assert "is not allowed to call" in (await harness.call("otto", "Runbooks/RehearseRunbook", order(steps))).outcome
    run = await harness.call("ann", "Runbooks/RehearseRunbook", order(f"[{FAIL}, {{notify: hi, to: 'http://a'}}]"))
    assert [step.state for step in run.steps] == ["failed", "failed"]
    assert not any((await harness.tokens(), await chores(harness), await records(harness)))


async def test_old_runs_are_forgotten_with_their_steps(harness: Harness, monkeypatch: Any) -> None:
    monkeypatch.setattr(journal, "RUNS_KEPT", 1)
    for _ in range(3):
        await harness.ended(await harness.start("[wait: 1ms]"))
    assert len(await records(harness)) == 4


async def test_loops_are_bounded_together(harness: Harness) -> None:
    items = f"for_each: '{list(range(30))}'"
    run = await harness.ended(await harness.start(f"[{{{items}, steps: [{{{items}, wait: 1ms}}]}}]"))
    assert "at most 8 items" in run.outcome


DELETE = "{do: Admin/DeleteObject, with: {bucket: photos, key: k}}"


@pytest.mark.parametrize("step", [mark("late"), DELETE], ids=["control", "shard"])
async def test_call_is_refused_when_a_stalled_runner_makes_it_late(
    harness: Harness, monkeypatch: Any, step: str
) -> None:
    harness.context.objects = ObjectService(harness.parts.objects)
    await harness.context.objects.create_bucket(USER, "photos", deadline=soon())
    call, admin_call, late = performer.call, LocalAdmin.call, []
    stalled, woken = asyncio.Event(), asyncio.Event()

    async def stalling(*arguments: Any) -> Any:
        stalled.set()
        await woken.wait()
        return await admin_call(*arguments)

    async def left_behind(*arguments: Any) -> Any:
        late.append(asyncio.ensure_future(call(*arguments)))  # noqa: TID251 - it outlives its runner
        await stalled.wait()
        raise LeaseLost(FENCED, "stalled")

    monkeypatch.setattr(LocalAdmin, "call", stalling)
    monkeypatch.setattr(performer, "call", left_behind)
    assert (await harness.halted(await harness.start(f"[{step}]"))).steps[0].state == "doubtful"
    woken.set()
    with pytest.raises(Conflict, match=FENCED):
        await late[0]
    assert not await harness.tokens()


@pytest.mark.parametrize("step", ["{do: Consensus/CompactGroup}", DELETE], ids=["no command", "shard away"])
async def test_doubtful_step_warns_when_its_call_is_not_fenced(harness: Harness, monkeypatch: Any, step: str) -> None:
    monkeypatch.setattr(performer, "call", AsyncMock(side_effect=LeaseLost(FENCED, "stalled")))
    if step == DELETE:
        monkeypatch.setattr(LeasedJob, "hold", AsyncMock(side_effect=Unavailable("meta.no_leader", "none")))
    assert "may still make the call" in (await harness.halted(await harness.start(f"[{step}]"))).steps[0].error


async def test_fence_drops_no_event_and_ends_with_the_call(harness: Harness, monkeypatch: Any) -> None:
    over, outliving, receipts = asyncio.Event(), [], []

    async def outlive() -> None:
        await over.wait()
        await harness.admit("dan", Role.ADMIN)

    async def method(*_: Any) -> Any:
        outliving.append(asyncio.ensure_future(outlive()))  # noqa: TID251 - it outlives its runner
        receipts.append(await harness.meta.control(RecordEvent(kind="object.unshared", text="a link"), deadline=soon()))
        return {}

    monkeypatch.setattr(LocalAdmin, "call", method)
    await harness.ended(await harness.start(f"[{mark('a')}, {mark('b')}]"))
    over.set()
    await asyncio.gather(*outliving)
    assert [one.existed for one in receipts] == [False, False]
