"""The job trash.restore, which carries out `dwd.objects.restore_plan` for what was removed before it began.

Invariant: every selected entry is counted under exactly one outcome, and the job fails if one could not be restored.
It also fails if the trash may have lost some before, unless it is forced.

The users' console creates its jobs with a plan of its own. Those see only the entries that their user may restore.
"""

from collections.abc import Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass, replace
from functools import partial

from dwd.api.console.user_site.restores import USER, Order, OrderRunner, summarize_for_user
from dwd.base.errors import AlreadyExists, Conflict
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import counted, format_bytes, format_instant, format_time
from dwd.features.context import FeatureContext
from dwd.features.trash.selection import Selection, parse_flag
from dwd.meta.core.shard.trash.commands import TrashCursor, TrashId
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.trash.buckets import find_record
from dwd.objects.attribution import identify_job
from dwd.objects.context import Context, read_current_bucket
from dwd.objects.credentials import ControlCredentials
from dwd.objects.restore_plan import Outcome, iter_pages, list_offers, preview
from dwd.objects.restore_steps import Result, apply_step, find_loss, run_steps
from dwd.objects.trash import restore_bucket
from dwd.objects.trash_entries import format_cursor, parse_cursor

RESTORE_USER = "dwd/trash"
FAILURE_CHARACTERS_MAX = 200
_OWN_ARGUMENTS = ("since", "replace")
_FORCED = b" forced"
"""Follows the bucket's creation time in a plan's details. Release 1.5 stored only that time."""
_KEY_END = TrashId(modified=Stamp(0), removed=Stamp(0))


@dataclass(slots=True, kw_only=True)
class _Progress(Result):
    through: Stamp
    after: str = ""
    """The position in the trash. Release 1.5 also stored positions inside a key."""
    failure: str = ""


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    objects, meta = context.regions.objects, context.meta
    credentials = ControlCredentials(meta.view, meta.freshness, context.keyring(), clock=context.clock)
    return (RestoreKind(objects, partial(OrderRunner, objects, credentials, context.middleware)),)


class RestoreKind(JobKind):
    name = "trash.restore"

    def __init__(self, context: Context, open_order: Callable[[Order], OrderRunner]) -> None:
        self._context, self._open_order = context, open_order

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        selection = Selection(self._context.meta, self._context.clock, arguments, allows=_OWN_ARGUMENTS)
        existing = "replace" if parse_flag(arguments, "replace") else "keep"
        lines = [f"restore the {selection}", f"{existing} objects that now exist under the same keys"]
        created, deleted = next(iter((await selection.find_buckets()).items()))
        if deleted:
            if self._context.meta.view.bucket(deleted.name):
                raise _build_name_error(deleted.name)
            when = format_time(stamp_ms(deleted.deleted))
            lines.insert(0, f"recreate bucket {deleted.name}, deleted at {when}, with its owner, policy and settings")
        context, result = self._context, Result()
        steps, is_whole = await preview(context.meta, context.clock, selection.build_scope(created))
        if is_whole and not steps:
            raise await selection.build_no_match_error([created])
        for step in steps:
            result.add_step(context, step, step.outcome)
        size = format_bytes(sum(step.row.size for step in steps if step.in_place or step.as_latest))
        estimates = [f"{'' if is_whole else 'at least '}{result}", f"{size} return, and no data is copied"]
        if len(offers := list_offers(steps, is_whole=is_whole)) > 1:
            count, since = counted(offers[0].objects, "object", commas=True), format_instant(offers[0].since_unix_ms)
            estimates.append(f"this includes earlier deletions; the last one took {count}: --since {since}")
        return JobPlan(
            steps=("restore",),
            lines=tuple(lines),
            estimates=tuple(estimates),
            total=len(steps) if is_whole else 0,
            unit="entries",
            details=str(created).encode() + (_FORCED if force else b""),
        )

    def locate_changes(self, arguments: Mapping[str, str]) -> tuple[str, str] | None:
        return (arguments["bucket"], arguments.get("prefix", "")) if parse_flag(arguments, "replace") else None

    async def run(self, job: RunningJob) -> None:
        context, order = self._context, from_json(Order, job.plan.details) if USER in job.arguments else None
        created = order.created if order else Stamp(int(job.plan.details.removesuffix(_FORCED)))
        arguments, user = (order.arguments, self._open_order(order)) if order else (job.arguments, None)
        selection = Selection(context.meta, context.clock, arguments, allows=_OWN_ARGUMENTS)
        progress = (
            from_json(_Progress, job.cursor) if job.cursor else _Progress(through=await selection.read_shard_time(job))
        )
        if (position := parse_cursor(progress.after)) and position.entry != _KEY_END:
            position, progress = None, _Progress(through=progress.through)
        await job.report(cursor=to_json(progress), flush=True)
        await context.meta.refresh_view(deadline=self._deadline())
        deleted = find_record(context.meta.view, selection.bucket, created)  # also that of an interrupted return
        if deleted and position is None and not user:
            await restore_bucket(context, deleted, deadline=self._deadline())
        scope = replace(selection.build_scope(created), through=progress.through)
        writer = identify_job(context.meta, RESTORE_USER, job.id)
        async with aclosing(iter_pages(context.meta, context.clock, scope, position.key if position else "")) as pages:
            async for page in pages:
                bucket = await read_current_bucket(context, selection.bucket, deadline=self._deadline())
                if bucket.created != created:
                    raise _build_name_error(bucket.name)
                run = partial(apply_step, context, bucket, writer)
                failures = (
                    user.run_steps(page.steps, progress) if user else run_steps(context, page.steps, run, progress)
                )
                for key, error in await failures:
                    hides_keys = enabled_frameworks(context.meta.view.topology(), bucket.name)  # every role reads jobs
                    failure = error.code if hides_keys else f"{error.message} ({key!r})"
                    progress.failure = progress.failure or failure[:FAILURE_CHARACTERS_MAX]
                progress.after = format_cursor(TrashCursor(key=page.after, entry=_KEY_END))
                await job.report(done=progress.count(), cursor=to_json(progress))
        if (dropped := job.plan.total - progress.count()) > 0:
            progress.add(Outcome.GONE, dropped)
        if not (progress.count() or user):
            raise await selection.build_no_match_error([created])
        last_loss = await find_loss(context, scope, progress)
        if user:
            job.conclude(summarize_for_user(progress, failure=progress.failure, has_gap=bool(last_loss)))
        else:
            job.conclude(_summarize(progress, last_loss, is_forced=job.plan.details.endswith(_FORCED)))

    def _deadline(self) -> float:
        return self._context.clock.monotonic() + CALL_SECONDS


def _summarize(progress: _Progress, last_loss: Stamp | None, *, is_forced: bool) -> str:
    """Returns the result. Raises if an entry is lost or was refused, or if existing objects kept all out."""
    if progress.count(Outcome.FAILED, Outcome.GONE):
        hint = "remove the cause and restore again, or use a backup with `dwctl undo`"
        raise Conflict("trash.incomplete", ": ".join(filter(None, (str(progress), progress.failure))), hint=hint)
    summary = str(progress)
    if last_loss:
        when = format_instant(stamp_ms(last_loss))
        summary += f"; the trash has lost entries of this bucket from that period, the last removed at {when}"
    if last_loss and not is_forced:
        hint = "use a backup with `dwctl undo`, or compare the bucket with your own records and pass --force"
        raise Conflict("trash.incomplete", f"the restore may be incomplete: {summary}", hint=hint)
    if not progress.count(Outcome.RESTORED, Outcome.NONCURRENT, Outcome.RESTORED_BEFORE):
        raise Conflict("trash.key_exists", f"restored none of {progress}", hint="pass --replace to replace the objects")
    return summary


def _build_name_error(name: str) -> AlreadyExists:
    hint = "copy its objects elsewhere and delete it, then restore with --bucket-id"
    return AlreadyExists("trash.name_taken", f"another bucket is now named {name}", hint=hint)
