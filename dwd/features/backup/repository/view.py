"""Presents backed-up objects as of one timestamp, by applying archived changes on top of a backup."""

import asyncio
from bisect import bisect_left, bisect_right
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from dataclasses import replace
from operator import itemgetter

from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, DwError
from dwd.base.estimates import Work
from dwd.base.ids import Stamp
from dwd.base.units import KIB, MIB
from dwd.features.backup.core.saved import SavedBlock, SavedVersion, Scope, Span, VersionName
from dwd.features.backup.repository.archive import load_control
from dwd.features.backup.repository.core.content_root import EMPTY_ROOT, content_root
from dwd.features.backup.repository.core.damage import add_affected_objects, make_damaged_error
from dwd.features.backup.repository.core.nodes import Partition, Root, Run
from dwd.features.backup.repository.core.packs import BLOB_CONTEXT, BlobPlace
from dwd.features.backup.repository.core.pages import apply_row_changes
from dwd.features.backup.repository.core.placed_rows import decode_place, decode_placed_row, object_size, weigh
from dwd.features.backup.repository.core.ranges import group_nearby
from dwd.features.backup.repository.core.rows import Row, decode_sort_key, sort_key, sort_prefix
from dwd.features.backup.repository.core.run_files import PageEntry
from dwd.features.backup.repository.core.values import Manifest, Page, Tree
from dwd.features.backup.repository.index_files import IndexFiles
from dwd.features.backup.repository.repository import READS_AT_ONCE, READS_AT_ONCE_MAX, Repository
from dwd.features.backup.repository.spool import END, Spool
from dwd.features.backup.repository.tree_reader import TreeReader
from dwd.runtime.request_window import RequestWindow

PAGES_KEPT_MAX = 4
WINDOW_BYTES_MIN, WINDOW_BYTES_MAX = 64 * KIB, 8 * MIB
"""The size of the rows whose bodies are read together. It grows as an iteration goes on."""
DECODED_AT_ONCE = 1_024
VERSION_NUMBER_BYTES = 8
"""The length of the end of a sort key, in which the versions of one key differ."""
EVERYTHING = Scope()

_KEY = itemgetter(0)


class View:
    """A read-only snapshot at the timestamp `stamp`. It is safe for concurrent tasks and needs no closing.

    `Reader` creates it. The control state is the cluster-wide metadata, such as buckets and users. `control_paths`
    holds the path of the control state in effect at `stamp`, followed by the path of the next saved one, if any.
    """

    def __init__(
        self,
        repository: Repository,
        manifest: Manifest,
        *,
        stamp: Stamp,
        tree: Root | Tree,
        changes: Spool,
        packs: set[str],
        control_paths: list[str],
    ) -> None:
        self.manifest = manifest
        self.stamp = stamp
        self._repository = repository
        self._top = tree
        self._reader = TreeReader(repository)
        self._index_files = IndexFiles(repository, repairs=False)
        self._changes = changes
        self._packs = packs
        self._control_paths = control_paths
        self._recent_pages: list[Page] = []
        self._index_lock = asyncio.Lock()
        self._failed_searches: dict[frozenset[str], DwError] = {}
        """The errors of searches through the packs, by the damaged packs that caused them. Each is made only once."""

    async def control(self) -> bytes:
        """Returns the newest control state saved at or before the stamp."""
        return await load_control(self._repository, self._control_paths[0])

    async def read_next_control_state(self) -> bytes | None:
        """Returns the first control state archived after the stamp, or None.

        A bucket that was created just before the stamp may appear only in this state.
        """
        return await load_control(self._repository, self._control_paths[1]) if self._control_paths[1:] else None

    async def versions(
        self, scope: Scope = EVERYTHING, *, after: VersionName | None = None
    ) -> AsyncIterator[SavedVersion]:
        """Yields the versions in a scope in the order of their names, beginning after `after`."""
        async for version in self.iter_range(scope, after, None):
            yield version

    async def iter_range(
        self, scope: Scope, after: VersionName | None, last: VersionName | None
    ) -> AsyncIterator[SavedVersion]:
        """Works like `versions`, and ends with `last`."""
        async for batch in self._iter_batches(*_bound(scope, after, last)):
            for version in batch:
                if scope.covers(version.name.bucket, version.name.key):
                    yield version

    async def list_versions(self, scope: Scope = EVERYTHING) -> AsyncIterator[SavedVersion]:
        """Works like `versions`, but reads less: the bytes in `inline` may be left out."""
        async for batch in self._iter_batches(*_bound(scope, None), with_bodies=False):
            for version in batch:
                if scope.covers(version.name.bucket, version.name.key):
                    yield version

    async def versions_of(self, bucket: str, key: str) -> AsyncIterator[SavedVersion]:
        """Yields the versions of one key in the order of their names."""
        start = sort_prefix(bucket, key) + b"\0\0"
        async for batch in self._iter_batches(start, start + END * 8):
            for version in batch:
                yield version

    async def spans(self) -> AsyncIterator[Span]:
        """Divides the backup into small ranges, in order, without reading its versions. The counts may be estimates."""
        async for partition in self._iter_partitions(b"", END):
            totals = partition.totals
            pages = [page for run in partition.base if run.rows for page in await self._list_pages(run)]
            total, rows, versions, size = sum(page.rows for page in pages), 0, 0, 0
            for page in pages:
                first, rows = page.first if rows else partition.first, rows + page.rows
                span = Span(
                    first=decode_sort_key(first),
                    versions=totals.versions * rows // total - versions,
                    object_bytes=totals.object_bytes * rows // total - size,
                )
                versions, size = versions + span.versions, size + span.object_bytes
                yield span

    async def find_boundary(
        self, scope: Scope, after: VersionName, last: VersionName, *, size: int, version_bytes: int
    ) -> VersionName:
        """Returns a name between two keys, up to which the versions above `after` have about `size` bytes.

        Each version counts `version_bytes` more than its data. Returns `last` if there are no more bytes than that.
        """
        previous = b""
        async for rows in self._iter_rows(*_bound(scope, after, last)):
            for key, row in rows:
                if size <= 0 and key[:-VERSION_NUMBER_BYTES] != previous[:-VERSION_NUMBER_BYTES]:
                    return replace(decode_sort_key(key), version=0)
                size, previous = size - object_size(row) - version_bytes, key
        return last

    async def estimate_totals(self, scope: Scope) -> Work:
        """Returns about how many versions and bytes a scope has, without reading them. Archived changes are ignored."""
        manifest, totals = self.manifest, Work()
        if isinstance(self._top, Tree) or scope.covers(manifest.scope.bucket, manifest.scope.prefix):
            return Work(objects=manifest.versions, bytes=manifest.object_bytes)
        async for partition in self._iter_partitions(*_bound(scope, None)):
            totals += Work(objects=partition.totals.versions, bytes=partition.totals.object_bytes)
        return totals

    def _iter_partitions(self, after: bytes, last: bytes) -> AsyncIterator[Partition]:
        return self._reader.iter_partitions(self._top, after, last)

    async def _list_pages(self, run: Run) -> list[PageEntry]:
        return await self._reader.list_pages(run)

    async def content_root(self) -> str:
        """Computes the digest of all versions in the view. At a backup's timestamp, it equals that of the manifest."""
        root = EMPTY_ROOT
        async for batch in self._iter_batches(b"", END):
            root = await asyncio.to_thread(content_root, batch, root)
        return root

    async def read_block(self, block: SavedBlock) -> bytes:
        """Returns a block's bytes as the cluster stored them, from any data file (pack) that has an intact copy."""
        index = self._repository.index
        failed: dict[str, DwError] = {}
        own = [decode_place(block.blob, block.place)] if block.place else []
        if (data := await self._read_from(own, block, failed)) is not None:
            return data
        if (data := await self._read_indexed(block, failed)) is not None:
            return data
        if self._repository.config.format > 1:
            await self._index_files.load([block.blob])
            if (data := await self._read_indexed(block, failed)) is not None:
                return data
        if known := self._failed_searches.get(tried := frozenset(failed)):
            raise next(iter(failed.values()), known).with_traceback(None)
        unreadable: list[DwError] = []
        nearby = {pack for page in self._recent_pages for pack in page.packs}
        for packs in (nearby, self._packs):
            async with self._index_lock:
                unreadable += await index.index_packs(packs)
            if (data := await self._read_indexed(block, failed)) is not None:
                return data
        if self._should_search_all_packs(block):
            await index.refresh()
            if (data := await self._read_indexed(block, failed)) is not None:
                return data
        nowhere = make_damaged_error(
            self.manifest.path, f"references blob {block.blob.hex()}, which is not in any pack"
        )
        error = self._failed_searches[tried] = next(iter([*failed.values(), *unreadable]), nowhere)
        raise error

    async def read_block_of(self, version: SavedVersion | None, block: SavedBlock) -> bytes:
        """Works like `read_block`. A view that also looks in other backups finds the block there by its `version`."""
        del version
        return await self.read_block(block)

    def _should_search_all_packs(self, block: SavedBlock) -> bool:
        return not block.place  # otherwise the index files name every other copy

    async def read_blocks(self, blocks: Sequence[SavedBlock]) -> list[bytes]:
        """Works like `read_block` for many small blocks. Those that lie close together share one request."""
        wanted, read = {block.blob: block for block in blocks}, dict[bytes, bytes]()

        def decrypt(group: list[BlobPlace], stored: bytes) -> None:
            for place in group:
                start = place.offset - group[0].offset
                with suppress(Corrupt):
                    read[place.blob] = self._decrypt_block(
                        place, stored[start : start + place.length], wanted[place.blob]
                    )

        async def fetch(group: list[BlobPlace]) -> None:
            first, last = group[0], group[-1]
            with suppress(Corrupt):
                stored = await self._repository.target.get(
                    first.pack, first.offset, last.offset + last.length - first.offset
                )
                await asyncio.to_thread(decrypt, group, stored)

        while lacking := [blob for blob in wanted if blob not in read]:
            unplaced = [blob for blob in lacking if not wanted[blob].place]
            places = {place.blob: place for place in await self._repository.index.find(unplaced)}
            places |= {blob: decode_place(blob, wanted[blob].place) for blob in lacking if wanted[blob].place}
            await RequestWindow(least=READS_AT_ONCE, most=READS_AT_ONCE_MAX).run(group_nearby(places.values()), fetch)
            # `read_block` tries the other copies of a blob, and indexes the packs that are not known yet.
            unknown = [blob for blob in lacking if blob not in places]
            for blob in (*(blob for blob in places if blob not in read), *unknown[:1]):
                read[blob] = await self.read_block(wanted[blob])
        return [read[block.blob] for block in blocks]

    async def _read_indexed(self, block: SavedBlock, failed: dict[str, DwError]) -> bytes | None:
        return await self._read_from(await self._repository.index.find([block.blob]), block, failed)

    async def _read_from(self, places: list[BlobPlace], block: SavedBlock, failed: dict[str, DwError]) -> bytes | None:
        for place in places:
            if place.pack not in failed:
                try:
                    box = await self._repository.target.get(place.pack, place.offset, place.length)
                    return await asyncio.to_thread(self._decrypt_block, place, box, block)
                except Corrupt as error:
                    failed[place.pack] = error
        return None

    def _decrypt_block(self, place: BlobPlace, box: bytes, block: SavedBlock) -> bytes:
        """Decrypts a block, and checks its length and checksum. Raises Corrupt."""
        data = self._repository.key.decrypt(place.pack, box, context=BLOB_CONTEXT + block.blob)
        if (len(data), crc32c(data)) != (block.length, block.crc32c):
            raise make_damaged_error(
                place.pack, f"has data for blob {block.blob.hex()} that does not match the object version"
            )
        return data

    async def _iter_batches(
        self, after: bytes, last: bytes, *, with_bodies: bool = True
    ) -> AsyncIterator[list[SavedVersion]]:
        async for rows in self._iter_windows(after, last):
            bodies, errors = await self._reader.read_bodies(rows) if with_bodies else ({}, {})
            for start in range(0, len(rows), DECODED_AT_ONCE):
                batch = await asyncio.to_thread(_decode_rows, rows[start : start + DECODED_AT_ONCE], bodies)
                if not errors:
                    yield batch
                    continue
                for version in batch:
                    if error := errors.get(sort_key(version.name)):
                        raise add_affected_objects(error, f"{version.name} in backup {self.manifest.id}")
                    yield [version]

    async def _iter_windows(self, after: bytes, last: bytes) -> AsyncIterator[list[Row]]:
        """Yields rows in lists that are large enough for the bodies of each pack to share a request."""
        window, held, limit = list[Row](), 0, WINDOW_BYTES_MIN
        async for rows in self._iter_rows(after, last):
            for row in rows:
                window.append(row)
                held += weigh(row)
                if held >= limit or (row is rows[-1] and isinstance(self._top, Tree)):
                    yield window
                    window, held, limit = [], 0, min(4 * limit, WINDOW_BYTES_MAX)
        if window:
            yield window

    def _iter_tree_rows(self, after: bytes, last: bytes) -> AsyncIterator[tuple[list[Row], bytes]]:
        return self._reader.iter_rows(self._top, after, last)

    async def _iter_rows(self, after: bytes, last: bytes) -> AsyncIterator[list[Row]]:
        try:
            async for rows, end in self._iter_tree_rows(after, last):
                if rows and isinstance(self._top, Tree):
                    at = bisect_left(self._top.pages, rows[0][0], key=lambda page: page.last)
                    self._recent_pages = [*self._recent_pages, *self._top.pages[at : at + 1]][-PAGES_KEPT_MAX:]
                async for batch in merge_changes(rows, self._changes, after, end):
                    yield batch
                after = end
        except Corrupt as error:
            message = f"{error.message} in backup {self.manifest.id}"
            raise Corrupt(error.code, message, hint=error.hint, **error.fields) from None


def _bound(scope: Scope, after: VersionName | None, last: VersionName | None = None) -> tuple[bytes, bytes]:
    start = sort_prefix(scope.bucket, scope.prefix) if scope.bucket else b""
    end = start + END if last is None else min(start + END, sort_key(last))
    return min(max(start, b"" if after is None else sort_key(after)), end), end


def _decode_rows(rows: list[Row], bodies: dict[bytes, bytes]) -> list[SavedVersion]:
    return [decode_placed_row(key, row, bodies) for key, row in rows]


async def merge_changes(rows: list[Row], changes: Spool, after: bytes, last: bytes) -> AsyncIterator[list[Row]]:
    """Yields batches of rows with the changes applied, for the sort keys above `after` and up to `last`."""
    while batch := await changes.read_batch(after, last):
        yield await asyncio.to_thread(apply_row_changes, _slice_rows(rows, after, batch[-1][0]), batch)
        after = batch[-1][0]
    if rest := _slice_rows(rows, after, last):
        yield rest


def _slice_rows(rows: list[Row], after: bytes, last: bytes) -> list[Row]:
    return rows[bisect_right(rows, after, key=_KEY) : bisect_right(rows, last, key=_KEY)]
