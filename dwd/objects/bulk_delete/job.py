"""The jobs `bucket.empty` and `object.delete`: they delete what a bucket, or a prefix of it, held when they began.

Locked versions do not stop the rest. They fail the job at its end, by name.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, SafetyRefused
from dwd.base.units import counted, first_few, format_bytes
from dwd.base.versions import Versioning
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import GetJob
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.meta.usage import usage
from dwd.meta.view import ControlView
from dwd.objects.bulk_delete.core.progress import Progress
from dwd.objects.bulk_delete.core.spec import DELETE, EMPTY, read_spec
from dwd.objects.bulk_delete.listing import Listing, SizeEstimate
from dwd.objects.bulk_delete.walk import LOOK_SECONDS, Walk
from dwd.objects.consistency import elsewhere

REGIONS_SECONDS = 30.0
"""How long a job waits for the earlier writes of other regions."""

PendingSenders = Callable[[str, int], Awaitable[Sequence[str]]]
"""Names the regions that may still send changes of a bucket from up to a stamp, or with 0 from any time."""


async def _no_regions(_bucket: str, _until: int) -> Sequence[str]:
    return ()


def emptying_kinds(meta: MetaClient, clock: Clock, senders: PendingSenders = _no_regions) -> tuple[JobKind, ...]:
    return EmptyingKind(EMPTY, meta, clock, senders), EmptyingKind(DELETE, meta, clock, senders)


class EmptyingKind:
    """Implements `JobKind`."""

    def __init__(self, name: str, meta: MetaClient, clock: Clock, senders: PendingSenders = _no_regions) -> None:
        self.name = name
        self._meta, self._clock, self._senders = meta, clock, senders

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        listing = self._listing(arguments)
        bucket = await listing.bucket()
        require_possible(self._meta.view, bucket)
        found = await self._estimate(listing, bucket)
        amount = f"{'' if found.whole else 'more than '}{found.count:,} {_unit(listing, bucket)}"
        return JobPlan(
            steps=("delete",),
            lines=tuple(_lines(listing, bucket)),
            warnings=("the objects are also deleted in the bucket's other regions",)
            if self._meta.view.federation()
            else (),
            estimates=(
                f"{amount}, {format_bytes(found.size)}",
                *((f"at least {found.locked:,} of them are locked and will be kept",) if found.locked else ()),
            ),
            total=found.count if found.whole else 0,
            unit=_unit(listing, bucket),
            details=str(bucket.created).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        """Raises Conflict emptying.locked if versions have to stay."""
        listing = self._listing(job.arguments)
        walk = Walk(job, listing, created=int(job.plan.details))
        ended = await walk.run(partial(self._wait_for_regions, job, listing.spec.bucket))
        if ended.refused:
            raise _locked(ended)

    async def verify(self, job: RunningJob) -> None:
        """Tells what is there now. The step's last pass has shown that all of it is newer than the job."""
        listing = self._listing(job.arguments)
        row = (await self._meta.read(GetJob(job=job.id), deadline=listing.soon())).job
        bucket = await listing.bucket()
        pending = await self._senders(bucket.name, 0)  # asked first, so that a write cannot escape both counts
        late = f"; writes from {first_few(pending)} may still arrive, so check again later" if pending else ""
        left = await listing.glance(bucket)
        verb = "deleted" if listing.marking(bucket) is Versioning.OFF else "put delete markers on"
        were = "was" if left.count == 1 else "were"
        newer = (
            f"; {'' if left.whole else 'over '}{left.count:,} {were} written during the job and {were} kept"
            if left.count
            else ""
        )
        done, total = (row.done, row.total) if row else (0, 0)
        # What a runner deleted just before it died was never reported.
        amount = f"{done:,}" if done >= total else f"about {total:,}"
        job.conclude(f"{verb} {amount} {job.plan.unit} in {listing.spec.place}{newer}{late}")

    async def cancelled(self, job: RunningJob) -> None:
        """What was deleted stays deleted."""

    async def _wait_for_regions(self, job: RunningJob, bucket: str, until: int) -> None:
        limit = self._clock.monotonic() + REGIONS_SECONDS
        while (pending := await self._senders(bucket, until)) and self._clock.monotonic() < limit:
            await job.report(blocker=f"earlier writes from {first_few(pending)}, which may still arrive")
            await job.wait(LOOK_SECONDS)

    def _listing(self, arguments: Mapping[str, str]) -> Listing:
        return Listing(meta=self._meta, clock=self._clock, spec=read_spec(self.name, arguments))

    async def _estimate(self, listing: Listing, bucket: BucketRow) -> SizeEstimate:
        found = await listing.glance(bucket)
        if found.whole or listing.spec.prefix:
            return found
        held = [one async for one in usage(self._meta, [bucket.name], deadline=listing.soon())]
        count, size = sum(one.objects for one in held), sum(one.bytes for one in held)
        return SizeEstimate(count=count, size=size, locked=found.locked, whole=True)


def require_possible(view: ControlView, bucket: BucketRow) -> None:
    """Raises where this region cannot delete the bucket's objects in batches."""
    federation = view.federation()
    if federation is None:
        return
    if not (settings := view.replication(bucket.name)).holds_all(federation.own):
        raise elsewhere(federation, settings, bucket.name)
    if view.pact(bucket.name):
        raise SafetyRefused(
            "emptying.strong_bucket",
            f"bucket {bucket.name} uses `strong` consistency, which does not support bulk deletion",
            hint=f"run `dwctl geo bucket {bucket.name} --consistency local` first",
        )


def _unit(listing: Listing, bucket: BucketRow) -> str:
    return "versions" if listing.spec.all_versions and bucket.versioning is not Versioning.OFF else "objects"


def _lines(listing: Listing, bucket: BucketRow) -> Iterator[str]:
    spec = listing.spec
    if listing.marking(bucket) is Versioning.OFF:
        versions = "" if bucket.versioning is Versioning.OFF else ", including all versions and delete markers"
        yield f"permanently delete every object in {spec.place}{versions}"
    else:
        yield f"put a delete marker on every object in {spec.place}; earlier versions are kept"
        if bucket.versioning is Versioning.SUSPENDED:
            yield 'versioning is suspended, so "null" versions are permanently deleted'
    if spec.all_versions:
        yield "abort incomplete multipart uploads there"
    yield "objects written after the job starts are kept"


def _locked(ended: Progress) -> Conflict:
    named = f": {'; '.join(ended.locks)}" if ended.locks else ""
    refused = counted(ended.refused, "version that is locked or hides", "versions that are locked or hide", commas=True)
    return Conflict(
        "emptying.locked",
        f"deleted everything except {refused} locked versions{named}",
        hint=(
            "run the job again after the locks expire, or remove legal holds and governance retention with an S3 "
            "client; see `dwctl compliance classes` for data class retention"
        ),
    )
