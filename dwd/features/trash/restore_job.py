"""The job trash.restore, which brings back the selected entries that existed when it began.

Invariant: every selected entry is counted under exactly one outcome, and the job fails if one could not be restored.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby

from dwd.base.errors import AlreadyExists, Conflict, DwError
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import format_time
from dwd.base.versions import NULL_VERSION
from dwd.features.context import FeatureContext
from dwd.features.trash.selection import Selection, format_entries, parse_flag
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.trash.commands import TrashEntry
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.trash.buckets import list_records
from dwd.objects.attribution import identify_job
from dwd.objects.context import Context, bucket_row
from dwd.objects.trash import restore_bucket
from dwd.objects.trash_entries import Outcome, format_cursor, parse_cursor, restore_to_key
from dwd.runtime.concurrency import for_each_concurrent

RESTORE_USER = "dwd/trash"
PAGE_ENTRIES = 256
KEYS_AT_ONCE = 32
FAILURE_CHARACTERS_MAX = 200
_OWN_ARGUMENTS = ("since", "replace")


@dataclass(slots=True)
class _Progress:
    through: Stamp
    after: str = ""
    null_key: str = ""
    """The last key whose newest null version was met. A key can hold only one, so its older ones are skipped."""
    counts: dict[str, int] = field(default_factory=dict)
    failure: str = ""

    def add(self, outcome: Outcome, count: int = 1) -> None:
        self.counts[outcome.name] = self.counts.get(outcome.name, 0) + count

    @property
    def done(self) -> int:
        return sum(self.counts.values())


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    return (RestoreKind(context.regions.objects),)


class RestoreKind:
    name = "trash.restore"

    def __init__(self, context: Context) -> None:
        self._context = context

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        selection = Selection(self._context.meta, self._context.clock, arguments, allows=_OWN_ARGUMENTS)
        existing = "replace" if parse_flag(arguments, "replace") else "keep"
        lines = [f"restore the {selection}", f"{existing} objects that now exist under the same keys"]
        created, deleted = next(iter((await selection.find_buckets()).items()))
        if deleted:
            if self._context.meta.view.bucket(deleted.name):
                raise _build_name_error(deleted.name)
            when = format_time(stamp_ms(deleted.deleted))
            lines.insert(0, f"recreate bucket {deleted.name}, deleted at {when}, with its owner, policy and settings")
        amount = await selection.measure([created])
        return JobPlan(
            steps=("restore",),
            lines=tuple(lines),
            estimates=(str(amount),),
            total=amount.entries if amount.is_complete else 0,
            unit="entries",
            details=str(created).encode(),
        )

    def locate_changes(self, arguments: Mapping[str, str]) -> tuple[str, str] | None:
        return (arguments["bucket"], arguments.get("prefix", "")) if parse_flag(arguments, "replace") else None

    async def run(self, job: RunningJob) -> None:
        selection = Selection(self._context.meta, self._context.clock, job.arguments, allows=_OWN_ARGUMENTS)
        progress = from_json(_Progress, job.cursor) if job.cursor else _Progress(await selection.read_shard_time(job))
        await _Restore(self._context, job, selection, progress).run()

    async def verify(self, job: RunningJob) -> None:
        """Has nothing to check, because an entry counts as restored only once its shard has committed that."""

    async def cancelled(self, job: RunningJob) -> None:
        """Has nothing to clean up. What was restored stays."""


class _Restore:
    """One attempt at the job."""

    def __init__(self, context: Context, job: RunningJob, selection: Selection, progress: _Progress) -> None:
        self._context, self._job, self._selection, self._progress = context, job, selection, progress
        self._created, self._writer = Stamp(int(job.plan.details)), identify_job(context.meta, RESTORE_USER, job.id)
        self._replace_through = progress.through if parse_flag(job.arguments, "replace") else 0

    async def run(self) -> None:
        context, job, progress, name = self._context, self._job, self._progress, self._selection.bucket
        await job.report(cursor=to_json(progress), flush=True)
        await context.meta.refresh_view(deadline=self._deadline())
        for deleted in list_records(context.meta.view, name):  # also finishes an interrupted return
            if deleted.created == self._created and not progress.after:
                await restore_bucket(context, deleted, deadline=self._deadline())
        while True:
            bucket = await bucket_row(context, name, deadline=self._deadline())
            if bucket.created != self._created:
                raise _build_name_error(name)
            page = await self._selection.read_page(self._created, parse_cursor(progress.after), PAGE_ENTRIES)
            keys = [list(each) for _, each in groupby(self._choose(page.entries), lambda entry: entry.object.key)]
            await for_each_concurrent(keys, partial(self._restore_key, bucket), at_once=KEYS_AT_ONCE)
            if page.next is None:
                break
            progress.after = format_cursor(page.next)
            await job.report(done=progress.done, cursor=to_json(progress))
        await job.report(done=progress.done)
        job.conclude(self._summarize())

    def _choose(self, entries: Sequence[TrashEntry]) -> list[TrashEntry]:
        progress, chosen = self._progress, []
        for entry in entries:
            if entry.removed > progress.through:
                continue
            if entry.object.version == NULL_VERSION:
                if entry.object.key == progress.null_key:
                    progress.add(Outcome.SUPERSEDED)
                    continue
                if not entry.object.marker:
                    progress.null_key = entry.object.key
            chosen.append(entry)
        return chosen

    async def _restore_key(self, bucket: BucketRow, entries: Sequence[TrashEntry]) -> None:
        """Restores one key's entries, newest first. After a failure it stops, or an older one would become current."""
        context, progress = self._context, self._progress
        for index, entry in enumerate(entries):
            try:
                progress.add(
                    await restore_to_key(
                        context,
                        bucket,
                        entry,
                        self._writer,
                        replace_through=self._replace_through,
                        deadline=self._deadline(),
                    )
                )
            except DwError as error:
                if error.retryable:
                    raise
                hides_keys = enabled_frameworks(context.meta.view.topology(), bucket.name)  # every role can read jobs
                failure = error.code if hides_keys else f"{error.message} ({entry.object.key!r})"
                progress.failure = progress.failure or failure[:FAILURE_CHARACTERS_MAX]
                progress.add(Outcome.FAILED, len(entries) - index)
                return

    def _summarize(self) -> str:
        """Returns the result. Raises if an entry is lost or was refused, or if existing objects kept all out."""
        progress = self._progress
        if (dropped := self._job.plan.total - progress.done) > 0:
            progress.add(Outcome.GONE, dropped)
        counts = {outcome: progress.counts[outcome.name] for outcome in Outcome if outcome.name in progress.counts}
        if not counts:
            raise self._selection.build_no_match_error([self._created])
        result = f"{format_entries(progress.done)}: " + ", ".join(
            f"{count:,} {outcome}" for outcome, count in counts.items()
        )
        if counts.keys() & {Outcome.FAILED, Outcome.GONE}:
            hint = "remove the cause and restore again, or use a backup with `dwctl undo`"
            raise Conflict(
                "trash.incomplete", f"{result}: {progress.failure}" if progress.failure else result, hint=hint
            )
        if counts.keys() <= {Outcome.KEY_EXISTS, Outcome.SUPERSEDED}:
            raise Conflict(
                "trash.key_exists", f"restored none of {result}", hint="pass --replace to replace the objects"
            )
        return result

    def _deadline(self) -> float:
        return self._context.clock.monotonic() + CALL_SECONDS


def _build_name_error(name: str) -> AlreadyExists:
    hint = "copy its objects elsewhere and delete it, then restore with --bucket-id"
    return AlreadyExists("trash.name_taken", f"another bucket is now named {name}", hint=hint)
