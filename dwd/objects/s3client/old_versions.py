"""Finds out whether a bucket on another S3 server keeps deleted objects as old versions, and deletes those versions.

In a versioned bucket, a plain deletion only adds a delete marker, and frees no space.

Source: AWS GetBucketVersioning, GetBucketLifecycleConfiguration and DeleteObjects; Backblaze "S3 Delete Object".
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing

from dwd.base.errors import DwError
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core import answers
from dwd.objects.s3client.core.object_facts import UNVERSIONED, has_version_id
from dwd.objects.s3client.core.refusals import is_unsupported
from dwd.objects.s3client.core.requests import Request, build_xml_request
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3client.versions import HttpVersions
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.silence import record_progress
from dwd.runtime.turns import run_in_steps

LISTED_AT_ONCE = 16
PAGE_MAX = 1_000
_TEMPORARY = frozenset({"InternalError", "ServiceUnavailable", "SlowDown"})
_ABSENT_NAME = ".dwd-absent"


async def is_versioned(bucket: HttpBucket, prefix: str) -> bool:
    """Returns whether the bucket keeps versions. If that setting is unreadable, a page under `prefix` decides."""
    if (setting := await read_versioning(bucket)) is not None:
        return setting
    async with aclosing(scan_for_versions(bucket, prefix)) as scan:
        if (has_versions := await anext(scan, None)) is not None:
            return has_versions
    async with aclosing(bucket.pages(prefix=prefix)) as pages:
        newest = max(reversed(await anext(pages)), key=lambda entry: entry.modified_unix_ms, default=None)
    return newest is not None and has_version_id(
        (await bucket.executor.ask(Request(method="HEAD", key=newest.key))).headers
    )


async def read_versioning(bucket: HttpBucket) -> bool | None:
    """Returns whether versioning was ever enabled, or None if the credentials may not read that setting."""
    try:
        answer = await bucket.executor.ask(Request(method="GET", query=(("versioning", ""),)))
        return await run_in_steps(answers.read_versioning(answer.document))
    except DwError as error:
        if error.retryable:
            raise
        return None if error.code == "remote.denied" else False


async def scan_for_versions(bucket: HttpBucket, prefix: str) -> AsyncGenerator[bool]:
    """Yields for each page of versions whether it shows versioning. Yields nothing if they cannot be listed."""
    try:
        async with aclosing(HttpVersions(bucket).pages(prefix=prefix, after="", limit=PAGE_MAX)) as pages:
            async for page in pages:
                yield any(version.marker or version.version not in UNVERSIONED for version in page)
    except DwError as error:
        if error.code != "remote.denied" and not is_unsupported(error):
            raise


async def keeps_versions_forever(bucket: HttpBucket, prefix: str) -> bool:
    """Returns whether the bucket is versioned, and no readable lifecycle rule expires old versions under `prefix`."""
    if not await is_versioned(bucket, prefix):
        return False
    try:
        answer = await bucket.executor.ask(Request(method="GET", query=(("lifecycle", ""),)))
        return not prefix.startswith(await run_in_steps(answers.read_expiring_prefixes(answer.document)))
    except DwError as error:
        if error.retryable:
            raise
        return True


async def explain_undeletable_versions(bucket: HttpBucket, prefix: str) -> str:
    """Returns why versions under `prefix` cannot be deleted, or an empty string if they can. It changes nothing."""
    try:
        if await bucket.has_object_lock():
            return "it has object lock"
    except DwError as error:
        if error.code != "remote.denied":  # the server enforces its locks anyway
            raise
    try:
        _ = await bucket.list_versions_page(prefix + _ABSENT_NAME, (), 1)
        refusals = await _delete_versions(bucket, [(prefix + _ABSENT_NAME, "null")])
    except DwError as error:
        if error.retryable:
            raise
        return f"they cannot be listed and deleted: {error.message}"
    return "the access key may not delete them" if "AccessDenied" in refusals.values() else ""


async def list_keys_of_versions(bucket: HttpBucket, *, prefix: str, after: str) -> tuple[str, ...]:
    """Lists the next keys that have a version or delete marker. The result is empty at the end."""
    async with aclosing(HttpVersions(bucket).pages(prefix=prefix, after=after, limit=PAGE_MAX)) as pages:
        async for page in pages:
            if page:
                return tuple(sorted({version.key for version in page}))
    return ()


async def delete_all_versions(bucket: HttpBucket, keys: Sequence[str]) -> set[str]:
    """Deletes up to 1,000 objects with all their versions, and returns the keys to try again.

    An object with a version that the server protects gets a delete marker instead.
    """
    versions: list[tuple[str, str]] = []

    async def list_versions(key: str) -> None:
        async for page in HttpVersions(bucket).pages(prefix=key, after="", limit=PAGE_MAX):
            versions.extend((key, version.version) for version in page if version.key == key)
        record_progress()

    await for_each_concurrent(keys, list_versions, at_once=LISTED_AT_ONCE)
    refusals: dict[str, str] = {}
    for start in range(0, len(versions), PAGE_MAX):
        refusals |= await _delete_versions(bucket, versions[start : start + PAGE_MAX])
    remaining = {key for key in keys if refusals.get(key) in _TEMPORARY}
    if protected := [key for key in keys if key in refusals and key not in remaining]:
        objects = [RemoteObject(key=key, size=0, etag="", modified_unix_ms=0) for key in protected]
        remaining.update(entry.key for entry in await bucket.delete(objects))
    return remaining


async def _delete_versions(bucket: HttpBucket, versions: Sequence[tuple[str, str]]) -> dict[str, str]:
    """Deletes versions, given by key and ID. Returns the S3 error code of each key that keeps a version."""
    request = build_xml_request("POST", "", "delete", answers.encode_version_deletion(versions))
    return await run_in_steps(answers.read_deletion_codes((await bucket.executor.ask(request)).document))
