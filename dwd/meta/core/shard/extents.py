"""Encodes the content of an object or a part as a sequence of extents. An extent is a byte range of a block.

The columns `blocks` of objects, versions and lists hold one of two forms, big-endian:

    form 1    (block 16 bytes)...                                  whole blocks only; its length is even
    form 2    0x02, (block 16 bytes, offset u32, length u32)...    from version 12 of a shard on; its length is odd

Invariants:
* each extent is one reference to its block, even if the same block appears twice in a list;
* offsets count plain bytes, so they stay true when a block is repaired, re-encoded or sent to a remote tier;
* an encrypted block is always referenced whole, because its ciphertext is bound to its place in one object.
"""

import struct
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from dwd.base import gates
from dwd.base.blocks import StoredBlock
from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.ids import BLOCK_ID_BYTES, BlockId

VERSION = gates.PARTIAL_EXTENTS
"""The first shard version in which an extent may cover only part of a block."""
FORMAT = 2
_EXTENT = struct.Struct(f">{BLOCK_ID_BYTES}sII")


class Extent(NamedTuple):
    """A range of a block's plaintext. A `length` of 0 means the whole block."""

    block: BlockId
    offset: int = 0
    length: int = 0


def encode(extents: Sequence[Extent]) -> bytes:
    """Returns the shortest form that can hold the extents."""
    if any(extent.length for extent in extents):
        return bytes([FORMAT]) + b"".join(_EXTENT.pack(*extent) for extent in extents)
    return b"".join(extent.block for extent in extents)


def encode_whole(blocks: Iterable[StoredBlock]) -> bytes:
    """Encodes a list of whole blocks."""
    return b"".join([stored.block for stored in blocks])


def decode(encoded: bytes) -> list[Extent]:
    """Decodes a list of extents. Raises Corrupt, or VersionRefused if a later release wrote an unknown format."""
    size = len(encoded)
    if size % BLOCK_ID_BYTES == 0:
        return [Extent(BlockId(encoded[start : start + BLOCK_ID_BYTES])) for start in range(0, size, BLOCK_ID_BYTES)]
    if size % 2 and encoded[0] > FORMAT:
        raise VersionRefused("meta.extents_form", f"extents have the form {encoded[0]}", hint="run a newer daemon")
    if encoded[0] != FORMAT or size % _EXTENT.size != 1:
        raise Corrupt("meta.extents_malformed", "a list of extents is cut short")
    return [Extent(*fields) for fields in _EXTENT.iter_unpack(encoded[1:])]


def decode_block_ids(encoded: bytes) -> list[BlockId]:
    """Returns the block of each extent. Raises as `decode` does."""
    if len(encoded) == BLOCK_ID_BYTES:
        return [BlockId(encoded)]
    return [extent.block for extent in decode(encoded)]
