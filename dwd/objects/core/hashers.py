"""The checksum algorithms of S3, and which type of multipart checksum each allows.

Source: AWS "Checking object integrity in Amazon S3". Digests are big-endian.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Callable
from typing import Protocol

from dwd.base.checksum import crc32c
from dwd.objects.core import crc64
from dwd.objects.values import ChecksumKind
from dwd.runtime.files import Buffer

FULL_OBJECT_ONLY = frozenset({ChecksumKind.CRC64NVME})
COMPOSITE_ONLY = frozenset({ChecksumKind.SHA1, ChecksumKind.SHA256})


class Hasher(Protocol):
    """Anything that takes bytes and yields a digest; hashlib's objects are some."""

    def update(self, data: Buffer, /) -> None: ...

    def digest(self) -> bytes: ...


class _Crc:
    __slots__ = ("_size", "_step", "_value")

    def __init__(self, step: Callable[[int, Buffer], int], size: int) -> None:
        self._step = step
        self._size = size
        self._value = 0

    def update(self, data: Buffer, /) -> None:
        self._value = self._step(self._value, data)

    def digest(self) -> bytes:
        return self._value.to_bytes(self._size, "big")


def _step_crc32(value: int, data: Buffer) -> int:
    return zlib.crc32(data, value)


def _step_crc32c(value: int, data: Buffer) -> int:
    return crc32c(data, value)


def new_hasher(kind: ChecksumKind) -> Hasher:
    match kind:
        case ChecksumKind.CRC32:
            return _Crc(_step_crc32, 4)
        case ChecksumKind.CRC32C:
            return _Crc(_step_crc32c, 4)
        case ChecksumKind.CRC64NVME:
            return _Crc(crc64.update, 8)
        case ChecksumKind.SHA1:
            return hashlib.sha1(usedforsecurity=False)
        case ChecksumKind.SHA256:
            return hashlib.sha256()
