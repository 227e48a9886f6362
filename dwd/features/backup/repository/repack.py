"""Moves the data that a backup needs out of mostly unused packs, so that a prune can delete those packs."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from dwd.base.errors import Corrupt
from dwd.base.json_form import to_json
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
from dwd.features.backup.repository.core.rows import Row, decode_row
from dwd.features.backup.repository.core.values import Page, Tree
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
"""In format 2, a run may also repack this fraction of the backup, so that repacking keeps up with a large store."""
SPARSE_PACKS_MAX = 20_000
FREED_SHARE, SEARCH_MS_MAX = 8, 30 * DAY_MS
"""A large tree is searched for mostly unused packs once this fraction of it was dropped, or after this time."""


async def repack_tree(writer: Writer, tree: str, spend: Callable[[int], Awaitable[None]]) -> str:
    """Moves a tree's blobs out of mostly unused packs, and returns the resulting tree's path.

    A pack is mostly unused if the tree needs less than half of it. An old pack is pruned with the last backup that
    references it. In format 2, the call also merges the draft's checkpoints into the tree.

    A repeated call copies only what is left. `spend` is called with the number of bytes read.
    """
    if not writer.uses_format_2(tree):
        return await _repack_pages(writer, tree, spend)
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


async def _repack_pages(writer: Writer, tree: str, spend: Spend) -> str:
    """Repacks in format 1. The page files stay the same, because they reference blobs, not packs."""
    repository, blobs = writer.repository, writer.blobs
    old = (await repository.tree(tree)).pages
    blobs.prefer(Tree(pages=old).packs)
    pages = [page if len(page.pack_bytes) == len(page.packs) else await _refresh_packs(writer, page) for page in old]
    sparse = await _find_sparse_packs(writer, pages)
    blobs.set_excluded_packs(sparse)
    touched = [index for index, page in enumerate(pages) if sparse.intersection(page.packs)]
    window, pacing = RequestWindow(most=REPACKED_AT_ONCE_MAX), asyncio.Lock()

    async def copy(places: Sequence[BlobPlace]) -> None:
        for place in places:
            if place.pack in sparse and await blobs.find_missing([place.blob]):
                try:
                    data = await _read_blob(writer, place)
                except Corrupt as error:
                    await blobs.mark_damaged([error])
                else:
                    await blobs.put(place.blob, data)
                    async with pacing:  # a pause delays all concurrent copies
                        await spend(place.length)

    for index in touched:
        by_blob: dict[bytes, list[BlobPlace]] = {}
        for place in await repository.index.find(await blobs.find_missing(await _list_blobs(writer, pages[index]))):
            by_blob.setdefault(place.blob, []).append(place)
        await window.run(by_blob.values(), copy)
    await blobs.flush()
    for index in touched:
        pages[index] = await _refresh_packs(writer, pages[index])
    if tuple(pages) == old:
        return tree
    return await writer.store("trees", await asyncio.to_thread(to_json, Tree(pages=tuple(pages))))


async def _read_blob(writer: Writer, place: BlobPlace) -> bytes:
    repository = writer.repository
    box = await repository.target.get(place.pack, place.offset, place.length)
    return await asyncio.to_thread(repository.key.decrypt, place.pack, box, context=BLOB_CONTEXT + place.blob)


async def _find_sparse_packs(writer: Writer, pages: Sequence[Page]) -> set[str]:
    needed: Counter[str] = Counter()
    for page in pages:
        needed.update(dict(zip(page.packs, page.pack_bytes, strict=False)))
    shares = [
        (needed[file.path] / file.size, file.path)
        async for file in writer.repository.target.files("packs/")
        if 0 < needed[file.path] < min(file.size / 2, file.size - DEAD_BYTES_MIN)
    ]
    chosen, moved = set(), 0
    for _, pack in sorted(shares):
        if moved < MOVED_BYTES_MAX:
            chosen.add(pack)
            moved += needed[pack]
    return chosen


async def _refresh_packs(writer: Writer, page: Page) -> Page:
    """Returns a copy of the page entry that lists the packs which now hold its blobs."""
    held = await writer.blobs.bytes_by_pack(await _list_blobs(writer, page))
    return replace(page, packs=tuple(held), pack_bytes=tuple(held.values()))


async def _list_blobs(writer: Writer, page: Page) -> set[bytes]:
    rows = await writer.repository.rows(page.path)
    return await asyncio.to_thread(lambda: {block.blob for row in rows for block in decode_row(*row).blocks})
