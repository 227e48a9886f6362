"""Implements the job `bucket.mirror`, which keeps one bucket in sync with another until an operator cancels it.

The job periodically copies the objects that differ, and then optionally deletes those that the source no longer has. It
can copy into this cluster or out of it. It never ends by itself, and retries after any error. Meanwhile, the job's
status shows the error, and the mirror's lag grows. An outward mirror pauses if others wrote to its target while it was
interrupted (`foreign_writes`). Any mirror pauses if it cannot share its target with another job (`target_guard`).

Invariants: a target object is deleted only if a fresh lookup shows that the source lacks its key. The object must also
be unchanged since it was listed. Nothing is deleted while the source is empty, since that is usually a mistake.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Protocol
from weakref import WeakKeyDictionary

import structlog

from dwd.base.errors import DwError, InvalidArgument, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.base.numbers import parse_number
from dwd.base.units import DAY_SECONDS, counted, format_duration
from dwd.meta.core.control.commands import AskJob
from dwd.meta.core.control.job_rows import JobWish
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.core.retries import is_outage
from dwd.meta.jobs.kinds import JobPlan, LeaseLost, RunningJob
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.transfer.bucket_pair import BucketOpener, BucketPair, read_flag, read_pair
from dwd.objects.transfer.core.progress import FailedObject, MirrorStatus, SweepProgress, decode_status, encode_status
from dwd.objects.transfer.differences import Comparison, ObjectComparison
from dwd.objects.transfer.foreign_writes import ForeignWriteCheck
from dwd.objects.transfer.lookup import ASKED_AT_ONCE, find_counterparts, read_first_page
from dwd.objects.transfer.mirror_records import MirrorRecords
from dwd.objects.transfer.reservations import OVERLAP
from dwd.objects.transfer.size_estimate import count_first_pages, count_versions
from dwd.objects.transfer.sweep import Sweep, empty_source_error
from dwd.objects.transfer.version_differences import VersionComparison
from dwd.objects.transfer.version_sweep import VersionOptions, VersionSweep
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

NAME = "bucket.mirror"
FOLLOW = "follow"
EVERY_SECONDS_MIN = 10
EVERY_SECONDS_MAX = 7 * DAY_SECONDS
REST_SECONDS = 20.0
"""The longest wait between progress reports. A job that does not report for a long time is reassigned."""
PAUSES = "after an outage, the mirror pauses if others have written to the target meanwhile"
_LAG = metrics.gauge(
    "dwd.transfer.mirror.lag",
    "Replication lag of a bucket mirror, by job, on the node that runs it",
    "s",
    labels=("job_id",),
    needed_by=Audience.ON_CALL,
)
_FLAGS = {"yes": True, "no": False}
_log = structlog.get_logger("dwd.transfer")


@frozen
class MirrorSpec:
    """The arguments of a mirror. `outward` means from this cluster to the remote."""

    between: BucketPair
    outward: bool
    every_seconds: int
    deletes: bool
    versions: bool = False


def read_spec(arguments: Mapping[str, str]) -> MirrorSpec:
    """Parses a mirror's arguments. Raises InvalidArgument."""
    between = read_pair(NAME, arguments, frozenset({"outward", "every", "delete", "versions"}))
    every = parse_number(arguments.get("every", ""))
    flags = [arguments.get(name, "no") for name in ("outward", "delete")]
    if every is None or not EVERY_SECONDS_MIN <= every <= EVERY_SECONDS_MAX or set(flags) - set(_FLAGS):
        raise InvalidArgument(
            "transfer.arguments",
            (
                f"the mirror interval must be {EVERY_SECONDS_MIN} to {EVERY_SECONDS_MAX} s; outward and delete "
                "must be yes or no"
            ),
        )
    outward, versions = _FLAGS[flags[0]], read_flag(arguments, "versions")
    if outward and versions:
        message = "versions can be mirrored only into this cluster"
        raise InvalidArgument("transfer.arguments", message, hint="omit `--versions`")
    return MirrorSpec(
        between=between, outward=outward, every_seconds=every, deletes=_FLAGS[flags[1]], versions=versions
    )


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

    def __init__(
        self, places: BucketOpener, guard: MirrorGuard | None = None, records: MirrorRecords | None = None
    ) -> None:
        """Creates the kind. Without `records`, mirrors cannot recognize foreign writes."""
        self._places, self._guard, self._records = places, guard, records
        self._checks: WeakKeyDictionary[RunningJob, ForeignWriteCheck] = WeakKeyDictionary()
        """The check of each outward mirror's lease. It is kept while the runner retries `run`."""
        self._running: dict[JobId, MirrorStatus] = {}
        _ = _LAG.watch(self._collect_lags)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        spec = read_spec(arguments)
        source, target = await self._open_buckets(spec)
        _ = await read_first_page(target, prefix=spec.between.prefix, after="")  # checks that it can be listed
        warnings = await self._guard.check(spec) if self._guard else ()
        if spec.versions:
            count = await count_versions(*await self._places.open_versions(spec.between), spec.between.prefix)
        else:
            count = await count_first_pages(source, spec.between.prefix)
        local, remote = f"bucket {spec.between.here}", spec.between.url
        source_name, target_name = (local, remote) if spec.outward else (remote, local)
        deletion_effect = "also deleted from the target" if spec.deletes else "kept in the target"
        return JobPlan(
            steps=(FOLLOW,),
            lines=(
                f"mirror {source_name} to {target_name}, checking every {format_duration(spec.every_seconds)}",
                "target objects that differ are replaced, regardless of who wrote them",
                *((PAUSES,) if spec.outward else ()),
                f"objects deleted from the source are {deletion_effect}",
                *(("every version keeps its ID, time, tags and lock",) if spec.versions else ()),
            ),
            warnings=tuple(warnings),
            estimates=(f"{count} now",),
            unit="bytes",
        )

    async def run(self, job: RunningJob) -> None:
        """Runs mirror passes, waiting between them, until the job is canceled."""
        spec = read_spec(job.arguments)
        status = decode_status(job.cursor)
        if spec.outward and self._records is not None:
            new_check = ForeignWriteCheck(self._records, self._places.clock, spec.between, deletes=spec.deletes)
            self._checks.setdefault(job, new_check).note_interruption()
        try:
            while True:
                self._running[job.id] = status
                status = self._running[job.id] = await self._run_retryable_pass(job, spec, status)
                while (seconds_left := (status.next_ms - self._now()) / 1_000) > 0:
                    await job.report(blocker=_describe_wait(job.id, status), cursor=encode_status(status))
                    await job.wait(min(seconds_left, REST_SECONDS))
        finally:
            del self._running[job.id]

    async def verify(self, job: RunningJob) -> None:
        """Does nothing, because a mirror never finishes."""

    async def compare(self, arguments: Mapping[str, str], job: JobId) -> Comparison:
        """Opens a comparison of the mirror's source and target as they are now."""
        spec, history = read_spec(arguments), None
        if spec.versions:
            options = VersionOptions(prefix=spec.between.prefix, replaces_newer=True, deletes=spec.deletes)
            return VersionComparison(await self._places.open_versions(spec.between), options)
        if self._records is not None and (await self._records.read_findings(job)).foreign:
            history = await self._records.find_history(spec.between)
        buckets = await self._open_for_pass(spec, job)
        return ObjectComparison(*buckets, prefix=spec.between.prefix, deletes=spec.deletes, history=history)

    async def cancelled(self, job: RunningJob) -> None:
        """Aborts incomplete uploads, and keeps the mirrored objects. Uploads that cannot be aborted are logged."""
        spec = read_spec(job.arguments)
        if self._records is not None:
            await self._records.forget(spec.between, job.fence)
        uploads = list(decode_status(job.cursor).tally.uploads)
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
                )

    async def _run_retryable_pass(self, job: RunningJob, spec: MirrorSpec, status: MirrorStatus) -> MirrorStatus:
        """Runs one pass if it is due, and makes every error except LeaseLost retryable."""
        try:
            if (check := self._checks.get(job)) is not None and check.is_survey_due():
                await check.survey(job, *await self._open_and_clear_overlap(job, spec), status)
            return await self._run_pass(job, spec, status) if status.next_ms <= self._now() else status
        except LeaseLost:
            raise
        except DwError as error:
            if error.retryable:
                raise
            if error.code == OVERLAP and self._records is not None:
                overlap = f"{error.message}; {error.hint}"
                await self._records.update_findings(job.fence, lambda old: replace(old, overlap=overlap))
                _log.warning("pausing a bucket mirror", job=job_name(job.id), error=error.message)
                _ = await job.control(AskJob(job=job.id, wish=JobWish.PAUSE))
                raise LeaseLost(FENCED, f"job {job_name(job.id)} is paused") from error
            raise Unavailable(error.code, error.message, hint=error.hint) from error

    async def _run_pass(self, job: RunningJob, spec: MirrorSpec, status: MirrorStatus) -> MirrorStatus:
        if status.next_ms or not status.began_ms:
            tally = status.tally.start_next_sweep() if status.began_ms else status.tally
            status = replace(status, tally=tally, began_ms=self._now(), next_ms=0)
        tally = await self._run_sweep(job, spec, status)
        if spec.outward and tally.changed:  # a mirror under another address shows only once the target has objects
            _ = await self._open_for_pass(spec, job.id)
        if check := self._checks.get(job):
            check.note_complete_pass(status.began_ms)
        if self._records is not None:
            failed, failed_ms = tally.trouble_count, status.began_ms if tally.trouble_count else 0
            await self._records.update_findings(job.fence, lambda old: replace(old, failed=failed, failed_ms=failed_ms))
        return MirrorStatus(
            tally=tally,
            began_ms=status.began_ms,
            in_step_ms=status.in_step_ms if tally.trouble_count else status.began_ms,
            next_ms=max(self._now() + 1, status.began_ms + spec.every_seconds * 1_000),
        )

    async def _run_sweep(self, job: RunningJob, spec: MirrorSpec, status: MirrorStatus) -> SweepProgress:
        def encode_cursor(tally: SweepProgress) -> bytes:
            return encode_status(replace(status, tally=tally))

        prefix, rate = spec.between.prefix, self._places.rate(spec.between.rate)
        source, target = await self._open_and_clear_overlap(job, spec)
        if spec.versions:
            options = VersionOptions(prefix=prefix, replaces_newer=True, deletes=spec.deletes)
            sides = await self._places.open_versions(spec.between)
            return await VersionSweep(
                job, sides, status.tally, options, rate=rate, cursor=encode_cursor, is_mirror=True
            ).run()
        sweep = Sweep(
            job,
            source,
            target,
            status.tally,
            prefix=prefix,
            replaces_newer=True,
            rate=rate,
            cursor=encode_cursor,
            is_mirror=True,
            check=(check := self._checks.get(job)),
        )
        tally = await sweep.run()
        if not spec.deletes:
            return tally
        return await prune_target(source, target, tally, prefix=prefix, alive=job.report, check=check)

    async def _open_and_clear_overlap(self, job: RunningJob, spec: MirrorSpec) -> tuple[RemoteBucket, RemoteBucket]:
        buckets = await self._open_for_pass(spec, job.id)
        if self._records is not None:
            await self._records.update_findings(job.fence, lambda old: replace(old, overlap=""))
        return buckets

    async def _open_for_pass(self, spec: MirrorSpec, job: JobId) -> tuple[RemoteBucket, RemoteBucket]:
        """Opens the source, and the target without the keys that belong to other jobs."""
        source, target = await self._open_buckets(spec)
        return source, await self._guard.protect(spec, job, target) if self._guard else target

    async def _open_buckets(self, spec: MirrorSpec) -> tuple[RemoteBucket, RemoteBucket]:
        """Opens and returns the source and the target."""
        remote, local = await self._places.there(spec.between), await self._places.here(spec.between)
        return (local, remote) if spec.outward else (remote, local)

    def _collect_lags(self) -> list[tuple[float, dict[str, str | int]]]:
        now = self._now()
        lags = [(status.lag_seconds(now), job_name(job)) for job, status in list(self._running.items())]
        return [(lag, {"job_id": name}) for lag, name in lags if lag is not None]

    def _now(self) -> int:
        return self._places.clock.unix_ms()


async def prune_target(
    source: RemoteBucket,
    target: RemoteBucket,
    tally: SweepProgress,
    *,
    prefix: str,
    alive: Callable[[], Awaitable[None]],
    check: ForeignWriteCheck | None = None,
) -> SweepProgress:
    """Deletes target objects that the source lacks, and returns the updated progress.

    The callback `alive` is awaited after each page. Raises SafetyRefused transfer.empty_source if the source is empty.
    """
    after, guard = "", LoopGuard()
    while page := await read_first_page(target, prefix=prefix, after=after):
        guard.advance(page[-1].key)
        in_source = await find_counterparts(source, page, prefix=prefix, after=after, omits_failed=True)
        gone: list[RemoteObject] = []

        async def check_absent(obj: RemoteObject, gone: list[RemoteObject] = gone) -> None:
            nonlocal tally
            try:
                if await source.find(obj.key) is None:
                    gone.append(obj)
            except DwError as error:
                if is_outage(error):
                    raise
                tally = tally.with_failures([FailedObject(key=obj.key, why=f"cannot look it up: {error.message}")])

        await for_each_concurrent(
            (obj for obj in page if obj.key not in in_source), check_absent, at_once=ASKED_AT_ONCE
        )
        if gone:
            if not await read_first_page(source, prefix=prefix, after=""):
                raise empty_source_error()
            if check is not None:
                await alive()  # raises if the lease ran out while this process was stopped
                await check.require_own(source, target, [(None, obj) for obj in gone])
            failed = await target.delete(gone)
            tally = tally.with_failures(FailedObject(key=obj.key, why=f"cannot delete it: {obj.why}") for obj in failed)
            tally = replace(tally, deleted=tally.deleted + len(gone) - len(failed))
        after = page[-1].key
        await alive()
    return tally


def _describe_wait(job: JobId, status: MirrorStatus) -> str:
    """Describes what the mirror is waiting for, and its first failure."""
    parts = [f"the next pass at {iso_date(status.next_ms)}"]
    if status.in_step_ms:
        parts.append(f"in sync as of {iso_date(status.in_step_ms)}")
    if status.tally.trouble_count:
        first = status.tally.troubles[0]
        objects = counted(status.tally.trouble_count, "object", commas=True)
        parts.append(f"{objects} cannot be copied, such as {first.key!r}: {first.why}")
        parts.append(f"list them with `dwctl bucket compare {job_name(job)}`")
    return "; ".join(parts)
