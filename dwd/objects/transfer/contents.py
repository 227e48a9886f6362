"""Hashes the contents of objects, and finds the copies of a mirror that others have given new contents.

An application that reads, changes and writes an object may keep its size and all its metadata, even the mark. The ETag
shows such a write only if it is an MD5 of the contents, which it is not with SSE-KMS or parts. So the mark has a
fingerprint. The copy's ETag or checksum usually matches it. If neither does, only the contents can decide.
"""

import hashlib
from collections.abc import Awaitable, Callable
from contextlib import aclosing

from dwd.base.frozen import frozen
from dwd.objects.core.checksums import composite_etag
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject, RemoteReader
from dwd.objects.s3protocol.checksums import encode_digest, new_hasher
from dwd.objects.transfer.core.marks import Fingerprint, read_fingerprint, read_mark
from dwd.objects.transfer.core.part_sizes import split_into_parts
from dwd.objects.values import ChecksumKind

VERDICTS_MAX = 8_192
Passing = Callable[[int], Awaitable[None]]
"""Receives the size of each chunk. It may throttle, and reports the job's progress."""


@frozen
class Hashes:
    """An MD5 in hexadecimal, and a CRC32 in base64, which is empty unless it was asked for."""

    md5: str
    crc32: str


async def ignore_bytes(_count: int) -> None:
    """Does nothing. It is the `Passing` outside a job."""


async def hash_contents(reader: RemoteReader, passing: Passing, *, with_crc32: bool = False) -> Hashes:
    md5, crc32 = hashlib.md5(usedforsecurity=False), new_hasher(ChecksumKind.CRC32)
    async with aclosing(reader.chunks()) as chunks:
        async for chunk in chunks:
            md5.update(chunk)
            if with_crc32:
                crc32.update(chunk)
            await passing(len(chunk))
    return Hashes(md5=md5.hexdigest(), crc32=encode_digest(crc32.digest()) if with_crc32 else "")


class Verdicts:
    """Decides whether a copy has a valid mark that was made for other contents. Copies are HEAD responses.

    It remembers the latest copies that it has read, so that a key is not downloaded whenever it is compared again.
    """

    def __init__(self) -> None:
        self._rewritten: dict[tuple[str, str, Fingerprint], bool] = {}

    def recall(self, copy: RemoteObject) -> bool | None:
        """Returns whether the copy has other contents, or None if that takes a download."""
        if not copy.size or (fingerprint := read_fingerprint(copy)) is None:
            return False
        if fingerprint.matches(copy.etag, copy.stored_checksum) or read_mark(copy) is None:
            return False
        return self._rewritten.get((copy.key, copy.etag, fingerprint))

    async def read(self, bucket: RemoteBucket, copy: RemoteObject, passing: Passing) -> bool:
        """Downloads the copy, and returns whether it has other contents. Raises the bucket's errors."""
        if (fingerprint := read_fingerprint(copy)) is None:
            return False
        md5s = [
            (await hash_contents(await bucket.open(copy.key, etag=copy.etag, wanted=span), passing)).md5
            for span in split_into_parts(copy.size, fingerprint.part_bytes or copy.size)
        ]
        is_rewritten = not fingerprint.matches(composite_etag(md5s) if fingerprint.part_bytes else md5s[0])
        if len(self._rewritten) >= VERDICTS_MAX:
            del self._rewritten[next(iter(self._rewritten))]
        self._rewritten[copy.key, copy.etag, fingerprint] = is_rewritten
        return is_rewritten
