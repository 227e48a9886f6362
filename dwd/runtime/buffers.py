"""Buffers that are about to be overwritten whole, and so need not be filled with zeros first."""

from __future__ import annotations

import ctypes
import mmap
from collections.abc import Callable, Iterator, Sequence

from dwd.base.units import KIB
from dwd.runtime.files import Buffer

CLEARED_BYTES_MAX = 32 * KIB
"""Up to this size, clearing costs less than a call through ctypes."""

_new: Callable[[None, int], bytearray] = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_char_p, ctypes.c_ssize_t)(
    ("PyByteArray_FromStringAndSize", ctypes.pythonapi)
)


def uninitialized(size: int) -> bytearray:
    """Hazard: it holds whatever this process has freed. No byte of it may be used before it is written."""
    return bytearray(size) if size <= CLEARED_BYTES_MAX else _new(None, size)


def page_aligned(buffers: Sequence[Buffer], piece_bytes: int) -> Iterator[memoryview]:
    """Yields the bytes of all buffers in pieces that begin at a page of memory. Each overwrites the one before."""
    size = min(sum(map(len, buffers)), piece_bytes)
    memory = uninitialized(size + mmap.PAGESIZE)
    start = -ctypes.addressof(ctypes.c_char.from_buffer(memory)) % mmap.PAGESIZE
    piece, filled = memoryview(memory)[start : start + size], 0
    for buffer in buffers:
        rest = memoryview(buffer)
        while count := min(len(rest), size - filled):
            piece[filled : filled + count], rest = rest[:count], rest[count:]
            if (filled := filled + count) == size:
                yield piece
                filled = 0
    if filled:
        yield piece[:filled]
