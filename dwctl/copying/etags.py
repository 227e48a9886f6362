"""Computes the S3 ETag of a local file.

The ETag of a single-part object is its MD5. That of a multipart object is the MD5 of the parts' MD5s, followed by the
number of parts.
"""

import hashlib
import os
from collections.abc import Callable, Iterator, Sequence
from typing import BinaryIO

from dwd.base.limits import CHUNK_BYTES

Heard = Callable[[int], None]
"""A callback that receives the size of each chunk read. It may raise to abort."""


def md5_of(data: bytes) -> str:
    return hashlib.md5(data, usedforsecurity=False).hexdigest()


def read_chunks(file: BinaryIO, start: int, size: int) -> Iterator[bytes]:
    """Yields a byte range, stopping early at end of file. It uses pread, because two threads may share the file."""
    while size and (chunk := os.pread(file.fileno(), min(size, CHUNK_BYTES), start)):
        start, size = start + len(chunk), size - len(chunk)
        yield chunk


def range_etag(file: BinaryIO, start: int, size: int, heard: Heard) -> str:
    digest = hashlib.md5(usedforsecurity=False)
    for chunk in read_chunks(file, start, size):
        digest.update(chunk)
        heard(len(chunk))
    return digest.hexdigest()


def file_etag(file: BinaryIO, size: int, parts: Sequence[int], heard: Heard) -> str:
    """Returns the file's ETag for the given part sizes. `parts` is empty for a single-part object."""
    if not parts:
        return range_etag(file, 0, size, heard)
    digests, start = b"", 0
    for part in parts:
        digests += bytes.fromhex(range_etag(file, start, part, heard))
        start += part
    return f"{md5_of(digests)}-{len(parts)}"
