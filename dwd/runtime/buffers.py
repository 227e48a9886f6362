"""Allocates uninitialized buffers for callers that overwrite them completely.

malloc's heap serves as the buffer pool. `dwd.runtime.allocator` keeps it paged in while buffers are in demand.
Invariant: a buffer is never released explicitly. Its memory is reused only when the last view of it is gone.
"""

import ctypes
import mmap
from collections.abc import Callable, Iterator, Sequence

from dwd.base.units import GIB, KIB
from dwd.runtime.files import Buffer

CLEARED_BYTES_MAX = 32 * KIB
"""The largest buffer that is zeroed anyway. Zeroing so little costs less than the ctypes call that avoids it."""
LARGE_BYTES_MIN = 128 * KIB

_new: Callable[[None, int], bytearray] = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_char_p, ctypes.c_ssize_t)(
    ("PyByteArray_FromStringAndSize", ctypes.pythonapi)
)
_new_bytes: Callable[[None, int], bytes] = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_char_p, ctypes.c_ssize_t)(
    ("PyBytes_FromStringAndSize", ctypes.pythonapi)
)
_address_of_bytes: Callable[[bytes], int] = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object)(
    ("PyBytes_AsString", ctypes.pythonapi)
)


class _Window(ctypes.Array[ctypes.c_ubyte]):
    """Gives writable access to the memory of `owner`, and keeps it alive.

    One ctypes type serves all sizes, because creating types is slow.
    """

    _type_, _length_ = ctypes.c_ubyte, GIB
    owner: bytes


class Demand:
    """Counts the bytes of all large buffers allocated so far. Racing threads may lose an update, which is harmless."""

    total_bytes = 0


DEMAND = Demand()


def allocate_uninitialized(size: int) -> bytearray:
    """Returns a buffer that is not necessarily zeroed.

    Hazard: it holds whatever this process has freed. No byte may be read before it is written.
    """
    return bytearray(size) if size <= CLEARED_BYTES_MAX else _new(None, size)


def allocate_write_once(size: int) -> tuple[memoryview, memoryview]:
    """Returns two views of an uninitialized buffer: one to fill it, and one to pass on afterwards.

    Large buffers are `bytes` objects. This avoids a copy: a TLS transport copies any data that it cannot send at once,
    unless that data is a view of `bytes`.

    Hazard: the first view must not be written after the second was passed on.
    """
    if not LARGE_BYTES_MIN <= size <= GIB:
        view = memoryview(allocate_uninitialized(size))
        return view, view
    DEMAND.total_bytes += size
    content = _new_bytes(None, size)
    window = _Window.from_address(_address_of_bytes(content))
    window.owner = content
    return memoryview(window).cast("B")[:size], memoryview(content)


def detach_views(pieces: list[Buffer]) -> None:
    """Replaces the views in `pieces` with copies if their underlying buffers are much larger, so those can be freed."""
    owners = {id(piece.obj): memoryview(piece.obj).nbytes for piece in pieces if isinstance(piece, memoryview)}
    if sum(owners.values()) > 2 * sum(map(len, pieces)) + LARGE_BYTES_MIN:
        pieces[:] = map(bytes, pieces)


def iter_page_aligned(buffers: Sequence[Buffer], piece_bytes: int) -> Iterator[memoryview]:
    """Yields the data in page-aligned pieces. They share one buffer, so each overwrites the previous one."""
    size = min(sum(map(len, buffers)), piece_bytes)
    memory = allocate_uninitialized(size + mmap.PAGESIZE)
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
