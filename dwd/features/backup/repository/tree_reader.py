"""Reads the rows of a tree in either format. A tree of format 1 appears as one partition for each page.

Memory does not depend on the size of the tree: reads hold a few pages of each run in one partition.
"""

import asyncio
from bisect import bisect_left, bisect_right
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any, Protocol

import zstandard

from dwd.base.errors import Corrupt
from dwd.base.json_form import from_json
from dwd.base.units import KIB, MIB
from dwd.features.backup.repository.core.damage import add_affected_objects
from dwd.features.backup.repository.core.keys import RepositoryKey
from dwd.features.backup.repository.core.nodes import ROOT, Branch, BranchLink, Partition, Root, Run, partition_of_pages
from dwd.features.backup.repository.core.packs import BlobPlace
from dwd.features.backup.repository.core.pages import decode_page
from dwd.features.backup.repository.core.placed_rows import locate_bodies, open_body
from dwd.features.backup.repository.core.ranges import group_nearby
from dwd.features.backup.repository.core.rows import Row, decode_sort_key
from dwd.features.backup.repository.core.run_files import (
    FIRST_PAGE,
    HASHES,
    PACKS,
    PageEntry,
    filter_keys,
    open_section,
    read_directory,
    read_pack_list,
    size_of,
)
from dwd.features.backup.repository.core.values import Tree
from dwd.features.backup.repository.targets.port import Target
from dwd.runtime.concurrency import for_each_concurrent, map_concurrent

READS_AT_ONCE = 8
PAGES_AT_ONCE_MAX = 16
WHOLE_FILE_BYTES_MAX = 64 * KIB
"""A run of this size is read with one request."""
CACHE_BYTES = 6 * MIB
_OBJECT_BYTES = 200
_KEY, _LAST = itemgetter(0), attrgetter("last")


class TreeSource(Protocol):
    """The part of a `Repository` from which trees are read."""

    target: Target
    key: RepositoryKey

    async def load(self, path: str) -> bytes: ...

    async def tree(self, path: str) -> Tree: ...

    async def rows(self, page: str) -> list[Row]: ...


async def load_node[N](repository: TreeSource, shape: type[N], path: str) -> N:
    """Reads a JSON file of a tree."""
    return await asyncio.to_thread(from_json, shape, await repository.load(path))


async def load_top(repository: TreeSource, path: str) -> Root | Tree:
    """Reads the top of a finished tree in either format."""
    return await load_node(repository, Root, path) if path.endswith(ROOT) else await repository.tree(path)


def describe_keys(first: bytes, last: bytes) -> str:
    """Names the objects between two sort keys."""
    return f"objects from {decode_sort_key(first)} to {decode_sort_key(last)}"


@dataclass(slots=True)
class _Cursor:
    """A position in a run. `rows` holds its unconsumed rows up to the key `through`."""

    run: Run
    through: bytes
    pages: int
    rows: list[Row] = field(default_factory=list)

    def take(self, end: bytes) -> list[Row]:
        count = bisect_right(self.rows, end, key=_KEY)
        taken, self.rows = self.rows[:count], self.rows[count:]
        return taken


class TreeReader:
    """Reads trees, and caches what short reads fetch. Errors for damaged files name the objects affected."""

    def __init__(self, repository: TreeSource) -> None:
        self._repository = repository
        self._cache: dict[tuple[str, int], tuple[Any, int]] = {}
        self._cached_bytes = 0

    async def iter_partitions(self, top: Root | Tree, after: bytes, last: bytes) -> AsyncIterator[Partition]:
        """Yields the partitions that may have sort keys above `after` and up to `last`."""
        if isinstance(top, Tree):
            for index in range(bisect_right(top.pages, after, key=_LAST), len(top.pages)):
                if top.pages[index].first > last:
                    return
                yield partition_of_pages([top.pages[index]])
            return
        for link in top.branches[bisect_right(top.branches, after, key=_LAST) :]:
            if link.first > last:
                return
            partitions = await self.read_branch(link)
            for partition in partitions[bisect_right(partitions, after, key=_LAST) :]:
                if partition.first > last:
                    return
                yield partition

    async def read_branch(self, link: BranchLink) -> tuple[Partition, ...]:
        branch: Branch | None = self._recall(link.path, -1)
        if branch is None:
            with _naming(link.first, link.last):
                branch = await load_node(self._repository, Branch, link.path)
            self._remember(link.path, -1, branch, 4 * link.runs * _OBJECT_BYTES)
        return branch.partitions

    async def iter_rows(self, top: Root | Tree, after: bytes, last: bytes) -> AsyncIterator[tuple[list[Row], bytes]]:
        """Yields the rows above `after` and up to `last` in batches, each with the key up to which it is complete.

        The first reads are small, because the caller may need only one row.
        """
        pages = 1
        async for partition in self.iter_partitions(top, after, last):
            async for rows, end in self.merge_runs(partition.runs, after, min(last, partition.last), pages=pages):
                yield [row for row in rows if row[1]], end
            pages = min(4 * pages, PAGES_AT_ONCE_MAX)
        yield [], last

    async def merge_runs(
        self,
        runs: Sequence[Run],
        after: bytes,
        last: bytes,
        *,
        newest: Sequence[Row] = (),
        pages: int = PAGES_AT_ONCE_MAX,
    ) -> AsyncIterator[tuple[list[Row], bytes]]:
        """Works like `iter_rows` for runs, oldest first, which the rows in `newest` override. Removals are included."""
        cursors = [_Cursor(run, after, pages) for run in runs if run.last > after and run.first <= last]
        while after < last:
            unread = [cursor for cursor in cursors if cursor.through < cursor.run.last]
            limit = min([last, *(cursor.run.last for cursor in unread)])
            started = [cursor for cursor in unread if cursor.run.first <= limit]
            empty = [cursor for cursor in started if not cursor.rows and cursor.through < last]
            await for_each_concurrent(empty, lambda one: self._fill(one, last), at_once=min(len(empty), READS_AT_ONCE))
            end = min([limit, *(cursor.through for cursor in started)])
            top = newest[bisect_right(newest, after, key=_KEY) : bisect_right(newest, end, key=_KEY)]
            layers = [rows for rows in (*(cursor.take(end) for cursor in cursors), list(top)) if rows]
            after = end
            if len(layers) == 1:
                yield layers[0], end
            else:
                yield sorted(dict(row for rows in layers for row in rows).items(), key=_KEY), end

    async def find(self, runs: Sequence[Run], keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Returns the current rows of these sorted keys, if they have any. It reads only pages that may hold one."""
        found = await map_concurrent(runs, lambda run: self._find_in_run(run, keys), at_once=READS_AT_ONCE)
        return {key: row for key, row in dict(row for rows in found for row in rows).items() if row}

    async def list_pages(self, run: Run) -> list[PageEntry]:
        if not run.ends:
            return [PageEntry(run.first, run.last, run.rows, 0, 0)]
        return (await self._read_head(run))[0]

    async def list_packs(self, run: Run) -> dict[bytes, int]:
        """Returns the bytes that a run uses in each pack, by the pack's ID."""
        if not run.packs:
            return {}
        section = await self._repository.target.get(run.path, run.ends[HASHES], run.ends[PACKS] - run.ends[HASHES])
        return read_pack_list(self._repository.key, run, section)

    async def read_bodies(self, rows: Sequence[Row]) -> tuple[dict[bytes, bytes], dict[bytes, Corrupt]]:
        """Reads the bodies that the rows keep in packs. Returns the intact ones and the errors, each by sort key."""
        bodies, errors, by_key, key = dict[bytes, bytes](), dict[bytes, Corrupt](), dict(rows), self._repository.key

        def decrypt(group: list[BlobPlace], stored: memoryview) -> None:
            zstd = zstandard.ZstdDecompressor()
            for place in group:
                start = place.offset - group[0].offset
                try:
                    box = stored[start : start + place.length]
                    bodies[place.blob] = open_body(key, place.pack, by_key[place.blob], box, zstd)
                except Corrupt as error:
                    errors[place.blob] = error

        async def fetch(group: list[BlobPlace]) -> None:
            first, last = group[0], group[-1]
            try:
                length = last.offset + last.length - first.offset
                stored = await self._repository.target.get(first.pack, first.offset, length)
            except Corrupt as error:
                errors.update((place.blob, error) for place in group)
                return
            if length <= WHOLE_FILE_BYTES_MAX:
                decrypt(group, memoryview(stored))
            else:
                await asyncio.to_thread(decrypt, group, memoryview(stored))

        groups = group_nearby(locate_bodies(rows))
        await for_each_concurrent(groups, fetch, at_once=min(len(groups), 2 * READS_AT_ONCE))
        return bodies, errors

    async def _fill(self, cursor: _Cursor, last: bytes) -> None:
        pages = await self.list_pages(cursor.run)
        start = bisect_right(pages, cursor.through, key=_LAST)
        stop = min(start + cursor.pages, bisect_right(pages, last, key=_KEY))
        if stop <= start:
            cursor.through = last
            return
        rows = await self._read_pages(cursor.run, start, stop)
        cursor.rows, cursor.through = rows[bisect_right(rows, cursor.through, key=_KEY) :], pages[stop - 1].last
        cursor.pages = min(4 * cursor.pages, PAGES_AT_ONCE_MAX)

    async def _find_in_run(self, run: Run, keys: Sequence[bytes]) -> list[Row]:
        keys = keys[bisect_left(keys, run.first) : bisect_right(keys, run.last)]
        if keys and run.ends:
            head = (await self._read_head(run))[1]
            with _naming(run.first, run.last):
                keys = filter_keys(self._repository.key, run, head, keys)
        if not keys:
            return []
        pages, wanted, found = await self.list_pages(run), set(keys), []
        numbers = sorted({bisect_left(pages, key, key=_LAST) for key in keys})
        for _, nearby in groupby(numbers, lambda number: number // PAGES_AT_ONCE_MAX):
            group = list(nearby)
            found += [row for row in await self._read_pages(run, group[0], group[-1] + 1) if row[0] in wanted]
        return found

    async def _read_head(self, run: Run) -> tuple[list[PageEntry], bytes]:
        """Returns a run's pages and the start of its file, which for a small run is all of it."""
        known: tuple[list[PageEntry], bytes] | None = self._recall(run.path, -1)
        if known is None:
            length = run.ends[-1] if run.ends[-1] <= WHOLE_FILE_BYTES_MAX else run.ends[HASHES]
            with _naming(run.first, run.last):
                head = await self._repository.target.get(run.path, 0, length)
                known = read_directory(self._repository.key, run, head), head
            self._remember(run.path, -1, known, len(head) + 2 * _OBJECT_BYTES * len(known[0]))
        return known

    async def _read_pages(self, run: Run, start: int, stop: int) -> list[Row]:
        rows: list[Row] | None = self._recall(run.path, start) if stop == start + 1 else None
        if rows is not None:
            return rows
        if run.ends:
            rows = await self._fetch_pages(run, start, stop)
        else:
            with _naming(run.first, run.last):
                rows = await self._repository.rows(run.path)
        if stop == start + 1:
            self._remember(run.path, start, rows, sum(map(size_of, rows)) + len(rows) * _OBJECT_BYTES)
        return rows

    async def _fetch_pages(self, run: Run, start: int, stop: int) -> list[Row]:
        pages, stored = await self._read_head(run)
        first, last, offset = pages[start], pages[stop - 1], 0

        def decode() -> list[Row]:
            rows, view = [], memoryview(stored)
            for number, page in enumerate(pages[start:stop], FIRST_PAGE + start):
                section = view[page.start - offset : page.end - offset]
                rows += decode_page(open_section(self._repository.key, run.path, number, section))
            return rows

        with _naming(first.first, last.last):
            if len(stored) < last.end:
                offset = first.start
                stored = await self._repository.target.get(run.path, offset, last.end - offset)
            return decode() if stop == start + 1 else await asyncio.to_thread(decode)

    def _recall(self, path: str, part: int) -> Any:
        if (entry := self._cache.pop((path, part), None)) is None:
            return None
        self._cache[path, part] = entry
        return entry[0]

    def _remember(self, path: str, part: int, value: object, size: int) -> None:
        if (path, part) not in self._cache:
            self._cache[path, part] = (value, size)
            self._cached_bytes += size
        while self._cached_bytes > CACHE_BYTES and len(self._cache) > 1:
            self._cached_bytes -= self._cache.pop(next(iter(self._cache)))[1]


@contextmanager
def _naming(first: bytes, last: bytes) -> Iterator[None]:
    try:
        yield
    except Corrupt as error:
        raise add_affected_objects(error, describe_keys(first, last)) from None
