"""Packs a list of byte strings into one: `[count u32][length u32]...[bytes]...`, big-endian."""

import struct
from collections.abc import Sequence
from itertools import accumulate, pairwise

from dwd.base.errors import Corrupt

_NUMBER_BYTES = 4


def pack_list(items: Sequence[bytes], *, prefix: bytes = b"") -> bytes:
    return b"".join([prefix, struct.pack(f">{len(items) + 1}I", len(items), *map(len, items)), *items])


def unpack_list(packed: bytes, *, offset: int = 0) -> list[bytes]:
    """Returns the list that fills `packed` from `offset` to its end. Raises Corrupt."""
    count = int.from_bytes(packed[offset : offset + _NUMBER_BYTES])
    first = offset + _NUMBER_BYTES * (1 + count)
    if first <= len(packed):
        bounds = list(accumulate(struct.unpack_from(f">{count}I", packed, offset + _NUMBER_BYTES), initial=first))
        if bounds[-1] == len(packed):
            return [packed[start:end] for start, end in pairwise(bounds)]
    raise Corrupt("meta.message_malformed", "the lengths in a list do not match its size")
