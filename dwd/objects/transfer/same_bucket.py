"""Tests whether two addresses lead to one bucket.

An address that is down, or that refuses the test, proves nothing. Neither does an upload that the other address does
not know, unless the server is known to share its uploads between its gateways, as dwd does.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.objects.bodies import GivenBody
from dwd.objects.s3client.core.features import PROBE_NAME
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.lookup import read_first_page

PROBE_SECONDS = 5.0
"""How long to wait for the remote of another job, whose outage must not stop a mirror."""
_CONTENT = b"dwd tests whether two addresses lead to this bucket. This object can be deleted.\n"
_ABSENT = frozenset({"remote.no_such_upload", "remote.no_such_bucket"})

Opener = Callable[[], Awaitable[RemoteBucket]]


@frozen
class Unproven:
    """The result of a test that could not be made."""

    why: str


async def compare_listings(bucket: RemoteBucket, open_other: Opener, prefix: str) -> bool | Unproven | None:
    """Returns whether both buckets list the same writes, or None if the listings leave that open.

    Raises only the errors of `bucket`. It is listed twice, so that a concurrent write is not taken for a difference.
    """

    async def list_writes(listed: RemoteBucket) -> set[tuple[str, str, int]]:
        page = await read_first_page(listed, prefix=prefix, after="")
        return {(entry.key, entry.etag, entry.modified_unix_ms) for entry in page}

    before = await list_writes(bucket)
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            theirs = await list_writes(await open_other())
    except (DwError, TimeoutError) as error:
        return _describe_failure(error)
    after = await list_writes(bucket)
    if not (unchanged := before & after):
        return False if theirs and not before and not after else None
    last_key = max(theirs, default=("",))[0]
    if not unchanged & theirs or any(key <= last_key for key, *_ in unchanged - theirs):
        return False
    return None if theirs - before - after else True


async def check_probe_listing(open_other: Opener, prefix: str) -> Unproven | None:
    """Returns why the other bucket cannot be searched for a probe object, or None if it can."""
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            _ = await _is_listed(await open_other(), _name_probe(prefix))
    except (DwError, TimeoutError) as error:
        return _describe_failure(error)
    return None


async def shares_uploads(bucket: RemoteBucket, open_other: Opener, prefix: str) -> bool | Unproven:
    """Returns whether the other bucket knows an empty upload that is begun in this one. The upload is aborted."""
    key = _name_probe(prefix)
    try:
        upload = await bucket.begin_upload(key)
    except DwError as error:
        return _describe_failure(error)
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            _ = await (await open_other()).parts(key, upload)
    except (DwError, TimeoutError) as error:
        return False if isinstance(error, DwError) and error.code in _ABSENT else _describe_failure(error)
    finally:
        with suppress(DwError):  # credentials that may only write must not stop the caller
            await bucket.abort_upload(key, upload)
    return True


async def shares_objects(bucket: RemoteBucket, open_other: Opener, prefix: str) -> bool | Unproven:
    """Returns whether the other bucket lists a small object that is written to this one. The object is deleted.

    Unlike `shares_uploads`, this needs only the permissions of any mirror, but a bucket with versioning keeps a trace.
    """
    key = _name_probe(prefix)
    try:
        etag = await bucket.put(key, GivenBody(_CONTENT))
    except DwError as error:
        return _describe_failure(error)
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            if await _is_listed(await open_other(), key):
                return True
        return False if await _is_listed(bucket, key) else Unproven(why="the test object was deleted")
    except (DwError, TimeoutError) as error:
        return _describe_failure(error)
    finally:
        with suppress(DwError):
            _ = await bucket.delete([RemoteObject(key=key, size=len(_CONTENT), etag=etag, modified_unix_ms=0)])


async def _is_listed(bucket: RemoteBucket, key: str) -> bool:
    async with aclosing(bucket.pages(prefix=key)) as pages:
        return any([bool(page) async for page in pages])


def _name_probe(prefix: str) -> str:
    """Returns a new key under the prefix that mirrors and imports know to pass over."""
    folder = prefix if prefix.endswith("/") or not prefix else f"{prefix}/"
    return f"{folder}{PROBE_NAME}{secrets.token_hex(8)}"


def _describe_failure(error: DwError | TimeoutError) -> Unproven:
    return Unproven(why=error.message if isinstance(error, DwError) else f"no answer within {PROBE_SECONDS:.0f} s")
