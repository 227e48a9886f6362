"""Encodes a message as a batch of entries, each with its length and its correlation id.

    batch     entries { [length u32][correlation u64][entry of that length] }, big-endian

This module does not interpret the entries. Each entry is passed as a list of buffers (pieces), so that a socket can
send large buffers without copying them.
"""

import struct
from collections.abc import Sequence

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.runtime.files import Buffer

_ENTRY = struct.Struct(">IQ")
ENTRY_HEAD_BYTES = _ENTRY.size

SCATTERED_BYTES_MIN = 128 * KIB
"""Above this mean entry size, a message's buffers are sent separately, because joining them would cost more."""

Pieces = Sequence[Buffer]


@frozen(kw_only=False)
class Scattered:
    """A message that consists of several buffers.

    Hazard: the buffers must not be modified afterwards, because a socket may send them much later.
    """

    pieces: Pieces

    def __bytes__(self) -> bytes:
        return b"".join(self.pieces)


def count_bytes(entry: Pieces) -> int:
    return sum(map(len, entry))


def get_buffers(message: Buffer | Scattered) -> Pieces:
    return message.pieces if isinstance(message, Scattered) else (message,)


class BatchCodec:
    """A `Codec` for binary messages. It encodes lists of buffers, and decodes entries as views of the message."""

    scatters = False

    def join(self, entries: Sequence[tuple[int, Pieces]]) -> bytes | Scattered:
        """Encodes the entries as one message, each prefixed with its length and correlation ID."""
        pieces: list[Buffer] = []
        total = 0
        for correlation, entry in entries:
            total += (size := count_bytes(entry))
            pieces.append(_ENTRY.pack(size, correlation))
            pieces.extend(entry)
        return Scattered(pieces) if self.scatters and total > SCATTERED_BYTES_MIN * len(entries) else b"".join(pieces)

    def split(self, message: Buffer) -> list[tuple[int, memoryview, int]]:
        """Decodes a message into (correlation ID, entry, size) tuples. Raises Corrupt if it is truncated."""
        view, offset = memoryview(message), 0
        end = len(view)
        entries: list[tuple[int, memoryview, int]] = []
        while offset < end:
            if offset + ENTRY_HEAD_BYTES > end:
                raise Corrupt("exchange.cut_short", "a message from another node is truncated")
            length, correlation = _ENTRY.unpack_from(view, offset)
            offset += ENTRY_HEAD_BYTES
            if offset + length > end:
                raise Corrupt("exchange.cut_short", "a message from another node is truncated")
            entries.append((correlation, view[offset : offset + length], length))
            offset += length
        return entries


class ScatteringCodec(BatchCodec):
    """A codec that does not join the buffers of a large message, which saves a copy.

    The stream that it is used with must accept `Scattered` messages.
    """

    scatters = True
