"""Encodes audit records for storage and for query answers.

A chunk is a run of consecutive records that are stored in one database row. A span is a run of chunks that share one
entry in the search index. That entry lists the span's search terms, which are the distinct values of its events'
`INDEXED` fields. Numbers are big-endian.

    a chunk          for each event: u32 length | event
    a span's terms   for each search term: u32 CRC-32 of the term
    a query answer   for each record: u64 sequence | u64 timestamp | u64 node |
                     32 bytes previous hash | 32 bytes hash | u32 length | event
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from zlib import crc32

from dwd.base.errors import Corrupt
from dwd.base.formats.audit.events import ACT_HEAD, TEXT_FIELDS
from dwd.base.formats.audit.records import Record
from dwd.base.units import KIB

CHUNK_RECORDS = 32
CHUNK_BYTES = 32 * KIB
"""The record count and the size at which a chunk of audit records ends, whichever is reached first.

Chunks are small because reading one record requires hashing its whole chunk.
"""
INDEXED = tuple(
    TEXT_FIELDS.index(name)
    for name in ("kind", "outcome", "action", "user", "credential", "address", "bucket", "request_id")
)

_LENGTH = struct.Struct(">I")
PACKED_HEAD = struct.Struct(">QQQ32s32sI")


def split_into_chunks(acts: Sequence[bytes]) -> Iterator[Sequence[bytes]]:
    start = size = 0
    for end, event in enumerate(acts, 1):
        size += len(event)
        if end - start == CHUNK_RECORDS or size >= CHUNK_BYTES or end == len(acts):
            yield acts[start:end]
            start, size = end, 0


def join_events(acts: Iterable[bytes]) -> bytes:
    return b"".join([_LENGTH.pack(len(event)) + event for event in acts])


def split_events(joined: bytes) -> list[bytes]:
    """Splits a chunk into its encoded events. Raises Corrupt."""
    events, end = [], 0
    while end + _LENGTH.size < len(joined):
        start = end + _LENGTH.size
        end = start + _LENGTH.unpack_from(joined, end)[0]
        events.append(joined[start:end])
    if end != len(joined) or not events:
        raise Corrupt("audit.malformed", "these bytes are no run of acts")  # stored text
    return events


def hash_search_term(text: bytes) -> bytes:
    return _LENGTH.pack(crc32(text))


def summarize_events(acts: Iterable[bytes]) -> tuple[list[int], list[bytes]]:
    """Returns the events' times, and their hashed search terms in a fixed order.

    Raises ValueError for a malformed event.
    """
    times, texts = [], dict[bytes, None]()
    for event in acts:
        if len(event) < ACT_HEAD.size:
            raise ValueError("an act is too short")  # stored text
        _, at_ms, *lengths = ACT_HEAD.unpack_from(event)
        ends = list(accumulate(lengths, initial=ACT_HEAD.size))
        if ends[-1] != len(event):
            raise ValueError("the lengths of an act do not add up")  # stored text
        times.append(at_ms)
        for field in INDEXED:
            texts[event[ends[field] : ends[field + 1]]] = None
    return times, [hash_search_term(text) for text in texts if text]


def unpack_records(packed: bytes) -> tuple[Record, ...]:
    records, end = [], 0
    while end < len(packed):
        sequence, stamp, node, previous, digest, length = PACKED_HEAD.unpack_from(packed, end)
        end += PACKED_HEAD.size + length
        body = packed[end - length : end]
        records.append(Record(sequence=sequence, stamp=stamp, node=node, previous=previous, body=body, hash=digest))
    return tuple(records)
