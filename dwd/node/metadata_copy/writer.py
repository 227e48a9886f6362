"""Updates the backup of this node's metadata (the metadata copy) on one device.

The writer appends Raft log entries, takes snapshots of databases, and replaces the manifest. The manifest lists the
copy's files, which are called segments. On the only node of a cluster, it also appends to the journal.

Invariants:
* A new manifest is written only if all Raft groups in it can be restored. Until then, the previous manifest and its
  files stay.
* A writer is not used again after `advance` has failed. A new writer never appends to a segment of an earlier one.
"""

import asyncio
import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count

import structlog

from dwd.base.errors import NotFound
from dwd.base.ids import GroupId, LogIndex
from dwd.base.json_form import to_json
from dwd.base.units import DAY_SECONDS, KIB, MIB
from dwd.node.context import ProcessContext
from dwd.node.metadata_copy.directory import Append, Record, Send, Sweep
from dwd.node.metadata_copy.journal import Journal
from dwd.node.metadata_copy.manifest import (
    GroupCopy,
    Manifest,
    Origin,
    Segment,
    Snapshot,
    compute_key_fingerprint,
    is_restorable,
)
from dwd.node.metadata_copy.node_files import encrypt_node_files
from dwd.node.metadata_copy.records import encrypt_record
from dwd.node.metadata_copy.source import CopySource, Cut
from dwd.raft.core.types import Entry, EntryKind
from dwd.raft.host.lifecycle import FIRST_TERM
from dwd.raft.log.records import encode_write
from dwd.raft.ports import LogWrite
from dwd.raft.status import GroupStatus
from dwd.runtime.journal.segments import JOURNAL_ID_BYTES

ENTRIES_BYTES = MIB // 2
PAGES_BYTES = 2 * MIB
JOURNAL_BYTES = 16 * MIB
"""The size at which the next manifest names a new journal."""
INLINE_BYTES_MAX = 64 * KIB
"""The most bytes that are encrypted on the event loop, because a thread would take longer."""
REST_SECONDS_MAX = 1.0
LOG_SHARE_MAX = 1 / 8
"""The maximum size of the copied log, as a fraction of the snapshots' total size. A longer log triggers a snapshot.

This bounds the space used, the duration of a restore and the cost of snapshots.
"""
LOG_BYTES_MIN = MIB
SPARE_SEGMENTS_MAX = 64
"""How many log segments, beyond two per Raft group, a copy may have before a snapshot is taken to remove some.

Each snapshot and each restart begins a new segment.
"""
SHRUNK_SHARE = 0.75
SNAPSHOT_AGE_MS_MIN = 60_000
SNAPSHOT_AGE_MS_MAX = 7 * DAY_SECONDS * 1000
"""The age at which a snapshot is replaced.

This limits how long deleted metadata and unnoticed corruption stay in a copy.
"""
OVERDUE_AGE_MS = SNAPSHOT_AGE_MS_MAX + DAY_SECONDS * 1000
"""The age at which a snapshot is replaced even though the metadata disk is nearly full."""
POSTPONE_SECONDS = 600.0

_log = structlog.get_logger("dwd.node")


class CopyWriter:
    """Updates one device's copy, starting from its `stored` manifest.

    One `advance`, one `append_round` and one `take_snapshot` may run at the same time.
    """

    def __init__(self, context: ProcessContext, source: CopySource, send: Send, stored: Manifest | None) -> None:
        self._context, self._source, self._send = context, source, send
        self._committed = stored.numbers if stored else set[int]()
        self._numbers = count(max(self._committed, default=0) + 1)
        self.stored = stored if stored and stored.key_id == compute_key_fingerprint(context.identity.sealing) else None
        self._groups = {copy.group: copy for copy in self.stored.groups} if self.stored else {}
        self._log = {segment.number: segment for segment in self.stored.log} if self.stored else {}
        source.copied.update(self._groups)
        self._unverified = set(self._groups)
        self._tail = self._make_segment()
        self._partial = 0
        """The segment number of the snapshot that is being written, or 0 if there is none."""
        self._finished: dict[GroupId, tuple[Snapshot, int]] = {}
        """Snapshots that are not in use yet, each with the log segment that was newest when it began."""
        self._attempts: dict[GroupId, int] = {}
        """The segment number of each group's last snapshot attempt. Groups take turns, so none blocks the others."""
        self._postponed_until = -math.inf
        """Until this monotonic time, only missing and overdue snapshots are taken."""
        self._writing = asyncio.Lock()
        self._content: object = None
        self.journal: Journal | None = None
        """The journal that this writer's last manifest names."""
        self._journaling = asyncio.Lock()
        self._is_journal_old = False
        """Whether a snapshot has replaced log entries, which must not stay in the journal either."""

    async def append_round(self) -> bool:
        """Brings the journal up to date. Returns False if that takes an `advance` first. Raises DwError."""
        async with self._journaling:
            return self.journal is not None and await self.journal.append_round()

    def has_reached(self, cut: Cut) -> bool:
        """Returns whether the manifest on the disk is up to date with the state captured in `cut`."""
        return not self._finished and self._content == cut.change_key

    async def advance(self, cut: Cut) -> bool:
        """Copies the log entries up to the positions captured in `cut`. Raises DwError.

        Returns whether the state at those positions can now be restored.
        """
        async with self._writing:
            records: list[Record] = []
            for status in cut.groups.values():
                if not status.failed:
                    await self._copy_entries(status, cut, records)
            await self._append(records)
            self._adopt_snapshots()
            self._forget_unused_groups_and_segments(cut)
            is_complete = all(is_restorable(self._groups, group) for group in cut.groups)
            if is_complete:
                await self._commit(cut)
            await self._delete_unused_segments()
            return is_complete

    def choose_snapshot(self, cut: Cut, sizes: Mapping[GroupId, int]) -> GroupId | None:
        """Returns a group that needs a new snapshot. `sizes` are the recent sizes of the databases."""
        snapshot_bytes = sum(copy.snapshot.segment.size for copy in self._groups.values() if copy.snapshot)
        log_bytes = sum(segment.size for segment in self._log.values())
        is_log_long = log_bytes > max(LOG_BYTES_MIN, snapshot_bytes * LOG_SHARE_MAX)
        is_log_long |= len(self._log) > SPARE_SEGMENTS_MAX + 2 * len(self._groups)
        self._attempts = {group: self._attempts.get(group, 0) for group in self._groups}
        for copy in sorted(self._groups.values(), key=lambda copy: (bool(copy.snapshot), self._attempts[copy.group])):
            if copy.group in self._finished or copy.group not in cut.groups or cut.groups[copy.group].failed:
                continue
            if cut.monotonic < self._postponed_until and self._can_wait(copy.group):
                continue
            if copy.snapshot is None:
                return copy.group
            age_ms, size = abs(cut.unix_ms - copy.snapshot.unix_ms), copy.snapshot.database_bytes
            has_shrunk = sizes.get(copy.group, size) < size * SHRUNK_SHARE
            frees_space = has_shrunk or (is_log_long and 0 < copy.first_segment <= min(self._log))
            if age_ms >= (SNAPSHOT_AGE_MS_MIN if frees_space else SNAPSHOT_AGE_MS_MAX):
                return copy.group
        return None

    async def take_snapshot(self, group: GroupId) -> None:
        """Copies a database, for a later `advance` to commit. Raises DwError.

        If the snapshot can wait and the metadata disk is nearly full, this returns without one.
        """
        if await self._postpone_if_full(group):
            return
        async with self._writing:
            if self._tail.batches:  # entries from before the snapshot can be removed only with their whole segment
                self._tail = self._make_segment()
            segment, first_segment = self._make_segment(), self._tail.number
            self._partial = self._attempts[group] = segment.number
        clock = self._context.clock
        try:
            async with self._source.pin(group) as pinned:
                for offset in range(0, pinned.size, PAGES_BYTES):
                    began = clock.monotonic()
                    pages = await asyncio.to_thread(pinned.read, offset, PAGES_BYTES)
                    segment = await self._append_to(segment, [(group, pages)])
                    if offset and self._can_wait(group):  # clients get half of the disk's time
                        await asyncio.sleep(min(clock.monotonic() - began, REST_SECONDS_MAX))
                        if await self._postpone_if_full(group):
                            self._content = None  # the next advance removes the partial file
                            return
        except BaseException:
            self._content = None  # the next advance removes the partial file
            raise
        finally:
            self._partial = 0
        snapshot = Snapshot(
            segment=segment,
            index=pinned.position.index,
            stamp=pinned.position.stamp,
            database_bytes=pinned.size,
            unix_ms=self._context.clock.unix_ms(),
        )
        self._finished[group] = snapshot, first_segment

    def _can_wait(self, group: GroupId) -> bool:
        """Returns whether the group can be restored from snapshots that are not overdue."""
        copy = self._groups.get(group)
        if copy is not None and copy.origin is not None:
            return all(map(self._can_wait, copy.origin.parents))
        if copy is None or copy.snapshot is None:
            return False
        return abs(self._context.clock.unix_ms() - copy.snapshot.unix_ms) < OVERDUE_AGE_MS

    async def _postpone_if_full(self, group: GroupId) -> bool:
        """Returns whether the group's snapshot was postponed, because the metadata disk is nearly full."""
        if not self._can_wait(group) or await self._source.has_wal_space():
            return False
        self._postponed_until = self._context.clock.monotonic() + POSTPONE_SECONDS
        _log.info("snapshot for the metadata copy postponed: the metadata disk is nearly full", group=group)
        return True

    async def _copy_entries(self, status: GroupStatus, cut: Cut, records: list[Record]) -> None:
        group, copy = status.group, self._groups.get(status.group)
        try:
            if copy is None or not await self._is_prefix(copy, status):
                copy = await self._create_group_copy(status, cut)
            while copy.index < status.applied:
                entries = await self._source.log.read(group, LogIndex(copy.index + 1), status.applied, ENTRIES_BYTES)
                frame, _ = encode_write(LogWrite(group=group, replica=status.replica, entries=entries))
                records.append((group, b"".join(frame.pieces)))
                first_segment = copy.first_segment or self._tail.number
                copy = replace(copy, index=entries[-1].index, stamp=entries[-1].stamp, first_segment=first_segment)
                if sum(len(content) for _, content in records) >= ENTRIES_BYTES:
                    await self._append(records)
        except NotFound:  # the log was compacted while this device was away
            copy = _make_empty_copy(status, status.applied)
        self._groups[group] = copy

    async def _is_prefix(self, copy: GroupCopy, status: GroupStatus) -> bool:
        """Returns whether the copy is a prefix of the node's log.

        A copy may have entries that the node lost, for example if its device was absent during a restore.
        """
        if copy.replica != status.replica or copy.index > status.applied:
            return False
        if copy.group in self._unverified:
            self._unverified.remove(copy.group)
            with suppress(NotFound):
                return (await self._read_entry(copy.group, copy.index)).stamp == copy.stamp
        return True

    async def _create_group_copy(self, status: GroupStatus, cut: Cut) -> GroupCopy:
        """Creates the manifest entry for a group that the copy does not have yet.

        A new shard whose whole log is still available is recorded as derived from its parent shards. The copy then need
        not wait for a snapshot of the new shard.
        """
        origin = next((resharding for resharding in cut.reshardings if resharding.has_child(status.group)), None)
        if origin is None or not all(parent in cut.groups for parent in origin.parents):
            return _make_empty_copy(status, status.applied)
        if status.last_term != FIRST_TERM:  # a sole voter writes one NOOP per process, before all other entries
            entry = await self._read_entry(status.group, status.first)
            if entry.kind is not EntryKind.NOOP or self._source.existed_at_start(status.group):
                return _make_empty_copy(status, status.applied)
        copy = _make_empty_copy(status, status.first - 1)
        return replace(copy, origin=Origin(parents=origin.parents, resharding=to_json(origin)))

    async def _read_entry(self, group: GroupId, index: int) -> Entry:
        return (await self._source.log.read(group, LogIndex(index), LogIndex(index), 1))[0]

    async def _append(self, records: list[Record]) -> None:
        if records:
            self._tail = await self._append_to(self._tail, records)
            self._log[self._tail.number] = self._tail
            records.clear()

    async def _append_to(self, segment: Segment, records: Sequence[Record], *, is_journal: bool = False) -> Segment:
        key = self._context.identity.sealing

        def encrypt() -> tuple[Record, ...]:
            return tuple(encrypt_record(key, segment, *record) for record in records)

        is_small = sum(len(content) for _, content in records) <= INLINE_BYTES_MAX
        encrypted = encrypt() if is_small else await asyncio.to_thread(encrypt)
        reply = await self._send(Append(segment, encrypted, is_journal))
        return replace(segment, size=reply.size, batches=segment.batches + 1)

    def _adopt_snapshots(self) -> None:
        for group, (snapshot, first_segment) in list(self._finished.items()):
            copy = self._groups.get(group)
            if copy is not None and copy.index < snapshot.index:
                continue
            del self._finished[group]
            if copy is not None and copy.start <= snapshot.index:
                has_entries, self._is_journal_old = copy.index > snapshot.index, True
                self._groups[group] = replace(
                    copy,
                    snapshot=snapshot,
                    origin=None,
                    start=snapshot.index,
                    stamp=copy.stamp if has_entries else snapshot.stamp,
                    first_segment=max(first_segment, copy.first_segment) if has_entries else 0,
                )

    def _forget_unused_groups_and_segments(self, cut: Cut) -> None:
        needed = set(cut.groups)
        for group, copy in sorted(self._groups.items(), reverse=True):  # a child's ID is above those of its parents
            if group not in needed:
                del self._groups[group]
            elif copy.origin is not None:
                needed.update(copy.origin.parents)
        oldest = min((copy.first_segment for copy in self._groups.values() if copy.first_segment), default=None)
        self._log = {number: segment for number, segment in self._log.items() if oldest and number >= oldest}
        if self._tail.batches and not self._log:
            self._tail = self._make_segment()

    async def _commit(self, cut: Cut) -> None:
        identity = self._context.identity
        manifest = Manifest(
            cluster=identity.cluster_id,
            node=identity.node_id,
            key_id=compute_key_fingerprint(identity.sealing),
            unix_ms=cut.unix_ms,
            control_position=cut.control_position,
            nodes=cut.nodes,
            devices=cut.devices,
            superseded=cut.superseded,
            node_files=b"" if cut.superseded else encrypt_node_files(identity.sealing, cut.node_files),
            groups=tuple(copy for _, copy in sorted(self._groups.items())),
            log=tuple(self._log.values()),
        )
        journal = self.journal
        if journal and cut.needs_journal and journal.segment.size < JOURNAL_BYTES and not self._is_journal_old:
            await self._store(manifest, journal)
        else:
            async with self._journaling:
                await self._store(manifest, await self._begin_journal(manifest) if cut.needs_journal else None)
        self._content = cut.change_key

    async def _begin_journal(self, manifest: Manifest) -> Journal:
        """Returns a new journal with the entries after the manifest, or the former one if only that has them all."""
        journal = Journal(self._source, self._make_segment(), partial(self._append_to, is_journal=True))
        journal.follow(manifest)
        if not await journal.append_round() and self.journal is not None:
            return self.journal
        self._is_journal_old = False
        return journal

    async def _store(self, manifest: Manifest, journal: Journal | None) -> None:
        manifest = replace(manifest, journal=journal.segment if journal else None)
        await self._send(manifest)
        self.stored, self._committed, self.journal = manifest, manifest.numbers, journal
        if journal is not None:
            journal.follow(manifest)

    async def _delete_unused_segments(self) -> None:
        snapshots = [copy.snapshot for copy in self._groups.values()] + [pair[0] for pair in self._finished.values()]
        keep = {*self._committed, *self._log, *(snapshot.segment.number for snapshot in snapshots if snapshot)}
        await self._send(Sweep(frozenset({*keep, self._partial})))

    def _make_segment(self) -> Segment:
        return Segment(number=next(self._numbers), journal=self._context.rng.token_bytes(JOURNAL_ID_BYTES))


def _make_empty_copy(status: GroupStatus, index: int) -> GroupCopy:
    return GroupCopy(group=status.group, replica=status.replica, start=index, index=index)
