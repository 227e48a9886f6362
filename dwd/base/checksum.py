"""CRC32C over buffers of any kind.

Large buffers are read in place, by google-crc32c or by the faster routine that `dwd.runtime.isal_library` installs.
"""

import ctypes
from collections.abc import Callable, Iterable
from functools import cache
from itertools import repeat

import google_crc32c

from dwd.base.buffer_address import address_of

PIECE_BYTES = 64 * 1024
CALL_BYTES_MAX = 64 * PIECE_BYTES

Routine = Callable[[int, int, int], int]
"""A function that extends a checksum over raw memory. Its arguments are the checksum, an address and a size."""

_extend: Callable[[int, object], int] = google_crc32c.extend
_piece_at = (ctypes.c_ubyte * PIECE_BYTES).from_address


def extend_with_google_crc32c(crc: int, address: int, size: int) -> int:
    """Continues a CRC32C over memory at `address`, using google-crc32c. Implements `Routine`.

    That library accepts no memoryviews. So full pieces are passed as ctypes arrays, and the remainder is copied.
    """
    while size >= PIECE_BYTES:
        crc = _extend(crc, _piece_at(address))
        address, size = address + PIECE_BYTES, size - PIECE_BYTES
    return _extend(crc, ctypes.string_at(address, size)) if size else crc


_routine: Routine = extend_with_google_crc32c


def install(routine: Routine) -> None:
    global _routine  # noqa: PLW0603 - it is chosen once for the process
    _routine = routine


def crc32c(content: bytes | bytearray | memoryview, crc: int = 0) -> int:
    """Returns the CRC32C of `content`. To continue a checksum, pass the checksum so far as `crc`."""
    if len(content) <= PIECE_BYTES or (type(content) is bytes and _routine is extend_with_google_crc32c):
        return _extend(crc, bytes(content))
    view = memoryview(content)
    address, size = address_of(view), view.nbytes
    for start in range(0, size, CALL_BYTES_MAX):
        crc = _routine(crc, address + start, min(CALL_BYTES_MAX, size - start))
    return crc


def checksum_pages(content: bytes | bytearray | memoryview, page_bytes: int) -> list[int]:
    """Returns the CRC32C of each page. The last page may be shorter."""
    view = memoryview(content)
    if (size := view.nbytes) <= page_bytes:
        return [crc32c(content)] if size else []
    address = address_of(view)
    *whole, last = range(address, address + size, page_bytes)
    if _routine is extend_with_google_crc32c and page_bytes == PIECE_BYTES:
        sums = list(map(_extend, repeat(0), map(_piece_at, whole)))  # this runs no bytecode for each page
    else:
        sums = [_routine(0, page, page_bytes) for page in whole]
    return [*sums, _routine(0, last, address + size - last)]


def combine_page_checksums(sums: Iterable[int], page_bytes: int, crc: int = 0) -> int:
    """Extends `crc` over full pages, using their checksums in `sums` instead of reading their bytes.

    A CRC is linear: crc(A + B) = shift(crc(A)) ^ crc(B), where `shift` depends only on the length of B.
    """
    first, second, third, fourth = _build_shift_tables(page_bytes)
    for page in sums:
        crc = first[crc & 0xFF] ^ second[crc >> 8 & 0xFF] ^ third[crc >> 16 & 0xFF] ^ fourth[crc >> 24] ^ page
    return crc


@cache
def _build_shift_tables(page_bytes: int) -> list[list[int]]:
    """Builds four lookup tables that shift a checksum past one page: a table for each byte of the checksum."""
    zeros, tables = bytes(page_bytes), [[0], [0], [0], [0]]
    of_zeros = crc32c(zeros)
    for bit in range(32):
        shifted = crc32c(zeros, 1 << bit) ^ of_zeros
        tables[bit // 8] += [entry ^ shifted for entry in tables[bit // 8]]
    return tables
