"""Scans a range of keys over all shards that hold it, a page at a time. A shard may split between two pages."""

from bisect import bisect_right
from dataclasses import replace
from operator import attrgetter

from dwd.base.ids import GroupId
from dwd.base.units import MIB
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import shard_key
from dwd.meta.core.shard.column_scan.queries import ROWS_MAX, ObjectColumns, ScanObjects
from dwd.meta.core.shard.queries import FolderUsagePage, SumFolders
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.shard.resharding.bounds import Bounds

PAGE_BYTES = MIB
"""The target size of a page. Pages start smaller, so that a scan that ends early is cheap."""
GROWTH = 4


async def next_page(
    meta: MetaClient, query: ScanObjects, *, deadline: float
) -> tuple[ObjectColumns, ScanObjects | None]:
    """Returns a page, which may be empty, and the query for the next page.

    Raises whatever `MetaClient` raises.
    """
    return await meta.retry_on_wrong_shard(lambda: _read_page(meta, query, deadline), deadline=deadline)


async def next_folder_page(meta: MetaClient, query: SumFolders, *, deadline: float) -> FolderUsagePage:
    """Returns a page of sums, which may be empty. Raises whatever `MetaClient` raises."""

    async def read() -> FolderUsagePage:
        group, end = _find_shard(meta, query)
        page = await meta.read_group(group, replace(query, end=end), deadline=deadline)
        return replace(page, next=end) if not page.next and end < query.end else page

    return await meta.retry_on_wrong_shard(read, deadline=deadline)


def _find_shard(meta: MetaClient, query: ScanObjects | SumFolders) -> tuple[GroupId, bytes]:
    """Returns the shard of the query's first key, and the end of the query's keys in that shard."""
    ranges = meta.view.shard_ranges()
    next_index = bisect_right(ranges, shard_key(query.bucket, "") + query.first, key=attrgetter("start"))
    shard = Bounds(ranges[next_index - 1].start, ranges[next_index].start if next_index < len(ranges) else LAST)
    return ranges[next_index - 1].group, min(query.end, shard.bucket_key_range(query.bucket)[1])


async def _read_page(meta: MetaClient, query: ScanObjects, deadline: float) -> tuple[ObjectColumns, ScanObjects | None]:
    group, end = _find_shard(meta, query)
    page = await meta.read_group(group, replace(query, end=end), deadline=deadline)
    if not page.more:
        return page, replace(query, first=end, below=0) if end < query.end else None
    rows_that_fit = page.rows * PAGE_BYTES // (1 + sum(map(len, page.columns)))
    limit = max(1, min(rows_that_fit, page.rows * GROWTH, ROWS_MAX))
    return page, replace(query, first=page.first, below=page.below, limit=limit)
