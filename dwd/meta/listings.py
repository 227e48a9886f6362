"""Builds listing pages by querying a bucket's shards in key order."""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Protocol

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
    """The results that one shard contributes to a page of a listing."""

    @property
    def prefixes(self) -> tuple[str, ...]: ...

    @property
    def truncated(self) -> bool: ...


async def list_objects(
    query: ListObjects, groups: Iterable[GroupId], ask: Callable[[GroupId, ListObjects], Awaitable[ListAnswer]]
) -> ListAnswer:
    """Returns a page of objects. `groups` are the shards with keys after `query.after`, in key order."""
    pages, truncated = await _collect_pages(
        groups,
        query.limit,
        lambda group, limit: ask(group, replace(query, limit=limit)),
        lambda page: len(page.objects),
    )
    return ListAnswer(
        objects=tuple(row for page in pages for row in page.objects),
        prefixes=_merge_prefixes(pages),
        truncated=truncated,
        next_after=_find_last_key(pages) if truncated else "",
    )


async def list_versions(
    query: ListVersions, groups: Iterable[GroupId], ask: Callable[[GroupId, ListVersions], Awaitable[VersionsAnswer]]
) -> VersionsAnswer:
    """Returns a page of versions. `groups` are the shards with keys from `query.after_key` on, in key order."""
    pages, truncated = await _collect_pages(
        groups,
        query.limit,
        lambda group, limit: ask(group, replace(query, limit=limit)),
        lambda page: len(page.versions),
    )
    last = next((page for page in reversed(pages) if page.next_key), None)
    return VersionsAnswer(
        versions=tuple(row for page in pages for row in page.versions),
        prefixes=_merge_prefixes(pages),
        truncated=truncated,
        next_key=last.next_key if last is not None and truncated else "",
        next_version=last.next_version if last is not None and truncated else 0,
    )


async def list_uploads(
    query: ListUploads, groups: Iterable[GroupId], ask: Callable[[GroupId, ListUploads], Awaitable[UploadsAnswer]]
) -> UploadsAnswer:
    """Returns a page of uploads. `groups` are the shards with keys from `query.after_key` on, in key order."""
    pages, truncated = await _collect_pages(
        groups,
        query.limit,
        lambda group, limit: ask(group, replace(query, limit=limit)),
        lambda page: len(page.uploads),
    )
    return UploadsAnswer(
        uploads=tuple(row for page in pages for row in page.uploads),
        prefixes=_merge_prefixes(pages),
        truncated=truncated,
    )


async def _collect_pages[P: Page](
    groups: Iterable[GroupId],
    limit: int,
    ask: Callable[[GroupId, int], Awaitable[P]],
    count: Callable[[P], int],
) -> tuple[list[P], bool]:
    """Queries shards for up to `limit` items. Returns their pages and whether more items may follow."""
    pages: list[P] = []
    remaining = min(limit, QUERY_PAGE_MAX)
    for group in groups:
        if remaining <= 0:
            return pages, True
        page = await ask(group, remaining)
        seen_prefixes = set(_merge_prefixes(pages))
        pages.append(page)
        remaining -= count(page) + len([prefix for prefix in page.prefixes if prefix not in seen_prefixes])
        if page.truncated:
            return pages, True
    return pages, False


def _merge_prefixes(pages: Iterable[Page]) -> tuple[str, ...]:
    """Returns the common prefixes without duplicates. A prefix may span shards."""
    return tuple(dict.fromkeys(prefix for page in pages for prefix in page.prefixes))


def _find_last_key(pages: Iterable[ListAnswer]) -> str:
    """Returns the greatest key or prefix in the pages, after which the listing continues.

    This also works if the last shard had no more keys, and so returned no continuation key.
    """
    keys = [
        key for page in pages for key in (page.next_after, *(row.key for row in page.objects[-1:]), *page.prefixes[-1:])
    ]
    return max(keys, key=str.encode, default="")
