"""Finds a block that was moved or re-encoded after a read had looked it up."""

from dataclasses import replace

from dwd.base.errors import DwError
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, Stamp
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import FindBlocks, GcPage, GetObject
from dwd.meta.core.shard.rows import ObjectRow, PlacedBlock

_ANY_TIME = Stamp((1 << 63) - 1)


async def find_moved_block(
    meta: MetaClient, row: ObjectRow, placed: PlacedBlock, deadline: float
) -> PlacedBlock | None:
    """Returns the block's new location, or None if no other location is known."""
    try:
        current = await _find_in_object(meta, row, placed, deadline) or await _find_by_id(meta, placed, deadline)
    except DwError:
        return None
    return None if current is None or current.owned.stored == placed.owned.stored else current


async def _find_in_object(meta: MetaClient, row: ObjectRow, placed: PlacedBlock, deadline: float) -> PlacedBlock | None:
    query = GetObject(bucket=row.bucket, key=row.key, offset=placed.offset, length=1, limit=1, version=row.version)
    answer = await meta.read(query, deadline=deadline)
    current = answer.object  # a conflict resolution keeps the stamp of the write that it replaces
    same = current and (current.modified, current.etag, current.sealing) == (row.modified, row.etag, row.sealing)
    return (
        answer.blocks[0]
        if same and answer.blocks and _get_extent_identity(answer.blocks[0]) == _get_extent_identity(placed)
        else None
    )


async def _find_by_id(meta: MetaClient, placed: PlacedBlock, deadline: float) -> PlacedBlock | None:
    """Looks up a deleted object's block by its id.

    The block still exists if something else references it, or if it is pinned in the garbage collection queue.
    """
    owned, block = placed.owned, placed.owned.stored.block
    live = await meta.read_key(owned.bucket, owned.key, FindBlocks(blocks=(block,)), deadline=deadline)
    if live.blocks:
        return replace(placed, owned=live.blocks[0])
    query = GcPage(before=_ANY_TIME, after=BlockId((int.from_bytes(block) - 1).to_bytes(BLOCK_ID_BYTES)), limit=1)
    garbage = (await meta.read_key(owned.bucket, owned.key, query, deadline=deadline)).rows
    if not garbage or garbage[0].stored.block != block:
        return None
    stored = replace(garbage[0].stored, plain=owned.stored.plain, packing=owned.stored.packing)
    return replace(placed, owned=replace(owned, stored=stored))


def _get_extent_identity(placed: PlacedBlock) -> tuple[int, ...]:
    """Returns the fields that must be equal for two blocks to hold the same range of an object.

    They are compared because another region may divide the same object version into different blocks.
    """
    return placed.offset, placed.start, placed.content.length, placed.content.packing
