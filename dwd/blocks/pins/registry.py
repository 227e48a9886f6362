"""Tracks the pins of one process. A pin protects the blocks that a running read needs from garbage collection.

A pin is only an entry in memory, so it costs a read no I/O. Before a shard's leader deletes blocks, it asks every node
for its pins.

Hazard: garbage collection waits only for a fixed delay before it deletes an unreferenced block. A read must add its pin
within that delay after reading the object's metadata, or its blocks may already be gone.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Self

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.ids import BlockId, GroupId
from dwd.base.units import MIB
from dwd.blocks.pins.block_list import PAGE_SECONDS, BlockIds, BlockList
from dwd.blocks.pins.messages import AskPins, PinAnswer, PinQuery, merge_answers
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import GetBlocks
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.tasks import Tasks

LIST_BYTES_MAX = 256 * MIB
"""The memory limit for the block lists of the large objects that this process is reading.

At the limit, a read that needs a new list is refused before it starts.
"""
SHARE_SECONDS = 600.0
"""The maximum age at which a new read may reuse another read's block list.

An older list may name blocks that have since been replaced by re-encoding.
"""
LOAD_WAIT_SECONDS = 1.0

_log = structlog.get_logger("dwd.blocks")


class Pin:
    """A context manager that pins the blocks of one read.

    It pins the blocks that were returned with the object's metadata. For a large object, it also pins the remaining
    blocks, which `rest` lists.
    """

    rest: BlockList | None = None
    _ids: BlockIds | None = None
    _disposed: set[BlockId] | None = None

    def __init__(self, registry: PinRegistry, bucket: str, extents: Sequence[PlacedBlock]) -> None:
        self._registry, self.bucket, self._extents = registry, bucket, extents

    def __enter__(self) -> Self:
        self._registry.active.add(self)
        return self

    def __exit__(self, *_raised: object) -> None:
        self._registry.active.discard(self)
        if self.rest is not None:
            self._registry.close_list(self.rest)

    def reads_from(self, bucket: str) -> bool:
        """Returns whether the object being read is in the bucket, or uses blocks that the bucket owns."""
        return bucket == self.bucket or any(placed.owned.bucket == bucket for placed in self._extents)

    def select(self, sorted_ids: Sequence[BlockId], in_rest: set[BlockId]) -> set[BlockId]:
        """Returns the IDs in `sorted_ids` that this read pins. `in_rest` holds the IDs already found in `rest`."""
        if self._ids is None:
            self._ids = BlockIds(self._extents)
        return (self._ids.select(sorted_ids) | in_rest) - (self._disposed or set())

    def unpin(self, blocks: set[BlockId]) -> None:
        """Stops pinning these blocks."""
        if self._disposed is None:
            self._disposed = set()
            _log.warning(
                "deleting blocks that a download still reads",
                reason="disposal",
                bucket=self.bucket,
                hint="repeat a failed download",
            )
        self._disposed |= blocks


class PinRegistry:
    """Tracks the pins of this process's running reads.

    The daemon's registry also reports the pins of its gateway worker processes, which it queries through `workers`.
    """

    def __init__(self) -> None:
        self.active: set[Pin] = set()
        self.workers: set[AskPins] = set()
        self.ask_cluster: AskPins = self.report_pins
        """The function that queries all nodes' pins. Until the daemon replaces it, only this registry is queried."""
        self._lists: dict[int, list[BlockList]] = {}
        self._loads: dict[BlockList, asyncio.Task[None]] = {}

    def open_list(self, query: GetBlocks, meta: MetaClient, clock: Clock, tasks: Tasks) -> BlockList:
        """Returns a block list that covers the query's range. The list loads in the background.

        The caller must release it with `close_list`. Raises Busy if a new list is needed but LIST_BYTES_MAX is reached.
        """
        for blocks in self._lists.get(query.manifest, ()):
            covers = blocks.start <= query.offset and query.offset + query.length <= blocks.end
            if covers and clock.monotonic() - blocks.created < SHARE_SECONDS and blocks.key == query.key:
                break
        else:
            if sum(blocks.reserved_bytes for blocks in self._loads) >= LIST_BYTES_MAX:
                raise _build_busy_error("too many huge downloads are running")
            blocks = BlockList(meta, clock, query)
            self._loads[blocks] = tasks.spawn(blocks.load(), name="block list")
            self._lists.setdefault(query.manifest, []).append(blocks)
        blocks.readers += 1
        return blocks

    async def load_before_merge(self, blocks: BlockList) -> None:
        """Loads the list now if its shard is being merged. A read calls this before its first byte. Raises Busy."""
        if blocks.is_in_merge():
            blocks.needed_now.set()
            _ = await asyncio.wait([self._loads[blocks]], timeout=PAGE_SECONDS / 2)
            if not blocks.is_complete:
                raise _build_busy_error("the object's shard is being merged")

    def close_list(self, blocks: BlockList) -> None:
        blocks.readers -= 1
        if not blocks.readers:
            self._loads.pop(blocks).cancel()
            self._lists[blocks.manifest].remove(blocks)
            if not self._lists[blocks.manifest]:
                del self._lists[blocks.manifest]

    async def report_pins(self, query: PinQuery) -> PinAnswer:
        """Returns the pins of this process and its workers. Raises DwError if a worker does not respond."""
        return merge_answers(await map_concurrent([self._report_local_pins, *self.workers], lambda ask: ask(query)))

    async def _report_local_pins(self, query: PinQuery) -> PinAnswer:
        is_loading = not await self._load_lists(query.draining_shards)
        return PinAnswer(pinned=self._find_pinned(query) if query.blocks else (), is_loading=is_loading)

    def _find_pinned(self, query: PinQuery) -> tuple[BlockId, ...]:
        sorted_ids, pinned = sorted(query.blocks), set[BlockId]()
        listed = {blocks: blocks.select(sorted_ids) for blocks in self._loads}
        for pin in self.active:
            needed = pin.select(sorted_ids, listed[pin.rest] if pin.rest else set())
            if needed and any(map(pin.reads_from, query.disposed_buckets)):
                pin.unpin(needed)
            else:
                pinned |= needed
        return tuple(pinned)

    async def _load_lists(self, shards: Sequence[GroupId]) -> bool:
        """Starts loading the lists of these shards, waits briefly, and returns whether all are loaded."""
        with suppress(TimeoutError):
            async with asyncio.timeout(LOAD_WAIT_SECONDS):
                while loading := self._find_loading_lists(shards):
                    for blocks in loading:
                        blocks.needed_now.set()
                    _ = await asyncio.wait([self._loads[blocks] for blocks in loading])
                return True
        return False

    def _find_loading_lists(self, shards: Sequence[GroupId]) -> list[BlockList]:
        return [
            blocks
            for blocks, load in self._loads.items()
            if not load.done() and any(map(blocks.may_be_in_shard, shards))
        ]


def _build_busy_error(reason: str) -> Busy:
    return Busy(
        "budget.no_turn", f"cannot load the block list: {reason}", hint="retry later, or read in smaller ranges"
    )
