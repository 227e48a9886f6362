"""Scans a bucket's keys and deletes their versions, until a full pass finds nothing more to delete.

Invariants:
* Nothing written after the job began is deleted. Each command carries the job's start time, and the shard checks it. A
  delayed command therefore cannot delete a newer version.
* A key's versions are deleted oldest first, so that readers never see an earlier version come back meanwhile.
* The shard of a key is looked up again for each command. If a split or merge has just moved the key, the old shard
  refuses the command, and the page of keys is retried.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import groupby

from dwd.base.errors import Conflict, NotFound, Unavailable
from dwd.base.ids import JobId, Stamp, job_name
from dwd.base.json_form import from_json, to_json
from dwd.base.versions import CURRENT, Versioning
from dwd.base.writers import add_writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.batches import split_into_batches
from dwd.meta.core.shard.commands import AbortUpload, DeleteVersions, HoldFence, NamedVersion
from dwd.meta.core.shard.rows import ObjectRow, UploadRow
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.view import ControlView
from dwd.objects.attribution import identify_job
from dwd.objects.bulk_delete.core.progress import Phase, Progress
from dwd.objects.bulk_delete.listing import Listing
from dwd.objects.class_retention import retention_classes
from dwd.objects.completeness import is_seeding
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.pacing import Pacer

WRITER = "dwd/delete"
ABORTS_AT_ONCE = 16
LOOK_SECONDS = 1.0


async def read_latest_shard_time(job: RunningJob, listing: Listing) -> Stamp:
    """Asks each metadata shard of the bucket for its current timestamp, and returns the highest.

    Versions get their timestamps from the shards, whose time may differ from this node's clock.
    """
    stamps = [(await job.shard(group, HoldFence())).stamp for group in listing.meta.holders(listing.spec.bucket)]
    if not stamps:
        raise Unavailable("meta.no_shards", "this node has not loaded the shard map yet")
    return max(stamps)


async def wait_for_older_objects(job: RunningJob, listing: Listing) -> None:
    """Waits for earlier restores, and for the initial copy of the bucket from other regions.

    Either could otherwise add objects with old timestamps after this job has ended.
    """
    while blocker := _describe_pending_writes(listing.meta.view, listing.spec.bucket, job.id):
        await job.report(blocker=blocker)
        await job.wait(LOOK_SECONDS)


def _describe_pending_writes(view: ControlView, bucket: str, job: JobId) -> str:
    for other_job in view.live_jobs():
        if other_job.kind == "backup.restore" and other_job.job < job:
            arguments = {argument.name: argument.value for argument in other_job.arguments}
            if (arguments.get("to_bucket") or arguments.get("bucket", "")) in {"", bucket}:
                return f"restore job {job_name(other_job.job)} may still write objects to {bucket}"
    if is_seeding(view, bucket):
        return f"other regions are still sending existing objects of {bucket}"
    return ""


class Walk:
    """Deletes the versions and uploads for which `chosen` returns True, resuming from the job's cursor.

    `created` is the bucket's creation time, which distinguishes it from a later bucket with the same name.
    """

    def __init__(
        self,
        job: RunningJob,
        listing: Listing,
        *,
        created: int,
        chosen: Callable[[ObjectRow | UploadRow], bool] = lambda _: True,
    ) -> None:
        self._job, self._listing, self._created, self._chosen = job, listing, created, chosen
        self._meta, self._clock, self._spec = listing.meta, listing.clock, listing.spec
        self._pacer = Pacer(self._spec.pace)

    async def run(self, wait_for_writes: Callable[[Stamp], Awaitable[None]] | None = None) -> Progress:
        """Runs all passes and returns the final progress. Raises NotFound or Conflict if the bucket is deleted.

        `wait_for_writes` is awaited before anything is deleted, with the time at which the job began.
        """
        progress = from_json(Progress, self._job.cursor) if self._job.cursor else await self._begin()
        await wait_for_older_objects(self._job, self._listing)
        if wait_for_writes is not None:
            await wait_for_writes(progress.until)
        while True:
            began, bucket = self._clock.monotonic(), await self._listing.require_same_bucket(self._created)
            if progress.phase is Phase.COUNT:
                progress = await self._count_page(bucket, progress)
            elif progress.phase is Phase.UPLOADS:
                progress = await self._abort_uploads(progress)
            else:
                progress, more = await self._delete_page(bucket, progress)
                if not (more or progress.again):
                    return progress
                progress = progress if more else progress.next_pass()
            await self._job.report(done=progress.deleted, cursor=to_json(progress))
            await self._job.wait(self._pacer.compute_pause(self._clock.monotonic() - began))

    async def _begin(self) -> Progress:
        until = await read_latest_shard_time(self._job, self._listing)
        progress = Progress(until=until, phase=Phase.UPLOADS if self._job.plan.total else Phase.COUNT)
        await self._job.report(cursor=to_json(progress), flush=True)
        return progress

    async def _count_page(self, bucket: BucketRow, at: Progress) -> Progress:
        page = await self._listing.page(bucket, at.key, at.version)
        at = replace(at, key=page.key, version=page.version, counted=at.counted + len(page.rows))
        await self._job.report(total=at.counted)
        return at if page.more else at.start_phase(Phase.UPLOADS)

    async def _abort_uploads(self, progress: Progress) -> Progress:
        if not self._spec.all_versions:
            return progress.start_phase(Phase.VERSIONS)

        async def abort(row: UploadRow) -> None:
            command = AbortUpload(bucket=row.bucket, key=row.key, upload=row.upload)
            with suppress(NotFound):
                await self._job.shard(self._meta.view.group_of(row.bucket, row.key), command)

        page = await self._listing.list_uploads(progress.key, progress.upload)
        due = (row for row in page.uploads if row.initiated <= progress.until and self._chosen(row))
        await for_each_concurrent(due, abort, at_once=ABORTS_AT_ONCE)
        if not page.truncated:
            return progress.start_phase(Phase.VERSIONS)
        return replace(progress, key=page.uploads[-1].key, upload=page.uploads[-1].upload)

    async def _delete_page(self, bucket: BucketRow, progress: Progress) -> tuple[Progress, bool]:
        """Deletes one page of versions. Returns the new progress, and whether the pass has more pages."""
        page = await self._listing.page(bucket, progress.key, progress.version)
        due = [row for row in reversed(page.rows) if row.modified <= progress.until and self._chosen(row)]
        if page.more and not progress.passes:
            # The last key may have older versions on the next page. Its latest one waits for the next pass.
            due_now = [row for row in due if not (row.latest and row.key == page.key)]
            progress, due = replace(progress, again=progress.again or len(due_now) < len(due)), due_now
        deleted_count = await self._delete(bucket, progress, due)
        now_ms = self._clock.unix_ms()
        progress = replace(
            progress.with_locks([row for row in reversed(due) if row.lock.forbids_deletion(now_ms)]),
            key=page.key,
            version=page.version,
            deleted=progress.deleted + deleted_count,
            # What the first pass could not delete may have been deleted by a client: the next pass checks.
            again=progress.again or deleted_count > 0 or bool(due and not progress.passes),
            refused=progress.refused + len(due) - deleted_count,
        )
        return progress, page.more

    async def _delete(self, bucket: BucketRow, progress: Progress, due: Sequence[ObjectRow]) -> int:
        """Deletes the versions in batches per shard, and returns how many were deleted."""
        marking, deleted_count = self._listing.delete_marker_mode(bucket), 0
        if (
            marking is Versioning.OFF and retention_classes(self._meta.view, bucket).has_retention_or_hold
        ):  # shards know nothing of classes
            due = [row for row in due if not row.lock.forbids_deletion(self._clock.unix_ms())]
        for group, rows in groupby(due, lambda row: self._meta.view.group_of(row.bucket, row.key)):
            for batch in split_into_batches(rows, lambda row: row.size):
                versions = tuple(
                    NamedVersion(key=row.key, version=row.version if marking is Versioning.OFF else CURRENT)
                    for row in batch
                )
                command = DeleteVersions(
                    bucket=bucket.name,
                    bucket_epoch=bucket.epoch,
                    until=progress.until,
                    marking=marking,
                    marker_headers=add_writer(b"", identify_job(self._meta, WRITER, self._job.id)),
                    versions=versions,
                )
                try:
                    deleted_count += (await self._job.shard(group, command)).count
                except Conflict as error:
                    if error.code == "meta.bucket_stale":
                        raise Unavailable(error.code, error.message) from error
                    raise
        return deleted_count
