"""Serves reads from the backup repository while a restore runs, for object versions that are not yet in the cluster.

It also looks up the object locks of those versions in the backup, and refuses answers that would leave them out. It
does both even if the restore serves no reads or has stopped unfinished.

Invariant: a version is served from the backup only while its metadata shard would still let the restore write it. The
shard refuses versions that a client has deleted, so those never reappear.
"""

import asyncio
from array import array
from bisect import bisect_right
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import cached_property
from itertools import accumulate

from dwd.base.errors import Corrupt, DwError, InvariantViolation, StorageFailed, Unavailable
from dwd.base.ids import GroupId, job_name
from dwd.base.versions import CURRENT, DISPLACED, LATEST, Versioning
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.control_kinds import PENDING_RESTORES
from dwd.features.backup.core.saved import SavedVersion, Scope, VersionName
from dwd.features.backup.repository.core.rows import sort_key, sort_prefix
from dwd.features.backup.repository.spool import END
from dwd.features.backup.restore.attempts import Attempt, list_open_restores
from dwd.features.backup.restore.core.items import Item, fit_to_bucket
from dwd.features.backup.restore.core.spec import KIND, RestoreSpec, VersionChoice, parse_spec
from dwd.features.backup.restore.gaps import Gap, GapSearch, list_gaps
from dwd.features.backup.restore.planner import BEGIN, OBJECTS, SETTINGS
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.restore.version_writer import (
    VersionWriter,
    encrypt_for_cluster,
    fetch_saved_block,
    find_pending_version,
    iter_key_items,
    iter_latest_pending,
)
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.control.state import Part
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import ShardCommand
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.restore.commands import InspectVersions, SoughtVersion
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.versioned_cache import PreparedCache
from dwd.objects.at_rest import Unsealer
from dwd.objects.core.ranges import ByteRange
from dwd.objects.ports import STEP_SECONDS
from dwd.objects.read_through import remote_row
from dwd.objects.regions_port import RemoteSource
from dwd.objects.restores_port import ALL_VERSIONS, NOT_HERE_YET, KeySpan, read_present
from dwd.regions.replication import payload_codec
from dwd.runtime.budget import ByteBudget
from dwd.runtime.files import Buffer
from dwd.runtime.silence import limit_inactivity


class InstantRestores:
    """Looks up versions that are not yet restored, for the object layer (`dwd.objects.restores_port.Restores`)."""

    def __init__(self, sources: Sources) -> None:
        self.sources, self._dr = sources, sources.dr
        view = self._dr.meta.view
        self._running = view.prepare({Part.JOBS}, self._list_running)
        self._gaps: PreparedCache[None, list[Gap]] = view.prepare(
            {Part.JOBS, Part.RECORDS}, lambda _: list_gaps(self._dr)
        )

    def _list_running(self, _: None) -> list[tuple[JobRow, RestoreSpec]]:
        """Returns the jobs that are restoring settings or objects."""
        jobs = (job for job in self._dr.meta.view.live_jobs() if job.kind == KIND)
        return [(job, parse_spec(_arguments(job))) for job in jobs if job.step_name in {SETTINGS, OBJECTS}]

    async def require_complete(
        self, row: BucketRow, spans: Sequence[KeySpan], version: int, *, deadline: float
    ) -> None:
        """Raises Unavailable if a restore has not written something that belongs in these spans."""
        key = spans[0].start if len(spans) == 1 and spans[0].end == spans[0].start + "\0" else None
        for gap in self._gaps[None]:
            if not gap.concerns(row) or not (ranges := gap.list_saved_ranges(row.name, spans)):
                continue
            may_be_present = key is not None and version != ALL_VERSIONS
            if may_be_present and await read_present(self._dr.meta, row, spans[0].start, version, deadline=deadline):
                return
            subject = f"an object of bucket {row.name}" if key is None else f"object {key!r}"
            doubt = gap.make_error(subject, is_certain=False)
            async with _as_retryable(self._dr, deadline, doubt), asyncio.timeout(deadline - self._dr.clock.monotonic()):
                error = await self._search(gap, row, ranges, version, key, doubt)
            if error:
                raise error

    async def _search(
        self,
        gap: Gap,
        row: BucketRow,
        ranges: Sequence[tuple[VersionName, VersionName]],
        version: int,
        key: str | None,
        doubt: Unavailable,
    ) -> Unavailable | None:
        """Returns the error for the first thing that is missing, or `doubt` if that is unknown."""
        search = GapSearch(gap, await self.sources.get_current_source(gap.job, gap.arguments), row)
        if await search.is_foreign():
            return None
        for after, last in ranges:
            if item := await search.find_missing(after, last, version):
                subject = f"{'object' if version == LATEST else 'a version of'} {item.slot.key!r}"
                return gap.make_error(subject).with_headers(item.content.headers)
            if await search.has_lost_names(after, last) and not (key and await search.was_deleted(key)):
                if gap.stopped is not None and not gap.has_unknown_names:
                    self.sources.forget(gap.job)  # the repository may only be away, or it may have been repaired
                return doubt
        return None

    async def require_buckets(self, name: str) -> None:
        """Raises Unavailable if a restore may have yet to create this bucket, or any if `name` is empty."""
        gaps = [gap for gap in self._gaps[None] if gap.spec.target.bucket in {"", name}]
        for gap in gaps:
            if not gap.has_buckets:
                raise gap.make_error(f"bucket {name}" if name else "a bucket", is_certain=False)
        if not gaps and self._dr.meta.view.has_records(PENDING_RESTORES):
            raise Unavailable(NOT_HERE_YET, "this cluster has yet to be restored", hint="see `dwctl status`")

    async def find(self, row: BucketRow, key: str, version: int, *, deadline: float) -> RemoteSource | None:
        """Returns a source that serves the version from a backup, if a running restore has yet to write it."""
        for job, spec in self._running[None]:
            reads_through = (spec.instant or row.created > job.created) and spec.versions in {
                VersionChoice.ALL,
                VersionChoice.LATEST,
            }
            if not reads_through or spec.is_selective or not spec.target.covers(row.name, key):
                continue
            own = await self._dr.meta.read(HeadObject(bucket=row.name, key=key, version=version), deadline=deadline)
            if own.object and (row.versioning is Versioning.OFF or version not in {CURRENT, LATEST}):
                return None
            async with _as_retryable(self._dr, deadline):
                source = await self.sources.get_source(job.job, _arguments(job))
                if item := await _find_pending_item(source, row, key, version, settled=job.step_name == OBJECTS):
                    return BackupSource(source, row, item, self.sources.budget, deadline)
        return None

    async def cover(self, row: BucketRow, key: str) -> bool:
        """Returns whether a running or unfinished restore includes this object key."""
        return any(spec.target.covers(row.name, key) for _, spec in self._find_restores_into(row))

    async def unplaced(self, row: BucketRow, key: str, version: int, *, deadline: float) -> ObjectRow | None:
        """Returns a version's backed-up row if it still awaits restoring, so that its object lock can be checked."""
        sought = (SoughtVersion(slot=Slot(key=key, name=version)),)
        for attempt, spec in self._find_restores_into(row):
            if not spec.target.covers(row.name, key):
                continue
            query = InspectVersions(job=attempt.tracker, bucket=row.name, sought=sought)
            (existing,) = (await self._dr.meta.read_key(row.name, key, query, deadline=deadline)).found
            if existing.content is None and not existing.touched:
                bucket, saved_key = spec.origin_of(row.name, key)
                name = VersionName(bucket=bucket, key=saved_key, version=version)
                saved = await self._find_next_version(attempt, replace(name, version=version - 1), deadline)
                if saved and saved.name == name:
                    return remote_row(row.name, key, version, replace(saved.content, sealing=b""))  # no bare data key
                async with _as_retryable(self._dr, deadline, _make_locks_unknown_error(attempt)):
                    view = await self.sources.get_view(attempt.job, attempt.arguments)
                if view.stamp < version < DISPLACED:
                    # Another attempt may choose a later backup, and only that knows the version's lock.
                    message = "the version is missing and is newer than the backup used by an unfinished restore"
                    raise Unavailable(NOT_HERE_YET, message, hint="finish or abandon the restore")
        return None

    async def has_unplaced(self, row: BucketRow, *, deadline: float) -> bool:
        """Returns whether an unfinished restore has any backed-up version for this bucket."""
        for attempt, spec in self._find_restores_into(row):
            start = VersionName(bucket=spec.scope.bucket or row.name, key=spec.scope.prefix, version=0)
            if await self._find_next_version(attempt, start, deadline):
                return True
        return False

    def _find_restores_into(self, row: BucketRow) -> Iterator[tuple[Attempt, RestoreSpec]]:
        for attempt in list_open_restores(self._dr):
            spec = parse_spec(attempt.arguments)
            if spec.target.bucket in {"", row.name} and spec.versions in {VersionChoice.ALL, VersionChoice.LATEST}:
                yield attempt, spec

    async def _find_next_version(self, attempt: Attempt, after: VersionName, deadline: float) -> SavedVersion | None:
        """Returns the first backed-up version that sorts after `after`.

        Only object keys that have `after.key` as a prefix are searched.
        """
        async with _as_retryable(self._dr, deadline, _make_locks_unknown_error(attempt)):
            view = await self.sources.get_view(attempt.job, attempt.arguments)
            try:
                saved = await anext(view.versions(Scope(bucket=after.bucket, prefix=after.key), after=after), None)
                start = sort_key(after)
                end = sort_key(saved.name) if saved else sort_prefix(after.bucket, after.key) + END
                for lost in view.losses:
                    if lost.last > start and lost.first <= end:
                        raise lost.error.with_traceback(None)
            except Corrupt, StorageFailed:
                row = self._dr.meta.view.job(attempt.job)
                if row is None or row.is_finished or row.step_name == BEGIN:  # such a job does not block prunes
                    self.sources.forget(attempt.job)
                raise
            return saved


class BackupSource:
    """A `RemoteSource` that reads one object version from the backup repository."""

    def __init__(self, source: Source, row: BucketRow, item: Item, budget: ByteBudget, deadline: float) -> None:
        self._source, self._row, self._item, self._budget, self._deadline = source, row, item, budget, deadline
        self.name = item.slot.name

    async def describe(self) -> tuple[Content, bytes | None]:
        """Returns the version's metadata and any inline data, encrypted with this cluster's keys."""
        return encrypt_for_cluster(self._source, self._row, self._item)

    @cached_property
    def _block_ends(self) -> array[int]:
        return array("q", accumulate(block.plain or block.length for block in self._item.saved.blocks))

    def find_block_end(self, position: int) -> int | None:
        """Returns the end offset of the block that contains byte `position`, or None if no block contains it."""
        index = bisect_right(self._block_ends, position)
        return self._block_ends[index] if index < len(self._block_ends) else None

    async def chunks(self, wanted: ByteRange, unsealer: Unsealer) -> AsyncGenerator[Buffer]:
        dr, ends = self._source.dr, self._block_ends
        for index in range(bisect_right(ends, wanted.start), len(ends)):
            block = self._item.saved.blocks[index]
            size = block.plain or block.length
            if (offset := ends[index] - size) >= wanted.end:
                return
            deadline = dr.deadline(STEP_SECONDS)
            async with dr.objects.budgets.held.budget.hold(size, deadline=deadline, line=self):
                async with _as_retryable(dr, deadline):
                    piece = await fetch_saved_block(self._source, block, self._item.saved)
                plain = await asyncio.to_thread(
                    payload_codec.decode_piece, piece, unsealer, within=block.within, salt=block.salt
                )
                del piece
                yield memoryview(plain)[max(0, wanted.start - offset) : wanted.end - offset]

    async def bring(self) -> None:
        """Restores this version now, ahead of the job."""
        async with _as_retryable(self._source.dr, self._deadline):
            writer = VersionWriter(self._source, self._row, self._propose, self._budget)
            async for first in iter_latest_pending(self._source, [self._item]):
                await writer.fill([fit_to_bucket(first, self._row, self._source.spec.versions)])
            await writer.fill([self._item])
            if error := writer.unreadable.get(self._item.saved.name):
                raise error

    async def _propose(self, group: GroupId, command: ShardCommand) -> Receipt:
        return await self._source.dr.meta.shard(
            group, command, deadline=max(self._deadline, self._source.dr.deadline())
        )


async def _find_pending_item(source: Source, row: BucketRow, key: str, version: int, *, settled: bool) -> Item | None:
    """Returns the backed-up version that this request would get after the restore.

    Returns None if there is no such version, or if it is already restored.
    """
    bucket, saved_key = source.spec.origin_of(row.name, key)

    async def iter_servable_items() -> AsyncIterator[list[Item]]:
        async for batch in iter_key_items(source, bucket, saved_key):
            if not settled:  # the bucket may still lack its rules on access
                raise _make_still_restoring_error()
            if row.created > source.started and not source.dr.meta.view.has_owned(await source.owner_of(bucket), row):
                return
            yield [fit_to_bucket(item, row, source.spec.versions) for item in batch if not item.is_conflict_record]

    item = await find_pending_version(source, iter_servable_items(), version)
    if item and item.saved.lacks_data:
        raise _make_still_restoring_error()
    return item


@asynccontextmanager
async def _as_retryable(dr: DrContext, deadline: float, unreadable: Unavailable | None = None) -> AsyncIterator[None]:
    """Turns timeouts and failures into Unavailable.

    A missing repository file must not look like a missing key to a client.
    """
    try:
        async with limit_inactivity(STEP_SECONDS, first_seconds=deadline - dr.clock.monotonic()):
            yield
    except InvariantViolation:
        raise
    except TimeoutError as error:
        raise _make_still_restoring_error() from error
    except DwError as error:
        raise unreadable or _make_still_restoring_error() from error


def _make_locks_unknown_error(attempt: Attempt) -> Unavailable:
    """Builds the error for unknown locks. The remedy is in the message, because S3 clients show no hint."""
    return Unavailable(
        "restore.locks_unknown",
        (
            f"cannot read the backup of unfinished restore {job_name(attempt.job)}, so its object locks are "
            "unknown; an operator can attach the repository again, or abandon the restore by starting it with "
            "--versions none"
        ),
        hint="see `dwctl backup repo list`",
    )


def _make_still_restoring_error() -> Unavailable:
    return Unavailable(NOT_HERE_YET, "the object is still being restored from a backup", hint="try again")


def _arguments(job: JobRow) -> dict[str, str]:
    return {argument.name: argument.value for argument in job.arguments}
