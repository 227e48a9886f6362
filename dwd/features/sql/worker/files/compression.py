"""Decompresses CSV and JSON files.

DuckDB is not used for this, because it skips gzip checksums and accepts truncated streams.

Hazard: a plain gzip or zstd file that is cut exactly between two members or frames is still valid, so that truncation
goes undetected. In files written by bgzip or pzstd, a block shows whether more must follow, so their truncation is
detected.
"""

import re
import zlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Protocol

import zstandard

from dwd.base.errors import DwError
from dwd.base.units import KIB
from dwd.features.sql.core.errors import Failure

CHUNK_BYTES = 256 * KIB
HEAD_BYTES = 18
_NEVER_LAST = re.compile(rb"\x1f\x8b\x08\x04.{8}BC\x02\x00(?!\x1b\x00)|\x50\x2a\x4d\x18\x04\x00\x00\x00", re.DOTALL)
"""Matches the start of a compressed block that cannot be the last in a complete file.

That is any BGZF block but the empty final one, or a pzstd frame that holds the size of the next frame.
"""


class _Decompressor(Protocol):
    @property
    def eof(self) -> bool: ...

    @property
    def unused_data(self) -> bytes: ...

    def decompress(self, data: bytes, /) -> bytes: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Compression:
    name: str
    suffix: str
    start: Callable[[], _Decompressor]
    """Creates a decompressor for one gzip member or zstd frame. A file may contain several in sequence."""
    step_bytes: int
    """The compressed bytes to decompress in one step, chosen so that they expand to at most about 32 MiB."""


_COMPRESSIONS = (
    Compression(name="gzip", suffix=".gz", start=lambda: zlib.decompressobj(16 + zlib.MAX_WBITS), step_bytes=32 * KIB),
    Compression(name="zstd", suffix=".zst", start=lambda: zstandard.ZstdDecompressor().decompressobj(), step_bytes=KIB),
)


def compression_of(path: str, option: str) -> Compression | None:
    """Returns how a CSV or JSON file is compressed, given the option `compression`."""
    name = option.lower()
    by_suffix = name in {"auto", "auto_detect", "infer"}
    return next(
        (codec for codec in _COMPRESSIONS if (path.endswith(codec.suffix) if by_suffix else codec.name == name)), None
    )


def decompress_chunks(chunks: Iterable[bytes], compression: Compression, path: str) -> Iterator[bytes]:
    """Yields the decompressed content of all gzip members or zstd frames. Raises sql.invalid_file."""
    member: _Decompressor | None = None
    head, content = b"", bytearray()
    for data in chunks:
        offset = 0
        while offset < len(data):
            if member is None:
                member, head = compression.start(), b""
            step = data[offset : offset + compression.step_bytes]
            head += step[: HEAD_BYTES - len(head)]
            try:
                content += member.decompress(step)
            except zlib.error, zstandard.ZstdError:
                raise _invalid_file_error(path, f"is corrupt, or is not {compression.name} data") from None
            offset += len(step)
            if member.eof:
                offset -= len(member.unused_data)
                member = None
            while len(content) > CHUNK_BYTES:
                yield bytes(content[:CHUNK_BYTES])
                del content[:CHUNK_BYTES]
    if member is not None:
        raise _invalid_file_error(path, f"is truncated inside its {compression.name} data")
    if _NEVER_LAST.match(head):
        raise _invalid_file_error(path, f"is truncated before the end of its {compression.name} data")
    yield bytes(content)


def _invalid_file_error(path: str, why: str) -> DwError:
    return Failure.INVALID_FILE.error(f"{path} {why}", hint="upload it again, or exclude it")
