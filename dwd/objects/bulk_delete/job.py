"""Implements the jobs `bucket.empty` and `object.delete`.

They delete the objects that existed in a bucket, or under a prefix, when the job began.

Locked versions do not stop other deletions. At the end, the job fails and lists the first few locked versions.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, SafetyRefused
from dwd.base.units import counted, format_bytes, format_seconds, join_first_few
from dwd.base.versions import Versioning
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import GetJob
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.trash.client import Trash
from dwd.meta.usage import iter_bucket_usage
from dwd.meta.view import ControlView
from dwd.objects.bulk_delete.core.progress import Progress
from dwd.objects.bulk_delete.core.spec import DELETE, EMPTY, read_spec
from dwd.objects.bulk_delete.listing import Listing, SizeEstimate
from dwd.objects.bulk_delete.walk import LOOK_SECONDS, Walk
from dwd.objects.consistency import wrong_region_error

REGIONS_SECONDS = 30.0
"""How long a job waits for writes that other regions accepted before the job began."""

PendingSenders = Callable[[str, int], Awaitable[Sequence[str]]]
"""Takes a bucket and a timestamp, and returns the regions that may still replicate changes made up to that time.

A timestamp of 0 includes changes made at any time.
"""


async def _no_regions(_bucket: str, _until: int) -> Sequence[str]:
    return ()


def build_bulk_delete_kinds(
    meta: MetaClient, clock: Clock, senders: PendingSenders = _no_regions
) -> tuple[JobKind, ...]:
    return EmptyingKind(EMPTY, meta, clock, senders), EmptyingKind(DELETE, meta, clock, senders)


class EmptyingKind:
    """The job kind that empties a bucket or deletes a prefix."""

    def __init__(self, name: str, meta: MetaClient, clock: Clock, senders: PendingSenders = _no_regions) -> None:
        self.name = name
        self._meta, self._clock, self._senders = meta, clock, senders

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        listing = self._make_listing(arguments)
        bucket = await listing.bucket()
        require_bulk_deletable(self._meta.view, bucket)
        estimate = await self._estimate(listing, bucket)
        amount = f"{'' if estimate.whole else 'more than '}{estimate.count:,} {_choose_unit(listing, bucket)}"
        return JobPlan(
            steps=("delete",),
            lines=tuple(_describe_plan(listing, bucket)),
            warnings=("the objects are also deleted in the bucket's other regions",)
            if self._meta.view.federation()
            else (),
            estimates=(
                f"{amount}, {format_bytes(estimate.size)}",
                *((f"at least {estimate.locked:,} of them are locked and will be kept",) if estimate.locked else ()),
            ),
            total=estimate.count if estimate.whole else 0,
            unit=_choose_unit(listing, bucket),
            details=str(bucket.created).encode(),
        )

    def locate_changes(self, arguments: Mapping[str, str]) -> tuple[str, str] | None:
        spec = read_spec(self.name, arguments)
        return spec.bucket, spec.prefix

    async def run(self, job: RunningJob) -> None:
        """Deletes the objects. Raises Conflict emptying.locked if some versions cannot be deleted."""
        listing = self._make_listing(job.arguments)
        walk = Walk(job, listing, created=int(job.plan.details))
        progress = await walk.run(partial(self._wait_for_regions, job, listing.spec.bucket))
        if progress.refused:
            raise _build_locked_error(progress)

    async def verify(self, job: RunningJob) -> None:
        """Reports what was deleted and what remains.

        Nothing more needs verifying, because `run` ends with a listing that finds only objects newer than the job.
        """
        listing = self._make_listing(job.arguments)
        row = (await self._meta.read(GetJob(job=job.id), deadline=listing.soon())).job
        bucket = await listing.bucket()
        pending = await self._senders(bucket.name, 0)  # asked first, so that a write cannot escape both counts
        late = f"; writes from {join_first_few(pending)} may still arrive, so check again later" if pending else ""
        remaining = await listing.estimate_size(bucket)
        verb = "deleted" if listing.delete_marker_mode(bucket) is Versioning.OFF else "put delete markers on"
        were = "was" if remaining.count == 1 else "were"
        newer = (
            f"; {'' if remaining.whole else 'over '}{remaining.count:,} {were} written during the job and {were} kept"
            if remaining.count
            else ""
        )
        done, total = (row.done, row.total) if row else (0, 0)
        # What a runner deleted just before it died was never reported.
        amount = f"{done:,}" if done >= total else f"about {total:,}"
        job.conclude(f"{verb} {amount} {job.plan.unit} in {listing.spec.description}{newer}{late}")

    async def cancelled(self, job: RunningJob) -> None:
        """Handles the job's cancellation. There is nothing to clean up, because deletions are not undone."""

    async def _wait_for_regions(self, job: RunningJob, bucket: str, until: int) -> None:
        limit = self._clock.monotonic() + REGIONS_SECONDS
        while (pending := await self._senders(bucket, until)) and self._clock.monotonic() < limit:
            await job.report(blocker=f"earlier writes from {join_first_few(pending)}, which may still arrive")
            await job.wait(LOOK_SECONDS)

    def _make_listing(self, arguments: Mapping[str, str]) -> Listing:
        return Listing(meta=self._meta, clock=self._clock, spec=read_spec(self.name, arguments))

    async def _estimate(self, listing: Listing, bucket: BucketRow) -> SizeEstimate:
        sample = await listing.estimate_size(bucket)
        if sample.whole or listing.spec.prefix:
            return sample
        usages = [row async for row in iter_bucket_usage(self._meta, [bucket.name], deadline=listing.soon())]
        count, size = sum(row.objects for row in usages), sum(row.bytes for row in usages)
        return SizeEstimate(count=count, size=size, locked=sample.locked, whole=True)


def require_bulk_deletable(view: ControlView, bucket: BucketRow) -> None:
    """Raises if this region cannot delete the bucket's objects in batches."""
    federation = view.federation()
    if federation is None:
        return
    if not (settings := view.replication(bucket.name)).is_full_replica(federation.own):
        raise wrong_region_error(federation, settings, bucket.name)
    if view.get_strong_config(bucket.name):
        raise SafetyRefused(
            "emptying.strong_bucket",
            f"bucket {bucket.name} uses `strong` consistency, which does not support bulk deletion",
            hint=f"run `dwctl geo bucket {bucket.name} --consistency local` first",
        )


def _choose_unit(listing: Listing, bucket: BucketRow) -> str:
    return "versions" if listing.spec.all_versions and bucket.versioning is not Versioning.OFF else "objects"


def _describe_plan(listing: Listing, bucket: BucketRow) -> Iterator[str]:
    spec, seconds = listing.spec, Trash(listing.meta, listing.clock).seconds(bucket.name)
    how = "" if seconds else "permanently "
    if listing.delete_marker_mode(bucket) is Versioning.OFF:
        versions = "" if bucket.versioning is Versioning.OFF else ", including all versions and delete markers"
        yield f"{how}delete every object in {spec.description}{versions}"
    else:
        yield f"put a delete marker on every object in {spec.description}; earlier versions are kept"
        if bucket.versioning is Versioning.SUSPENDED:
            yield f'versioning is suspended, so "null" versions are {how}deleted'
    if seconds and listing.delete_marker_mode(bucket) is not Versioning.ENABLED:
        yield f"deleted objects stay in the trash for up to {format_seconds(seconds)}, unless you purge them"
    if spec.all_versions:
        yield "abort incomplete multipart uploads there"
    yield "objects written after the job starts are kept"


def _build_locked_error(progress: Progress) -> Conflict:
    examples = f": {'; '.join(progress.locks)}" if progress.locks else ""
    refused = counted(
        progress.refused, "version that is locked or hides", "versions that are locked or hide", commas=True
    )
    return Conflict(
        "emptying.locked",
        f"deleted everything except {refused} locked versions{examples}",
        hint=(
            "run the job again after the locks expire, or remove legal holds and governance retention with an S3 "
            "client; see `dwctl compliance classes` for data class retention"
        ),
    )
