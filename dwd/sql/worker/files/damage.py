"""Finds damage in compressed files. DuckDB verifies no checksum of gzip, and takes a cut stream for a shorter one.

Hazard: plain gzip and zstd do not say whether another member follows, so what is left by a cut between two is a valid
file. The formats of bgzip and pzstd do tell, and are held to it.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

import zstandard

from dwd.base.errors import DwError
from dwd.base.units import KIB
from dwd.sql.core.catalogue import File
from dwd.sql.core.errors import Failure

HEAD_BYTES = 18
_NEVER_LAST = re.compile(rb"\x1f\x8b\x08\x04.{8}BC\x02\x00(?!\x1b\x00)|\x50\x2a\x4d\x18\x04\x00\x00\x00", re.DOTALL)
"""The head of a BGZF block other than the empty one at the end, or of pzstd's frame with the size of the next."""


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
    """Begins one member or frame. Several may follow each other in a file."""
    step_bytes: int
    """So many bytes cannot grow to more than about 32 MiB."""


_COMPRESSIONS = (
    Compression(name="gzip", suffix=".gz", start=lambda: zlib.decompressobj(16 + zlib.MAX_WBITS), step_bytes=32 * KIB),
    Compression(name="zstd", suffix=".zst", start=lambda: zstandard.ZstdDecompressor().decompressobj(), step_bytes=KIB),
)


def compression_of(path: str, option: str) -> Compression | None:
    """Returns how DuckDB will decompress a CSV or JSON file, given the option `compression`."""
    said = option.lower()
    by_suffix = said in {"auto", "auto_detect", "infer"}
    return next((one for one in _COMPRESSIONS if (path.endswith(one.suffix) if by_suffix else one.name == said)), None)


class Verifier:
    """Decompresses what DuckDB reads of one open file, and keeps nothing of it."""

    def __init__(self, file: File, compression: Compression) -> None:
        self._file, self._compression = file, compression
        self.verified = 0
        self._member: _Decompressor | None = None
        self._head = b""
        """The first bytes of the latest member."""

    def see(self, start: int, data: bytes) -> None:
        """Takes the ranges of a stream, which may go back to its start. Raises sql.invalid_file."""
        at = self.verified - start
        try:
            while 0 <= at < len(data):
                if self._member is None:
                    self._member, self._head = self._compression.start(), b""
                step = data[at : at + self._compression.step_bytes]
                self._head += step[: HEAD_BYTES - len(self._head)]
                self._member.decompress(step)
                at += len(step)
                if self._member.eof:
                    at -= len(self._member.unused_data)
                    self._member = None
        except (zlib.error, zstandard.ZstdError):
            raise self._refusal(f"is damaged, or is not {self._compression.name}") from None
        self.verified = start + at
        if self.verified == self._file.size and self._member is not None:
            raise self._refusal(f"is cut off inside its {self._compression.name} data")
        if self.verified == self._file.size and _NEVER_LAST.match(self._head):
            raise self._refusal(f"is cut off before the end of its {self._compression.name} data")

    def _refusal(self, why: str) -> DwError:
        return Failure.INVALID_FILE.error(f"{self._file.path} {why}", hint="upload it again, or leave it out")
