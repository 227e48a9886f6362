"""The job `bucket.import` copies a remote bucket's objects into a local bucket.

It has these steps, in which a sweep is one pass over all objects:

    count    measures the source, if it was too large to count while planning
    copy     copies every object that is missing or older in the local bucket
    verify   repeats the sweep until both sides match, also in headers and tags

Clients may write to the source meanwhile, and the next sweep copies their changes. An object that cannot be copied does
not stop the others, but the job fails at the end. It names the first few, and `compare` lists all of them.

The job's options include:

* `versions` copies every version with its lock. Without the argument, a source that has either is refused.
* `delete` (with `versions`) deletes imported versions that the source no longer has.
* `in_use` (with `versions`, but not `delete`) never replaces what clients have written to the local bucket.
* `best_effort` lets the job succeed even if some objects could not be copied. It still lists them.
* `foreign_writes` copies only what others wrote to the target of an outward mirror.

With `delete` or `in_use`, the job succeeds only if its last sweep finds no change in the source.
"""

from collections.abc import Mapping
from contextlib import aclosing
from typing import Protocol

from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, PermissionDenied
from dwd.base.ids import JobId, job_name
from dwd.base.units import counted, format_bytes
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.objects.s3client import old_versions
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.bill import describe_import_bill
from dwd.objects.transfer.bucket_pair import BucketOpener, BucketPair, PrefixView, read_flag, read_pair
from dwd.objects.transfer.core.progress import SweepProgress, decode, encode
from dwd.objects.transfer.differences import Comparison, ObjectComparison
from dwd.objects.transfer.foreign_import import ForeignWriteSweep, compare_with_mirror, require_history
from dwd.objects.transfer.mirror_records import MirrorRecords
from dwd.objects.transfer.size_estimate import count_all, count_all_versions, count_first_pages, count_versions
from dwd.objects.transfer.sweep import Sweep
from dwd.objects.transfer.version_differences import VersionComparison
from dwd.objects.transfer.version_sweep import VersionOptions, VersionSweep

COUNT, COPY = "count", "copy"
MANY_FAILURES = 10_000
"""A job that ends with more failures than this has an error code of its own."""
SWEEPS_MAX = 3
"""The limit on verification sweeps. While clients write to the source, every sweep may find new changes."""
OUTAGE_PAUSES_SECONDS = (20, 40, 120, 240, 480)
"""The pauses between further sweeps while the source lists its objects, but serves none. Then they count as failed."""
REPORT_SECONDS = 20
FAILURES_CHARACTERS_MAX = 700
"""The room for examples in a job's error. The rest is kept for the counts, and the command that lists all failures."""
REPLACE, VERSIONS, DELETE, IN_USE, BEST_EFFORT = "replace", "versions", "delete", "in_use", "best_effort"
FOREIGN_WRITES = "foreign_writes"
OLDER, ALL = "older", "all"
"""The values of `replace`, which selects the differing local objects that may be overwritten."""


class ImportGuard(Protocol):
    """Protects the data that other jobs of this cluster keep in the target of an import or a copy."""

    async def protect_import(self, pair: BucketPair, target: RemoteBucket, *, versions: bool = False) -> RemoteBucket:
        """Returns the target without the keys of others. With `versions`, raises Conflict if there are such keys."""
        ...


class ImportKind:
    """The job kind that copies a remote bucket's objects into a local bucket."""

    name = "bucket.import"

    def __init__(
        self, places: BucketOpener, mirrors: MirrorRecords | None = None, guard: ImportGuard | None = None
    ) -> None:
        self._places, self._mirrors, self._guard = places, mirrors, guard

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        pair, replaces_newer = self._parse_arguments(arguments)
        _ = await self._places.here(pair)
        versions, deletes = read_flag(arguments, VERSIONS), read_flag(arguments, DELETE)
        if deletes and not versions:
            raise InvalidArgument(
                "transfer.arguments", "`--delete` requires `--versions`", hint="or use `dwctl bucket mirror`"
            )
        if read_flag(arguments, IN_USE) and (deletes or not versions):
            raise InvalidArgument("transfer.arguments", f"{IN_USE} requires {VERSIONS}, and excludes {DELETE}")
        if read_flag(arguments, FOREIGN_WRITES):
            return await self._plan_foreign_writes(pair, versions=versions, replaces_newer=replaces_newer)
        if versions:
            _ = await self._open_target(pair, versions=True)
            count = await count_versions(*await self._places.open_versions(pair), pair.prefix)
        else:
            count = await count_first_pages(source := await self._places.there(pair), pair.prefix)
            if VERSIONS not in arguments:
                await _require_only_current(source, pair)
        replaced = "they differ" if replaces_newer else "they are older than the source"
        return JobPlan(
            steps=(COPY,) if count.whole else (COUNT, COPY),
            lines=(
                f"copy {pair.url} to bucket {pair.here}, under the same keys",
                f"existing objects in bucket {pair.here} are replaced only if {replaced}",
                *(("every version keeps its ID, time, tags and lock",) if versions else ()),
                *(("old versions and locks are left out",) if arguments.get(VERSIONS) == "no" else ()),
                *(("imported versions that the source no longer has are deleted",) if deletes else ()),
                *((f"at most {format_bytes(pair.rate)} per second",) if pair.rate else ()),
            ),
            estimates=(str(count), describe_import_bill(pair, count)),
            total=count.bytes if count.whole else 0,
            unit="bytes",
            details=await self._places.encode_identities(pair.here),
        )

    async def _plan_foreign_writes(self, pair: BucketPair, *, versions: bool, replaces_newer: bool) -> JobPlan:
        if versions:
            raise InvalidArgument("transfer.arguments", "`--foreign-writes` excludes `--versions`")
        history = await require_history(self._mirrors, pair)
        if self._mirrors and (mirror := self._mirrors.find_live_job(history.job)):
            _ = await self._places.here(self._places.bind(pair, mirror.job, mirror.plan))
        return JobPlan(
            steps=(COPY,),
            lines=(
                f"copy what others wrote to {pair.url} to bucket {pair.here}, under the same keys",
                f"objects that also changed in bucket {pair.here} are {'replaced' if replaces_newer else 'kept'}",
                f"objects that others deleted stay in bucket {pair.here}",
                *((f"at most {format_bytes(pair.rate)} per second",) if pair.rate else ()),
            ),
            unit="bytes",
            details=await self._places.encode_identities(pair.here),
        )

    async def run(self, job: RunningJob) -> None:
        pair, _ = self._parse_arguments(job.arguments)
        if job.step_name != COUNT:
            _ = await (await self._create_sweep(job, pair)).run()
        elif read_flag(job.arguments, VERSIONS):
            await count_all_versions(job, (await self._places.open_versions(pair))[0], pair.prefix)
        else:
            await count_all(job, await self._places.there(pair), pair.prefix)

    async def verify(self, job: RunningJob) -> None:
        """Repeats the copy until source and target match. Raises Conflict if some object could not be copied."""
        pair, _ = self._parse_arguments(job.arguments)
        sweep = await self._create_sweep(job, pair, verifies=True)
        must_settle = read_flag(job.arguments, DELETE) or read_flag(job.arguments, IN_USE)
        try:
            await sweep_until_equal(job, sweep, pair.here, must_settle=must_settle)
        except Conflict as error:
            if error.code != "transfer.incomplete" or not read_flag(job.arguments, BEST_EFFORT):
                raise
            job.conclude(f"{error.message}; the copy is incomplete; {_describe_listing(job)}")

    async def compare(self, arguments: Mapping[str, str], job: JobId) -> Comparison:  # noqa: ARG002 - has no records
        """Opens a comparison of the job's source and target as they are now."""
        pair, replaces_newer = self._parse_arguments(arguments)
        if read_flag(arguments, VERSIONS):
            options = self._build_version_options(arguments, verifies=True)
            return VersionComparison(await self._places.open_versions(pair), options)
        source, target = await self._places.there(pair), await self._places.here(pair)
        if read_flag(arguments, FOREIGN_WRITES):
            history = await require_history(self._mirrors, pair)
            comparison = compare_with_mirror(target, source, history, pair.prefix)
            comparison.reads_target = True
            return comparison
        return ObjectComparison(
            source, await self._open_target(pair), prefix=pair.prefix, replaces_newer=replaces_newer
        )

    async def cancelled(self, job: RunningJob) -> None:
        """Aborts incomplete uploads, and keeps the objects that were copied."""
        if job.step_name == COUNT:
            return
        pair, _ = self._parse_arguments(job.arguments)
        try:
            sweep = await self._create_sweep(job, pair, only_aborts=True)
        except NotFound:
            return
        await sweep.abort_uploads()

    def _parse_arguments(self, arguments: Mapping[str, str]) -> tuple[BucketPair, bool]:
        """Returns the two buckets, and whether newer objects are replaced too. Raises InvalidArgument."""
        spec = arguments.get(REPLACE, OLDER)
        if spec not in {OLDER, ALL}:
            raise InvalidArgument("transfer.arguments", f"{REPLACE} must be {OLDER} or {ALL}, not {spec[:40]!r}")
        known = frozenset({REPLACE, VERSIONS, DELETE, IN_USE, BEST_EFFORT, FOREIGN_WRITES})
        return read_pair(self.name, arguments, known), spec == ALL

    def _build_version_options(self, arguments: Mapping[str, str], *, verifies: bool) -> VersionOptions:
        pair, replaces_newer = self._parse_arguments(arguments)
        return VersionOptions(
            prefix=pair.prefix,
            replaces_newer=replaces_newer,
            deletes=read_flag(arguments, DELETE),
            verifies=verifies,
            in_use=read_flag(arguments, IN_USE),
        )

    async def _open_target(self, pair: BucketPair, *, versions: bool = False) -> RemoteBucket:
        """Opens the local bucket without the keys that belong to other jobs."""
        target = await self._places.here(pair)
        return await self._guard.protect_import(pair, target, versions=versions) if self._guard else target

    async def _create_sweep(
        self, job: RunningJob, between: BucketPair, *, verifies: bool = False, only_aborts: bool = False
    ) -> Sweep:
        _, replaces_newer = self._parse_arguments(job.arguments)
        versions, between = read_flag(job.arguments, VERSIONS), self._places.bind(between, job.id, job.plan)
        target = await (self._places.here(between) if only_aborts else self._open_target(between, versions=versions))
        if versions:
            options = self._build_version_options(job.arguments, verifies=verifies)
            sides = await self._places.open_versions(between)
            return VersionSweep(job, sides, decode(job.cursor), options, rate=self._places.rate(between.rate))
        buckets = await self._places.there(between), target
        prefix, rate = between.prefix, self._places.rate(between.rate)
        if read_flag(job.arguments, FOREIGN_WRITES) and not only_aborts:
            history = await require_history(self._mirrors, between)
            return ForeignWriteSweep(job, buckets, history, prefix=prefix, replaces_newer=replaces_newer, rate=rate)
        if verifies and VERSIONS not in job.arguments:
            buckets = await _watch_for_versions(job, buckets[0], between), target
        tally = decode(job.cursor)
        return Sweep(job, *buckets, tally, prefix=prefix, replaces_newer=replaces_newer, rate=rate, verifies=verifies)


async def _require_only_current(source: RemoteBucket, pair: BucketPair) -> None:
    """Raises InvalidArgument if the source may have old versions or locks, which the import would leave behind."""
    if not isinstance(source, HttpBucket):
        return
    try:
        has_locks = await source.has_object_lock()
    except PermissionDenied:  # Object Lock needs versioning, which a listing also shows
        has_locks = False
    if has_locks or await old_versions.is_versioned(source, pair.prefix):
        raise _build_versions_error(pair, has_locks=has_locks)


async def _watch_for_versions(job: RunningJob, source: RemoteBucket, pair: BucketPair) -> RemoteBucket:
    """Returns the source for the verification. If the plan could only sample it, all of its keys are searched now."""
    if not isinstance(source, HttpBucket) or await old_versions.read_versioning(source) is not None:
        return source
    is_listed = False
    async with aclosing(old_versions.scan_for_versions(source, pair.prefix)) as scan:
        async for has_versions in scan:
            if has_versions:
                raise _build_versions_error(pair)
            is_listed = True
            await job.report()
    return source if is_listed else _UnversionedSource(source, pair)


class _UnversionedSource(PrefixView):
    """Fails the lookup of each object that has a version ID."""

    def __init__(self, whole: RemoteBucket, pair: BucketPair) -> None:
        super().__init__(whole, "")
        self._pair = pair

    async def find(self, key: str) -> RemoteObject | None:
        if (found := await super().find(key)) is not None and found.has_version_id:
            raise _build_versions_error(self._pair)
        return found


def _build_versions_error(pair: BucketPair, *, has_locks: bool = False) -> InvalidArgument:
    return InvalidArgument(
        "transfer.has_versions",
        f"{pair.url} keeps versions{' and locks' if has_locks else ''}, which this import would leave behind",
        hint="pass --versions to copy them, or --current-only to leave them out",
    )


async def sweep_until_equal(job: RunningJob, sweep: Sweep, target: str, *, must_settle: bool = False) -> None:
    """Repeats the sweep until nothing differs or SWEEPS_MAX is reached, and records the job's summary.

    Raises Conflict if some object could not be copied. With `must_settle`, it also raises Conflict if the last sweep
    still changed the target. While the source serves no object at all, it starts over after each of a few pauses.
    """
    tally = await _repeat_sweep(job, sweep)
    for seconds in OUTAGE_PAUSES_SECONDS:
        if not (tally.failed and (outage := await sweep.find_outage())):
            break
        sweep.start_over()
        blocker = f"the source, which lists its objects, but serves none: {outage.message}"
        for _ in range(seconds // REPORT_SECONDS):
            await job.report(done=0, blocker=blocker, cursor=encode(sweep.tally))
            await job.wait(REPORT_SECONDS)
        tally = await _repeat_sweep(job, sweep)
    if must_settle and tally.applied:
        message = f"the source is still being written to: {counted(tally.applied, sweep.noun)} changed in the last pass"
        raise Conflict("transfer.source_changing", message, hint="stop its writers, and run the command again")
    if tally.failed:
        raise _build_incomplete_error(job, tally, sweep)
    _record_summary(job, target, tally, sweep)


async def _repeat_sweep(job: RunningJob, sweep: Sweep) -> SweepProgress:
    tally = await sweep.run()
    while tally.changed and tally.sweeps < SWEEPS_MAX - 1:
        sweep.tally = tally.start_next_sweep()
        await job.report(done=0, cursor=encode(sweep.tally))
        tally = await sweep.run()
    return tally


def _build_incomplete_error(job: RunningJob, tally: SweepProgress, sweep: Sweep) -> DwError:
    differ = counted(tally.failed, "version differs", "versions differ", commas=True)
    summary = differ if sweep.noun == "version" else f"{tally.failed:,} of {tally.objects:,} objects were not copied"
    missing = tally.failed - sweep.extra_failures
    kept = f", {tally.kept:,} newer in the target" if tally.kept else ""
    extra = f", and {sweep.extra_failures:,} more only in the target" if sweep.extra_failures else ""
    counts = f"{tally.objects - tally.kept - missing:,} identical{kept}, {missing:,} missing or different{extra}"
    message = f"{summary}: {_join_failures(tally)}"
    hint = (
        f"{counted(tally.objects, sweep.noun, commas=True)} in the source: {counts}; {_describe_listing(job)}; "
        "fix the cause and start the job again"
    )
    if tally.failed > MANY_FAILURES:
        return DwError("transfer.too_many_troubles", message, hint=hint)
    return Conflict("transfer.incomplete", message, hint=hint)


def _join_failures(tally: SweepProgress) -> str:
    text = "; ".join(f"{failure.key!r}: {failure.why}" for failure in tally.troubles)
    return text if len(text) <= FAILURES_CHARACTERS_MAX else text[:FAILURES_CHARACTERS_MAX] + "..."


def _describe_listing(job: RunningJob) -> str:
    return f"list them with `dwctl bucket compare {job_name(job.id)}`"


def _record_summary(job: RunningJob, target: str, tally: SweepProgress, sweep: Sweep) -> None:
    size, noun = format_bytes(tally.bytes), sweep.noun
    detail = f"({size}) that the source lists" if noun == "version" else f"({size})"  # MinIO does not list all
    copied = counted(tally.objects - tally.kept, f"{noun} {detail} is", f"{noun}s {detail} are", commas=True)
    same = f"{copied} identical in {target}"
    newer = counted(tally.kept, "is newer in the target and was", "are newer in the target and were", commas=True)
    skipped = f"; {newer} skipped: {_join_failures(tally)}" if tally.kept else ""
    changed = f"; {tally.changed:,} of them changed during the last pass" if tally.changed else ""
    partial = "; old versions and locks were left out" if job.arguments.get(VERSIONS) == "no" else ""
    job.conclude(same + partial + changed + skipped + sweep.caveat)
