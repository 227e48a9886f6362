"""Builds a backup's tree, which lists every object version in the backup.

The tree starts from a scan of the metadata shards, or from the previous backup. Changes are then applied up to the
backup's timestamp, called the cut. The scan is not atomic, but the result is consistent: the shards' changelogs hold
every change made during the scan.

The repository stores each block's data as a blob, and groups blobs into files called packs. A stream is a set of shards
whose changes are read together. The archive holds the changes that continuous backup has already copied.

Shards may be split and merged meanwhile. The new shards inherit the changelog, and the builder's position is a key or a
timestamp, so only the interrupted read is repeated.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import TypeVar

from dwd.base.errors import Conflict
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.json_form import from_json, to_json
from dwd.base.units import MIB
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.capture.holds import Hold
from dwd.features.backup.capture.pace import Pace
from dwd.features.backup.capture.policy_cursors import ANY_MAP, Source, shards_by_stream, shards_of
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.archive import SegmentWalk, read_segment
from dwd.features.backup.repository.chain import read_manifest_or_stub
from dwd.features.backup.repository.core.values import Manifest, ShardPosition
from dwd.features.backup.repository.repack import repack_tree
from dwd.features.backup.repository.writer import Writer
from dwd.meta.core.shard.changelog.commands import HISTORY_LOST, ScanVersions, VersionImage
from dwd.meta.jobs.kinds import RunningJob

T = TypeVar("T")

CHECKPOINT_SECONDS = 10.0
ROWS_A_PAGE, ROWS_A_GENTLE_PAGE = 256, 32
RESHARDING_SECONDS = 120.0
"""How long a run waits for the shards that replace a closed one. It then resumes from its checkpoint."""
CHANGES_BYTES = 1 * MIB
NEVER = Stamp(0)


@frozen
class Cursor:
    """The checkpoint from which a backup run resumes.

    `tree` is the path of the saved tree, which contains all the work that the other fields mark as done.
    """

    source: Source
    hold: str
    since: Stamp
    """The timestamp after which the run starts to apply changes to the tree."""
    started_unix_ms: int
    previous: str = ""
    """The path of the manifest that this backup builds on. It is empty for a full backup."""
    archive: int = 0
    """The number of the existing archive that continues after this backup, or 0 if there is none."""
    bases: int = 0
    tree: str = ""
    scanned: VersionName | None = None
    cut: Stamp = NEVER
    control: str = ""
    shards_done: int = 0
    reached: Stamp = NEVER
    """The timestamp up to which the changes of the first unfinished stream have been applied."""
    rows: int = 0
    added_bytes: int = 0


class TreeBuilder:
    """Builds the tree in one attempt of a backup job, starting from the checkpoint `cursor`."""

    def __init__(self, dr: DrContext, job: RunningJob, writer: Writer, pace: Pace, cursor: Cursor) -> None:
        self._dr, self._job, self._writer, self._pace, self._cursor = dr, job, writer, pace, cursor
        self.hold = Hold(dr, cursor.hold, shards_of(dr, cursor.source.scope), job.fence)
        self.streams = shards_by_stream(cursor.source, self.hold.shards)
        self._watcher = ScopeWatcher(dr, cursor.source.scope)
        self._copier = Copier(dr, self._watcher, writer.blobs, pace)
        self._draft = writer.draft(cursor.tree)
        self._added_before = cursor.added_bytes - writer.written_bytes
        self._due = dr.deadline(CHECKPOINT_SECONDS)

    async def build(self) -> tuple[Cursor, bytes]:
        """Finishes the tree. Returns its cursor and the encoded control state (buckets, users, settings) at the cut.

        Raises Conflict HISTORY_LOST if a shard no longer has the changes that are needed.
        """
        await self._watcher.look()
        if not self._cursor.cut:
            for bucket in () if self._cursor.previous else self._watcher.control.buckets:
                await self._scan(bucket.name)
            await self._take_snapshot_point()
        control = await self._writer.repository.load(self._cursor.control)
        buckets = {bucket.name for bucket in from_json(SavedControl, control).buckets}
        for stream in list(self.streams)[self._cursor.shards_done :]:
            await self._replay_stream(stream, buckets)
            self._cursor = replace(self._cursor, shards_done=self._cursor.shards_done + 1, reached=NEVER)
        await self._checkpoint()
        return self._cursor, control

    async def repack(self) -> Cursor:
        """Moves the finished tree's blobs out of mostly unused packs, and returns the cursor."""
        self._draft = self._writer.draft(await repack_tree(self._writer, self._cursor.tree, self._pace.throttle))
        await self._checkpoint()
        return self._cursor

    async def use_hold(self, work: Callable[[Hold], Awaitable[T]]) -> T:
        """Calls `work` with the changelog hold, and again whenever a split or merge interrupts it."""

        async def use_current_shards() -> T:
            source = self._cursor.source
            self.hold = replace(self.hold, shards=shards_of(self._dr, source.scope))
            self.streams = shards_by_stream(source, self.hold.shards)
            return await work(self.hold)

        if self._cursor.source.shard_map_epoch != ANY_MAP:  # the hold is tied to its shards
            return await work(self.hold)
        return await self._dr.meta.retry_on_wrong_shard(
            use_current_shards, deadline=self._dr.deadline(RESHARDING_SECONDS)
        )

    async def _scan(self, bucket: str) -> None:
        first = VersionName(bucket=bucket, key="", version=0)
        while (after := max(self._cursor.scanned or first, first)).bucket == bucket:
            read_page = partial(self._read_versions, after)
            images = await self._dr.meta.retry_on_wrong_shard(read_page, deadline=self._dr.deadline(RESHARDING_SECONDS))
            if not (changes := await self._copier.saved(images)):
                return
            await self._draft.add([change.after for change in changes if change.after])
            await self._advance(replace(self._cursor, scanned=changes[-1].name), len(changes))

    async def _read_versions(self, after: VersionName) -> Sequence[VersionImage]:
        """Returns the next page of the bucket's object versions, which is empty at the bucket's end."""
        meta = self._dr.meta
        query = ScanVersions(
            bucket=after.bucket,
            prefix=self._cursor.source.scope.prefix,
            after_key=after.key,
            after_version=after.version,
            limit=ROWS_A_GENTLE_PAGE if self._pace.gentle else ROWS_A_PAGE,
        )
        shards = meta.holders(after.bucket)
        current = meta.view.group_of(after.bucket, after.key)
        for shard in shards[shards.index(current) if current in shards else 0 :]:
            if images := (await meta.read_group(shard, query, deadline=self._dr.deadline())).images:
                return images
        return ()

    async def _take_snapshot_point(self) -> None:
        await self._watcher.look()
        self._watcher.forget_deleted()
        cut = await self.use_hold(Hold.take_watermark)
        await self._watcher.look()
        control = await self._writer.store("control", to_json(self._watcher.control))
        self._cursor = replace(self._cursor, cut=cut, control=control)

    async def _replay_stream(self, stream: int, buckets: set[str]) -> None:
        """Applies a stream's changes up to the backup's timestamp.

        Changes that the archiver has already trimmed are read from the archive. The rest are read from the shards.
        """
        await self._replay_archive(stream)
        while self._applied_until < self._cursor.cut:
            try:
                await self._replay_changelog_batch(stream, buckets)
            except Conflict as error:
                if error.code != HISTORY_LOST or not await self._replay_archive(stream):
                    raise

    @property
    def _applied_until(self) -> Stamp:
        return max(self._cursor.since, self._cursor.reached)

    async def _replay_changelog_batch(self, stream: int, buckets: set[str]) -> None:
        images, reached = await self.use_hold(
            lambda hold: hold.read_changes(self.streams[stream], self._applied_until, self._cursor.cut, CHANGES_BYTES)
        )
        # A bucket that is gone at the cut has lost its key, and all its versions.
        last = {
            (image.bucket, image.key, image.version): image
            if image.bucket in buckets
            else replace(image, content=None, blocks=())
            for image in images
        }
        await self._draft.apply(await self._copier.saved(list(last.values())))
        await self._advance(replace(self._cursor, reached=reached), len(images))

    async def _replay_archive(self, stream: int) -> bool:
        """Replays archived changes, and returns whether the run advanced."""
        repository, before, cut = self._writer.repository, self._applied_until, self._cursor.cut
        previous = (
            (await read_manifest_or_stub(repository, self._cursor.previous))[0] if self._cursor.previous else None
        )
        if isinstance(previous, Manifest):
            start = ShardPosition(shard=stream, position=before)
            async for segment in SegmentWalk(repository, previous, start).segments(cut):
                _, changes = await read_segment(repository, segment)
                rows = [(stamp, row) for stamp, row in changes if self._applied_until < stamp <= cut]
                await self._draft.apply_rows(rows)
                await self._pace.throttle(0)
                await self._advance(
                    replace(self._cursor, reached=max(self._applied_until, segment.watermark)), len(rows)
                )
        return self._applied_until > before

    async def _advance(self, cursor: Cursor, rows: int) -> None:
        self._cursor = replace(cursor, rows=cursor.rows + rows)
        await self._job.report(done=self._cursor.rows)
        if self._dr.clock.monotonic() >= self._due:
            await self._checkpoint()

    async def _checkpoint(self) -> None:
        """Saves the tree and the job's cursor, and schedules the next checkpoint.

        Checkpoints are rarer during replay than during the scan, because changes force page rewrites all over the tree.
        """
        tree = await self._draft.save()
        self._cursor = replace(self._cursor, tree=tree, added_bytes=self._added_before + self._writer.written_bytes)
        await self._job.report(cursor=to_json(self._cursor), flush=True)
        self._due = self._dr.deadline(CHECKPOINT_SECONDS * (30 if self._cursor.cut else 1))
