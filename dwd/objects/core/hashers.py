"""The checksum algorithms of S3, and which type of multipart checksum each allows.

Source: AWS "Checking object integrity in Amazon S3". Digests are big-endian.
"""

import hashlib
import zlib
from collections.abc import Callable
from functools import partial
from typing import Protocol

import xxhash

from dwd.base.checksum import crc32c
from dwd.objects.core import crc64
from dwd.objects.values import ChecksumKind
from dwd.runtime.files import Buffer

FULL_OBJECT_ONLY = frozenset({ChecksumKind.CRC64NVME})
COMPOSITE_ONLY = frozenset(ChecksumKind) - {ChecksumKind.CRC32, ChecksumKind.CRC32C, ChecksumKind.CRC64NVME}


class Hasher(Protocol):
    """An incremental hash with the interface of hashlib."""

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


_HASHERS: dict[ChecksumKind, Callable[[], Hasher]] = {
    ChecksumKind.CRC32: partial(_Crc, _step_crc32, 4),
    ChecksumKind.CRC32C: partial(_Crc, _step_crc32c, 4),
    ChecksumKind.CRC64NVME: partial(_Crc, crc64.update, 8),
    ChecksumKind.SHA1: lambda: hashlib.sha1(usedforsecurity=False),
    ChecksumKind.SHA256: hashlib.sha256,
    ChecksumKind.SHA512: hashlib.sha512,
    ChecksumKind.MD5: lambda: hashlib.md5(usedforsecurity=False),
    ChecksumKind.XXHASH64: xxhash.xxh64,
    ChecksumKind.XXHASH3: xxhash.xxh3_64,
    ChecksumKind.XXHASH128: xxhash.xxh3_128,
}


def new_hasher(kind: ChecksumKind) -> Hasher:
    return _HASHERS[kind]()
