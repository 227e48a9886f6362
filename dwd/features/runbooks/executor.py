"""Executes the steps of one runbook run. If the job moves to another node, that node (the new runner) resumes the run.

The runner holds the job's lease, which serves as a fencing token.

Invariants:
* a step is recorded as running before it starts, and only the lease holder can record it. If a new runner finds a step
  in that state, the step may already have had an effect;
* the new runner repeats such a step only if that is harmless. If the step starts a job, the runner looks for that job.
  In all other cases it asks an operator;
* the commands of an admin method carry the lease. A new runner sends its own lease to the shards before it continues,
  so that they reject late commands from the previous runner;
* before each action, the current permissions of whoever started the run are read from the control Raft group.
"""

import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

import structlog

from dwd.base.errors import Conflict, DeadlineExceeded, DwError, NotFound, OutcomeUnknown
from dwd.base.ids import JobId, job_name, stamp_ms
from dwd.base.job_arguments import normalize_arguments
from dwd.features.runbooks.calls import Webhooks, call, format_step_error, webhook_of
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.core.admin_port import Actor
from dwd.features.runbooks.core.interpreter import Task, mark_failed, mark_in_doubt
from dwd.features.runbooks.core.language import ATTEMPTS_MAX
from dwd.features.runbooks.core.model import JOB_KIND, OPEN, Action, Entry, State
from dwd.features.runbooks.core.replies import apply_replies
from dwd.features.runbooks.journal import Journal, encode_secrets, run_record_name
from dwd.features.runbooks.thread_pool import run_in_pool
from dwd.meta.core.control.job_rows import JobRow, JobState, JobWish, arguments_of
from dwd.meta.core.control.queries import NEWEST
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.fencing import fence_shards
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.notifications.webhook import HttpPoster

FENCE_SECONDS = 10.0
"""The longest wait for the shards to accept the new lease.

The wait is limited because the runbook's purpose may be to repair an unavailable shard.
"""
_OUTSIDE_METADATA = (
    "Admin/DeleteBucket",  # a worker completes a deletion that was begun
    "Admin/SetWorker",
    "AlertChannels/TestAlertChannels",
    "Audit/",
    "Compliance/RunSelfTests",
    "Consensus/",
    "Diagnosis/",
    "Failovers/",
    "Geo/",
    "Healing/RetryRepairs",
    "Regions/",
    "RegionUpgrades/",
    "Repositories/",
    "Siem/TestSink",
    "Sql/",
)
"""The methods whose effects the job's lease cannot fence.

They may act on a node's memory, Raft itself, other regions or other servers. None of these checks the lease.
"""
_VOTED_ON = ("Admin/DeleteObject", "Browsing/", "BucketRegions/", "Bulk/", "Conflicts/")
"""Methods that other regions also execute for strongly consistent buckets. The job's lease cannot fence those calls."""

LOOK_SECONDS_MIN = 0.02
LOOK_SECONDS_MAX = 2.0
_LATE_CALL = "a stalled node may still make the call, so first stop any node that is not responding"
_log = structlog.get_logger("dwd.dr")


class StepExecutor:
    """Executes steps under one lease. `entries` are the steps as they were last recorded."""

    def __init__(self, context: RunbookContext, webhooks: Webhooks, job: RunningJob, row: JobRow) -> None:
        self._context, self._webhooks, self._job, self._row = context, webhooks, job, row
        self._journal, self._admin, self._now = Journal(context), context.admin, context.clock.unix_ms
        self._secrets: dict[str, str] = {}
        self._unsealed: dict[str, bytes] = {}
        self._number = 0
        self._shards_fenced = False
        self.entries: dict[str, Entry] = {}
        self.failure = ""
        """The last error message of a control group call that is being retried, or "" if there is none."""

    async def resume(self) -> None:
        """Reads what earlier runners recorded, and fences any calls that they may still make."""
        self.entries = {entry.path: entry for entry in await self._journal.entries(self._job.id)}
        self._number = max((entry.number for entry in self.entries.values()), default=0)
        self._secrets = await self._journal.secrets(self._job.id)
        unsettled = (entry for entry in self.entries.values() if entry.state in {State.RUNNING, State.DOUBTFUL})
        if any((method := self._admin.verbs.methods.get(entry.verb)) and not method.reads for entry in unsettled):
            self._shards_fenced = await fence_shards(self._job, self._context.meta.shards(), seconds=FENCE_SECONDS)
            if not self._shards_fenced:
                _log.warning(
                    "a shard may still accept a call from an earlier job runner",
                    job=job_name(self._job.id),
                    hint="see `dwctl job show`",
                )

    async def perform(self, task: Task) -> None:
        """Executes a step until its end is recorded. Raises Conflict job.fenced."""
        entry = self.entries.get(task.path)
        if entry is None:
            self._number += 1
            entry = await self._record(task.create_entry(self._number, self._now()))
        elif task.stop and entry.state in {State.WAITING, State.DOUBTFUL}:
            entry = await self._cancel_waiting_step(task)
        elif task.stop:
            entry = await self._record(await self._cancel_step(task, entry))
        elif entry.state is State.RUNNING and not self._is_repeatable(task):
            caveat = "" if self._shards_fenced and is_fenced(self._context, task.step.verb) else f"; {_LATE_CALL}"
            entry = await self._record(mark_in_doubt(entry, f"the job runner was interrupted{caveat}"))
        elif entry.state is State.RUNNING and task.step.action is Action.NOTIFY:
            entry = await self._record(
                self._reset_for_retry(entry, "the job runner was interrupted, so the notification may arrive twice")
            )
        while entry.state in OPEN:
            if entry.state in {State.WAITING, State.DOUBTFUL}:
                entry = await self._wait_for_reply(task, entry)
            elif entry.state is State.RETRYING:
                await self._sleep_until(self._now() + (task.step.pause_ms if _is_retry_after_failure(entry) else 0))
                entry = await self._record(self._reset_for_retry(entry, entry.error))
            else:
                entry = await self._record(_retry_if_allowed(task, await self._attempt(task, entry)))
        _log.info("runbook step finished", job=job_name(self._job.id), step=entry.path, state=entry.state.value)

    async def _attempt(self, task: Task, entry: Entry) -> Entry:
        state = State.DONE
        try:
            match task.step.action:
                case Action.DO if task.step.starts_job:
                    return await (
                        self._wait_for_job(task, entry, entry.job) if entry.job else self._start_job(task, entry)
                    )
                case Action.DO:
                    return await self._call(task, entry)
                case Action.CHECK:
                    return await self._poll_check_step(task, entry)
                case Action.NOTIFY:
                    await self._notify(task)
                case Action.WAIT:
                    await self._sleep_until(entry.tried_unix_ms + task.step.timeout_ms)
                case _:
                    state = State.WAITING
        except DwError as error:
            if error.code == FENCED:
                raise
            forgotten = entry.job and isinstance(error, NotFound)  # control keeps only the latest jobs that are over
            return (mark_in_doubt if forgotten else task.fail)(entry, format_step_error(error, self._secrets))
        except Exception as error:  # noqa: BLE001 - a defect in one step must not keep the run from being undone
            _log.exception("runbook step failed with an internal error", job=job_name(self._job.id), step=entry.path)
            return mark_failed(entry, f"internal error: {type(error).__name__}")
        return replace(entry, state=state)

    async def _call(self, task: Task, entry: Entry) -> Entry:
        actor = await self._authorize_starter(task.step.verb)
        try:
            result, secrets = await call(self._admin, actor, task, self._secrets, self._job.fence)
        except DwError as error:
            if error.code == FENCED:
                raise
            owes_undo = bool(task.step.undo) and len(entry.earlier) + 1 >= task.step.attempts
            unknown = isinstance(error, OutcomeUnknown | DeadlineExceeded) and (
                owes_undo or not self._is_repeatable(task)
            )
            return (mark_in_doubt if unknown else task.fail)(entry, format_step_error(error, self._secrets))
        self._secrets |= secrets
        self._unsealed[task.path] = encode_secrets(secrets)
        return await run_in_pool(task.apply_result, entry, result)

    async def _poll_check_step(self, task: Task, entry: Entry) -> Entry:
        while True:
            result = await self._call(task, entry)
            if result.state is State.DONE or self._now() >= entry.tried_unix_ms + task.step.timeout_ms:
                return result
            await self._back_off(entry)

    async def _start_job(self, task: Task, entry: Entry) -> Entry:
        step, context = task.step, self._context
        while (job := await self._retry(partial(self._find_started_job, task))) is None:
            actor = await self._authorize_starter(step.verb)
            try:
                async with self._admin.starting(actor, step.verb, self._normalize_arguments(task)):
                    job, joined = await context.jobs.start(
                        step.verb,
                        self._normalize_arguments(task),
                        agreed="",
                        force=step.force,
                        asked_by=actor.name,
                        deadline=context.deadline(),
                        fence=self._job.fence,
                    )
            except OutcomeUnknown:
                await self._back_off(entry)
            else:
                return replace(entry, job=job, joined=joined)
        return replace(entry, job=job)

    def _normalize_arguments(self, task: Task) -> dict[str, str]:
        """Returns a job's arguments in their stored form. In every attempt, "2h ago" counts from the run's start."""
        return normalize_arguments(task.step.verb, task.arguments, stamp_ms(self._row.created))

    async def _find_started_job(self, task: Task) -> JobId | None:
        """Finds the job that an attempt with an unknown outcome may have started.

        Job IDs and record revisions are both log indexes, so the search ends at jobs older than the step's record.
        """
        record, context = await self._journal.steps.find(run_record_name(self._job.id, task.path)), self._context
        wanted, before, more = (arguments_of(self._normalize_arguments(task)), self._row.asked_by), NEWEST, True
        while record and more:
            page = await context.jobs.page(
                over=True, kind=task.step.verb, before=before, limit=20, deadline=context.deadline()
            )
            more = page.more
            for row in page.jobs:
                if (before := row.job) < record.revision:
                    return None
                if (row.arguments, row.asked_by) == wanted:
                    return row.job
        return None

    async def _wait_for_job(self, task: Task, entry: Entry, job: JobId) -> Entry:
        jobs, deadline, late = self._context.jobs, self._context.deadline, False
        while not (row := await self._retry(lambda: jobs.get(job, deadline=deadline()))).is_finished:
            late = 0 < task.step.timeout_ms <= self._now() - entry.tried_unix_ms
            if (late or task.stop) and entry.joined:
                return mark_failed(
                    entry, f"{job_name(job)} has not finished; it keeps running because this run did not start it"
                )
            if (late or task.stop) and row.state is not JobState.CANCELLING:
                with suppress(Conflict):  # it has ended meanwhile
                    await self._retry(lambda: jobs.ask(job, JobWish.CANCEL, deadline=deadline()))
            await self._back_off(entry)
        if row.state is not JobState.DONE:
            why = f"failed: {row.error}" if row.error else "timed out" if late else "was cancelled"
            return task.fail(entry, f"{job_name(job)} {why}")
        result = {"job": job_name(job), "result": row.result}
        return await run_in_pool(task.apply_result, replace(entry, text=row.result), result)

    async def _notify(self, task: Task) -> None:
        actor = await self._authorize_starter(JOB_KIND)
        message = {"runbook": self._job.arguments["runbook"], "job": job_name(self._job.id), "step": task.path}
        message |= {"by": actor.name, "text": task.text}
        _log.warning("runbook notification", **message, hint="see `dwctl runbook status`")
        if webhook := webhook_of(task, self._webhooks):
            try:
                await HttpPoster().post(webhook, json.dumps(message).encode())
            except DwError as error:
                raise DwError(error.code, error.message, hint="see `dwctl remote list`") from error

    async def _wait_for_reply(self, task: Task, entry: Entry) -> Entry:
        """Waits for an operator's reply. A reply that was stored counts, even if it came just before the timeout."""
        waiting, key = entry.state, run_record_name(self._job.id, task.path)
        until = entry.tried_unix_ms + entry.timeout_ms

        def advance(current: Entry) -> Entry:
            if current.state is not waiting:
                return current
            after = apply_replies(current)
            if after is None and waiting is State.DOUBTFUL and current.claimed and task.step.idempotent:
                return replace(current, state=State.RETRYING, error="the script was interrupted")
            if waiting is State.DOUBTFUL:
                return self._set_end_time(after or current)
            if after is None and self._now() >= until:
                unknown = current.claimed and not task.step.idempotent
                after = (mark_in_doubt if unknown else mark_failed)(current, "timed out waiting for a response")
            return self._set_end_time(_retry_if_allowed(task, after or current))

        while entry.state is waiting:
            await self._back_off(entry)
            record = await self._retry(lambda: self._journal.steps.find(key))
            entry = record.value if record else entry
            if advance(entry).state is not waiting:
                entry = await self._retry(
                    lambda: self._journal.update_step(self._job.id, task.path, advance, self._job.fence)
                )
            self.entries[task.path] = entry
        return entry

    async def _cancel_waiting_step(self, task: Task) -> Entry:
        """Ends a step that waits for an operator, after its run was canceled. Replies already stored still count."""

        def cancel(current: Entry) -> Entry:
            return (
                self._set_end_time(_mark_cancelled(apply_replies(current) or current))
                if current.state in OPEN
                else current
            )

        entry = await self._retry(lambda: self._journal.update_step(self._job.id, task.path, cancel, self._job.fence))
        self.entries[task.path] = entry
        return entry

    async def _cancel_step(self, task: Task, entry: Entry) -> Entry:
        """Ends a step that is not waiting for an operator, after its run was canceled."""
        if entry.state is State.RUNNING and task.step.starts_job:
            if not (job := entry.job or await self._retry(partial(self._find_started_job, task))):
                return replace(entry, state=State.CANCELLED)
            with suppress(NotFound):
                entry = await self._wait_for_job(task, replace(entry, job=job), job)
        return _mark_cancelled(entry)

    def _is_repeatable(self, task: Task) -> bool:
        method = self._admin.verbs.methods.get(task.step.verb)
        return method is None or method.reads or task.step.idempotent

    async def _authorize_starter(self, verb: str) -> Actor:
        actor = await self._retry(lambda: self._admin.identify(self._row.asked_by, since=self._row.created))
        self._admin.require(actor, verb)
        await self._job.wait(0)  # raises where the lease has lapsed meanwhile
        return actor

    def _reset_for_retry(self, entry: Entry, why: str) -> Entry:
        entry = replace(entry, error="", output=None, replies=(), job=None, joined=False, claimed=False)
        earlier = (*entry.earlier, why)[-ATTEMPTS_MAX:]
        return replace(entry, state=State.RUNNING, earlier=earlier, tried_unix_ms=self._now())

    def _set_end_time(self, entry: Entry) -> Entry:
        return entry if entry.state in OPEN else replace(entry, ended_unix_ms=self._now())

    async def _record(self, entry: Entry) -> Entry:
        entry, job, secret = self._set_end_time(entry), self._job, self._unsealed.pop(entry.path, None)
        if entry.state in {State.WAITING, State.DOUBTFUL}:

            def begin_waiting(current: Entry) -> Entry:  # a write that is repeated must not wipe a reply
                return current if current.state is entry.state else entry

            await self._retry(lambda: self._journal.update_step(job.id, entry.path, begin_waiting, job.fence))
        else:
            key = run_record_name(job.id, entry.path)
            await self._retry(lambda: self._journal.steps.put(key, entry, secret=secret, fence=job.fence))
        self.entries[entry.path] = entry
        return entry

    async def _retry[V](self, act: Callable[[], Awaitable[V]]) -> V:
        """Retries a call until the control group answers or the job's lease is lost.

        A leader election must not leave the outcome of a step unknown.
        """
        while True:
            try:
                answer = await act()
            except DwError as error:
                if not error.retryable:
                    raise
                seconds, self.failure = LOOK_SECONDS_MAX if self.failure else LOOK_SECONDS_MAX / 4, error.message
                await self._job.wait(seconds)
            else:
                self.failure = ""
                return answer

    async def _back_off(self, entry: Entry) -> None:
        """Sleeps for a quarter of the time that the attempt has taken, within bounds."""
        await self._job.wait(min(LOOK_SECONDS_MAX, max(LOOK_SECONDS_MIN, (self._now() - entry.tried_unix_ms) / 4000)))

    async def _sleep_until(self, unix_ms: int) -> None:
        while (left_ms := unix_ms - self._now()) > 0:
            await self._job.wait(min(LOOK_SECONDS_MAX, left_ms / 1000))


def _mark_cancelled(entry: Entry) -> Entry:
    """Returns the final record of a step whose run was canceled.

    A step that completed anyway keeps the state DONE, so that its undo steps will run.
    """
    if entry.state in OPEN - {State.RETRYING} and (entry.action is Action.DO or entry.claimed):
        return replace(entry, state=State.ABANDONED, error="it is unknown whether the step took effect")
    return entry if entry.state is State.DONE else replace(entry, state=State.CANCELLED)


def _is_retry_after_failure(entry: Entry) -> bool:
    """Returns whether a step is being retried because it failed, rather than because its outcome was unknown."""
    if entry.action is Action.RUN:  # the report of a script is a reply without a text
        return not entry.claimed or any(not reply.text for reply in entry.replies)
    return not (entry.replies and entry.verb)


def _retry_if_allowed(task: Task, entry: Entry) -> Entry:
    again = entry.state is State.FAILED and len(entry.earlier) + 1 < task.step.attempts
    return replace(entry, state=State.RETRYING) if again else entry


def is_fenced(context: RunbookContext, method: str) -> bool:
    """Returns whether the method makes all its changes through commands that carry the job's lease.

    If so, a late call from an earlier job runner is rejected.
    """
    voted = method.startswith(_VOTED_ON) and context.meta.view.federation() is not None
    return not voted and not method.startswith(_OUTSIDE_METADATA)
