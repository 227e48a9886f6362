"""Compares snapshot files by page hashes, to find the pages that the receiver lacks.

Both sides split the file into pages of PAGE_BYTES, the database page size. The last page may be shorter. A page's hash
is the first HASH_BYTES of its SHA-256. That algorithm is hashlib's fastest on current CPUs, and releases the GIL. The
file's digest is computed from its size and all page hashes, so one read yields both the hashes and the digest.

Source: the idea of SQLite's sqlite3_rsync.
Invariant: files are hashed in slices of SLICE_BYTES, and only one slice is in memory at a time.
"""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dwd.base.errors import InvariantViolation, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.limits import CHUNK_BYTES, MESSAGE_BYTES_MAX
from dwd.base.units import KIB, MIB
from dwd.runtime import portable
from dwd.runtime.system_errors import translate_os_error

PAGE_BYTES = 4 * KIB
"""The size of the pages that are compared. It is part of the wire protocol."""
HASH_BYTES = 16
"""The size of a page hash, which is part of the wire protocol. Collisions are negligible with 128 bits."""
RANGE_BYTES = 64 * MIB
"""How much of the file the receiver compares and fetches with one request."""
SLICE_BYTES = 1 * MIB
"""The number of bytes read and hashed at a time."""

if (
    RANGE_BYTES // PAGE_BYTES * HASH_BYTES * 2 > MESSAGE_BYTES_MAX
    or CHUNK_BYTES % PAGE_BYTES
    or SLICE_BYTES % PAGE_BYTES
):
    raise InvariantViolation("the hashes of a range must fit a message, and chunks and slices hold whole pages")


@frozen
class Extent:
    """Bytes [offset, offset + length) of a file. It is page-aligned, except at the end of the file."""

    offset: int
    length: int

    @property
    def end(self) -> int:
        return self.offset + self.length


def hash_pages(content: bytes | memoryview) -> bytes:
    """Returns the concatenated page hashes of `content`, which must start at a page boundary."""
    view, sha256 = memoryview(content), hashlib.sha256
    return b"".join(
        [sha256(view[start : start + PAGE_BYTES]).digest()[:HASH_BYTES] for start in range(0, len(view), PAGE_BYTES)]
    )


def hash_extent(path: Path, extent: Extent) -> bytes:
    """Returns the page hashes for the part of `extent` that exists. It blocks. Raises StorageFailed."""
    if extent.length <= 0 or not portable.exists(path):
        return b""
    return b"".join(hash_pages(piece) for piece in read_slices(path, extent))


def write_hashes(path: Path, hashes: Path) -> tuple[int, bytes]:
    """Writes all page hashes of `path` to `hashes`, and returns the size and digest of `path`.

    It blocks. Raises NoSpace or StorageFailed.
    """
    digest, size = hashlib.sha256(), 0
    with _translate_errors(path), hashes.open("wb") as out:
        for piece in read_slices(path, Extent(offset=0, length=path.stat().st_size)):
            page_hashes = hash_pages(piece)
            digest.update(page_hashes)
            out.write(page_hashes)
            size += len(piece)
    return size, _finish_digest(digest, size)


def file_digest(path: Path, size: int) -> bytes:
    """Returns the digest of the first `size` bytes of `path`. It blocks. Raises StorageFailed."""
    digest, bytes_read = hashlib.sha256(), 0
    for piece in read_slices(path, Extent(offset=0, length=size)):
        digest.update(hash_pages(piece))
        bytes_read += len(piece)
    return _finish_digest(digest, bytes_read)


def read_hashes(hashes: Path, extent: Extent) -> bytes:
    """Reads the hashes that `write_hashes` stored for `extent`. It blocks. Raises StorageFailed."""
    first, last = extent.offset // PAGE_BYTES, -(-extent.end // PAGE_BYTES)
    with _translate_errors(hashes), hashes.open("rb") as file:
        file.seek(first * HASH_BYTES)
        return file.read((last - first) * HASH_BYTES)


def find_differing_extents(extent: Extent, own: bytes, others: bytes) -> Iterator[Extent]:
    """Yields the parts of `extent` whose page hashes differ, in order and at most CHUNK_BYTES each.

    `own` and `others` are the sender's and the receiver's page hashes. Pages missing from `others` count as different.
    """
    run_start = None
    for position in range(0, len(own), HASH_BYTES):
        offset = extent.offset + position // HASH_BYTES * PAGE_BYTES
        same = own[position : position + HASH_BYTES] == others[position : position + HASH_BYTES]
        if run_start is not None and (same or offset - run_start >= CHUNK_BYTES):
            yield Extent(offset=run_start, length=offset - run_start)
            run_start = None
        if not same and run_start is None:
            run_start = offset
    if run_start is not None:
        yield Extent(offset=run_start, length=extent.end - run_start)


def group_into_chunks(extents: Iterator[Extent]) -> Iterator[list[Extent]]:
    """Groups `extents` into messages of at most CHUNK_BYTES."""
    group: list[Extent] = []
    size = 0
    for extent in extents:
        if group and size + extent.length > CHUNK_BYTES:
            yield group
            group, size = [], 0
        group.append(extent)
        size += extent.length
    if group:
        yield group


def read_slices(path: Path, extent: Extent) -> Iterator[bytes]:
    """Yields the existing bytes of `extent` in slices. It blocks. Raises StorageFailed."""
    with _translate_errors(path), path.open("rb") as file:
        file.seek(extent.offset)
        left = extent.length
        while left > 0 and (piece := file.read(min(SLICE_BYTES, left))):
            left -= len(piece)
            yield piece


def read_extents(path: Path, extents: list[Extent]) -> bytes:
    """Returns the concatenated bytes of `extents`. It blocks. Raises StorageFailed, also on a short file."""
    with _translate_errors(path), path.open("rb") as file:
        parts = []
        for extent in extents:
            file.seek(extent.offset)
            parts.append(file.read(extent.length))
    data = b"".join(parts)
    if len(data) != sum(extent.length for extent in extents):
        raise StorageFailed("raft.snapshot_short", "a snapshot file has been truncated")
    return data


@contextmanager
def _translate_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise translate_os_error(error, f"reading or hashing {path.name}") from error


def _finish_digest(digest: hashlib._Hash, size: int) -> bytes:
    digest.update(size.to_bytes(8, "big"))
    return digest.digest()
