"""Pages of listings over all shards that hold a bucket: each shard gives its part, in order of the keys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Protocol, TypeVar

from dwd.base.ids import GroupId
from dwd.meta.core.shard.queries import (
    QUERY_PAGE_MAX,
    ListAnswer,
    ListObjects,
    ListUploads,
    ListVersions,
    UploadsAnswer,
    VersionsAnswer,
)


class Page(Protocol):
    """A shard's part of a page."""

    @property
    def prefixes(self) -> tuple[str, ...]: ...

    @property
    def truncated(self) -> bool: ...


P = TypeVar("P", bound=Page)


async def list_objects(
    query: ListObjects, groups: Iterable[GroupId], ask: Callable[[GroupId, ListObjects], Awaitable[ListAnswer]]
) -> ListAnswer:
    """`groups` hold keys of the bucket behind `query.after`, in order."""
    pages, truncated = await _pages(
        groups,
        query.limit,
        lambda group, limit: ask(group, replace(query, limit=limit)),
        lambda page: len(page.objects),
    )
    return ListAnswer(
        objects=tuple(row for page in pages for row in page.objects),
        prefixes=_prefixes(pages),
        truncated=truncated,
        next_after=_greatest(pages) if truncated else "",
    )


async def list_versions(
    query: ListVersions, groups: Iterable[GroupId], ask: Callable[[GroupId, ListVersions], Awaitable[VersionsAnswer]]
) -> VersionsAnswer:
    """`groups` hold keys of the bucket from `query.after_key` on, in order."""
    pages, truncated = await _pages(
        groups,
        query.limit,
        lambda group, limit: ask(group, replace(query, limit=limit)),
        lambda page: len(page.versions),
    )
    last = next((page for page in reversed(pages) if page.next_key), None)
    return VersionsAnswer(
        versions=tuple(row for page in pages for row in page.versions),
        prefixes=_prefixes(pages),
        truncated=truncated,
        next_key=last.next_key if last is not None and truncated else "",
        next_version=last.next_version if last is not None and truncated else 0,
    )


async def list_uploads(
    query: ListUploads, groups: Iterable[GroupId], ask: Callable[[GroupId, ListUploads], Awaitable[UploadsAnswer]]
) -> UploadsAnswer:
    """`groups` hold keys of the bucket from `query.after_key` on, in order."""
    pages, truncated = await _pages(
        groups,
        query.limit,
        lambda group, limit: ask(group, replace(query, limit=limit)),
        lambda page: len(page.uploads),
    )
    return UploadsAnswer(
        uploads=tuple(row for page in pages for row in page.uploads), prefixes=_prefixes(pages), truncated=truncated
    )


async def _pages(
    groups: Iterable[GroupId],
    limit: int,
    ask: Callable[[GroupId, int], Awaitable[P]],
    count: Callable[[P], int],
) -> tuple[list[P], bool]:
    """The parts that make a page of at most `limit` items, and whether more may follow."""
    found: list[P] = []
    left = min(limit, QUERY_PAGE_MAX)
    for group in groups:
        if left <= 0:
            return found, True
        page = await ask(group, left)
        known = set(_prefixes(found))
        found.append(page)
        left -= count(page) + len([prefix for prefix in page.prefixes if prefix not in known])
        if page.truncated:
            return found, True
    return found, False


def _prefixes(pages: Iterable[Page]) -> tuple[str, ...]:
    """Each once: a prefix may span shards."""
    return tuple(dict.fromkeys(prefix for page in pages for prefix in page.prefixes))


def _greatest(pages: Iterable[ListAnswer]) -> str:
    """Where a page that is full goes on, also when its shard had no more."""
    keys = [
        key for page in pages for key in (page.next_after, *(row.key for row in page.objects[-1:]), *page.prefixes[-1:])
    ]
    return max(keys, key=str.encode, default="")
