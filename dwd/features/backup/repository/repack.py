"""Moves the data that a backup needs out of mostly unused packs, so that a prune can delete those packs."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from dwd.base.errors import Corrupt
from dwd.base.json_form import to_json
from dwd.base.units import GIB, KIB
from dwd.features.backup.repository.core.packs import BLOB_CONTEXT, BlobPlace
from dwd.features.backup.repository.core.rows import decode_row
from dwd.features.backup.repository.core.values import Page, Tree
from dwd.features.backup.repository.writer import Writer
from dwd.runtime.request_window import RequestWindow

REPACKED_AT_ONCE_MAX = 8
DEAD_BYTES_MIN = 256 * KIB
"""A pack with fewer unused bytes is not repacked."""
MOVED_BYTES_MAX = 4 * GIB
"""The approximate limit on the bytes that one run repacks. The emptiest packs are repacked first."""


async def repack_tree(writer: Writer, tree: str, spend: Callable[[int], Awaitable[None]]) -> str:
    """Moves a tree's blobs out of mostly unused packs, and returns the resulting tree's path.

    A pack is mostly unused if the tree needs less than half of it. The tree's page files stay the same, because they
    reference blobs, not packs. An old pack is pruned with the last backup that references it.

    A repeated call copies only what is left. `spend` is called with the number of bytes read.
    """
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
                except Corrupt:  # it stays in the tree, where a verification of the content finds it
                    sparse.discard(place.pack)
                    blobs.set_excluded_packs(sparse)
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
