"""Encodes a message as a batch of entries, each with its length and its correlation id.

    batch     entries { [length u32][correlation u64][entry of that length] }, big-endian

Entries are opaque here. They are passed in pieces, so a payload is copied only once, into the message.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence

from dwd.base.errors import Corrupt
from dwd.runtime.files import Buffer

_ENTRY = struct.Struct(">IQ")
ENTRY_HEAD_BYTES = _ENTRY.size

Pieces = Sequence[Buffer]


def size_of(entry: Pieces) -> int:
    return sum(map(len, entry))


class BatchCodec:
    """A `Codec` whose messages are bytes, going out as pieces and coming in as views of the message."""

    def join(self, entries: Sequence[tuple[int, Pieces]]) -> bytes:
        pieces: list[Buffer] = []
        for correlation, entry in entries:
            pieces.append(_ENTRY.pack(sum(map(len, entry)), correlation))
            pieces.extend(entry)
        return b"".join(pieces)

    def split(self, message: Buffer) -> list[tuple[int, memoryview, int]]:
        view, at = memoryview(message), 0
        end = len(view)
        found: list[tuple[int, memoryview, int]] = []
        while at < end:
            if at + ENTRY_HEAD_BYTES > end:
                raise Corrupt("exchange.cut_short", "a message from another node is truncated")
            length, correlation = _ENTRY.unpack_from(view, at)
            at += ENTRY_HEAD_BYTES
            if at + length > end:
                raise Corrupt("exchange.cut_short", "a message from another node is truncated")
            found.append((correlation, view[at : at + length], length))
            at += length
        return found
