"""Looks up the objects of one bucket in another."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import aclosing
from itertools import pairwise

from dwd.objects.s3client.core.features import is_probe
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.runtime.concurrency import for_each_concurrent

PAGES_MAX = 3
"""The most pages read to match one page of the other side. The remaining keys are looked up one by one."""
ASKED_AT_ONCE = 16


async def first_page(bucket: RemoteBucket, *, prefix: str, after: str) -> tuple[RemoteObject, ...]:
    """Returns the next objects behind `after`, or none at the end. The objects of probes are left out."""
    async with aclosing(bucket.pages(prefix=prefix, after=after)) as pages:
        async for page in pages:
            if objects := tuple(one for one in page if not is_probe(one.key)):
                return objects
    return ()


async def matches(
    bucket: RemoteBucket, wanted: Sequence[RemoteObject], *, prefix: str, after: str
) -> dict[str, RemoteObject]:
    """Returns, by key, the `wanted` objects that `bucket` has. Their keys begin with `prefix` and follow `after`.

    It merges two sorted listings. If either has another order, or the bucket has many other keys, the rest is looked up
    one by one.
    """
    found: dict[str, RemoteObject] = {}
    covered = await _read_along(bucket, wanted, found, prefix=prefix, after=after)

    async def ask(key: str) -> None:
        one = await bucket.find(key)
        if one is not None:
            found[key] = one

    unsure = [one.key for one in wanted if one.key not in found and not _is_between(after, one.key, covered)]
    await for_each_concurrent(unsure, ask, at_once=ASKED_AT_ONCE)
    return found


async def _read_along(
    bucket: RemoteBucket, wanted: Sequence[RemoteObject], found: dict[str, RemoteObject], *, prefix: str, after: str
) -> bytes | None:
    """Adds listed objects to `found`. Returns the key up to which the listing is complete, or None if it ended."""
    last, names = wanted[-1].key.encode(), {one.key for one in wanted}
    if not _is_ordered(wanted, after.encode()):
        return b""
    covered, pages_read = after.encode(), 0
    async with aclosing(bucket.pages(prefix=prefix, after=after)) as pages:
        async for page in pages:
            if not _is_ordered(page, covered):
                return b""
            found.update((one.key, one) for one in page if one.key in names)
            covered = page[-1].key.encode() if page else covered
            pages_read += 1
            if covered >= last or pages_read == PAGES_MAX:
                return covered
    return None


def _is_between(after: str, key: str, covered: bytes | None) -> bool:
    """Returns whether a listing must have shown a key, in the order of bytes and in that of directories alike.

    SeaweedFS lists `a/1` before `a-b`, and a single page need not reveal that.
    """
    name = key.encode()
    if name.split(b"/") <= after.encode().split(b"/"):
        return False
    return covered is None or (name <= covered and name.split(b"/") <= covered.split(b"/"))


def _is_ordered(objects: Sequence[RemoteObject], after: bytes) -> bool:
    keys = [after, *(one.key.encode() for one in objects)]
    return all(left < right for left, right in pairwise(keys)) or keys == [after]
