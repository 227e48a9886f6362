"""Rebuilds each Raft group's log from the journal that all groups share, and finds the logs that cannot be verified.

The journal is a series of segment files, and is written in batches. After a damaged batch, any group that may have
written to that batch is suspect. Each later segment begins with a record of every group's last index and term. If a
group's replayed log ends at that same index and term, it is complete, by Raft's log matching property. Otherwise, the
group's log has a gap.

Entries after the damage are never joined to earlier entries, because the lost writes may have replaced some earlier
entries. If the damaged batch is the journal's last one, there is no later segment to check against. The suspect groups
then stay unverified, even across restarts, until their leaders confirm their logs (Doubt.TAIL).

Source: docs/adr/0005-damaged-raft-log-batches.md says why this is safe.
Hazard: if all records of a group were lost, the replay does not report that group at all. A caller that finds a group's
database but no log must therefore assume that the replica has forgotten its vote.
"""

from collections import deque
from dataclasses import dataclass, field

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.ids import GroupId, ReplicaId
from dwd.raft.core.types import Entry
from dwd.raft.log.bounds import GroupBounds
from dwd.raft.log.index import GroupIndex
from dwd.raft.log.records import (
    RECORDS_VERSION,
    EntryPlace,
    GroupOpening,
    RecordKind,
    decode_group_opening,
    decode_position,
    decode_write,
)
from dwd.raft.ports import Doubt, LogWrite, RecoveredLog
from dwd.runtime.journal.frames import FrameHeader
from dwd.runtime.journal.recovery import Damage, DamageKind, Recovery, SegmentBegun
from dwd.runtime.journal.scan import ScannedBatch


@dataclass(slots=True, kw_only=True)
class _ReplayedEntry:
    entry: Entry
    segment: int
    place: EntryPlace


@dataclass(slots=True, kw_only=True)
class _Group:
    """A group's log during replay.

    `held` contains the replayed entries, and ends at `bounds.last_index`. Entries missing before `held` are detected
    when the replay ends.
    """

    bounds: GroupBounds
    held: deque[_ReplayedEntry] = field(default_factory=deque)
    suspect: Doubt = Doubt.NONE
    severed: bool = False
    """Whether entries may be missing between `held` and the next replayed write."""

    @property
    def first_replayed_index(self) -> int:
        return self.held[0].entry.index if self.held else self.bounds.last_index + 1

    def mark_suspect(self, doubt: Doubt) -> None:
        if self.suspect is not Doubt.CORRUPT:
            self.suspect = doubt
        self.severed = self.severed or doubt is Doubt.CORRUPT

    def write(self, write: LogWrite, segment: int, base: int, places: tuple[EntryPlace, ...]) -> None:
        if write.reset is not None:
            self.held.clear()
            self.severed = False
            self.bounds.write(LogWrite(group=write.group, replica=write.replica, reset=write.reset))
        if write.entries:
            first = write.entries[0].index
            if first > self.bounds.last_index + 1:
                self.mark_suspect(Doubt.CORRUPT)
            if self.severed:
                self.held.clear()
                self.severed = False
            while self.held and self.held[-1].entry.index >= first:
                self.held.pop()
            for entry, place in zip(write.entries, places, strict=True):
                location = EntryPlace(offset=base + place.offset, length=place.length)
                self.held.append(_ReplayedEntry(entry=entry, segment=segment, place=location))
        if write.tail_confirmed and self.suspect is Doubt.TAIL:
            self.suspect = Doubt.NONE
        self.bounds.write(
            LogWrite(
                group=write.group,
                replica=write.replica,
                hard_state=write.hard_state,
                entries=write.entries[-1:],
                tail_confirmed=write.tail_confirmed,
                witness=write.witness,
            )
        )

    def open(self, opening: GroupOpening) -> None:
        """Adopts the group's state from the record at the start of a segment.

        The entries replayed so far are kept only if their last index and term match the record.
        """
        same_end = (self.bounds.last_index, self.bounds.last_term) == (opening.last_index, opening.last_term)
        if not same_end:
            self.held.clear()
        self.bounds = bounds_of(opening)
        self.suspect = Doubt.NONE
        self.severed = False
        self.trim()

    def trim(self) -> None:
        while self.held and self.held[0].entry.index <= self.bounds.compacted.index:
            self.held.popleft()

    def doubt(self) -> Doubt:
        """Returns whether the replayed log is complete, has an unverified tail, or is corrupt."""
        doubts = {self.bounds.doubt, self.suspect}
        if Doubt.CORRUPT in doubts or self.first_replayed_index > self.bounds.compacted.index + 1:
            return Doubt.CORRUPT
        return Doubt.TAIL if Doubt.TAIL in doubts else Doubt.NONE


class Replay:
    """Replays a journal. After `run`, the methods `logs`, `bounds` and `indexes` return the recovered state."""

    def __init__(self) -> None:
        self.damages: list[Damage] = []
        self.segments: list[int] = []
        self._groups: dict[GroupId, _Group] = {}
        self._may_have_lost_groups = False
        """Whether damage since the segment began may have destroyed frames of groups that the replay has not seen."""

    def run(self, recovery: Recovery) -> None:
        """Replays every batch. Raises Corrupt, VersionRefused or StorageFailed."""
        for event in recovery:
            match event:
                case SegmentBegun():
                    _check_version(event)
                    self.segments.append(event.segment)
                case ScannedBatch():
                    self._replay_batch(tuple(zip(event.head.frames, event.payloads, strict=True)))
                case Damage():
                    self._handle_damage(event)
        for group in self._groups.values():
            group.trim()
            group.bounds.doubt = group.doubt()
            if group.first_replayed_index > group.bounds.compacted.index + 1:
                group.held.clear()

    def mark_tails_unverified(self) -> None:
        """Marks every group's log as possibly lacking its newest entries.

        Call this if the journal may be an outdated copy.
        """
        for group in self._groups.values():
            if group.bounds.doubt is Doubt.NONE:
                group.bounds.doubt = Doubt.TAIL

    def logs(self) -> dict[GroupId, RecoveredLog]:
        return {
            name: RecoveredLog(
                group=name,
                replica=group.bounds.replica,
                hard_state=group.bounds.hard_state,
                compacted=group.bounds.compacted,
                entries=tuple(held.entry for held in group.held),
                doubt=group.bounds.doubt,
                witness=group.bounds.witness,
            )
            for name, group in self._groups.items()
        }

    def bounds(self) -> list[GroupBounds]:
        return [group.bounds for group in self._groups.values()]

    def indexes(self) -> dict[GroupId, GroupIndex]:
        indexes: dict[GroupId, GroupIndex] = {}
        for name, group in self._groups.items():
            index = indexes[name] = GroupIndex(group.bounds.replica, group.bounds.compacted)
            for held in group.held:
                index.append(held.entry.index, held.segment, held.place.offset, (held.place.length,))
            index.submitted_last = index.last
        return indexes

    def _replay_batch(self, frames: tuple[tuple[FrameHeader, memoryview], ...]) -> None:
        if frames and frames[0][0].kind == RecordKind.OPENED:
            listed = {GroupId(header.group) for header, _ in frames if header.kind == RecordKind.GROUP}
            for gone in self._groups.keys() - listed:
                del self._groups[gone]
            self._may_have_lost_groups = False
        for header, payload in frames:
            self._replay_frame(header, payload)

    def _replay_frame(self, header: FrameHeader, payload: memoryview) -> None:
        name, replica = GroupId(header.group), ReplicaId(header.replica)
        match header.kind:
            case RecordKind.WRITE:
                write, places = decode_write(name, replica, payload)
                group = self._groups.get(name)
                if group is None or group.bounds.replica != replica:
                    group = self._groups[name] = _Group(bounds=GroupBounds(group=name, replica=replica))
                    if self._may_have_lost_groups:
                        group.mark_suspect(Doubt.CORRUPT)
                group.write(write, header.position.segment, header.position.offset, places)
            case RecordKind.COMPACTED:
                group = self._groups.get(name)
                if group is not None and group.bounds.replica == replica:
                    group.bounds.compact(decode_position(payload)[0])
                    group.trim()
            case RecordKind.DROPPED:
                self._groups.pop(name, None)
            case RecordKind.GROUP:
                self._apply_opening_record(decode_group_opening(name, replica, payload))
            case RecordKind.OPENED:
                return
            case _:
                raise Corrupt("raft.log_record", f"unknown frame type {header.kind} in the Raft log")

    def _apply_opening_record(self, opening: GroupOpening) -> None:
        group = self._groups.get(opening.group)
        if group is None or group.bounds.replica != opening.replica:
            self._groups[opening.group] = _Group(bounds=bounds_of(opening))
        else:
            group.open(opening)

    def _handle_damage(self, damage: Damage) -> None:
        self.damages.append(damage)
        doubt = Doubt.TAIL if damage.verdict is DamageKind.TORN else Doubt.CORRUPT
        if damage.frames is None:
            self._may_have_lost_groups = True
            for group in self._groups.values():
                group.mark_suspect(doubt)
            return
        affected: set[int] = set()
        for header in damage.frames:
            if header.kind == RecordKind.OPENED:
                continue
            affected.add(header.group)
            name, replica = GroupId(header.group), ReplicaId(header.replica)
            damaged = self._groups.get(name)
            if damaged is None or (damaged.bounds.replica != replica and doubt is Doubt.CORRUPT):
                # The replica existed, or was created in a batch that may have been acknowledged: keep it, unverified.
                damaged = self._groups[name] = _Group(bounds=GroupBounds(group=name, replica=replica))
            damaged.mark_suspect(doubt)
        for header, payload in damage.sound:
            # Never treat these frames as an opening: a group whose record was lost has not been removed. Skip any
            # group that lost a frame, because its entries must not be joined across the gap.
            if header.group not in affected:
                self._replay_frame(header, payload)


def bounds_of(opening: GroupOpening) -> GroupBounds:
    return GroupBounds(
        group=opening.group,
        replica=opening.replica,
        hard_state=opening.hard_state,
        compacted=opening.compacted,
        last_index=opening.last_index,
        last_term=opening.last_term,
        doubt=opening.doubt,
        witness=opening.witness,
    )


def _check_version(event: SegmentBegun) -> None:
    version = int.from_bytes(event.header.content, "big") if event.header is not None else RECORDS_VERSION
    if version > RECORDS_VERSION:
        raise VersionRefused(
            "raft.log_version",
            f"the Raft log has version {version} records, but this daemon supports up to {RECORDS_VERSION}",
            hint="use a newer dwd binary with this data",
        )
