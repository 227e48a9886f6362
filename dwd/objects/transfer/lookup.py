"""Finds, for a page of objects from one bucket, the objects with the same keys in another bucket."""

from collections.abc import Mapping, Sequence
from contextlib import aclosing
from itertools import pairwise

from dwd.base.errors import DwError, NotFound, PermissionDenied
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.s3client.core.features import is_probe
from dwd.objects.s3client.core.refusals import is_unsupported
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.runtime.concurrency import for_each_concurrent

PAGES_MAX = 3
"""The most listing pages read to find one page of keys in the other bucket.

The remaining keys are looked up one by one.
"""
ASKED_AT_ONCE = 16


async def read_first_page(bucket: RemoteBucket, *, prefix: str, after: str) -> tuple[RemoteObject, ...]:
    """Returns the next page of objects after the key `after`. The result is empty at the end of the listing.

    Omits the test objects that dwd writes to detect a server's features.
    """
    async with aclosing(bucket.pages(prefix=prefix, after=after)) as pages:
        async for page in pages:
            if objects := tuple(entry for entry in page if not is_probe(entry.key)):
                return objects
    return ()


async def find_counterparts(
    bucket: RemoteBucket, wanted: Sequence[RemoteObject], *, prefix: str, after: str, omits_failed: bool = False
) -> dict[str, RemoteObject]:
    """Finds the objects in `bucket` that have the same keys as the `wanted` objects, and returns them by key.

    The keys must begin with `prefix` and sort after `after`. They are matched against a sorted listing of `bucket`. If
    either side is in another order, or `bucket` has many other keys, the remaining keys are looked up one by one.

    With `omits_failed`, a key whose lookup fails is left out, so its absence proves nothing. Outages are still raised.
    """
    matched: dict[str, RemoteObject] = {}
    covered = await _merge_listing(bucket, wanted, matched, prefix=prefix, after=after)

    async def look_up(key: str) -> None:
        try:
            entry = await bucket.find(key)
        except DwError as error:
            if not omits_failed or is_outage(error):
                raise
            return
        if entry is not None:
            matched[key] = entry

    unsure = [entry.key for entry in wanted if entry.key not in matched and not _is_between(after, entry.key, covered)]
    await for_each_concurrent(unsure, look_up, at_once=ASKED_AT_ONCE)
    return matched


async def confirm_tags(bucket: RemoteBucket, found: RemoteObject, other: Mapping[str, str]) -> Mapping[str, str]:
    """Returns the tags of an object whose counterpart has the tags `other`. Some servers omit tags from HEAD.

    Raises PermissionDenied and NotFound only if there is a sign of tags. Many credentials may only list and read.
    """
    are_expected = found.has_unread_tags or bool(other)
    if found.headers.tags or not (are_expected or found.may_hide_tags):
        return found.headers.tags
    try:
        return await bucket.read_tags(found.key)
    except DwError as error:
        if not is_unsupported(error) and (are_expected or not isinstance(error, NotFound | PermissionDenied)):
            raise
        return {}


async def _merge_listing(
    bucket: RemoteBucket, wanted: Sequence[RemoteObject], matched: dict[str, RemoteObject], *, prefix: str, after: str
) -> bytes | None:
    """Lists `bucket`, and adds the objects that have a wanted key to `matched`.

    Returns the key up to which the listing is complete, or None if the listing reached its end. Returns empty bytes if
    either side is not sorted.
    """
    last, names = wanted[-1].key.encode(), {entry.key for entry in wanted}
    if not _is_ordered(wanted, after.encode()):
        return b""
    covered, pages_read = after.encode(), 0
    async with aclosing(bucket.pages(prefix=prefix, after=after)) as pages:
        async for page in pages:
            if not _is_ordered(page, covered):
                return b""
            matched.update((entry.key, entry) for entry in page if entry.key in names)
            covered = page[-1].key.encode() if page else covered
            pages_read += 1
            if covered >= last or pages_read == PAGES_MAX:
                return covered
    return None


def _is_between(after: str, key: str, covered: bytes | None) -> bool:
    """Returns whether the key is after `after` and at most `covered`, both in byte order and in directory order.

    Some servers list in directory order: SeaweedFS lists `a/1` before `a-b`. A single page may not show which order the
    server uses, so both are checked.
    """
    name = key.encode()
    if name.split(b"/") <= after.encode().split(b"/"):
        return False
    return covered is None or (name <= covered and name.split(b"/") <= covered.split(b"/"))


def _is_ordered(objects: Sequence[RemoteObject], after: bytes) -> bool:
    keys = [after, *(entry.key.encode() for entry in objects)]
    return all(left < right for left, right in pairwise(keys)) or keys == [after]
