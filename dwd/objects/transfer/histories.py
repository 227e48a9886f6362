"""Groups a version listing by key, even if one key's versions span several pages."""

from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import aclosing
from typing import Protocol

from dwd.base.limits import LIST_PAGE_MAX
from dwd.meta.core.shard.read_objects import IMPORTED_VERSIONS_MAX
from dwd.objects.s3client.core.features import is_probe
from dwd.objects.transfer.lookup import ASKED_AT_ONCE, PAGES_MAX
from dwd.runtime.concurrency import for_each_concurrent

KEY_PAGE_VERSIONS = 100
"""The page size when listing one key's versions.

S3 lists by prefix, so a page may also hold longer keys, which are discarded. A small page wastes less.
"""


class HasKey(Protocol):
    @property
    def key(self) -> str: ...


class VersionLister[V: HasKey](Protocol):
    @property
    def is_ordered(self) -> bool:
        """Whether the listing is guaranteed to be sorted by the keys' UTF-8 bytes."""
        ...

    def pages(self, *, prefix: str, after: str, limit: int) -> AsyncGenerator[Sequence[V]]:
        """Yields the versions and delete markers of the keys that follow `after`."""
        ...


async def read_next_keys[V: HasKey](lister: VersionLister[V], *, prefix: str, after: str) -> dict[str, list[V]]:
    """Lists the keys that follow `after`, each with its versions. The result is empty at the end of the listing.

    At most IMPORTED_VERSIONS_MAX + 1 versions are kept per key, so that callers can detect a key with too many.
    """
    by_key: dict[str, list[V]] = {}
    async with aclosing(lister.pages(prefix=prefix, after=after, limit=LIST_PAGE_MAX)) as pages:
        async for page in pages:
            has_begun = len(by_key) > 1
            for version in page:
                if not is_probe(version.key) and len(by_key.setdefault(version.key, [])) <= IMPORTED_VERSIONS_MAX:
                    by_key[version.key].append(version)
            if has_begun or (len(by_key) > 1 and sum(map(len, by_key.values())) >= LIST_PAGE_MAX):
                _ = by_key.popitem()  # the last key may continue on the next page
                break
    return by_key


async def read_key_history[V: HasKey](lister: VersionLister[V], key: str) -> list[V]:
    """Returns the versions of one key. Stops reading once there are more than IMPORTED_VERSIONS_MAX."""
    versions: list[V] = []
    async with aclosing(lister.pages(prefix=key, after="", limit=KEY_PAGE_VERSIONS)) as pages:
        async for page in pages:
            versions += [version for version in page if version.key == key]
            has_passed = bool(page) and page[-1].key != key and (lister.is_ordered or bool(versions))
            if has_passed or len(versions) > IMPORTED_VERSIONS_MAX:
                break
    return versions


async def read_key_histories[V: HasKey](
    lister: VersionLister[V], keys: Collection[str], *, prefix: str, after: str
) -> dict[str, list[V]]:
    """Returns the versions of each of `keys`.

    It first reads a bounded part of the listing that follows the key `after`. Keys for which that part gives no
    definite answer are then looked up one by one.
    """
    by_key: dict[str, list[V]] = {}
    covered, last, has_ended = after, max(keys, key=str.encode).encode(), False
    for _ in range(PAGES_MAX):
        page = await read_next_keys(lister, prefix=prefix, after=covered)
        by_key |= {key: versions for key, versions in page.items() if key in keys}
        covered, has_ended = next(reversed(page), covered), not page
        if has_ended or covered.encode() >= last:
            break

    async def look_up(key: str) -> None:
        was_listed = after.encode() < key.encode() and (has_ended or key.encode() <= covered.encode())
        by_key[key] = [] if lister.is_ordered and was_listed else await read_key_history(lister, key)

    await for_each_concurrent([key for key in keys if key not in by_key], look_up, at_once=ASKED_AT_ONCE)
    return by_key
