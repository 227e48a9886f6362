"""Implements the job `bucket.mirror`, which keeps one bucket in sync with another until an operator cancels it.

It can copy into this cluster or out of it (`follower`). It never ends by itself, and retries after any error.
Meanwhile, the job's status shows the error, and the mirror's lag grows. It pauses if it cannot share its target with
another job (`target_guard`).
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Protocol
from weakref import WeakSet

import structlog

from dwd.base import gates
from dwd.base.errors import DwError, InvalidArgument, Unavailable
from dwd.base.ids import JobId, job_name
from dwd.base.units import format_duration
from dwd.meta.core.control.commands import AskJob
from dwd.meta.core.control.job_rows import JobState, JobWish
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import JobPlan, LeaseLost, RunningJob
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.ports import RemoteBucket
from dwd.objects.transfer.bill import describe_mirror_bill
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.objects.transfer.differences import Comparison, ObjectComparison
from dwd.objects.transfer.follower import Follower
from dwd.objects.transfer.lookup import read_first_page
from dwd.objects.transfer.mirror_records import MirrorRecords, list_open_uploads
from dwd.objects.transfer.mirror_spec import NAME, MirrorSpec, read_spec
from dwd.objects.transfer.reservations import OVERLAP
from dwd.objects.transfer.size_estimate import count_first_pages, count_versions
from dwd.objects.transfer.version_differences import VersionComparison
from dwd.objects.transfer.version_sweep import VersionOptions

FOLLOW = "follow"
TAG_SAMPLES = 100
_log = structlog.get_logger("dwd.transfer")


class MirrorGuard(Protocol):
    """Protects the data that other jobs of this cluster keep in a mirror's target."""

    async def check(self, spec: MirrorSpec) -> list[str]:
        """Returns the plan's warnings about a new mirror's target. Raises Conflict if the target is not allowed."""
        ...

    async def protect(self, spec: MirrorSpec, job: JobId, target: RemoteBucket) -> RemoteBucket:
        """Returns the target for one pass, without the keys of others. Raises Conflict if no pass is allowed."""
        ...


class MirrorKind:
    """The job kind that keeps one bucket in sync with another. Its only step runs until the job is canceled."""

    name = NAME

    def __init__(self, places: BucketOpener, records: MirrorRecords, guard: MirrorGuard | None = None) -> None:
        self._places, self._guard, self._records = places, guard, records
        self._taken_up: WeakSet[RunningJob] = WeakSet()
        """The leases under which `run` has begun. The runner calls it again after each error."""

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        spec = read_spec(arguments)
        source, target = await self._open_buckets(spec)
        await self._places.require_lasting_keys(spec.between)
        _ = await read_first_page(target, prefix=spec.between.prefix, after="")  # checks that it can be listed
        warnings = await self._guard.check(spec) if self._guard else ()
        await self._check_tags(spec, source, target)
        await self._check_encryption(spec, target)
        if spec.empties:
            self._records.require_gate("a mirror that empties its target", gates.REMOTE_OPTIONS)
        if spec.versions:
            count = await count_versions(*await self._places.open_versions(spec.between), spec.between.prefix)
        elif spec.outward:
            count = await self._places.count_here(spec.between)
        else:
            count = await count_first_pages(source, spec.between.prefix)
        local, remote = f"bucket {spec.between.here}", spec.between.url
        source_name, target_name = (local, remote) if spec.outward else (remote, local)
        deletion_effect = "also deleted from the target" if spec.deletes else "kept in the target"
        rhythm = "following each change, and checking" if spec.outward else "checking"
        return JobPlan(
            steps=(FOLLOW,),
            lines=(
                f"mirror {source_name} to {target_name}, {rhythm} every {format_duration(spec.every_seconds)}",
                "objects that are in the target now are replaced if they differ; what others write later is kept",
                f"objects deleted from the source are {deletion_effect}",
                "every version keeps its ID, time, tags and lock"
                if spec.versions
                else f"only current objects are copied, without their {'locks' if spec.tags else 'tags and locks'}",
            ),
            warnings=tuple(warnings),
            estimates=(f"{count} now", *describe_mirror_bill(spec, count)),
            unit="bytes",
            details=await self._places.encode_identities(spec.between.here),
        )

    async def queued(self, job: JobId, arguments: Mapping[str, str]) -> None:
        """Accepts the target's objects before the start is acknowledged, so that any later write is protected."""
        if not (spec := read_spec(arguments)).versions:
            _ = await self._records.accept_target(spec, job, (await self._open_buckets(spec))[1])

    async def run(self, job: RunningJob) -> None:
        """Runs the mirror until the job is canceled. Makes every error except LeaseLost retryable."""
        spec = self._bind(read_spec(job.arguments), job.id, job.plan)
        open_sides = partial(self._open_for_pass, spec, job.id)
        try:
            if (is_new_lease := job not in self._taken_up) and not spec.versions:
                await self._records.take_up(spec, job, (await open_sides())[1])
            saved = await self._records.read_findings(job.id)
            follower = Follower(job, spec, saved, places=self._places, records=self._records, open_sides=open_sides)
            if is_new_lease:  # applications may have failed over to the target meanwhile
                await follower.check_soon()
            self._taken_up.add(job)
            await follower.run()
        except DwError as error:
            if error.retryable or isinstance(error, LeaseLost):
                raise
            if error.code != OVERLAP:
                raise Unavailable(error.code, error.message, hint=error.hint) from error
            findings = replace(await self._records.read_findings(job.id), overlap=f"{error.message}; {error.hint}")
            await self._records.save_findings(findings, job.fence)
            _log.warning(
                "pausing a bucket mirror", job=job_name(job.id), error=error.message, hint="fix it, then resume the job"
            )
            _ = await job.control(AskJob(job=job.id, wish=JobWish.PAUSE))
            raise LeaseLost(FENCED, f"job {job_name(job.id)} is paused") from error

    async def verify(self, job: RunningJob) -> None:
        """Does nothing, because a mirror never finishes."""

    async def compare(self, arguments: Mapping[str, str], job: JobId) -> Comparison:
        """Opens a comparison of the mirror's source and target as they are now."""
        spec = read_spec(arguments)
        if row := self._records.find_live_job(job):
            spec = self._bind(spec, job, row.plan)
        if spec.versions:
            options = VersionOptions(prefix=spec.between.prefix, replaces_newer=True, deletes=spec.deletes)
            return VersionComparison(await self._places.open_versions(spec.between), options)
        comparison = ObjectComparison(
            *await self._open_for_pass(spec, job),
            prefix=spec.between.prefix,
            deletes=spec.deletes,
            history=await self._records.find_current_history(spec) if row else None,
            compares_tags=spec.tags,
            needs_encryption=spec.encryption,
        )
        if row and (row.state is JobState.PAUSED or (await self._records.read_findings(job)).foreign):
            comparison.reads_target = True
        return comparison

    async def cancelled(self, job: RunningJob) -> None:
        """Aborts incomplete uploads, and keeps the mirrored objects. Uploads that cannot be aborted are logged."""
        spec = read_spec(job.arguments)
        uploads = list(list_open_uploads(job.cursor, await self._records.read_findings(job.id)).values())
        await self._records.forget_history(spec, job.fence)
        try:
            _, target = await self._open_buckets(spec)
            while uploads:
                await target.abort_upload(uploads[-1].key, uploads[-1].upload)
                del uploads[-1]
        except DwError as error:
            if error.retryable and not spec.outward:
                raise  # this cluster will recover
            for pending in uploads:
                _log.warning(
                    "a stopped bucket mirror left an incomplete upload",
                    job=job_name(job.id),
                    target=spec.between.url if spec.outward else spec.between.here,
                    key=pending.key,
                    upload=pending.upload,
                    error=error.message,
                    hint="abort that upload in the target",
                )
        await self._records.forget_findings(job.fence)  # last, because a retry needs their uploads

    def _bind(self, spec: MirrorSpec, job: JobId, plan: JobPlan) -> MirrorSpec:
        return replace(spec, between=self._places.bind(spec.between, job, plan))

    async def _check_tags(self, spec: MirrorSpec, source: RemoteBucket, target: RemoteBucket) -> None:
        """Raises InvalidArgument if the target is known to have no tags, and one of the first objects has some."""
        if not spec.tags:
            self._records.require_gate("a mirror without tags", gates.REMOTE_OPTIONS)
        elif isinstance(target, HttpBucket) and await target.refuses_tags(spec.between.prefix):
            for entry in (await read_first_page(source, prefix=spec.between.prefix, after=""))[:TAG_SAMPLES]:
                if (found := await source.find(entry.key)) and found.headers.tags:
                    message = f"{spec.between.url} keeps no tags, but objects in bucket {spec.between.here} have some"
                    raise InvalidArgument("transfer.no_tags", message, hint="pass --no-tags to leave them out")

    async def _check_encryption(self, spec: MirrorSpec, target: RemoteBucket) -> None:
        """Raises InvalidArgument if the source encrypts by default, and the target cannot. Only a write shows that."""
        pair = spec.between
        if not spec.encryption:
            self._records.require_gate("a mirror without encryption", gates.REMOTE_OPTIONS)
        elif spec.outward and await self._places.encrypts_here(pair) and not await target.can_encrypt(pair.prefix):
            raise InvalidArgument(
                "transfer.no_encryption",
                f"bucket {pair.here} is encrypted, but a test write to {pair.url} showed no encryption",
                hint="enable default encryption there and repeat `dwctl remote add`, or pass --no-encryption",
            )

    async def _open_for_pass(self, spec: MirrorSpec, job: JobId) -> tuple[RemoteBucket, RemoteBucket]:
        """Opens the source, and the target without the keys that belong to other jobs."""
        source, target = await self._open_buckets(spec)
        return source, await self._guard.protect(spec, job, target) if self._guard else target

    async def _open_buckets(self, spec: MirrorSpec) -> tuple[RemoteBucket, RemoteBucket]:
        """Opens and returns the source and the target."""
        remote, local = await self._places.there(spec.between), await self._places.here(spec.between)
        return (local, remote) if spec.outward else (remote, local)
