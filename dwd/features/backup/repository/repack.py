"""Moves the data that a backup needs out of mostly unused packs, so that a prune can delete those packs."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from dwd.base.errors import Corrupt
from dwd.base.units import DAY_MS, GIB, KIB
from dwd.features.backup.core.saved import SavedBlock
from dwd.features.backup.repository.compaction import Compactor, Spend
from dwd.features.backup.repository.core.nodes import ROOT, Partition, Root
from dwd.features.backup.repository.core.packs import BLOB_CONTEXT, BlobPlace
from dwd.features.backup.repository.core.placed_rows import (
    WITH_BLOCKS,
    count_pack_bytes,
    decode_place,
    decode_placed_row,
    pack_id_of,
    split_places,
)
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.partitions import PartitionEditor
from dwd.features.backup.repository.tree_files import TreeFiles
from dwd.features.backup.repository.writer import Writer
from dwd.runtime.request_window import RequestWindow

REPACKED_AT_ONCE_MAX = 8
DEAD_BYTES_MIN = 256 * KIB
"""A pack with fewer unused bytes is not repacked."""
MOVED_BYTES_MAX = 4 * GIB
"""The approximate limit on the bytes that one run repacks. The emptiest packs are repacked first."""
MOVED_SHARE = 50
"""A run may also repack this fraction of the backup, so that repacking keeps up with a large store."""
SPARSE_PACKS_MAX = 20_000
FREED_SHARE, SEARCH_MS_MAX = 8, 30 * DAY_MS
"""A large tree is searched for mostly unused packs once this fraction of it was dropped, or after this time."""


async def repack_tree(writer: Writer, tree: str, spend: Callable[[int], Awaitable[None]]) -> str:
    """Moves a tree's blobs out of mostly unused packs, and returns the resulting tree's path.

    A pack is mostly unused if the tree needs less than half of it. An old pack is pruned with the last backup that
    references it. The call also merges the draft's checkpoints into the tree.

    A repeated call copies only what is left. `spend` is called with the number of bytes read.
    """
    compactor = Compactor(writer.trees, spend)
    root = await compactor.settle(tree)
    is_due = root.cut_unix_ms - root.repacked_unix_ms >= SEARCH_MS_MAX
    if is_due or root.is_full_backup or root.is_small or root.freed_bytes * FREED_SHARE >= root.totals.object_bytes:
        sparse, is_all = await _choose_sparse_packs(writer, root)
        if sparse:
            repacker = _Repacker(writer, compactor.editor, sparse, spend)
            root = await compactor.rewrite(root, f"repack {tree}", repacker.edit, lambda link: link.packs > 0)
        root = replace(root, freed_bytes=0, repacked_unix_ms=0) if is_all else replace(root, repacked_unix_ms=1)
    return await writer.trees.write_node(root, ROOT)


async def _choose_sparse_packs(writer: Writer, root: Root) -> tuple[set[str], bool]:
    """Returns the packs to empty in this run, and whether no others are mostly unused."""
    files = TreeFiles(writer.repository)
    await files.add_top(root)
    await files.expand()
    await files.list_sizes("packs/")
    chosen, left = set[str](), max(MOVED_BYTES_MAX, root.totals.object_bytes // MOVED_SHARE)
    for pack in await files.list_sparse_packs(DEAD_BYTES_MIN, SPARSE_PACKS_MAX):
        if left > 0:
            chosen.add(pack.path)
            left -= pack.used
    return chosen, left > 0 and len(chosen) < SPARSE_PACKS_MAX


class _Repacker:
    """Rewrites the partitions that use mostly unused packs. Damaged data stays in place, and its pack is marked."""

    def __init__(self, writer: Writer, editor: PartitionEditor, sparse: set[str], spend: Spend) -> None:
        self._writer, self._editor, self._spend = writer, editor, spend
        self._ids = set(map(pack_id_of, sparse))
        self._window, self._pacing = RequestWindow(most=REPACKED_AT_ONCE_MAX), asyncio.Lock()
        writer.blobs.set_excluded_packs(sparse)

    async def edit(self, partition: Partition) -> Sequence[Partition]:
        for run in (*partition.base, *partition.deltas):
            if not self._ids.isdisjoint(await self._writer.trees.reader.list_packs(run)):
                return await self._editor.merge_all(partition, move=self._move)
        return [partition]

    async def _move(self, rows: Sequence[Row]) -> Sequence[Row]:
        def list_blocks() -> dict[bytes, tuple[SavedBlock, ...]]:
            chosen = (row for row in rows if row[1][:1] == b"\0" or self._has_sparse_block(row))
            return {key: blocks for key, row in chosen if (blocks := decode_placed_row(key, row, {}).blocks)}

        moving, damaged = await asyncio.to_thread(list_blocks), set[bytes]()
        blocks = {block.blob: block for listed in moving.values() for block in listed}

        async def copy(blob: bytes) -> None:
            own = [decode_place(blob, blocks[blob].place)] if blocks[blob].place else []
            for place in own or await self._writer.repository.index.find([blob]):
                try:
                    data = await _read_blob(self._writer, place)
                except Corrupt as error:
                    await self._writer.blobs.mark_damaged([error])
                    continue
                await self._writer.blobs.put(blob, data)
                async with self._pacing:  # a pause delays all concurrent copies
                    await self._spend(place.length)
                return
            damaged.add(blob)

        await self._window.run(sorted(await self._writer.blobs.find_missing(blocks)), copy)
        moved = {key for key, listed in moving.items() if damaged.isdisjoint(block.blob for block in listed)}
        rows = [(key, split_places(row)[1] if key in moved else row) for key, row in rows]
        return await self._editor.take_out_bodies(rows, self._ids)

    def _has_sparse_block(self, row: Row) -> bool:
        return row[1][:1] == WITH_BLOCKS and not self._ids.isdisjoint(count_pack_bytes([row]))


async def _read_blob(writer: Writer, place: BlobPlace) -> bytes:
    repository = writer.repository
    box = await repository.target.get(place.pack, place.offset, place.length)
    return await asyncio.to_thread(repository.key.decrypt, place.pack, box, context=BLOB_CONTEXT + place.blob)
