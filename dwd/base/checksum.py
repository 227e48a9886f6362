"""CRC32C over buffers of any kind.

The C extension takes `bytes` and ctypes arrays, but no views. A writable buffer is shown to it as arrays, without a
copy. Any other is copied in pieces that stay in the processor's cache.
"""

from __future__ import annotations

import ctypes
from collections.abc import Callable

import google_crc32c

PIECE_BYTES = 64 * 1024

_extend: Callable[[int, object], int] = google_crc32c.extend
_as_array = (ctypes.c_ubyte * PIECE_BYTES).from_buffer


def crc32c(content: bytes | bytearray | memoryview, crc: int = 0) -> int:
    """Return the CRC32C of `content`. To continue a checksum, pass that of the bytes before as `crc`."""
    if len(content) < PIECE_BYTES or type(content) is bytes:
        return _extend(crc, bytes(content))
    view = memoryview(content).cast("B")
    for start in range(0, len(view), PIECE_BYTES):
        piece = view[start : start + PIECE_BYTES]
        crc = _extend(crc, bytes(piece) if piece.readonly or len(piece) < PIECE_BYTES else _as_array(piece))
    return crc
