"""Builds a backup's tree, which lists every object version in the backup.

The tree starts from a scan of the metadata shards, or from the previous backup. Changes are then applied up to the
backup's timestamp, called the cut. A long scan also stops now and then to *catch up*: it applies the changes so far,
and trims the shards' changelogs.

Invariants:
* for each name that the scan has passed, the saved tree has the current version, unless the changelog has a change to
  it after the cursor's timestamp. Changes to other names need no copy, nor do those that a later one replaces;
* the changelog is trimmed only up to the timestamp of a durable checkpoint, and never while a node is scanning;
* before an incremental backup trims its policy's hold, it records the checkpoint in the policy's cursor. If the job
  fails or is canceled, the next one continues from there.

The repository stores each block's data as a blob, and groups blobs into files called packs. A stream is a set of shards
whose changes are read together. The archive holds the changes that continuous backup has already copied.

Shards may be split and merged meanwhile. The new shards inherit the changelog, and the builder's position is a key or a
timestamp, so only the interrupted read is repeated.
"""

import asyncio
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from operator import attrgetter

from dwd.base.errors import Conflict, DwError
from dwd.base.estimates import Work
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, Stamp
from dwd.base.json_form import from_json, to_json
from dwd.base.units import MIB
from dwd.features.backup.capture.batch_reads import split_by_size
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.capture.cut_checks import ListPlaces, take_checked_cut
from dwd.features.backup.capture.holds import Hold, history_lost_error
from dwd.features.backup.capture.policy_cursors import (
    ALL_SHARDS,
    ANY_MAP,
    Checkpoint,
    Source,
    save_checkpoint,
    shards_by_stream,
    shards_of,
)
from dwd.features.backup.capture.progress import Speedometer, measure_scope
from dwd.features.backup.capture.prune_turns import PruneTurns
from dwd.features.backup.capture.scanner import RESHARDING_SECONDS, KeyRange, Scanner, Slice, SliceResult, measure_data
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.capture.spread import (
    Assignment,
    Peers,
    RunSlice,
    ScanRound,
    SliceRequest,
    divide_keys,
)
from dwd.features.backup.catalogue.entries import Shortfall
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.control_json import encode_control
from dwd.features.backup.core.saved import SavedChange, VersionName
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.pace import Pace
from dwd.features.backup.repository.archive import SegmentWalk, read_segment
from dwd.features.backup.repository.chain import read_manifest_or_stub
from dwd.features.backup.repository.core.values import Manifest, ShardPosition
from dwd.features.backup.repository.repack import repack_tree
from dwd.features.backup.repository.writer import Draft, Writer
from dwd.features.backup.sharing import list_other_nodes
from dwd.meta.core.shard.changelog.commands import HISTORY_LOST, TrimHistory, VersionImage
from dwd.meta.jobs.kinds import RunningJob
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.turns import run_in_steps

CHECKPOINT_SECONDS = 10.0
"""The length of a slice of the scan."""
ROWS_A_PAGE, ROWS_A_GENTLE_PAGE = 1_000, 128
CHANGES_BYTES = 16 * MIB
"""How many changes are read at once. Of several changes to one version among them, only the last is copied."""
CATCH_UP_SECONDS = 300.0
CATCH_UP_FACTOR = 10
"""A scan runs at least this many times as long as its last catch-up took, unless the hold fills up."""
FILL_MAX = 0.25
"""The share of its limit at which a hold is trimmed as soon as possible."""
LOOK_SECONDS = 1.0
SHARDS_A_LOOK = 20
"""With more shards than this, the hold is checked less often."""
NEVER = Stamp(0)
_START = attrgetter("start")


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
    shortfall: Shortfall | None = None
    control: str = ""
    shards_done: int = 0
    reached: Stamp = NEVER
    """The timestamp up to which the changes of the first unfinished stream have been applied."""
    rows: int = 0
    added_bytes: int = 0
    ranges: str = ""
    """The path of the `ScanState`, if the scan has several ranges. It then replaces `tree` and `scanned`."""
    range_trees: tuple[str, ...] = ()
    object_bytes: int = 0
    """The size of the versions that the scan has copied."""
    seconds_left: int | None = None

    @property
    def trees(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.tree, *self.range_trees)))

    @property
    def files(self) -> tuple[str, ...]:
        """The files from which the run resumes."""
        return (*self.trees, *filter(None, (self.control, self.ranges)))


@frozen
class ScanState:
    """The ranges of a scan. They are stored in the repository, because their keys may be too long for a cursor."""

    ranges: tuple[KeyRange, ...]


class TreeBuilder:
    """Builds the tree in one attempt of a backup job, starting from the checkpoint `cursor`."""

    def __init__(
        self, dr: DrContext, job: RunningJob, writer: Writer, pace: Pace, cursor: Cursor, peers: Peers | None = None
    ) -> None:
        self._dr, self._job, self._writer, self._pace, self._cursor = dr, job, writer, pace, cursor
        self.hold = Hold(dr, cursor.hold, shards_of(dr, cursor.source.scope), job.fence)
        self.streams = shards_by_stream(cursor.source, self.hold.shards)
        self._peers, self._bytes_per_second, self._attempt = peers, pace.bytes_per_second, dr.meta.random_id()
        self._watcher = ScopeWatcher(dr, cursor.source.scope)
        self._prunes = PruneTurns(dr, job, cursor.source.repo)
        self._ranges = [KeyRange(is_done=True, tree=cursor.tree)]
        self._drafts: dict[int, Draft] = {}
        """The unsaved changes, by the index of their range."""
        self._added_before = cursor.added_bytes - writer.written_bytes
        self._saving = asyncio.Lock()
        self._saved_at = self._looked_at = dr.clock.monotonic()
        self._catch_up_due = dr.deadline(CATCH_UP_SECONDS)
        self._speed, self._total = Speedometer(dr), Work()
        self._replayed_rows = self._replayed_span = 0

    async def build(self, list_places: ListPlaces) -> tuple[Cursor, bytes]:
        """Finishes the tree. Returns its cursor and the encoded control state (buckets, users, settings) at the cut.

        Raises Conflict HISTORY_LOST if a shard no longer has the changes that are needed, and Busy after giving way to
        a prune.
        """
        await self._watcher.look()
        saved = None
        if not self._cursor.cut:
            if not self._cursor.previous:
                await self._scan()
            await self._take_snapshot_point(list_places)
            saved = self._watcher.control
        control = await self._writer.repository.load(self._cursor.control)
        buckets = {bucket.name for bucket in (saved or from_json(SavedControl, control)).buckets}
        copier = Copier(self._dr, self._watcher, self._writer.blobs, self._pace)
        copier.started_unix_ms, self._speed = self._cursor.started_unix_ms, Speedometer(self._dr)
        for stream in list(self.streams)[self._cursor.shards_done :]:
            await self._replay_stream(stream, copier, buckets)
            self._cursor = replace(self._cursor, shards_done=self._cursor.shards_done + 1, reached=NEVER)
        self._cursor = replace(self._cursor, seconds_left=None)
        self._open_draft(0)
        await self._job.report(done=self._cursor.rows, total=self._cursor.rows)
        await self._checkpoint()
        return self._cursor, control

    async def repack(self) -> Cursor:
        """Moves the finished tree's blobs out of mostly unused packs, and returns the cursor."""
        tree = await repack_tree(self._writer, self._cursor.tree, self._pace.throttle)
        self._ranges = [KeyRange(is_done=True, tree=tree)]
        await self._checkpoint()
        return self._cursor

    async def use_hold[T](self, work: Callable[[Hold], Awaitable[T]]) -> T:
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

    async def _scan(self) -> None:
        """Scans all keys, and leaves one tree."""
        dr, scope = self._dr, self._cursor.source.scope
        scanner = Scanner(dr, scope, self._writer, self._pace, self._cursor.started_unix_ms)
        self._ranges = await self._load_ranges()
        while True:
            self._total = await measure_scope(dr, scope)
            await self._run_round(scanner)
            self._pace.set_bandwidth(self._bytes_per_second)
            if all(keys.is_done for keys in self._ranges):
                break
            if await self._is_hold_filling() or (self._may_trim and dr.clock.monotonic() >= self._catch_up_due):
                await self._catch_up(scanner)
            if await self._prunes.is_due():
                await self._prunes.give_way(self._cursor.files)
        if len(self._ranges) > 1:
            self._ranges = [KeyRange(is_done=True, tree=await self._writer.join([keys.tree for keys in self._ranges]))]

    async def _load_ranges(self) -> list[KeyRange]:
        cursor = self._cursor
        if cursor.ranges:
            return list(from_json(ScanState, await self._writer.repository.load(cursor.ranges)).ranges)
        if cursor.tree or self._peers is None:
            return [KeyRange(scanned=cursor.scanned, tree=cursor.tree)]
        return await divide_keys(self._dr, cursor.source.scope, 1 + len(list_other_nodes(self._dr)))

    async def _run_round(self, scanner: Scanner) -> None:
        """Scans until all ranges are done, or until something needs a pause in which no node scans."""
        order = Slice(
            keys=KeyRange(),
            seconds=CHECKPOINT_SECONDS,
            rows_per_page=ROWS_A_PAGE,
            rows_per_gentle_page=ROWS_A_GENTLE_PAGE,
            bytes_per_second=self._bytes_per_second,
        )
        scan, ended = ScanRound(self._ranges, order, self._save_slice), asyncio.Event()
        deadline = self._dr.deadline(CATCH_UP_SECONDS)  # nodes that failed get another chance after it

        async def run_slices() -> None:
            await scan.run(partial(scanner.scan, is_interrupted=lambda: scan.is_interrupted), self._reach_other_nodes())
            ended.set()

        async def watch() -> None:
            while not scan.is_interrupted:
                with suppress(TimeoutError):
                    async with asyncio.timeout(self._look_seconds):
                        await ended.wait()
                        return
                try:
                    scan.is_ending = scan.is_ending or await self._prunes.is_due()
                    scan.is_interrupted = await self._is_hold_filling()
                except DwError as error:  # the scan needs only the shards that it is reading
                    scan.is_interrupted = not error.retryable
                scan.is_ending |= self._dr.clock.monotonic() >= deadline

        await for_each_concurrent((run_slices, watch), lambda act: act(), at_once=2)

    def _reach_other_nodes(self) -> dict[NodeId, RunSlice]:
        if (peers := self._peers) is None:
            return {}
        assignment = Assignment(
            policy=self._job.arguments["policy"],
            attempt=self._attempt,
            repo=self._cursor.source.repo,
            scope=self._cursor.source.scope,
            gives_way=self._pace.gives_way,
            started_unix_ms=self._cursor.started_unix_ms,
        )

        async def scan_on(node: NodeId, order: Slice) -> SliceResult:
            result = await peers.scan(node, SliceRequest(assignment=assignment, order=order))
            self._added_before += result.written_bytes
            return result

        return {node: partial(scan_on, node) for node in list_other_nodes(self._dr)}

    async def _save_slice(self, index: int, result: SliceResult) -> None:
        async with self._saving:
            self._ranges[index], cursor = result.keys, self._cursor
            rows, size = cursor.rows + int(result.work.objects), cursor.object_bytes + int(result.work.bytes)
            left = Work(objects=max(0, self._total.objects - rows), bytes=max(0, self._total.bytes - size))
            self._speed.add(result.work)
            self._cursor = replace(
                cursor, rows=rows, object_bytes=size, seconds_left=self._speed.estimate_seconds(left)
            )
            await self._job.report(done=rows, total=rows + int(left.objects))
            await self._checkpoint()

    async def _catch_up(self, scanner: Scanner) -> None:
        """Applies the changes so far to the names that the scan has passed, and trims the changelog."""
        began, until = self._dr.clock.monotonic(), await self.use_hold(Hold.take_watermark)
        await scanner.watcher.look()
        buckets = {bucket.name for bucket in scanner.watcher.control.buckets}
        while self._applied_until < until:
            await self._replay_changelog_batch(ALL_SHARDS, until, scanner.copier, buckets)
        await self._checkpoint_and_trim()
        seconds = self._dr.clock.monotonic() - began
        self._catch_up_due = self._dr.deadline(max(CATCH_UP_SECONDS, CATCH_UP_FACTOR * seconds))

    async def _take_snapshot_point(self, list_places: ListPlaces) -> None:
        await self._watcher.look()
        self._watcher.forget_deleted()
        take_cut = partial(self.use_hold, Hold.take_watermark)
        cut, shortfall = await take_checked_cut(self._dr, self._cursor.source.scope, list_places, take_cut)
        await self._watcher.look()
        encoded, _ = await run_in_steps(encode_control(self._watcher.control, self._dr.fingerprints))
        control = await self._writer.store("control", encoded)
        self._cursor = replace(self._cursor, cut=cut, shortfall=shortfall, control=control, seconds_left=None)

    async def _replay_stream(self, stream: int, copier: Copier, buckets: set[str]) -> None:
        """Applies a stream's changes up to the backup's timestamp.

        Changes that the archiver has already trimmed are read from the archive. The rest are read from the shards.
        """
        await self._replay_archive(stream)
        while self._applied_until < self._cursor.cut:
            try:
                await self._replay_changelog_batch(stream, self._cursor.cut, copier, buckets)
            except Conflict as error:
                if error.code != HISTORY_LOST or not await self._replay_archive(stream):
                    raise

    @property
    def _applied_until(self) -> Stamp:
        return max(self._cursor.since, self._cursor.reached)

    async def _replay_changelog_batch(self, stream: int, until: Stamp, copier: Copier, buckets: set[str]) -> None:
        images, reached = await self.use_hold(
            lambda hold: hold.read_changes(self.streams[stream], self._applied_until, until, CHANGES_BYTES)
        )
        needed = self._select_changes(images, buckets)
        pages = (needed[start : start + ROWS_A_PAGE] for start in range(0, len(needed), ROWS_A_PAGE))
        batches = (batch for page in pages for batch in split_by_size(page, measure_data, self._pace.batch_bytes))
        count = 0
        for batch in batches:
            await self._apply(await copier.saved(batch))
            count += len(batch)
            if count < len(needed):
                await self._advance(Stamp(needed[count].stamp - 1), len(batch))
            else:
                await self._advance(reached, len(batch))
        if not needed:
            await self._advance(reached, 0)

    def _select_changes(self, images: Sequence[VersionImage], buckets: set[str]) -> list[VersionImage]:
        """Returns the last change to each name that the scan has passed, oldest first."""
        last = {(image.bucket, image.key, image.version): image for image in images}
        needed = []
        for image in sorted(last.values(), key=attrgetter("stamp")):
            name = VersionName(bucket=image.bucket, key=image.key, version=image.version)
            if self._ranges[self._find_range(name)].has_passed(name):
                # A bucket that is gone has lost its key, and all its versions.
                needed.append(image if image.bucket in buckets else replace(image, content=None, blocks=()))
        return needed

    def _find_range(self, name: VersionName) -> int:
        return bisect_right(self._ranges, name, lo=1, key=_START) - 1

    def _open_draft(self, index: int) -> Draft:
        if index not in self._drafts:
            self._drafts[index] = self._writer.draft(self._ranges[index].tree)
        return self._drafts[index]

    async def _apply(self, changes: Sequence[SavedChange]) -> None:
        by_range: defaultdict[int, list[SavedChange]] = defaultdict(list)
        for change in changes:
            by_range[self._find_range(change.name)].append(change)
        for index, own in by_range.items():
            await self._open_draft(index).apply(own)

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
                await self._open_draft(0).apply_rows(rows)
                await self._pace.admit(Work(objects=len(rows)))
                await self._advance(min(segment.watermark, cut), len(rows))
        return self._applied_until > before

    async def _advance(self, reached: Stamp, rows: int) -> None:
        """Records that the changes up to `reached` are applied. Saves a checkpoint or gives way if that is due."""
        before, now = self._applied_until, self._dr.clock.monotonic()
        self._cursor = replace(self._cursor, reached=max(before, reached))
        if self._cursor.cut:
            await self._report_replay(rows, self._applied_until - before)
        is_due = now - self._saved_at >= CHECKPOINT_SECONDS
        if now - self._looked_at >= self._look_seconds:
            self._looked_at = now
            if await self._prunes.is_due():
                await self._checkpoint_and_trim()
                await self._prunes.give_way(self._cursor.files)
        if is_due:
            await self._checkpoint_and_trim()

    async def _report_replay(self, rows: int, span: int) -> None:
        """Reports progress, assuming that the remaining changes are as dense in time as those so far."""
        cursor = self._cursor
        self._speed.add(Work(objects=rows))
        self._replayed_rows, self._replayed_span = self._replayed_rows + rows, self._replayed_span + span
        left = self._replayed_rows * max(0, cursor.cut - self._applied_until) // max(1, self._replayed_span)
        self._cursor = replace(
            cursor, rows=cursor.rows + rows, seconds_left=self._speed.estimate_seconds(Work(objects=left))
        )
        await self._job.report(done=self._cursor.rows, total=self._cursor.rows + left)

    @property
    def _look_seconds(self) -> float:
        return LOOK_SECONDS * max(1, len(self.hold.shards) / SHARDS_A_LOOK)

    @property
    def _may_trim(self) -> bool:
        """Whether the run may trim its hold before the manifest is written. An archive's hold is the archiver's."""
        return not self._cursor.archive and self._cursor.source.shard_map_epoch == ANY_MAP

    async def _is_hold_filling(self) -> bool:
        """Returns whether the run should trim its hold soon. Raises Conflict HISTORY_LOST if the hold has broken."""
        if not self._may_trim:
            return False
        rows = await self.use_hold(Hold.rows)
        if not self.hold.is_intact(rows):
            raise history_lost_error(f"changelog hold {self.hold.name} no longer retains all changes")
        return self.hold.measure_fill(rows) >= FILL_MAX

    async def _checkpoint_and_trim(self) -> None:
        await self._checkpoint()
        if self._may_trim:
            cursor, through = self._cursor, self._applied_until
            if cursor.previous:
                checkpoint = Checkpoint(tree=cursor.tree, reached=through)
                await save_checkpoint(self._dr, self._job, cursor.source.repo, checkpoint)
            await self.use_hold(lambda hold: hold.send(TrimHistory(hold=hold.name, through=through)))

    async def _checkpoint(self) -> None:
        """Saves the trees, and then the job's cursor."""
        for index, draft in self._drafts.items():
            self._ranges[index] = replace(self._ranges[index], tree=await draft.save())
        self._drafts.clear()
        cursor, ranges = self._cursor, self._ranges
        if len(ranges) == 1:
            cursor = replace(cursor, tree=ranges[0].tree, scanned=ranges[0].scanned, ranges="", range_trees=())
        else:
            path = await self._writer.store("control", to_json(ScanState(ranges=tuple(ranges))))
            cursor = replace(cursor, ranges=path, range_trees=tuple(keys.tree for keys in ranges if keys.tree))
        self._cursor = replace(cursor, added_bytes=self._added_before + self._writer.written_bytes)
        await self._job.report(cursor=to_json(self._cursor), flush=True)
        self._saved_at = self._dr.clock.monotonic()
