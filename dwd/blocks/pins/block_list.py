"""Keeps a compressed copy of a large object's block list in memory while the object is being read.

If the object is deleted, its metadata shard removes the list. The copy lets a running read finish anyway.
"""

import asyncio
import math
import struct
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, GroupId
from dwd.base.limits import BLOCK_BYTES
from dwd.meta.client import MetaClient
from dwd.meta.codec import decode_value, encode_value
from dwd.meta.core.shard.queries import BlocksAnswer, GetBlocks
from dwd.meta.core.shard.rows import PlacedBlock

LOAD_AFTER_SECONDS = 5.0
"""The delay before the block list is loaded, so that short reads such as video seeks never load it."""
PAGE_SECONDS = 30.0
RETRY_SECONDS = 1.0
ESTIMATED_ROW_BYTES = 64


class BlockIds:
    """The packed IDs of a page of blocks.

    IDs sort by age, so a page's lowest and highest ID rule out most lookups without a search.
    """

    def __init__(self, extents: Sequence[PlacedBlock]) -> None:
        ids = [placed.owned.stored.block for placed in extents]
        self._packed, self._lowest, self._highest = b"".join(ids), min(ids, default=b""), max(ids, default=b"")

    def select(self, sorted_ids: Sequence[BlockId]) -> set[BlockId]:
        """Returns the given IDs that are in this page."""
        in_range = set(sorted_ids[bisect_left(sorted_ids, self._lowest) : bisect_right(sorted_ids, self._highest)])
        return in_range and {
            block for (block,) in struct.iter_unpack(f"{BLOCK_ID_BYTES}s", self._packed) if block in in_range
        }


@frozen
class _Page:
    end: int
    ids: BlockIds
    compressed: bytes


class BlockList:
    """An in-memory copy of the block list that `query` returns. Concurrent reads of one object share it."""

    def __init__(self, meta: MetaClient, clock: Clock, query: GetBlocks) -> None:
        self._meta, self._clock, self._query = meta, clock, query
        self._pages: list[_Page] = []
        self.start, self.end = query.offset, query.offset + query.length
        self.key, self.manifest, self.created = query.key, query.manifest, clock.monotonic()
        self.size_bytes = 0
        self.readers = 0
        self.needed_now = asyncio.Event()

    @property
    def reserved_bytes(self) -> int:
        """The size of the loaded pages, plus an estimate for the pages not yet loaded."""
        position = self._pages[-1].end if self._pages else self.start
        return self.size_bytes + ESTIMATED_ROW_BYTES * math.ceil(max(0, self.end - position) / BLOCK_BYTES)

    @property
    def is_complete(self) -> bool:
        return bool(self._pages) and self._pages[-1].end >= self.end

    def is_in_merge(self) -> bool:
        """Returns whether the list's shard is being merged with another shard.

        A merge removes the block lists of deleted objects without waiting for the reads that still need them.
        """
        reshardings = self._meta.view.topology().shard_map.reshardings
        return any(len(change.parents) > 1 and any(map(self.may_be_in_shard, change.parents)) for change in reshardings)

    def may_be_in_shard(self, shard: GroupId) -> bool:
        """Returns whether the shard may hold this list.

        The result is True for a shard that this node does not know, because a recent split could have created that
        shard.
        """
        owner = self._meta.view.group_of(self._query.bucket, self._query.key)
        return shard == owner or shard not in self._meta.shards()

    def select(self, sorted_ids: Sequence[BlockId]) -> set[BlockId]:
        """Returns those of the IDs that are in the loaded pages."""
        return {block for page in self._pages for block in page.ids.select(sorted_ids)}

    async def read_page(self, position: int) -> BlocksAnswer:
        """Returns the page of blocks that includes the object's byte at `position`.

        A page that is not loaded yet is read from the shard, and the errors of that read propagate.
        """
        index = bisect_right(self._pages, position, key=lambda page: page.end)
        if index < len(self._pages):
            # nosemgrep: unbounded-read - this process compressed the page, in `load`
            return decode_value(BlocksAnswer, zlib.decompress(self._pages[index].compressed))
        return await self._fetch_page(position)

    async def load(self) -> None:
        """Loads all pages, after a delay or when `needed_now` is set. Retries through errors such as elections."""
        with suppress(TimeoutError):
            async with asyncio.timeout(LOAD_AFTER_SECONDS):
                await self.needed_now.wait()
        position = self.start
        while position < self.end:
            try:
                answer = await self._fetch_page(position)
            except NotFound:
                return
            except DwError:
                await asyncio.sleep(RETRY_SECONDS)
                continue
            if not answer.blocks:
                return
            position, compressed = answer.blocks[-1].end, zlib.compress(encode_value(answer), 1)
            self._pages.append(_Page(end=position, ids=BlockIds(answer.blocks), compressed=compressed))
            self.size_bytes += len(compressed) + BLOCK_ID_BYTES * len(answer.blocks)

    async def _fetch_page(self, position: int) -> BlocksAnswer:
        query = replace(self._query, offset=position, length=self.end - position)
        return await self._meta.read(query, deadline=self._clock.monotonic() + PAGE_SECONDS)
