"""The job trash.purge, which permanently drops the selected entries that existed when it began."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass

from dwd.base.clock import Clock
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.units import format_time
from dwd.features.context import FeatureContext
from dwd.features.trash.selection import Selection, format_entries
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.trash.commands import DropTrash
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob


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
        amount, lines = await selection.measure(list(buckets)), [f"permanently delete the {selection}"]
        if deletions := [format_time(stamp_ms(each.deleted)) for each in buckets.values() if each]:
            lines.append(f"this includes each bucket of that name that was deleted, last at {deletions[0]}")
        return JobPlan(
            steps=("purge",),
            lines=tuple(lines),
            warnings=("each region has its own trash, so purge the others too",)
            if self._meta.view.federation()
            else (),
            estimates=(str(amount),),
            total=amount.entries if amount.is_complete else 0,
            unit="entries",
            details=json.dumps(list(buckets)).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        selection, is_resumed = Selection(self._meta, self._clock, job.arguments), bool(job.cursor)
        progress = from_json(_Progress, job.cursor) if is_resumed else _Progress(await selection.read_shard_time(job))
        await job.report(cursor=to_json(progress), flush=True)
        # 0 is every bucket of the name. Taken one by one, each command would scan the others' entries again.
        for created in json.loads(job.plan.details) if "bucket_id" in job.arguments else (0,):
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
