"""Lets one writer at a time create a file on a server that has no conditional writes.

A writer stores a lock file of its own, and then lists all lock files for that name. It goes on only if it sees no
other. Of two writers, the one that lists later sees the other's file, so they never both go on.
A prune leaves lock files alone, since it cannot know which are held.

Hazard: a listing must show every finished write, and no write may arrive STALE_SECONDS after its lock file.
"""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dwd.base.errors import Busy, DwError, PermissionDenied, Unavailable
from dwd.objects.bodies import GivenBody
from dwd.s3client.bucket import HttpBucket
from dwd.s3client.ports import RemoteObject

STALE_SECONDS = 900
"""An older lock file was left by a writer that has given up. Ages are measured by the server's clock."""


@asynccontextmanager
async def locked(bucket: HttpBucket, prefix: str) -> AsyncIterator[None]:
    """Holds the lock whose files begin with `prefix`. Raises Busy while another writer has it.

    The lock file stays after a write whose outcome is unknown, since that write may still arrive.
    """
    key = prefix + secrets.token_hex(8)
    await bucket.insist(lambda: _acquire(bucket, prefix, key))
    try:
        yield
    except DwError as error:
        if not error.retryable:
            await _release(bucket, key)
        raise
    await _release(bucket, key)


async def _acquire(bucket: HttpBucket, prefix: str, key: str) -> None:
    _ = await bucket.put(key, GivenBody(b"lock"))
    written = {one.key: one.modified_unix_ms async for page in bucket.pages(prefix=prefix) for one in page}
    own = written.pop(key, None)
    if own is not None and all(own - other > STALE_SECONDS * 1_000 for other in written.values()):
        for stale in written:
            await _release(bucket, stale)
        return
    await _release(bucket, key)
    if own is None:
        hint = "use a server with consistent listings, or one that honours If-None-Match on PUT"
        raise Unavailable("repository.bad_answer", "the target does not list a file that it just stored", hint=hint)
    hint = f"try again; the lock of a writer that died ends after {STALE_SECONDS // 60} minutes"
    raise Busy("repository.file_locked", "another writer is creating the same file", hint=hint)


async def _release(bucket: HttpBucket, key: str) -> None:
    if kept := await bucket.delete([RemoteObject(key=key, size=0, etag="", modified_unix_ms=0)]):
        message = f"the target does not delete a lock file: {kept[0].why}"
        raise PermissionDenied("repository.undeleted", message, hint="let the remote's key delete below partial/")
