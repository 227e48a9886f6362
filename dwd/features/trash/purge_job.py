"""The job trash.purge, which permanently drops the selected entries that existed when it began."""

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from dwd.base import gates
from dwd.base.clock import Clock
from dwd.base.errors import NotFound
from dwd.base.ids import CONTROL_GROUP, Stamp, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.units import format_time
from dwd.features.context import FeatureContext
from dwd.features.trash.erase_job import PurgeRecords
from dwd.features.trash.selection import PAGE_ENTRIES, Selection, format_entries
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.trash.commands import DropTrash, LocateTrashed, TrashEntry
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.objects.bulk_delete.core.spec import DeleteSpec
from dwd.objects.bulk_delete.erasure import iter_blocks
from dwd.objects.bulk_delete.listing import Listing
from dwd.runtime.concurrency import for_each_concurrent

LOOKS_AT_ONCE = 32


@dataclass(slots=True)
class _Progress:
    through: Stamp
    purged: int = 0


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    return (PurgeKind(context.meta, context.clock),)


class PurgeKind:
    """Purges the trash of every bucket that has had the name, unless the arguments select one."""

    name = "trash.purge"

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        selection = Selection(self._meta, self._clock, arguments)
        buckets = await selection.find_buckets()
        amount, lines = await selection.measure(buckets), [f"permanently delete the {selection}"]
        if last := next(filter(None, buckets.values()), None):
            when = format_time(stamp_ms(last.deleted))
            lines.append(f"this includes each bucket of that name that was deleted, last at {when}")
        return JobPlan(
            steps=("purge",),
            lines=tuple(lines),
            warnings=("each region has its own trash, so purge the others too",)
            if self._meta.view.federation()
            else (),
            estimates=(str(amount),),
            total=amount.entries if amount.is_complete else 0,
            unit="entries",
            # 0 is every bucket of the name. Taken one by one, each command would scan the others' entries again.
            details=json.dumps(list(buckets) if "bucket_id" in arguments else [0]).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        selection, is_resumed = Selection(self._meta, self._clock, job.arguments), bool(job.cursor)
        progress = from_json(_Progress, job.cursor) if is_resumed else _Progress(await selection.read_shard_time(job))
        await job.report(cursor=to_json(progress), flush=True)
        if self._meta.version(CONTROL_GROUP) >= gates.TRASH_ERASURE:
            await PurgeRecords(self._meta, self._clock).add(await self._find_owners(job, selection), job)
        for created in json.loads(job.plan.details):
            command = DropTrash(
                through=progress.through,
                bucket=selection.bucket,
                created=created,
                prefix=selection.prefix,
                exact=selection.exact,
                entry=selection.entry,
            )
            for group in self._meta.holders(selection.bucket):
                more = True
                while more:  # under the job's lease, so that a cancellation stops it
                    receipt = await job.shard(group, command)
                    progress.purged, more = progress.purged + receipt.count, receipt.more
                    await job.report(done=progress.purged, cursor=to_json(progress))
            progress.purged += await selection.trash.purge(command)  # what a split has moved, and the bucket's record
        await job.report(done=progress.purged)
        job.conclude(f"purged {'at least ' if is_resumed else ''}{format_entries(progress.purged)}")

    async def verify(self, job: RunningJob) -> None:
        """Has nothing to check, because `run` ends only when no shard has a selected entry."""

    async def cancelled(self, job: RunningJob) -> None:
        """Has nothing to clean up."""

    async def _find_owners(self, job: RunningJob, selection: Selection) -> set[str]:
        """Returns the buckets under whose names the entries' bytes are stored. A copy shares its source's blocks."""
        spec = DeleteSpec(bucket=selection.bucket, prefix=selection.prefix, all_versions=True, pace=0)
        listing, owners = Listing(meta=self._meta, clock=self._clock, spec=spec), {selection.bucket}

        async def add_owners(created: Stamp, entry: TrashEntry) -> None:
            query = LocateTrashed(bucket=selection.bucket, key=entry.object.key, created=created, entry=entry.id)
            with suppress(NotFound):  # it has expired meanwhile
                async for blocks in iter_blocks(listing, entry.object, query):
                    owners.update(placed.owned.bucket for placed in blocks)

        planned = set(json.loads(job.plan.details))
        async for total in selection.trash.iter_totals(selection.bucket):
            created, after, more = total.created, None, not planned.isdisjoint((0, total.created))
            while more:
                page = await selection.read_page(created, after, PAGE_ENTRIES)
                stored = [entry for entry in page.entries if entry.object.size and entry.object.inline_bytes < 0]
                await for_each_concurrent(stored, partial(add_owners, created), at_once=LOOKS_AT_ONCE)
                await job.report()
                after, more = page.next, page.next is not None
        return owners
