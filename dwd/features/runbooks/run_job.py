"""Implements the job `runbook.run`, which executes one runbook.

Its argument `runbook` names the runbook. The other arguments are either the runbook's parameters, or `order`, the name
of a stored run request.

A run has the permissions of whoever started the job, as the admin API recorded it in `JobRow.asked_by`. The job's
arguments never decide those permissions.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from dwd.base.errors import Busy, Conflict, DwError, NotFound, PermissionDenied
from dwd.base.ids import job_name, stamp_ms
from dwd.features.runbooks.calls import Webhooks
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.core.interpreter import Interpreter, Mode, Turn
from dwd.features.runbooks.core.model import JOB_KIND, OPEN, Entry, State, clip_text
from dwd.features.runbooks.core.parameters import bind_parameters
from dwd.features.runbooks.core.replies import describe_next_action
from dwd.features.runbooks.executor import StepExecutor
from dwd.features.runbooks.journal import Journal, Run, run_record_name
from dwd.features.runbooks.library import load
from dwd.features.runbooks.store import RunbookStore
from dwd.features.runbooks.thread_pool import run_in_pool
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.meta.records import Kept

LIVE_MAX = 16
"""The most concurrent runs.

This is well below the cluster's limit on unfinished jobs. It leaves room for other jobs, including those started by
runbook steps.
"""
AT_ONCE = 8
REPORT_SECONDS = 1.0
OUTCOME_BYTES_MAX = 2_000


class RunbookKind:
    """The job kind that executes runbooks. It mostly waits, so it must not count toward the concurrent job limit."""

    name = JOB_KIND

    def __init__(self, context: RunbookContext, webhooks: Webhooks) -> None:
        self._context, self._webhooks = context, webhooks

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        """Validates the run request. Raises Busy if too many runbooks are running."""
        del force
        if sum(row.kind == JOB_KIND for row in self._context.jobs.live()) >= LIVE_MAX:
            raise Busy(
                "runbook.live",
                f"at most {LIVE_MAX} runbooks can run at the same time",
                hint="see `dwctl runbook history`",
            )
        source = ""
        if "order" in arguments:
            await self._read_run_request(arguments)
        else:
            source = await RunbookStore(self._context).read_source(arguments.get("runbook", ""))
            bind_parameters(await load(self._context, source), _extract_parameters(arguments), {})
        line = (
            f"run {arguments['runbook']} with the permissions of whoever starts it; see `dwctl runbook status` "
            "for the steps"
        )
        return JobPlan(steps=("follow the runbook",), lines=(line,), unit="steps", details=source.encode())

    async def run(self, job: RunningJob) -> None:
        """Executes the runbook's steps until the run ends."""
        await self._execute(job, Mode.RUN)

    async def verify(self, job: RunningJob) -> None:
        """Sets the job's final message to the run's outcome. Raises DwError unless the run succeeded."""
        run = await self._execute(job, Mode.RUN)
        if run.state != "done":
            raise DwError("runbook.failed", run.outcome, hint=_format_hint(job))
        job.conclude(run.outcome)

    async def cancelled(self, job: RunningJob) -> None:
        """Undoes the completed steps after the job was canceled. Raises DwError if the run succeeded or failed."""
        run = await self._execute(job, Mode.CANCEL)
        if run.state == "done":
            raise Conflict(
                "runbook.over", "the run had already finished, so nothing was undone", hint=_format_hint(job)
            )
        if run.state == "failed":
            raise DwError("runbook.failed", run.outcome, hint=_format_hint(job))

    async def _execute(self, job: RunningJob, mode: Mode) -> Run:
        """Executes the run to its end, and returns its record."""
        context, journal = self._context, Journal(self._context)
        row = await context.jobs.get(job.id, deadline=context.deadline())
        record = await journal.runs.find(run_record_name(job.id))
        run = record.value if record else await self._create_run_record(journal, job, row)
        if run.state:
            return run
        if "order" in job.arguments:
            await journal.orders.remove(job.arguments["order"], fence=job.fence)
        executor = StepExecutor(context, self._webhooks, job, row)
        try:
            runbook = await load(context, run.source)
            await executor.resume()
            interpreter = Interpreter(runbook, run.parameters, run=job_name(job.id), by=row.asked_by)
            state, outcome = _summarize(await _execute_steps(job, interpreter, executor, mode), executor.entries, mode)
        except DwError as error:
            if error.retryable or error.code == FENCED:
                raise
            state, outcome = "failed", f"the run was aborted and not undone: {error.message}"
        run = replace(
            run, state=state, outcome=clip_text(outcome, OUTCOME_BYTES_MAX), ended_unix_ms=context.clock.unix_ms()
        )
        await journal.trim(job.fence)
        await journal.close(job.id, run, job.fence)
        return run

    async def _create_run_record(self, journal: Journal, job: RunningJob, row: JobRow) -> Run:
        if "order" in job.arguments:
            order = await self._read_run_request(job.arguments)
            if order.value.starter.name != row.asked_by:
                raise PermissionDenied("runbook.not_starter", "the run was requested by someone else")
            run, secret = order.value, journal.orders.decrypt_secret(order)
        else:
            source, secret = job.plan.details.decode(), b""
            run = Run(
                runbook=job.arguments["runbook"],
                source=source,
                parameters=bind_parameters(await load(self._context, source), _extract_parameters(job.arguments), {})[
                    0
                ],
                starter=await self._context.admin.identify(row.asked_by, since=row.created),
                began_unix_ms=stamp_ms(row.created),
            )
        run = replace(run, job=job.id)
        await journal.runs.put(run_record_name(job.id), run, secret=secret, fence=job.fence)
        return run

    async def _read_run_request(self, arguments: Mapping[str, str]) -> Kept[Run]:
        order = await Journal(self._context).orders.find(arguments["order"])
        if order is None or arguments != {"order": order.name, "runbook": order.value.runbook}:
            raise NotFound("runbook.no_order", "run request not found", hint="use `dwctl runbook run`")
        return order


async def _execute_steps(job: RunningJob, interpreter: Interpreter, executor: StepExecutor, mode: Mode) -> Turn:
    """Executes the steps that the interpreter selects until none is left, and returns the interpreter's last `Turn`."""
    working: dict[str, asyncio.Task[None]] = {}
    try:
        async with asyncio.TaskGroup() as group:
            while True:
                # Snapshot both together, so that a step that ends during the turn is not started again.
                working, entries = (
                    {path: running for path, running in working.items() if not running.done()},
                    {**executor.entries},
                )
                turn = await run_in_pool(interpreter.plan_next_steps, entries, mode)
                if not turn.tasks:
                    return turn
                for task in turn.tasks:
                    if task.path not in working and len(working) < AT_ONCE:
                        working[task.path] = group.create_task(executor.perform(task))
                await _wait_for_any_step(job, executor, set(working.values()))
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


async def _wait_for_any_step(job: RunningJob, executor: StepExecutor, working: set[asyncio.Task[None]]) -> None:
    reported = None
    while not any(task.done() for task in working):
        await asyncio.wait(working, timeout=REPORT_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        waiting = [entry for entry in executor.entries.values() if entry.state in OPEN]
        blocker = "; ".join(
            f"{entry.path}: {describe_next_action(entry, job_name(job.id)) or entry.state}" for entry in waiting
        )
        if executor.failure:
            blocker = f"a call that is being retried: {executor.failure}; {blocker}".removesuffix("; ")
        if blocker != reported:
            reported = blocker
            await job.report(done=len(executor.entries) - len(waiting), blocker=blocker)


def _summarize(turn: Turn, entries: Mapping[str, Entry], mode: Mode) -> tuple[str, str]:
    if mode is Mode.RUN and not turn.failure:
        states = [entry.state for entry in entries.values()]
        return "done", "steps: " + ", ".join(f"{states.count(state)} {state}" for state in State if state in states)
    parts = [turn.failure or "the run was cancelled", *([f"steps undone: {turn.undone}"] if turn.undone else [])]
    parts += [f"NOT undone: {trouble}" for trouble in turn.not_undone]
    return "failed" if turn.failure or turn.not_undone else "cancelled", "; ".join(parts)


def _extract_parameters(arguments: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in arguments.items() if name != "runbook"}


def _format_hint(job: RunningJob) -> str:
    return f"see `dwctl runbook status {job_name(job.id)}`"
