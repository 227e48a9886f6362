"""Lets one writer at a time create a file on a server that has no conditional writes.

A writer stores a lock file of its own, and then lists all lock files for that name. It goes on only if it sees no
other. Of two writers, the one that lists later sees the other's file, so they never both go on.
A prune leaves lock files alone, since it cannot know which are held.

Hazard: a listing must show every finished write. A paused writer can outlast any expiry, and then replaces the file.
So a lock may expire only where all writers of a name store the same data.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Iterable
from contextlib import suppress

from dwd.base.errors import Busy, DwError, PermissionDenied, SafetyRefused, Unavailable
from dwd.objects.bodies import GivenBody
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.upload_port import Body

STALE_SECONDS = 900
"""An older lock file was probably left by a writer that has given up. Ages are measured by the server's clock."""
CLEANUP_SECONDS = 5.0


class LockedWrite:
    """Creates one file under the lock whose files begin with `prefix`. `expires` says whether a stale lock is taken."""

    def __init__(self, bucket: HttpBucket, prefix: str, *, expires: bool) -> None:
        self._bucket = bucket
        self._prefix = prefix
        self._expires = expires
        self._own: list[str] = []
        self._unanswered = 0

    async def create(self, key: str, body: Body) -> bool:
        """Returns False if the file exists. Raises Busy or SafetyRefused while another writer has the lock.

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
            if error.code == "remote.unreachable" or error.fields.get("full") or _is_refusal(error):
                self._unanswered -= 1
            raise

    async def _acquire(self) -> None:
        # Each try has a new name, because the deletion of an earlier try's file may arrive late.
        self._own.append(key := self._prefix + secrets.token_hex(8))
        _ = await self._bucket.put(key, GivenBody(b"lock"))
        pages = self._bucket.pages(prefix=self._prefix)
        written = {one.key: one.modified_unix_ms async for page in pages for one in page}
        if key not in written:
            hint = "use a server with consistent listings, or one that honours If-None-Match on PUT"
            raise Unavailable("repository.bad_answer", "the target does not list a file that it just stored", hint=hint)
        others = [one for one in written if one not in self._own]
        if any(written[key] - written[one] <= STALE_SECONDS * 1_000 for one in others):
            await self._delete(self._own)
            hint = f"try again, at the latest in {STALE_SECONDS // 60} minutes"
            raise Busy("repository.file_locked", "another writer is creating the same file", hint=hint)
        if others and not self._expires:
            hint = "make sure that no node is paused, then delete that object with the server's tools"
            raise SafetyRefused("repository.stale_lock", f"an unfinished write left the lock {others[0]}", hint=hint)
        await self._delete(others)

    async def _delete(self, keys: Iterable[str]) -> None:
        objects = [RemoteObject(key=key, size=0, etag="", modified_unix_ms=0) for key in keys]
        if objects and (kept := await self._bucket.delete(objects)):
            message = f"the target does not delete a lock file: {kept[0].why}"
            raise PermissionDenied("repository.undeleted", message, hint="let the remote's key delete below partial/")


def _is_refusal(error: DwError) -> bool:
    """After most statuses from 500 on, the write may still take effect."""
    return error.fields.get("http_status") in range(400, 500) or error.fields.get("s3_code") == "SlowDown"
