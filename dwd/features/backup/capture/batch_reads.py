"""Reads the blocks of many objects for a backup, with few requests to each device."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import cast

from dwd.base.blocks import Owner
from dwd.base.errors import Corrupt
from dwd.base.ids import BlockId
from dwd.base.units import KIB
from dwd.blocks.batch_reads import ReadResult, WantedBlock, read_singly
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.members import extract_member
from dwd.blocks.ports import BlockStore
from dwd.blocks.store import ErasureBlockStore
from dwd.features.backup.context import DrContext
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.objects.context import Context

WASTE_BYTES_MAX = 256 * KIB
"""How many bytes of other objects a read may include. A hard disk passes over them faster than it seeks."""


def split_by_size[T](items: Iterable[T], size_of: Callable[[T], int], bytes_max: int) -> Iterator[list[T]]:
    """Splits items, in order, into lists of at most `bytes_max`. A larger item is alone."""
    batch: list[T] = []
    total = 0
    for item in items:
        size = size_of(item)
        if batch and total + size > bytes_max:
            yield batch
            batch, total = [], 0
        batch.append(item)
        total += size
    if batch:
        yield batch


def estimate_read_bytes(placed: PlacedBlock) -> int:
    """Returns how much memory `read_batch` needs for an extent."""
    return min(placed.owned.stored.length, placed.content.length + WASTE_BYTES_MAX)


async def read_batch(
    dr: DrContext, extents: Sequence[PlacedBlock], purpose: Purpose, *, deadline: float
) -> list[bytes | None]:
    """Returns the stored bytes of each extent, or None if it needs a read of its own.

    That is so if its block is unreadable, or if it is a small part of a large block. Raises Busy.
    """
    wanted_bytes = Counter[BlockId]()
    for placed in extents:
        if not placed.length:
            wanted_bytes[placed.owned.stored.block] += placed.content.length
    blocks = {
        owned.stored.block: (owned.stored, Owner(bucket=owned.bucket, key=owned.key))
        for owned in (placed.owned for placed in extents if not placed.length)
        if owned.stored.length <= 2 * wanted_bytes[owned.stored.block] + WASTE_BYTES_MAX
    }
    if not blocks:
        return [None] * len(extents)
    size = sum(stored.length for stored, _ in blocks.values())
    async with dr.objects.budgets.reading.hold(size, deadline=deadline, line=__name__):
        results = await _read_blocks(dr.objects.blocks, list(blocks.values()), purpose, deadline)
        return await asyncio.to_thread(_cut_extents, extents, dict(zip(blocks, results, strict=True)))


def lower_read_priority(context: Context, purpose: Purpose) -> Context:
    """Returns a context for `read_extent`, whose reads have that priority. It cannot read from remote tiers."""
    if purpose is Purpose.CLIENT or not isinstance(context.blocks, ErasureBlockStore):
        return context
    return replace(context, blocks=cast("BlockStore", context.blocks.create_repair_reader(purpose)))


async def _read_blocks(
    store: BlockStore, blocks: Sequence[WantedBlock], purpose: Purpose, deadline: float
) -> list[ReadResult]:
    if isinstance(store, ErasureBlockStore):
        return await store.read_many(blocks, deadline=deadline, purpose=purpose)
    return await read_singly(store, blocks, deadline=deadline)


def _cut_extents(extents: Sequence[PlacedBlock], results: dict[BlockId, ReadResult]) -> list[bytes | None]:
    blocks = {block: b"".join(views) for block, views in results.items() if isinstance(views, list)}
    return [_cut_extent(blocks.get(placed.owned.stored.block), placed) for placed in extents]


def _cut_extent(block: bytes | None, placed: PlacedBlock) -> bytes | None:
    if block is not None and not placed.length:
        with suppress(Corrupt):
            return block if placed.member is None else bytes(extract_member(block, placed.member))
    return None
