"""The etag that a file would have as an object: its MD5, or the MD5 of its parts' MD5s and their number."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterator, Sequence
from typing import BinaryIO

from dwd.base.limits import CHUNK_BYTES

Heard = Callable[[int], None]
"""Is told the size of each piece that was read. It may raise to end the reading."""


def md5_of(data: bytes) -> str:
    return hashlib.md5(data, usedforsecurity=False).hexdigest()


def chunks_of(file: BinaryIO, start: int, size: int) -> Iterator[bytes]:
    """Yields a range of the file, or less if the file ends before. It keeps no position, since two threads may read."""
    while size and (chunk := os.pread(file.fileno(), min(size, CHUNK_BYTES), start)):
        start, size = start + len(chunk), size - len(chunk)
        yield chunk


def range_etag(file: BinaryIO, start: int, size: int, heard: Heard) -> str:
    digest = hashlib.md5(usedforsecurity=False)
    for chunk in chunks_of(file, start, size):
        digest.update(chunk)
        heard(len(chunk))
    return digest.hexdigest()


def file_etag(file: BinaryIO, size: int, parts: Sequence[int], heard: Heard) -> str:
    """`parts` are the sizes of the parts. An object that was put at once has none."""
    if not parts:
        return range_etag(file, 0, size, heard)
    digests, start = b"", 0
    for part in parts:
        digests += bytes.fromhex(range_etag(file, start, part, heard))
        start += part
    return f"{md5_of(digests)}-{len(parts)}"
