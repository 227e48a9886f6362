"""Implements the job `bucket.copy`, which copies objects between two locations in this cluster.

It uses the same copying code as an import from another S3 server. A location is a bucket and a key prefix. The copy's
key is the source key, with the source prefix replaced by the target prefix.
"""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import JobId
from dwd.base.quantities import parse_bytes
from dwd.base.units import format_bytes
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.objects.core.names import BUCKET_NAME, NEW_KEY
from dwd.objects.s3client.ports import RemoteBucket
from dwd.objects.transfer.bucket_pair import BucketOpener, BucketPair, PrefixView
from dwd.objects.transfer.core.progress import decode
from dwd.objects.transfer.differences import Comparison, ObjectComparison
from dwd.objects.transfer.import_job import COPY, COUNT, ImportGuard, sweep_until_equal
from dwd.objects.transfer.own_bucket import ANY_BUCKET, BucketIdentity
from dwd.objects.transfer.size_estimate import count_all, count_first_pages
from dwd.objects.transfer.sweep import Sweep

ARGUMENTS = frozenset({"from", "to", "rate"})
OBJECTS_AT_ONCE = 32
"""The number of concurrent copies.

It is higher than for imports, because no other server bears the load. Concurrent writes of small objects also share
metadata commits.
"""


@frozen
class Location:
    bucket: str
    prefix: str

    def __str__(self) -> str:
        return f"{self.bucket}/{self.prefix}"


@frozen
class CopySpec:
    source: Location
    target: Location
    rate: int
    """The bandwidth limit in bytes per second, or 0 for no limit."""


class CopyKind:
    """The job kind that copies objects between two locations in this cluster."""

    name = "bucket.copy"

    def __init__(self, places: BucketOpener, guard: ImportGuard | None = None) -> None:
        self._places, self._guard = places, guard

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        spec = parse_copy_spec(arguments)
        _ = await self._places.own(spec.target.bucket)
        count = await count_first_pages(await self._places.own(spec.source.bucket, spec.source.prefix), "")
        return JobPlan(
            steps=(COPY,) if count.whole else (COUNT, COPY),
            lines=(
                f"copy the current objects of {spec.source} to {spec.target}",
                "target objects that differ are replaced; all others are kept",
                *((f"at most {format_bytes(spec.rate)} per second",) if spec.rate else ()),
            ),
            estimates=(str(count),),
            total=count.bytes if count.whole else 0,
            unit="bytes",
            details=await self._places.encode_identities(spec.source.bucket, spec.target.bucket),
        )

    async def run(self, job: RunningJob) -> None:
        spec = parse_copy_spec(job.arguments)
        if job.step_name == COUNT:
            await count_all(job, await self._places.own(spec.source.bucket, spec.source.prefix), "")
        else:
            _ = await (await self._create_sweep(job, spec)).run()

    async def verify(self, job: RunningJob) -> None:
        """Repeats the copy until source and target match. Raises Conflict if some object could not be copied."""
        spec = parse_copy_spec(job.arguments)
        await sweep_until_equal(job, await self._create_sweep(job, spec, verifies=True), str(spec.target))

    async def cancelled(self, job: RunningJob) -> None:
        """Aborts incomplete uploads, and keeps the objects that were copied."""
        if job.step_name == COUNT:
            return
        try:
            sweep = await self._create_sweep(job, parse_copy_spec(job.arguments))
        except NotFound:
            return
        await sweep.abort_uploads()

    async def compare(self, arguments: Mapping[str, str], job: JobId) -> Comparison:  # noqa: ARG002 - has no records
        """Opens a comparison of the job's source and target as they are now. Keys lack the source's prefix."""
        spec = parse_copy_spec(arguments)
        source = await self._places.own(spec.source.bucket, spec.source.prefix)
        return ObjectComparison(source, await self._open_target(spec.target), prefix="", replaces_newer=True)

    async def _open_target(self, location: Location, identity: BucketIdentity = ANY_BUCKET) -> RemoteBucket:
        """Opens the target without the keys that belong to other jobs."""
        whole = await self._places.own(location.bucket, identity=identity)
        if self._guard:
            pair = BucketPair(remote="", there="", prefix=location.prefix, here=location.bucket)
            whole = await self._guard.protect_import(pair, whole)
        return PrefixView(whole, location.prefix) if location.prefix else whole

    async def _create_sweep(self, job: RunningJob, spec: CopySpec, *, verifies: bool = False) -> Sweep:
        source, target = (self._places.identify(side.bucket, job.id, job.plan) for side in (spec.source, spec.target))
        return Sweep(
            job,
            await self._places.own(spec.source.bucket, spec.source.prefix, source),
            await self._open_target(spec.target, target),
            decode(job.cursor),
            replaces_newer=True,
            rate=self._places.rate(spec.rate),
            at_once=OBJECTS_AT_ONCE,
            verifies=verifies,
        )


def parse_copy_spec(arguments: Mapping[str, str]) -> CopySpec:
    """Parses the job's arguments. Raises InvalidArgument, also if the locations overlap."""
    if not {"from", "to"} <= set(arguments) <= ARGUMENTS:
        raise InvalidArgument(
            "transfer.arguments",
            "bucket.copy accepts the arguments from, to and rate",
            hint="for example: from=photos/2026/ to=archive/",
        )
    source, target = _parse_location(arguments["from"]), _parse_location(arguments["to"])
    if str(source).startswith(str(target)) or str(target).startswith(str(source)):
        raise InvalidArgument(
            "transfer.overlap",
            f"{source} and {target} overlap, so copies would overwrite or be added to the source objects",
            hint="copy to another bucket, or to a prefix that does not overlap",
        )
    return CopySpec(source=source, target=target, rate=parse_bytes(arguments["rate"]) if "rate" in arguments else 0)


def _parse_location(text: str) -> Location:
    bucket, _, prefix = text.partition("/")
    BUCKET_NAME.check(bucket)
    if prefix:
        NEW_KEY.check(prefix)
    return Location(bucket=bucket, prefix=prefix)
