"""Reads all versions of some keys from a listing, whose pages may end within a key."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import aclosing
from typing import Protocol, TypeVar

from dwd.base.limits import LIST_PAGE_MAX
from dwd.meta.core.shard.read_objects import IMPORTED_VERSIONS_MAX
from dwd.objects.s3client.core.features import is_probe
from dwd.objects.transfer.lookup import ASKED_AT_ONCE, PAGES_MAX
from dwd.runtime.concurrency import for_each_concurrent

KEY_PAGE_VERSIONS = 100
"""The page size for a single key. The rest of that page is wasted."""


class HasKey(Protocol):
    @property
    def key(self) -> str: ...


V = TypeVar("V", bound=HasKey)
V_co = TypeVar("V_co", bound=HasKey, covariant=True)


class VersionLister(Protocol[V_co]):
    @property
    def is_ordered(self) -> bool:
        """Whether keys are certain to come in the order of their bytes."""
        ...

    def pages(self, *, prefix: str, after: str, limit: int) -> AsyncGenerator[Sequence[V_co], None]:
        """Yields the versions and delete markers of the keys behind `after`."""
        ...


async def next_keys(lister: VersionLister[V], *, prefix: str, after: str) -> dict[str, list[V]]:
    """Returns the next keys with all their versions, or none at the end. A list is cut just past the limit."""
    found: dict[str, list[V]] = {}
    async with aclosing(lister.pages(prefix=prefix, after=after, limit=LIST_PAGE_MAX)) as pages:
        async for page in pages:
            has_begun = len(found) > 1
            for one in page:
                if not is_probe(one.key) and len(found.setdefault(one.key, [])) <= IMPORTED_VERSIONS_MAX:
                    found[one.key].append(one)
            if has_begun or (len(found) > 1 and sum(map(len, found.values())) >= LIST_PAGE_MAX):
                _ = found.popitem()  # it may go on
                break
    return found


async def history(lister: VersionLister[V], key: str) -> list[V]:
    """Returns the versions of one key, cut as in `next_keys`."""
    found: list[V] = []
    async with aclosing(lister.pages(prefix=key, after="", limit=KEY_PAGE_VERSIONS)) as pages:
        async for page in pages:
            found += [one for one in page if one.key == key]
            has_passed = bool(page) and page[-1].key != key and (lister.is_ordered or bool(found))
            if has_passed or len(found) > IMPORTED_VERSIONS_MAX:
                break
    return found


async def histories(lister: VersionLister[V], keys: Collection[str], *, prefix: str, after: str) -> dict[str, list[V]]:
    """Returns the versions of each key. The keys are expected behind `after`; the rest are looked up one by one."""
    found: dict[str, list[V]] = {}
    covered, last, has_ended = after, max(keys, key=str.encode).encode(), False
    for _ in range(PAGES_MAX):
        page = await next_keys(lister, prefix=prefix, after=covered)
        found |= {key: versions for key, versions in page.items() if key in keys}
        covered, has_ended = next(reversed(page), covered), not page
        if has_ended or covered.encode() >= last:
            break

    async def ask(key: str) -> None:
        was_listed = after.encode() < key.encode() and (has_ended or key.encode() <= covered.encode())
        found[key] = [] if lister.is_ordered and was_listed else await history(lister, key)

    await for_each_concurrent([key for key in keys if key not in found], ask, at_once=ASKED_AT_ONCE)
    return found
