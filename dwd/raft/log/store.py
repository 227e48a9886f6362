"""Stores the Raft logs of all of a node's groups in one journal, a series of segment files. It implements `LogStore`.

The event loop indexes the durable entries and caches the newest ones. The journal's thread tracks each group's first
and last index, and records them at the start of each segment. Both process writes in the order of submission.

Invariants: a read never returns an entry that a later write replaced, even if that write is still queued. A segment is
removed only after durable compactions have freed all its entries, and a newer segment has been durably started.
"""

import asyncio
import struct
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import structlog

from dwd.base.clock import Rng
from dwd.base.errors import Busy, Corrupt, DwError, InvariantViolation, NoSpace, NotFound, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, ReplicaId
from dwd.base.units import MIB
from dwd.raft.core.types import EMPTY_SNAPSHOT, Entry, SnapshotMeta
from dwd.raft.log.bounds import SEGMENT_BYTES, Compaction, LogNote, LogSegments, Removal
from dwd.raft.log.index import GroupIndex, Run
from dwd.raft.log.recent import RecentEntries
from dwd.raft.log.records import compacted_frame, decode_entry, dropped_frame, encode_write, split_write
from dwd.raft.log.space import LogSpace
from dwd.raft.log.startup import Opened, open_log
from dwd.raft.ports import Doubt, LogWrite, RecoveredLog
from dwd.runtime.files import Files
from dwd.runtime.journal.frames import SECTOR_BYTES, Frame, Position, frame_bytes
from dwd.runtime.journal.reader import JournalReader
from dwd.runtime.journal.recovery import remove_durably
from dwd.runtime.journal.writer import BATCH_TARGET_BYTES, QUEUE_BYTES_MAX, GroupCommitWriter
from dwd.runtime.mailbox import StartWorker, start_thread

_log = structlog.get_logger("dwd.raft.log")


@frozen
class RaftLogOptions:
    """The log's sizes. Groups are asked to compact once all segments together exceed `budget_bytes`."""

    segment_bytes: int = SEGMENT_BYTES
    budget_bytes: int = 512 * MIB
    cache_bytes: int = 32 * MIB
    batch_bytes: int = BATCH_TARGET_BYTES
    queue_bytes: int = QUEUE_BYTES_MAX
    sector_bytes: int = SECTOR_BYTES


DEFAULT_OPTIONS = RaftLogOptions()


class RaftLog:
    """The on-disk log (`LogStore`) of all local groups. Create it with `open`, and use it only on the event loop."""

    def __init__(
        self,
        *,
        files: Files,
        opened: Opened,
        options: RaftLogOptions,
        on_fatal: Callable[[DwError], None],
        start_worker: StartWorker,
    ) -> None:
        self._files = files
        self._options = options
        self._policy: LogSegments = opened.policy
        self._writer = GroupCommitWriter(
            appender=opened.appender,
            name="raft",
            on_fatal=on_fatal,
            queue_bytes_max=options.queue_bytes,
            batch_bytes_target=options.batch_bytes,
            start_worker=start_worker,
        )
        self._reader = JournalReader(files, opened.policy.path)
        self._recovered = dict(opened.logs)
        self._groups: dict[GroupId, GroupIndex] = opened.indexes
        self._recent = RecentEntries(options.cache_bytes)
        self._segments = opened.segments
        self._space = LogSpace(opened.policy, opened.appender, opened.sizes, options.budget_bytes)
        for group, index in opened.indexes.items():
            self._space.record_recovered_ages(index, opened.logs[group].entries)
        self.before_compact: Callable[[], Awaitable[object]] | None = None
        """A callback that is awaited before entries are discarded, so that another reader of the log can catch up."""
        self.on_write: Callable[[], None] | None = None
        """A callback for each submitted write. Its entries can be read at once, before they are durable."""
        self._ticket = 0
        self._removing: asyncio.Future[list[int]] | None = None

    @classmethod
    async def open(
        cls,
        *,
        files: Files,
        directory: Path,
        rng: Rng,
        on_fatal: Callable[[DwError], None],
        options: RaftLogOptions = DEFAULT_OPTIONS,
        distrusted: bool = False,
        start_worker: StartWorker = start_thread,
    ) -> RaftLog:
        """Recovers the log in `directory`, or creates an empty one. `on_fatal` must stop the node after a failed sync.
        Pass `distrusted` if the log may be an older copy. Every group is then durably marked as possibly lacking its
        newest entries. Raises Corrupt if the log is unreadable, VersionRefused or StorageFailed.
        """
        opened = await asyncio.to_thread(
            open_log,
            files,
            directory,
            rng,
            options.segment_bytes,
            distrusted=distrusted,
            sector_bytes=options.sector_bytes,
        )
        for damage in opened.damages:
            _log.error(
                "log is corrupt",
                verdict=damage.verdict.value,
                segment=damage.segment,
                offset=damage.offset,
                sequence=damage.sequence,
            )
        for log in opened.logs.values():
            if log.doubt is not Doubt.NONE:
                _log.warning(
                    "log tail is unverified",
                    group=log.group,
                    replica=log.replica,
                    doubt=log.doubt.value,
                    hint="keep the other voters running",
                )
        count = sum(len(log.entries) for log in opened.logs.values())
        _log.info("log recovered", groups=len(opened.logs), entries=count, segments=len(opened.segments))
        return cls(files=files, opened=opened, options=options, on_fatal=on_fatal, start_worker=start_worker)

    def recovered(self) -> Mapping[GroupId, RecoveredLog]:
        """Returns the recovered logs. A group's compaction, reset or removal drops it from the result."""
        return self._recovered

    def release_recovered(self) -> None:
        self._recovered.clear()

    def write(self, writes: Sequence[LogWrite]) -> asyncio.Future[Any]:
        """Submits the writes at once, and returns a future that completes when they are durable."""
        futures = [self._submit(part) for part in _split_submissions(writes, self._options.batch_bytes)]
        if self.on_write is not None:
            self.on_write()
        # The journal completes submissions in order, and fails all that are queued behind a failed one.
        return futures[-1] if futures else asyncio.gather()

    def find_end(self, group: GroupId) -> tuple[ReplicaId, int] | None:
        """Returns the group's replica and the index of its last submitted entry, or None if it has no log."""
        index = self._groups.get(group)
        return None if index is None else (index.replica, index.submitted_last)

    async def read(self, group: GroupId, first: LogIndex, last: LogIndex, bytes_max: int) -> tuple[Entry, ...]:
        index = self._groups.get(group)
        recent_first = self._recent.first_cached_index(group)
        if recent_first is not None and first >= recent_first:
            return _limit_bytes(self._recent.slice(group, first, last), bytes_max, first)
        if index is None or first < index.first or first > index.last:
            raise NotFound("raft.log_compacted", f"group {group} has no log entry {first}", group=group, index=first)
        stored_last = min(last, index.last if recent_first is None else recent_first - 1)
        newer = self._recent.slice(group, stored_last + 1, last)
        runs = index.locate_entries(first, stored_last, bytes_max)
        try:
            entries = await asyncio.to_thread(self._read_runs, runs, first)
        except StorageFailed, Corrupt:
            current = self._groups.get(group)
            if current is not index or first < current.first:
                raise NotFound(
                    "raft.log_compacted", f"log entry {first} of group {group} was compacted", group=group
                ) from None
            raise
        if len(entries) == stored_last + 1 - first:
            entries += newer
        return _limit_bytes(entries, bytes_max, first)

    async def compact(self, group: GroupId, position: SnapshotMeta) -> None:
        await self._record_compaction(group, position, keeps_entries=False)

    async def compact_at_restart(self, group: GroupId, position: SnapshotMeta) -> None:
        """Records a compaction, but keeps the entries readable while the log is open (`RetainingLog`)."""
        await self._record_compaction(group, position, keeps_entries=True)

    def can_exceed_budget(self, *, is_retry: bool = False) -> bool:
        """Returns whether the disk has room for the log to grow (`RetainingLog`)."""
        return self._space.has_room_to_grow(is_retry=is_retry)

    async def _record_compaction(self, group: GroupId, position: SnapshotMeta, *, keeps_entries: bool) -> None:
        index = self._groups.get(group)
        if self.before_compact is not None:
            await self.before_compact()
        if index is None or self._groups.get(group) is not index or position.index <= index.compacted.index:
            return

        def on_written(_: Sequence[Position], error: DwError | None) -> None:
            if error is None and self._groups.get(group) is index and not keeps_entries:
                index.compact(position)
                self._recovered.pop(group, None)
                self._remove_unneeded_segments()

        frame = compacted_frame(group, index.replica, position)
        note = LogNote(changes=(Compaction(group=group, position=position),))
        try:
            _ = await self._writer.submit([frame], note=note, done=on_written)
        except Busy, NoSpace, StorageFailed:
            _log.info("log compaction deferred", group=group)

    def bytes_held(self, group: GroupId) -> int:
        index = self._groups.get(group)
        return index.bytes if index is not None else 0

    def pinning(self, unix_ms: int) -> tuple[GroupId, ...]:
        """Returns the groups with entries in segments that are too old at `unix_ms` or exceed the log's byte budget."""
        self._space.advance_time(unix_ms)
        if not (last := self._space.find_last_excess_segment(self._segments)):
            return ()
        return tuple(sorted(g for g, index in self._groups.items() if 0 < (index.oldest_segment or 0) <= last))

    def last_pinned(self, group: GroupId) -> LogIndex:
        index = self._groups.get(group)
        return LogIndex(index.find_last_index_in(self._space.find_last_excess_segment(self._segments)) if index else 0)

    def fit_to_free_space(self, free_bytes: int) -> None:
        """Adapts the log's size to the free space of its disk."""
        self._space.fit_to_free_space(free_bytes)

    def reserve_free_space(self, reserved_bytes: float) -> None:
        """Sets how much of the disk's free space is not spare."""
        self._space.reserved_bytes = reserved_bytes

    async def drop(self, group: GroupId) -> None:
        index = self._groups.get(group)
        if index is None:
            return

        def on_written(_: Sequence[Position], error: DwError | None) -> None:
            if error is None and self._groups.get(group) is index:
                del self._groups[group]
                self._recovered.pop(group, None)
                self._remove_unneeded_segments()

        self._recent.evict_group(group)
        note = LogNote(changes=(Removal(group=group),))
        _ = await self._writer.submit([dropped_frame(group, index.replica)], note=note, done=on_written)

    async def close(self) -> None:
        await self._writer.close()
        while self._removing is not None:
            _ = await asyncio.wait([self._removing])
        self._reader.close()

    def _submit(self, part: _Part) -> asyncio.Future[Sequence[Position]]:
        indexes = self._resolve_indexes(part.writes)
        self._ticket += 1
        ticket = self._ticket

        def on_written(positions: Sequence[Position], error: DwError | None) -> None:
            if error is not None:
                self._revert_submission(part, indexes)
                return
            for write, sizes, index, position in zip(part.writes, part.sizes, indexes, positions, strict=True):
                _index_write(index, write, sizes, position)
            self._space.record_written(positions[-1])
            self._track_segment(positions[-1].segment)
            self._recent.mark_durable(ticket)

        future = self._writer.submit(part.frames, note=LogNote(changes=part.writes), done=on_written)
        for write, index in zip(part.writes, indexes, strict=True):
            self._record_submitted(write, index, ticket)
        return future

    def _resolve_indexes(self, writes: Sequence[LogWrite]) -> list[GroupIndex]:
        """Returns each write's `GroupIndex`, creating it if needed. Raises InvariantViolation on a gap in a log."""
        staged: dict[GroupId, tuple[GroupIndex | None, int | None]] = {}
        indexes: list[GroupIndex] = []
        for write in writes:
            index, last = staged.get(write.group, (self._groups.get(write.group), None))
            if index is None or index.replica != write.replica:
                index, last = GroupIndex(write.replica, EMPTY_SNAPSHOT), 0
            if last is None:
                last = index.submitted_last
            if write.reset is not None:
                last = write.reset.index
            for entry in write.entries:
                if entry.index > last + 1:
                    raise InvariantViolation(f"log entry {entry.index} does not follow {last}", group=write.group)
                last = entry.index
            staged[write.group] = index, last
            indexes.append(index)
        return indexes

    def _record_submitted(self, write: LogWrite, index: GroupIndex, ticket: int) -> None:
        if self._groups.get(write.group) is not index:
            self._groups[write.group] = index
            self._evict_group(write.group)
        if write.reset is not None:
            index.submitted_last = write.reset.index
            self._evict_group(write.group)
        if write.entries:
            index.submitted_last = write.entries[-1].index
            self._recent.append(write.group, write.entries, ticket)

    def _evict_group(self, group: GroupId) -> None:
        self._recent.evict_group(group)
        self._recovered.pop(group, None)

    def _revert_submission(self, part: _Part, indexes: Sequence[GroupIndex]) -> None:
        """Reverts to the durable state after a failed write. All writes queued behind it fail too."""
        for write, index in zip(part.writes, indexes, strict=True):
            self._recent.evict_group(write.group)
            index.submitted_last = index.last

    def _track_segment(self, segment: int) -> None:
        if not self._segments or segment > self._segments[-1]:
            self._segments.append(segment)
            self._remove_unneeded_segments()

    def _remove_unneeded_segments(self) -> None:
        if self._removing is not None or not self._segments:
            return
        oldest = (index.oldest_segment for index in self._groups.values())
        needed = min((s for s in oldest if s is not None), default=self._segments[-1])
        unneeded = [s for s in self._segments if s < min(needed, self._segments[-1])]
        if unneeded:
            loop = asyncio.get_running_loop()
            self._removing = loop.run_in_executor(None, self._remove, unneeded)
            self._removing.add_done_callback(self._on_segments_removed)

    def _remove(self, segments: Sequence[int]) -> list[int]:
        """Deletes segments, oldest first, and returns those deleted. It runs on a worker thread."""
        removed: list[int] = []
        try:
            for segment in segments:
                self._reader.close_segment(segment)
                remove_durably(self._files, self._policy.path(segment))
                removed.append(segment)
        except StorageFailed as error:
            _log.warning(
                "failed to remove log segment", segment=segments[len(removed)], error=str(error), hint="check the disk"
            )
        return removed

    def _on_segments_removed(self, future: asyncio.Future[list[int]]) -> None:
        self._removing = None
        if future.cancelled() or future.exception() is not None:
            return
        removed = set(future.result())
        self._segments = [s for s in self._segments if s not in removed]
        if removed:
            self._remove_unneeded_segments()

    def _read_runs(self, runs: Sequence[Run], first: int) -> list[Entry]:
        """Reads and verifies the entries in `runs`, which start at log index `first`. It runs on a worker thread."""
        entries: list[Entry] = []
        for run in runs:
            content = memoryview(self._reader.read_range(run.segment, run.offset, run.length))
            while content:
                try:
                    entry, size = decode_entry(content)
                except struct.error as error:
                    raise Corrupt("raft.log_entry", "a log entry is truncated", segment=run.segment) from error
                if entry.index != first + len(entries):
                    raise Corrupt("raft.log_entry", f"log entry {entry.index} is at the wrong position")
                entries.append(entry)
                content = content[size:]
        return entries


class _Part:
    """A batch of encoded writes that will be submitted to the journal together."""

    __slots__ = ("bytes", "frames", "sizes", "writes")

    def __init__(self) -> None:
        self.frames: list[Frame] = []
        self.writes: list[LogWrite] = []
        self.sizes: list[tuple[int, ...]] = []
        self.bytes = 0


def _split_submissions(writes: Sequence[LogWrite], bytes_max: int) -> list[_Part]:
    """Packs `writes` into as few journal submissions as possible. Raises InvalidArgument."""
    parts = [_Part()]
    for whole in writes:
        for write in split_write(whole):
            frame, sizes = encode_write(write)
            size = frame_bytes(frame)
            if parts[-1].frames and parts[-1].bytes + size > bytes_max:
                parts.append(_Part())
            part = parts[-1]
            part.frames.append(frame)
            part.writes.append(write)
            part.sizes.append(sizes)
            part.bytes += size
    return [part for part in parts if part.frames]


def _index_write(index: GroupIndex, write: LogWrite, sizes: tuple[int, ...], position: Position) -> None:
    """Adds a durable write to the index. Its entries are at the end of the frame's payload."""
    if write.reset is not None:
        index.reset(write.reset)
    if write.entries:
        offset = position.offset + position.length - sum(sizes)
        index.append(write.entries[0].index, position.segment, offset, sizes)


def _limit_bytes(entries: Sequence[Entry], bytes_max: int, first: int) -> tuple[Entry, ...]:
    """Returns the entries that fit in `bytes_max`, but at least one. Raises NotFound if there are none."""
    if not entries:
        raise NotFound("raft.log_entry_absent", f"the log has no entry {first}", index=first)
    count, total = 0, 0
    for entry in entries:
        total += len(entry.payload)
        if count and total > bytes_max:
            break
        count += 1
    return tuple(entries[:count])
