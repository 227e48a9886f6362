"""The job `bucket.mirror` keeps one bucket in sync with another until an operator cancels it.

It periodically copies what differs, and then optionally deletes what the source no longer has. It retries after any
error, which shows as the job's blocker and as growing lag. A mirror never ends by itself. It can copy into this cluster
or out of it.

Invariants: an object is deleted only if its key was just looked up in the source, and it is unchanged since it was
listed. Nothing is deleted while the source is empty, since that is usually a mistake.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace

import structlog

from dwd.base.errors import DwError, InvalidArgument, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.base.numbers import parse_number
from dwd.base.units import DAY_SECONDS, counted, format_duration
from dwd.meta.jobs.core.retries import is_outage
from dwd.meta.jobs.kinds import JobPlan, LeaseLost, RunningJob
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.transfer.bucket_pair import BucketOpener, BucketPair, read_flag, read_pair
from dwd.objects.transfer.core.progress import FailedObject, MirrorStatus, SweepProgress, decode_status, encode_status
from dwd.objects.transfer.lookup import ASKED_AT_ONCE, first_page, matches
from dwd.objects.transfer.size_estimate import count_some, count_versions
from dwd.objects.transfer.sweep import Sweep, empty_source
from dwd.objects.transfer.version_sweep import VersionOptions, VersionSweep
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

NAME = "bucket.mirror"
FOLLOW = "follow"
EVERY_SECONDS_MIN = 10
EVERY_SECONDS_MAX = 7 * DAY_SECONDS
REST_SECONDS = 20.0
"""The longest single rest: a step that is silent for long is taken from its node."""
_LAG = metrics.gauge(
    "dwd.transfer.mirror.lag",
    "Replication lag of a mirror, by job, on the node that runs it",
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
    """Raises InvalidArgument."""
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


class MirrorKind:
    """`JobKind`; its one step ends when the job is cancelled."""

    name = NAME

    def __init__(self, places: BucketOpener) -> None:
        self._places = places
        self._running: dict[JobId, MirrorStatus] = {}
        _ = _LAG.watch(self._lags)

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        spec = read_spec(arguments)
        source, target = await self._sides(spec)
        _ = await first_page(target, prefix=spec.between.prefix, after="")  # it is there, and may be looked at
        if spec.versions:
            found = await count_versions(*await self._places.versions(spec.between), spec.between.prefix)
        else:
            found = await count_some(source, spec.between.prefix)
        here, there = f"bucket {spec.between.here}", spec.between.url
        source_name, target_name = (here, there) if spec.outward else (there, here)
        gone = "also deleted from the target" if spec.deletes else "kept in the target"
        return JobPlan(
            steps=(FOLLOW,),
            lines=(
                f"mirror {source_name} to {target_name}, checking every {format_duration(spec.every_seconds)}",
                "target objects that differ are replaced, regardless of who wrote them",
                f"objects deleted from the source are {gone}",
                *(("every version keeps its ID, time, tags and lock",) if spec.versions else ()),
            ),
            estimates=(f"{found} now",),
            unit="bytes",
        )

    async def run(self, job: RunningJob) -> None:
        spec = read_spec(job.arguments)
        following = decode_status(job.cursor)
        try:
            while True:
                self._running[job.id] = following
                if following.next_ms <= self._now():
                    following = self._running[job.id] = await self._look(job, spec, following)
                while (left := (following.next_ms - self._now()) / 1_000) > 0:
                    await job.report(blocker=_blocker_text(following), cursor=encode_status(following))
                    await job.wait(min(left, REST_SECONDS))
        finally:
            del self._running[job.id]

    async def verify(self, job: RunningJob) -> None:
        """It never ends by itself."""

    async def cancelled(self, job: RunningJob) -> None:
        """What is in the mirror stays; parts of objects that are not whole go. A remote that does not answer any more
        keeps them, and the log names them.
        """
        spec = read_spec(job.arguments)
        left = list(decode_status(job.cursor).tally.uploads)
        try:
            _, target = await self._sides(spec)
            while left:
                await target.abort_upload(left[-1].key, left[-1].upload)
                del left[-1]
        except DwError as error:
            if error.retryable and not spec.outward:
                raise  # this cluster answers again
            for begun in left:
                _log.warning(
                    "a stopped mirror left an incomplete upload",
                    job=job_name(job.id),
                    target=spec.between.url if spec.outward else spec.between.here,
                    key=begun.key,
                    upload=begun.upload,
                    error=error.message,
                )

    async def _look(self, job: RunningJob, spec: MirrorSpec, following: MirrorStatus) -> MirrorStatus:
        """One look: all that differs when it is looked at is copied. Raises only what may pass."""
        try:
            return await self._follow(job, spec, following)
        except LeaseLost:
            raise
        except DwError as error:
            if error.retryable:
                raise
            raise Unavailable(error.code, error.message, hint=error.hint) from error

    async def _follow(self, job: RunningJob, spec: MirrorSpec, following: MirrorStatus) -> MirrorStatus:
        if following.next_ms or not following.began_ms:
            tally = following.tally.next_sweep() if following.began_ms else following.tally
            following = replace(following, tally=tally, began_ms=self._now(), next_ms=0)
        tally = await self._sweep(job, spec, following)
        return MirrorStatus(
            tally=tally,
            began_ms=following.began_ms,
            in_step_ms=following.in_step_ms if tally.trouble_count else following.began_ms,
            next_ms=max(self._now() + 1, following.began_ms + spec.every_seconds * 1_000),
        )

    async def _sweep(self, job: RunningJob, spec: MirrorSpec, status: MirrorStatus) -> SweepProgress:
        def cursor(tally: SweepProgress) -> bytes:
            return encode_status(replace(status, tally=tally))

        prefix, rate = spec.between.prefix, self._places.rate(spec.between.rate)
        if spec.versions:
            options = VersionOptions(prefix=prefix, replaces_newer=True, deletes=spec.deletes)
            sides = await self._places.versions(spec.between)
            return await VersionSweep(job, sides, status.tally, options, rate=rate, cursor=cursor, is_mirror=True).run()
        source, target = await self._sides(spec)
        sweep = Sweep(
            job,
            source,
            target,
            status.tally,
            prefix=prefix,
            replaces_newer=True,
            rate=rate,
            cursor=cursor,
            is_mirror=True,
        )
        tally = await sweep.run()
        return await prune(source, target, tally, prefix=prefix, alive=job.report) if spec.deletes else tally

    async def _sides(self, spec: MirrorSpec) -> tuple[RemoteBucket, RemoteBucket]:
        """(source, target)"""
        there, here = await self._places.there(spec.between), await self._places.here(spec.between)
        return (here, there) if spec.outward else (there, here)

    def _lags(self) -> list[tuple[float, dict[str, str | int]]]:
        now = self._now()
        found = [(following.lag_seconds(now), job_name(job)) for job, following in list(self._running.items())]
        return [(lag, {"job_id": name}) for lag, name in found if lag is not None]

    def _now(self) -> int:
        return self._places.clock.unix_ms()


async def prune(
    source: RemoteBucket,
    target: RemoteBucket,
    tally: SweepProgress,
    *,
    prefix: str,
    alive: Callable[[], Awaitable[None]],
) -> SweepProgress:
    """Returns the progress with the deletions and failures added. `alive` is awaited after each page.

    Raises SafetyRefused transfer.empty_source.
    """
    after, guard = "", LoopGuard()
    while page := await first_page(target, prefix=prefix, after=after):
        guard.advance(page[-1].key)
        known = await matches(source, page, prefix=prefix, after=after)
        gone: list[RemoteObject] = []

        async def ask(one: RemoteObject, gone: list[RemoteObject] = gone) -> None:
            nonlocal tally
            try:
                if await source.find(one.key) is None:
                    gone.append(one)
            except DwError as error:
                if is_outage(error):
                    raise
                tally = tally.with_troubles([FailedObject(key=one.key, why=f"cannot look it up: {error.message}")])

        await for_each_concurrent((one for one in page if one.key not in known), ask, at_once=ASKED_AT_ONCE)
        if gone:
            if not await first_page(source, prefix=prefix, after=""):
                raise empty_source()
            left = await target.delete(gone)
            tally = tally.with_troubles(FailedObject(key=one.key, why=f"cannot delete it: {one.why}") for one in left)
            tally = replace(tally, deleted=tally.deleted + len(gone) - len(left))
        after = page[-1].key
        await alive()
    return tally


def _blocker_text(following: MirrorStatus) -> str:
    """What a mirror waits for, in words."""
    parts = [f"the next pass at {iso_date(following.next_ms)}"]
    if following.in_step_ms:
        parts.append(f"in sync as of {iso_date(following.in_step_ms)}")
    if following.tally.trouble_count:
        first = following.tally.troubles[0]
        objects = counted(following.tally.trouble_count, "object", commas=True)
        parts.append(f"{objects} cannot be copied, such as {first.key!r}: {first.why}")
    return "; ".join(parts)
