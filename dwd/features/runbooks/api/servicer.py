"""Implements the Runbooks gRPC service."""

import asyncio
import json
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any

import grpc
import structlog

from dwd.api.admin.filters import make_filter_error
from dwd.base.errors import Conflict, NotFound, SafetyRefused
from dwd.base.ids import JobId, job_name, parse_job_name, stamp_ms
from dwd.features.context import FeatureContext
from dwd.features.runbooks.api.lint import chosen_source, describe_runbook, lint_runbook
from dwd.features.runbooks.api.local_admin import find_token_creator
from dwd.features.runbooks.core import replies
from dwd.features.runbooks.core.admin_port import Actor
from dwd.features.runbooks.core.model import JOB_KIND, Entry, Reply, Runbook, flatten_steps
from dwd.features.runbooks.core.options import explain_options
from dwd.features.runbooks.core.parameters import bind_parameters
from dwd.features.runbooks.core.secrecy import mask_secrets, reveal_secrets
from dwd.features.runbooks.core.templates import as_text
from dwd.features.runbooks.dry_run import DryRun
from dwd.features.runbooks.journal import Journal, Run, run_record_name
from dwd.features.runbooks.library import load, shipped
from dwd.features.runbooks.store import RunbookStore
from dwd.features.runbooks.thread_pool import run_in_pool
from dwd.features.runbooks.watch import read_checks
from dwd.features.runbooks.wiring import runbook_context
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import runbooks_pb2 as pb
from dwd.pb.admin.v1 import runbooks_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]
Rule = Callable[[Entry, Actor, Actor, Reply], Entry]
READERS_MAX = 2
"""The most runbooks that are linted or dry-run at once, because each takes a thread."""
DETAILS_BYTES_MAX = 2 * 1024 * 1024
OWN_FILE = " (own file)"
"""A suffix for the displayed name of a runbook.

It warns approvers that the runbook differs from the built-in or stored runbook of the same name.
"""
_log = structlog.get_logger("dwd.admin")


class RunbooksServicer(runbooks_pb2_grpc.RunbooksServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._runbooks = context, runbook_context(context)
        self._readers = asyncio.Semaphore(READERS_MAX)
        self._shipped: list[pb.RunbookInfo] = []
        """Caches the built-in runbooks, because parsing them all is too slow for a console page."""
        self._store = RunbookStore(self._runbooks)
        self._stored_by_source: dict[str, pb.RunbookInfo] = {}

    async def ListRunbooks(self, request: pb.ListRunbooksRequest, context: Context) -> pb.ListRunbooksReply:
        if not self._shipped:
            async with self._readers:
                self._shipped = [describe_runbook(await load(self._runbooks, text)) for text in shipped().values()]
        self._stored_by_source = {
            source: self._stored_by_source.get(source) or await self._describe_stored(name, source)
            for name, source in self._store.read_local_sources().items()
        }
        reply = pb.ListRunbooksReply(runbooks=[*self._shipped, *self._stored_by_source.values()])
        self._add_checks(reply.runbooks)
        return reply

    async def PutRunbook(self, request: pb.PutRunbookRequest, context: Context) -> pb.PutRunbookReply:
        async with self._readers:
            await self._store.put(request.name, request.source)
        return pb.PutRunbookReply()

    async def RemoveRunbook(self, request: pb.RemoveRunbookRequest, context: Context) -> pb.RemoveRunbookReply:
        await self._store.remove(request.name)
        return pb.RemoveRunbookReply()

    async def LintRunbook(self, request: pb.RunbookChoice, context: Context) -> pb.RunbookInfo:
        async with self._readers:
            description = await run_in_pool(lint_runbook, self._inline_stored_source(request))
        self._add_checks([description] if request.name else [])
        return description

    async def RehearseRunbook(self, request: pb.RunbookOrder, context: Context) -> pb.RunbookRun:
        """Simulates the runbook in a dry run, which changes nothing."""
        runbooks, peer = self._runbooks, peer_of(context)
        # Control is not asked, so that a dry run works without a quorum.
        actor = Actor(
            name=str(peer), role=self._context.role_of(peer), person=find_token_creator(runbooks.meta.view, str(peer))
        )
        async with self._readers:
            runbook, run, secrets = await self._prepare_run(request, actor)
            rehearsal = DryRun(runbooks, self._context.regions.webhooks, actor, secrets)
            entries, failure = await rehearsal.run(runbook, run.parameters)
        reply = _encode_run(run, None)
        reply.state, reply.outcome = "failed" if failure else "done", failure
        reply.steps.extend(_encode_steps(entries, "", detailed=True))
        return reply

    async def StartRunbook(self, request: pb.RunbookOrder, context: Context) -> pb.RunbookRun:
        runbooks = self._runbooks
        await runbooks.meta.refresh_view(deadline=runbooks.deadline())  # a stored runbook may just have changed
        runbook, run, secrets = await self._prepare_run(request, await runbooks.admin.identify(str(peer_of(context))))
        if runbook.has_scripts and not request.allow_scripts:
            message = f"{runbook.name} runs scripts on your machine"
            raise SafetyRefused("runbook.scripts", message, hint="review the scripts, then pass --allow-scripts")
        job = await Journal(runbooks).start(run, secrets)
        return pb.RunbookRun(job=job_name(job), runbook=run.runbook, state="queued", started_by=run.starter.name)

    async def ListRunbookRuns(self, request: pb.ListRunbookRunsRequest, context: Context) -> pb.ListRunbookRunsReply:
        runs = [
            _encode_run(run, None if run.state else await self._find_job(run.job))
            async for record in Journal(self._runbooks).runs.each()
            if (run := record.value).job and request.runbook.lower() in {"", run.runbook.removesuffix(OWN_FILE)}
        ]
        if not re.fullmatch(r"[A-Za-z0-9-]*", request.runbook):
            raise make_filter_error(
                f"invalid runbook name {request.runbook[:64]!r}", "specify the runbook's name, not its file"
            )
        return pb.ListRunbookRunsReply(runs=runs[::-1])

    async def GetRunbookRun(self, request: pb.GetRunbookRunRequest, context: Context) -> pb.RunbookRun:
        journal, job = Journal(self._runbooks), parse_job_name(request.job)
        row, record = await self._find_job(job), await journal.runs.find(run_record_name(job))
        if record is None:
            if row is None:
                raise _build_not_found_error(job)
            return _encode_unrecorded_run(row)
        reply = _encode_run(record.value, row)
        reply.source = "" if request.brief else record.value.source
        entitled = self._context.role_of(peer_of(context)) >= record.value.starter.role
        entries = [replies.with_output_tail(entry) if entitled else entry for entry in await journal.entries(job)]
        reply.steps.extend(_encode_steps(entries, reply.job, detailed=entitled and not request.brief))
        children = {job_name(live.job): live for live in self._context.jobs.live()}
        for step in reply.steps:
            if child := children.get(step.job):
                step.text, step.next = child.blocker or child.step_name, f"see `dwctl job watch {step.job}`"
                if "--" in child.blocker:
                    step.text = await self._explain_blocker(record.value.source, step.step, child.blocker)
        return reply

    async def ApproveRunbookStep(self, request: pb.RunbookWord, context: Context) -> pb.RunbookStep:
        return _encode_step(
            await self._record_reply(request, context, replies.APPROVAL, replies.add_approval), request.job
        )

    async def AnswerRunbookStep(self, request: pb.RunbookWord, context: Context) -> pb.RunbookStep:
        return _encode_step(await self._record_reply(request, context, replies.ANSWER, replies.add_answer), request.job)

    async def ClaimRunbookScript(self, request: pb.RunbookWord, context: Context) -> pb.RunbookScript:
        entry = await self._record_reply(request, context, replies.SCRIPT, replies.claim_script)
        secrets = await Journal(self._runbooks).secrets(parse_job_name(request.job))
        return pb.RunbookScript(
            script=entry.text,
            attempt=entry.tried_unix_ms,
            environment={name: as_text(value) for name, value in reveal_secrets(entry.input, secrets).items()},
            seconds=(entry.tried_unix_ms + entry.timeout_ms - self._context.clock.unix_ms()) / 1000,
        )

    async def ReportRunbookScript(self, request: pb.RunbookWord, context: Context) -> pb.RunbookStep:
        return _encode_step(
            await self._record_reply(request, context, replies.SCRIPT, replies.add_script_result), request.job
        )

    async def AbandonRunbookScript(self, request: pb.RunbookWord, context: Context) -> pb.RunbookStep:
        return _encode_step(
            await self._record_reply(request, context, replies.SCRIPT, replies.abandon_script), request.job
        )

    async def _explain_blocker(self, source: str, path: str, blocker: str) -> str:
        """Adds to the blocker of a step's job how to give the options that it names."""
        runbook, name = await load(self._runbooks, source), path.partition(".")[0]
        notes = (explain_options(runbook, step, blocker) for step in flatten_steps(runbook.steps) if step.id == name)
        return "; ".join(filter(None, (blocker, *notes)))

    def _add_checks(self, descriptions: Iterable[pb.RunbookInfo]) -> None:
        """Marks the stored runbooks, and adds the last scheduled dry run of each."""
        stored, checks = self._store.read_local_sources(), read_checks(self._runbooks)
        for description in descriptions:
            description.is_stored = description.name in stored
            if check := checks.get(description.name):
                description.last_check.unix_ms = check.unix_ms
                description.last_check.age_ms = max(0, self._context.clock.unix_ms() - check.unix_ms)
                description.last_check.problems.extend(check.findings.problems)
                description.last_check.unchecked.extend(check.findings.unchecked)

    def _inline_stored_source(self, choice: pb.RunbookChoice) -> pb.RunbookChoice:
        """Replaces the name of a stored runbook with its source."""
        source = None if choice.name in shipped() else self._store.read_local_sources().get(choice.name)
        return pb.RunbookChoice(source=source) if source else choice

    async def _describe_stored(self, name: str, source: str) -> pb.RunbookInfo:
        async with self._readers:
            description = await run_in_pool(lint_runbook, pb.RunbookChoice(source=source))
        description.name, description.source = name, ""
        return description

    async def _prepare_run(self, request: pb.RunbookOrder, actor: Actor) -> tuple[Runbook, Run, dict[str, str]]:
        source, now = chosen_source(self._inline_stored_source(request.runbook)), self._context.clock.unix_ms()
        runbook = await load(self._runbooks, source)
        values, secrets = bind_parameters(runbook, dict(request.parameters), dict(request.secrets))
        named = {**self._store.read_local_sources(), **shipped()}
        name = runbook.name if named.get(runbook.name, source) == source else runbook.name + OWN_FILE
        return runbook, Run(runbook=name, source=source, parameters=values, starter=actor, began_unix_ms=now), secrets

    async def _record_reply(self, word: pb.RunbookWord, context: Context, want: str, rule: Rule) -> Entry:
        runbooks, job = self._runbooks, parse_job_name(word.job)
        journal, row = Journal(runbooks), await self._find_job(job)
        if (record := await journal.runs.find(run_record_name(job))) is None:
            raise _build_not_found_error(job)
        entries = await journal.entries(job)
        paths = [step.path for step in entries if replies.pending_input(step) == want]
        if not paths and want == replies.ANSWER:
            paths = [step.path for step in entries if replies.is_script_running(step)]
        if row is None or row.is_finished or (not word.step and len(paths) != 1):
            message = (
                f"several steps are waiting; pass --step with one of: {', '.join(paths)}"
                if paths[1:]
                else f"{word.job} has no pending {want}"
            )
            raise Conflict("runbook.not_waiting", message, hint=f"see `dwctl runbook status {word.job}`")
        if rule is replies.claim_script and row.state is JobState.PAUSED:
            raise Conflict("runbook.paused", f"{word.job} is paused", hint=f"run `dwctl job resume {word.job}`")
        is_script = want == replies.SCRIPT
        actor = await runbooks.admin.identify(str(peer_of(context)), since=row.created if is_script else None)
        text = mask_secrets(word.text, await journal.secrets(job)) if is_script else word.text
        now, starter = runbooks.clock.unix_ms(), record.value.starter
        reply = Reply(by=actor.name, person=actor.person, unix_ms=now, agrees=not word.negative, text=text)
        entry = await journal.update_step(
            job,
            word.step or paths[0],
            lambda step: rule(replies.require_attempt(step, word.attempt), starter, actor, reply),
        )
        _log.info("runbook step answered", job=word.job, step=entry.path, what=want, by=actor.name, agrees=reply.agrees)
        return entry

    async def _find_job(self, job: JobId) -> JobRow | None:
        with suppress(NotFound):
            row = await self._context.jobs.get(job, deadline=self._context.deadline())
            if row.kind == JOB_KIND:
                return row
        return None


def _build_not_found_error(job: JobId) -> NotFound:
    return NotFound("runbook.no_run", f"run {job_name(job)} not found", hint="see `dwctl runbook history`")


def _encode_run(run: Run, row: JobRow | None) -> pb.RunbookRun:
    return pb.RunbookRun(
        job=job_name(run.job) if run.job else "",
        runbook=run.runbook,
        state=run.state or (row.state.name.lower() if row else "failed"),
        over=bool(run.state) or row is None or row.is_finished,
        outcome=run.outcome or (row.error if row else ""),
        started_by=run.starter.name,
        began_unix_ms=run.began_unix_ms,
        ended_unix_ms=run.ended_unix_ms,
        parameters={name: as_text(value) for name, value in run.parameters.items()},
    )


def _encode_unrecorded_run(row: JobRow) -> pb.RunbookRun:
    return pb.RunbookRun(
        job=job_name(row.job),
        runbook=next(argument.value for argument in row.arguments if argument.name == "runbook"),
        state=row.state.name.lower(),
        over=row.is_finished,
        outcome=row.error or row.result,
        started_by=row.asked_by,
        began_unix_ms=stamp_ms(row.created),
    )


def _encode_steps(entries: Iterable[Entry], job: str, *, detailed: bool) -> Iterator[pb.RunbookStep]:
    room = DETAILS_BYTES_MAX if detailed else 0
    for entry in entries:
        step = _encode_step(entry, job)
        if room > 0:
            step.input_json, step.output_json = json.dumps(entry.input), json.dumps(entry.output)
            room -= step.ByteSize()
        yield step


def _encode_step(entry: Entry, job: str) -> pb.RunbookStep:
    move = replies.describe_next_action(entry, job)
    return pb.RunbookStep(
        step=entry.path,
        action=entry.action,
        verb=entry.verb,
        title=entry.title,
        state=entry.state,
        began_unix_ms=entry.began_unix_ms,
        ended_unix_ms=entry.ended_unix_ms,
        text=entry.text,
        error=entry.error,
        earlier=entry.earlier,
        replies=[
            pb.RunbookReply(
                by=reply.by, person=reply.person, unix_ms=reply.unix_ms, agrees=reply.agrees, text=reply.text
            )
            for reply in entry.replies
        ],
        job=job_name(entry.job) if entry.job else "",
        wants=replies.pending_input(entry) if move and not replies.is_script_running(entry) else "",
        next=move,
        choices=replies.allowed_answers(entry) if move else (),
    )
