"""Stores a backup repository under a prefix of an S3 bucket.

An existing file must never be overwritten, so files are created with `If-None-Match: *`. If the server does not support
that header, writers use lock files instead.
"""

from __future__ import annotations

import asyncio
import hashlib
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Sequence
from contextlib import aclosing, asynccontextmanager, suppress

from dwd.base.errors import (
    Busy,
    Conflict,
    DwError,
    NoSpace,
    OutcomeUnknown,
    PermissionDenied,
    SafetyRefused,
    Unavailable,
)
from dwd.base.units import KIB
from dwd.features.backup.repository.core.damage import make_missing_error
from dwd.features.backup.repository.targets.port import FILE_BYTES_MAX, StoredFile
from dwd.objects.bodies import GivenBody
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.features import Feature
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.upload_port import Body
from dwd.objects.values import Precondition
from dwd.runtime.files import Buffer
from dwd.runtime.silence import limit_inactivity

STALE_SECONDS = 900
"""The age at which a lock file counts as abandoned by its writer. Ages are measured by the server's clock."""
CLEANUP_SECONDS = 5.0
CALL_SECONDS = STALE_SECONDS - 300.0
"""How long a request may go without transferring any bytes.

A stalled writer thus gives up well before other writers treat its lock file as abandoned.
"""
CHUNK_BYTES = 256 * KIB
_NOT_UNDERSTOOD = frozenset({"remote.malformed_answer", "remote.cut_off", "remote.too_long"})
_NUMBERED = ("config/", "manifests/")
"""The folders in which writers compete for the next file name, each with different contents."""
_IF_ABSENT = Precondition(if_none_match=("*",))


class S3Target:
    """A `Target` that stores a repository's files as objects under a key prefix in an S3 bucket."""

    def __init__(self, bucket: HttpBucket, prefix: str) -> None:
        self._bucket = bucket
        self._prefix = f"{prefix.strip('/')}/".lstrip("/")

    async def put(self, path: str, pieces: Sequence[bytes]) -> bool:
        bucket, body, scratch = self._bucket, _Pieces(pieces), f"{self._prefix}partial/"

        async def put_atomically(key: str) -> bool:
            if supported := Feature.IF_NONE_MATCH in await bucket.detect_features(scratch):
                _ = await bucket.put(key, body, precondition=_IF_ABSENT)
            return supported

        async with self._request(path) as key:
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
        async with self._request(path) as key:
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
        async with self._request(path) as key:
            return await self._bucket.find(key) is not None

    async def files(self, folder: str = "", *, after: str = "") -> AsyncIterator[StoredFile]:
        pages = self._bucket.pages(prefix=self._prefix + folder, after=after and self._prefix + after)
        while True:
            async with self._request(folder):
                page = await anext(pages, None)
            if page is None:
                return
            for entry in page:
                if not entry.key.endswith("/"):  # consoles make such objects to show folders
                    path = entry.key.removeprefix(self._prefix)
                    yield StoredFile(path=path, size=entry.size, modified_unix_ms=entry.modified_unix_ms)

    async def delete(self, path: str) -> None:
        async with self._request(path) as key:
            if refusals := await self._bucket.delete([RemoteObject(key=key, size=0, etag="", modified_unix_ms=0)]):
                message = f"the target refused to delete {path}: {refusals[0].why}"
                raise PermissionDenied(
                    "repository.undeleted", message, hint="check the permissions of the remote's access key"
                )

    async def can_retain(self) -> bool:
        """Returns whether the bucket has object lock."""
        async with self._request(""):
            return await self._bucket.has_object_lock()

    async def retain(self, path: str, until_unix_ms: int) -> None:
        """Locks the file against deletion until the given time."""
        async with self._request(path) as key:
            await self._bucket.retain(key, until_unix_ms)

    async def hold(self, path: str, *, held: bool) -> None:
        """Sets or lifts the legal hold on the file."""
        async with self._request(path) as key:
            await self._bucket.set_legal_hold(key, held=held)

    @asynccontextmanager
    async def _request(self, path: str) -> AsyncIterator[str]:
        """Yields a path's S3 key. Times out if no progress is made, and adds the path to errors."""
        try:
            async with limit_inactivity(CALL_SECONDS):
                yield self._prefix + path
        except TimeoutError:
            raise OutcomeUnknown(
                "repository.timeout", f"the request to the target for {path} timed out", file=path
            ) from None
        except DwError as error:
            if error.code == "remote.no_such_key":
                raise make_missing_error(path) from None
            if error.code in _NOT_UNDERSTOOD and not error.retryable:  # as Corrupt, it would condemn a sound file
                raise Unavailable("repository.bad_answer", error.message, hint=error.hint, file=path) from error
            if error.fields.get("full"):
                raise NoSpace("storage.no_space", f"no space left for {path}: {error.message}", file=path) from None
            error.fields["file"] = path
            raise


class _Pieces:
    """Sends bytes in small chunks, yielding to the event loop between them."""

    def __init__(self, pieces: Sequence[bytes]) -> None:
        self.length = sum(map(len, pieces))
        self._pieces = pieces

    async def chunks(self) -> AsyncGenerator[Buffer, None]:
        for piece in self._pieces:
            for offset in range(0, len(piece), CHUNK_BYTES):
                yield memoryview(piece)[offset : offset + CHUNK_BYTES]
                await asyncio.sleep(0)

    def checksum(self) -> None:
        return None


class LockedWrite:
    """Lets one writer at a time create a file on a server that has no conditional writes.

    A writer stores a lock file of its own, and then lists all lock files for that name. It proceeds only if it sees no
    other lock file. Of two writers, the one that lists later sees the other's file, so they never both proceed. A prune
    leaves lock files alone, since it cannot know which are held.

    Hazard: this works only if the server's listings show every completed write.
    Hazard: a paused or slow writer may continue after its lock has expired, and then overwrites the file. Locks may
    therefore expire only for file names under which all writers store the same data.

    The keys of the lock files begin with `prefix`. `expires` allows a stale lock to be broken.
    """

    def __init__(self, bucket: HttpBucket, prefix: str, *, expires: bool) -> None:
        self._bucket = bucket
        self._prefix = prefix
        self._expires = expires
        self._own: list[str] = []
        self._unanswered = 0

    async def create(self, key: str, body: Body) -> bool:
        """Creates the file under a lock, or returns False if the file exists.

        Raises Busy or SafetyRefused while another writer has the lock.

        The lock file stays after a write whose outcome is unknown, since that write may still arrive.
        """
        try:
            await self._bucket.insist(self._acquire)
            if absent := await self._bucket.find(key) is None:
                await self._bucket.insist(lambda: self._put(key, body))
        except (DwError, TimeoutError, asyncio.CancelledError):
            if not self._unanswered:
                with suppress(DwError, TimeoutError):
                    async with asyncio.timeout(CLEANUP_SECONDS):
                        await self._delete(self._own)
            raise
        await self._delete(self._own)
        return absent

    async def _put(self, key: str, body: Body) -> None:
        self._unanswered += 1
        try:
            _ = await self._bucket.put(key, body)
        except DwError as error:
            if error.code == "remote.unreachable" or error.fields.get("full") or _is_definite_rejection(error):
                self._unanswered -= 1
            raise

    async def _acquire(self) -> None:
        # Each try has a new name, because the deletion of an earlier try's file may arrive late.
        self._own.append(key := self._prefix + secrets.token_hex(8))
        _ = await self._bucket.put(key, GivenBody(b"lock"))
        pages = self._bucket.pages(prefix=self._prefix)
        written = {lock.key: lock.modified_unix_ms async for page in pages for lock in page}
        if key not in written:
            hint = "use a server with consistent listings, or one that supports If-None-Match on PUT"
            raise Unavailable("repository.bad_answer", "the target does not list a file that it just stored", hint=hint)
        others = [lock for lock in written if lock not in self._own]
        if any(written[key] - written[lock] <= STALE_SECONDS * 1_000 for lock in others):
            await self._delete(self._own)
            hint = f"try again; the lock expires within {STALE_SECONDS // 60} minutes"
            raise Busy("repository.file_locked", "another writer is creating the same file", hint=hint)
        if others and not self._expires:
            hint = "make sure that no node is paused, then delete that object with the S3 server's tools"
            raise SafetyRefused(
                "repository.stale_lock", f"an unfinished write left the stale lock {others[0]}", hint=hint
            )
        await self._delete(others)

    async def _delete(self, keys: Iterable[str]) -> None:
        objects = [RemoteObject(key=key, size=0, etag="", modified_unix_ms=0) for key in keys]
        if objects and (refusals := await self._bucket.delete(objects)):
            message = f"the target refused to delete a lock file: {refusals[0].why}"
            raise PermissionDenied(
                "repository.undeleted", message, hint="allow the remote's access key to delete objects under partial/"
            )


def _is_definite_rejection(error: DwError) -> bool:
    """Returns whether the write definitely failed. After most 5xx responses it may still take effect."""
    return error.fields.get("http_status") in range(400, 500) or error.fields.get("s3_code") == "SlowDown"
