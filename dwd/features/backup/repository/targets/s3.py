"""A target below a prefix of an S3 bucket.

A file is created with `If-None-Match: *`, or under a lock file where the server lacks that.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing, asynccontextmanager

from dwd.base.errors import Conflict, DwError, NoSpace, OutcomeUnknown, PermissionDenied, Unavailable
from dwd.base.units import KIB
from dwd.features.backup.repository.core.damage import missing
from dwd.features.backup.repository.targets.lock_files import STALE_SECONDS, LockedWrite
from dwd.features.backup.repository.targets.port import FILE_BYTES_MAX, StoredFile
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.features import Feature
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.values import Precondition
from dwd.runtime.files import Buffer

CALL_SECONDS = STALE_SECONDS - 300.0
"""A writer gives up well before others ignore its lock file."""
CHUNK_BYTES = 256 * KIB
_NOT_UNDERSTOOD = frozenset({"remote.malformed_answer", "remote.cut_off", "remote.too_long"})
_NUMBERED = ("config/", "manifests/")
"""Here writers compete for the next name with different contents."""
_IF_ABSENT = Precondition(if_none_match=("*",))


class S3Target:
    """Implements `Target`."""

    def __init__(self, bucket: HttpBucket, prefix: str) -> None:
        self._bucket = bucket
        self._prefix = f"{prefix.strip('/')}/".lstrip("/")

    async def put(self, path: str, pieces: Sequence[bytes]) -> bool:
        bucket, body, scratch = self._bucket, _Pieces(pieces), f"{self._prefix}partial/"

        async def put_atomically(key: str) -> bool:
            if supported := Feature.IF_NONE_MATCH in await bucket.features(scratch):
                _ = await bucket.put(key, body, precondition=_IF_ABSENT)
            return supported

        async with self._asking(path) as key:
            try:
                if not await bucket.insist(lambda: put_atomically(key)):
                    lock = f"{scratch}lock-{hashlib.sha256(path.encode()).hexdigest()[:32]}-"
                    return await LockedWrite(bucket, lock, expires=not path.startswith(_NUMBERED)).create(key, body)
            except Conflict as error:
                if error.code != "remote.changed":
                    raise
                return False
        return True

    async def get(self, path: str, offset: int = 0, length: int = FILE_BYTES_MAX) -> bytes:
        wanted = None if (offset, length) == (0, FILE_BYTES_MAX) else ByteRange(start=offset, end=offset + length)
        async with self._asking(path) as key:
            try:
                reader = await self._bucket.open(key, wanted=wanted)
            except DwError as error:
                if error.code == "remote.no_such_range":
                    return b""
                raise
            pieces, left = [], min(length, reader.info.size - offset)
            async with aclosing(reader.chunks()) as chunks:
                async for chunk in chunks:
                    pieces.append(chunk)
                    left -= len(chunk)
                    if left <= 0:
                        break
        return b"".join(pieces)

    async def exists(self, path: str) -> bool:
        async with self._asking(path) as key:
            return await self._bucket.find(key) is not None

    async def files(self, folder: str = "", *, after: str = "") -> AsyncIterator[StoredFile]:
        pages = self._bucket.pages(prefix=self._prefix + folder, after=after and self._prefix + after)
        while True:
            async with self._asking(folder):
                page = await anext(pages, None)
            if page is None:
                return
            for one in page:
                if not one.key.endswith("/"):  # consoles make such objects to show folders
                    path = one.key.removeprefix(self._prefix)
                    yield StoredFile(path=path, size=one.size, modified_unix_ms=one.modified_unix_ms)

    async def delete(self, path: str) -> None:
        async with self._asking(path) as key:
            if kept := await self._bucket.delete([RemoteObject(key=key, size=0, etag="", modified_unix_ms=0)]):
                message = f"the target does not delete {path}: {kept[0].why}"
                raise PermissionDenied("repository.undeleted", message, hint="check the rights of the remote's key")

    async def can_retain(self) -> bool:
        async with self._asking(""):
            return await self._bucket.has_object_lock()

    async def retain(self, path: str, until_unix_ms: int) -> None:
        async with self._asking(path) as key:
            await self._bucket.retain(key, until_unix_ms)

    async def hold(self, path: str, *, held: bool) -> None:
        async with self._asking(path) as key:
            await self._bucket.set_legal_hold(key, held=held)

    @asynccontextmanager
    async def _asking(self, path: str) -> AsyncIterator[str]:
        """Yields the key of a path. It bounds the time, and makes errors name the file."""
        try:
            async with asyncio.timeout(CALL_SECONDS):
                yield self._prefix + path
        except TimeoutError:
            raise OutcomeUnknown("repository.timeout", f"the target takes too long for {path}", file=path) from None
        except DwError as error:
            if error.code == "remote.no_such_key":
                raise missing(path) from None
            if error.code in _NOT_UNDERSTOOD and not error.retryable:  # as Corrupt, it would condemn a sound file
                raise Unavailable("repository.bad_answer", error.message, hint=error.hint, file=path) from error
            if error.fields.get("full"):
                raise NoSpace("storage.no_space", f"no space left for {path}: {error.message}", file=path) from None
            error.fields["file"] = path
            raise


class _Pieces:
    """Sends bytes in small chunks, so that the event loop gets its turns."""

    def __init__(self, pieces: Sequence[bytes]) -> None:
        self.length = sum(map(len, pieces))
        self._pieces = pieces

    async def chunks(self) -> AsyncGenerator[Buffer, None]:
        for piece in self._pieces:
            for at in range(0, len(piece), CHUNK_BYTES):
                yield memoryview(piece)[at : at + CHUNK_BYTES]
                await asyncio.sleep(0)

    def checksum(self) -> None:
        return None
