"""Presents backed-up objects as of one timestamp, by applying archived changes on top of a backup."""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress

from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, DwError
from dwd.base.ids import Stamp
from dwd.features.backup.core.saved import SavedBlock, SavedVersion, Scope, Span, VersionName
from dwd.features.backup.repository.core.content_root import EMPTY_ROOT, content_root
from dwd.features.backup.repository.core.damage import make_damaged_error
from dwd.features.backup.repository.core.packs import BLOB_CONTEXT, BlobPlace
from dwd.features.backup.repository.core.ranges import group_nearby
from dwd.features.backup.repository.core.rows import Row, decode_row, decode_sort_key, sort_key, sort_prefix
from dwd.features.backup.repository.core.values import Manifest, Page, Tree
from dwd.features.backup.repository.merge import merge_changes
from dwd.features.backup.repository.repository import READS_AT_ONCE, READS_AT_ONCE_MAX, Repository
from dwd.features.backup.repository.spool import END, Spool
from dwd.runtime.request_window import RequestWindow

PAGES_KEPT_MAX = 4
EVERYTHING = Scope()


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
        tree: Tree,
        changes: Spool,
        packs: set[str],
        control_paths: list[str],
    ) -> None:
        self.manifest = manifest
        self.stamp = stamp
        self._repository = repository
        self._pages = tree.pages
        self._changes = changes
        self._packs = packs
        self._control_paths = control_paths
        self._kept: dict[str, list[Row]] = {}
        self._index_lock = asyncio.Lock()

    async def control(self) -> bytes:
        """Returns the newest control state saved at or before the stamp."""
        return await self._repository.load(self._control_paths[0])

    async def read_next_control_state(self) -> bytes | None:
        """Returns the first control state archived after the stamp, or None.

        A bucket that was created just before the stamp may appear only in this state.
        """
        return await self._repository.load(self._control_paths[1]) if self._control_paths[1:] else None

    async def versions(
        self, scope: Scope = EVERYTHING, *, after: VersionName | None = None
    ) -> AsyncIterator[SavedVersion]:
        """Yields the versions in a scope in the order of their names, beginning after `after`."""
        start = sort_prefix(scope.bucket, scope.prefix) if scope.bucket else b""
        async for batch in self._iter_batches(max(start, b"" if after is None else sort_key(after)), start + END):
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
        for page in self._pages:
            yield Span(first=decode_sort_key(page.first), versions=page.versions, object_bytes=page.object_bytes)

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
        if (data := await self._read_indexed(block, failed)) is not None:
            return data
        unreadable: list[DwError] = []
        nearby = {pack for page in self._pages if page.path in self._kept for pack in page.packs}
        for packs in (nearby, self._packs):
            async with self._index_lock:
                unreadable += await index.index_packs(packs)
            if (data := await self._read_indexed(block, failed)) is not None:
                return data
        await index.refresh()
        if (data := await self._read_indexed(block, failed)) is not None:
            return data
        nowhere = make_damaged_error(
            self.manifest.path, f"references blob {block.blob.hex()}, which is not in any pack"
        )
        raise next(iter([*failed.values(), *unreadable]), nowhere)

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
            places = {place.blob: place for place in await self._repository.index.find(lacking)}
            await RequestWindow(least=READS_AT_ONCE, most=READS_AT_ONCE_MAX).run(group_nearby(places.values()), fetch)
            # `read_block` tries the other copies of a blob, and indexes the packs that are not known yet.
            unknown = [blob for blob in lacking if blob not in places]
            for blob in (*(blob for blob in places if blob not in read), *unknown[:1]):
                read[blob] = await self.read_block(wanted[blob])
        return [read[block.blob] for block in blocks]

    async def _read_indexed(self, block: SavedBlock, failed: dict[str, DwError]) -> bytes | None:
        for place in await self._repository.index.find([block.blob]):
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

    async def _iter_batches(self, after: bytes, last: bytes) -> AsyncIterator[list[SavedVersion]]:
        index = bisect_right(self._pages, after, key=lambda page: page.last)
        while after < last:
            page = self._pages[index] if index < len(self._pages) and self._pages[index].first <= last else None
            rows, end = ([], last) if page is None else (await self._load_rows(page), min(last, page.last))
            async for batch in merge_changes(rows, self._changes, after, end):
                yield await asyncio.to_thread(_decode_rows, batch)
            after, index = end, index + 1

    async def _load_rows(self, page: Page) -> list[Row]:
        rows = self._kept[page.path] = self._kept.pop(page.path, []) or await self._repository.rows(page.path)
        if len(self._kept) > PAGES_KEPT_MAX:
            del self._kept[next(iter(self._kept))]
        return rows


def _decode_rows(rows: list[Row]) -> list[SavedVersion]:
    return [decode_row(*row) for row in rows]
