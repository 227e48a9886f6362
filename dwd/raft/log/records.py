"""Encodes the Raft log's records in format version 1. All numbers are big-endian.

Each record is the payload of one journal frame, whose header holds the group and the replica. A number before a field
is its byte offset.

    WRITE      One LogWrite, or a part of a long one.
               0 flags u8 (1 hard state, 2 reset, 4 tail confirmed, 8 witness) | 1 zeros (3) | 4 entries u32
               hard state, if flagged: term u64 | vote u64 | commit u64
               position, if flagged reset
               entries, each: 0 index u64 | 8 term u64 | 16 stamp u64 | 24 kind u8 | 25 zeros (3)
                             28 payload length u32 | 32 crc32c u32 of bytes 0-31 and payload | 36 payload
    COMPACTED  The group's entries up to this position are no longer needed, because they are durable elsewhere.
               position
    DROPPED    The group was removed from this node. The payload is empty.
    OPENED     The first frame of every segment. One GROUP frame follows for each group.
               The journal also writes this kind as padding, in the last frame of a batch.
               0 groups u32
    GROUP      One group's state at the start of the segment.
               0 doubt u8 | 1 witness u8 | 2 zeros (6) | hard state | last index u64 | last term u64
               position up to which the log is compacted

    position   index u64 | term u64 | stamp u64 | configuration length u32 | configuration

An entry carries its own checksum so that part of a long frame can be read and verified.
"""

import struct
from collections.abc import Iterator
from dataclasses import replace
from enum import IntEnum

from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, InvalidArgument, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, ReplicaId, Stamp, Term
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.units import KIB, MIB
from dwd.raft.core.configuration_codec import decode_configuration, encode_configuration
from dwd.raft.core.types import Entry, EntryKind, HardState, SnapshotMeta
from dwd.raft.ports import Doubt, LogWrite
from dwd.runtime.journal.frames import FRAME_BYTES_MAX, Frame

RECORDS_VERSION = 1
ENTRY_PAYLOAD_BYTES_MAX = 4 * MIB
FRAME_ENTRIES_BYTES = 1 * MIB
"""The size at which a frame counts as full. The remaining entries of a write then go into the next frame."""

_WRITE = struct.Struct(">B3xI")
_HARD_STATE = struct.Struct(">QQQ")
_POSITION = struct.Struct(">QQQI")
_ENTRY = struct.Struct(">QQQB3xI")
_CRC = struct.Struct(">I")
_OPENED = struct.Struct(">I")
_GROUP = struct.Struct(">BB6xQQQQQ")
_HAS_HARD_STATE, _HAS_RESET, _TAIL_CONFIRMED, _WITNESS = 1, 2, 4, 8

ENTRY_HEADER_BYTES = _ENTRY.size + _CRC.size

if not COMMAND_BYTES_MAX <= ENTRY_PAYLOAD_BYTES_MAX or (
    FRAME_ENTRIES_BYTES + ENTRY_HEADER_BYTES + ENTRY_PAYLOAD_BYTES_MAX + 64 * KIB > FRAME_BYTES_MAX
):
    raise InvariantViolation(
        "the largest command must fit in an entry, and a full frame plus one entry must fit in a frame"
    )


class RecordKind(IntEnum):
    WRITE = 1
    COMPACTED = 2
    DROPPED = 3
    OPENED = 4
    GROUP = 5


@frozen
class GroupOpening:
    """A group's state at the start of a segment, which summarizes all earlier segments."""

    group: GroupId
    replica: ReplicaId
    hard_state: HardState
    compacted: SnapshotMeta
    last_index: LogIndex
    last_term: Term
    doubt: Doubt
    witness: bool = False


@frozen
class EntryPlace:
    """An entry's location in its frame's payload. `length` includes the entry's header."""

    offset: int
    length: int


_DOUBTS = (Doubt.NONE, Doubt.TAIL, Doubt.CORRUPT)


def split_write(write: LogWrite) -> Iterator[LogWrite]:
    """Splits `write` into parts that each fit a frame, usually just one. Later parts carry only entries."""
    start, filled = 0, 0
    for offset, entry in enumerate(write.entries):
        filled += ENTRY_HEADER_BYTES + len(entry.payload)
        if filled >= FRAME_ENTRIES_BYTES and offset + 1 < len(write.entries):
            yield _slice_write(write, start, offset + 1)
            start, filled = offset + 1, 0
    yield write if start == 0 else _slice_write(write, start, len(write.entries))


def encode_write(write: LogWrite) -> tuple[Frame, tuple[int, ...]]:
    """Returns the frame for a write, and its entries' sizes including headers. Raises InvalidArgument."""
    flags = (_TAIL_CONFIRMED if write.tail_confirmed else 0) | (_WITNESS if write.witness else 0)
    prefix = b""
    if write.hard_state is not None:
        flags |= _HAS_HARD_STATE
        prefix = encode_hard_state(write.hard_state)
    if write.reset is not None:
        flags |= _HAS_RESET
        prefix += encode_position(write.reset)
    pieces = [_WRITE.pack(flags, len(write.entries)), prefix]
    for entry in write.entries:
        pieces += (_encode_entry_header(entry), entry.payload)
    frame = Frame(kind=RecordKind.WRITE, group=write.group, replica=write.replica, pieces=(b"".join(pieces),))
    return frame, tuple(ENTRY_HEADER_BYTES + len(entry.payload) for entry in write.entries)


def decode_write(group: GroupId, replica: ReplicaId, payload: memoryview) -> tuple[LogWrite, tuple[EntryPlace, ...]]:
    """Decodes one frame from `encode_write`, and locates its entries. Raises Corrupt."""
    try:
        flags, count = _WRITE.unpack_from(payload)
        offset = _WRITE.size
        hard_state, reset = None, None
        if flags & _HAS_HARD_STATE:
            hard_state = decode_hard_state(payload[offset:])
            offset += _HARD_STATE.size
        if flags & _HAS_RESET:
            reset, size = decode_position(payload[offset:])
            offset += size
        entries: list[Entry] = []
        places: list[EntryPlace] = []
        for _ in range(count):
            entry, size = decode_entry(payload[offset:])
            entries.append(entry)
            places.append(EntryPlace(offset=offset, length=size))
            offset += size
    except struct.error as error:
        raise Corrupt("raft.log_record", "a log record is truncated", group=group) from error
    if offset != len(payload):
        raise Corrupt("raft.log_record", "a log record has trailing bytes", group=group)
    write = LogWrite(
        group=group,
        replica=replica,
        hard_state=hard_state,
        entries=tuple(entries),
        reset=reset,
        tail_confirmed=bool(flags & _TAIL_CONFIRMED),
        witness=bool(flags & _WITNESS),
    )
    return write, tuple(places)


def decode_entry(content: memoryview) -> tuple[Entry, int]:
    """Returns the first entry in `content` and its size. Raises Corrupt, or struct.error for a short header."""
    index, term, stamp, kind, length = _ENTRY.unpack_from(content)
    (stored_crc,) = _CRC.unpack_from(content, _ENTRY.size)
    end = ENTRY_HEADER_BYTES + length
    payload = bytes(content[ENTRY_HEADER_BYTES:end])
    if len(payload) != length or stored_crc != crc32c(payload, crc32c(bytes(content[: _ENTRY.size]))):
        raise Corrupt("raft.log_entry", f"checksum mismatch in log entry {index}", index=index)
    entry = Entry(index=LogIndex(index), term=Term(term), kind=EntryKind(kind), stamp=Stamp(stamp), payload=payload)
    return entry, end


def encode_hard_state(state: HardState) -> bytes:
    return _HARD_STATE.pack(state.term, state.vote, state.commit)


def decode_hard_state(content: memoryview) -> HardState:
    term, vote, commit = _HARD_STATE.unpack_from(content)
    return HardState(term=Term(term), vote=ReplicaId(vote), commit=LogIndex(commit))


def encode_position(meta: SnapshotMeta) -> bytes:
    configuration = encode_configuration(meta.configuration)
    return _POSITION.pack(meta.index, meta.term, meta.stamp, len(configuration)) + configuration


def decode_position(content: memoryview) -> tuple[SnapshotMeta, int]:
    """Returns the position and its encoded size. Raises Corrupt."""
    if len(content) < _POSITION.size:
        raise Corrupt("raft.log_record", "a log position is truncated")
    index, term, stamp, length = _POSITION.unpack_from(content)
    end = _POSITION.size + length
    meta = SnapshotMeta(
        index=LogIndex(index),
        term=Term(term),
        stamp=Stamp(stamp),
        configuration=decode_configuration(bytes(content[_POSITION.size : end])),
    )
    return meta, end


def compacted_frame(group: GroupId, replica: ReplicaId, position: SnapshotMeta) -> Frame:
    return Frame(kind=RecordKind.COMPACTED, group=group, replica=replica, pieces=(encode_position(position),))


def dropped_frame(group: GroupId, replica: ReplicaId) -> Frame:
    return Frame(kind=RecordKind.DROPPED, group=group, replica=replica, pieces=())


def opening_frames(groups: list[GroupOpening]) -> list[Frame]:
    """Returns an OPENED frame, followed by one GROUP frame per group."""
    frames = [Frame(kind=RecordKind.OPENED, group=0, replica=0, pieces=(_OPENED.pack(len(groups)),))]
    for opening in groups:
        payload = _GROUP.pack(
            _DOUBTS.index(opening.doubt),
            opening.witness,
            opening.hard_state.term,
            opening.hard_state.vote,
            opening.hard_state.commit,
            opening.last_index,
            opening.last_term,
        ) + encode_position(opening.compacted)
        frames.append(Frame(kind=RecordKind.GROUP, group=opening.group, replica=opening.replica, pieces=(payload,)))
    return frames


def decode_group_opening(group: GroupId, replica: ReplicaId, payload: memoryview) -> GroupOpening:
    """Decodes the payload of a GROUP frame. Raises Corrupt."""
    try:
        doubt, witness, term, vote, commit, last_index, last_term = _GROUP.unpack_from(payload)
        compacted, _ = decode_position(payload[_GROUP.size :])
    except struct.error as error:
        raise Corrupt("raft.log_record", "an opening record is truncated", group=group) from error
    if doubt >= len(_DOUBTS):
        raise Corrupt("raft.log_record", f"unknown verification state {doubt} in an opening record", group=group)
    return GroupOpening(
        group=group,
        replica=replica,
        hard_state=HardState(term=Term(term), vote=ReplicaId(vote), commit=LogIndex(commit)),
        compacted=compacted,
        last_index=LogIndex(last_index),
        last_term=Term(last_term),
        doubt=_DOUBTS[doubt],
        witness=bool(witness),
    )


def _slice_write(write: LogWrite, start: int, end: int) -> LogWrite:
    entries = write.entries[start:end]
    if start == 0:
        return replace(write, entries=entries)
    return LogWrite(group=write.group, replica=write.replica, entries=entries)


def _encode_entry_header(entry: Entry) -> bytes:
    if len(entry.payload) > ENTRY_PAYLOAD_BYTES_MAX:
        raise InvalidArgument("raft.entry_size", f"log entry {entry.index} is too large ({len(entry.payload)} bytes)")
    fixed = _ENTRY.pack(entry.index, entry.term, entry.stamp, entry.kind, len(entry.payload))
    return fixed + _CRC.pack(crc32c(entry.payload, crc32c(fixed)))
