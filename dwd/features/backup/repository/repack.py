"""Moves a tree's blobs out of packs of which the tree uses little.

Only the tree changes, because pages name blobs, not packs. An old pack is pruned with the last backup that names it.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from dwd.base.errors import Corrupt
from dwd.base.json_form import to_json
from dwd.base.units import GIB, KIB
from dwd.features.backup.repository.core.packs import BLOB_CONTEXT
from dwd.features.backup.repository.core.rows import decode_row
from dwd.features.backup.repository.core.values import Page, Tree
from dwd.features.backup.repository.writer import Writer

DEAD_BYTES_MIN = 256 * KIB
"""A pack with fewer unused bytes is not repacked."""
MOVED_BYTES_MAX = 4 * GIB
"""The approximate limit on what one run moves. The emptiest packs come first."""


async def repacked(writer: Writer, tree: str, spend: Callable[[int], Awaitable[None]]) -> str:
    """Returns the path of a tree with the same pages that needs at least half of its packs' bytes.

    It can be repeated, and then copies only what is left. `spend` is told the bytes that are read.
    """
    repository, blobs = writer.repository, writer.blobs
    old = (await repository.tree(tree)).pages
    blobs.prefer(Tree(pages=old).packs)
    pages = [page if len(page.pack_bytes) == len(page.packs) else await _placed(writer, page) for page in old]
    sparse = await _sparse(writer, pages)
    blobs.avoid(sparse)
    touched = [at for at, page in enumerate(pages) if sparse.intersection(page.packs)]
    for at in touched:
        for place in await repository.index.find(await blobs.lacking(await _blobs_in(writer, pages[at]))):
            if place.pack in sparse and await blobs.lacking([place.blob]):
                try:
                    box = await repository.target.get(place.pack, place.offset, place.length)
                    context = BLOB_CONTEXT + place.blob
                    data = await asyncio.to_thread(repository.key.unbox, place.pack, box, context=context)
                except Corrupt:  # it stays in the tree, where a verification of the content finds it
                    sparse.discard(place.pack)
                    blobs.avoid(sparse)
                else:
                    await blobs.put(place.blob, data)
                    await spend(place.length)
    await blobs.flush()
    for at in touched:
        pages[at] = await _placed(writer, pages[at])
    if tuple(pages) == old:
        return tree
    return await writer.store("trees", await asyncio.to_thread(to_json, Tree(pages=tuple(pages))))


async def _sparse(writer: Writer, pages: Sequence[Page]) -> set[str]:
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


async def _placed(writer: Writer, page: Page) -> Page:
    """Returns the page with the packs that hold its blobs now."""
    held = await writer.blobs.bytes_by_pack(await _blobs_in(writer, page))
    return replace(page, packs=tuple(held), pack_bytes=tuple(held.values()))


async def _blobs_in(writer: Writer, page: Page) -> set[bytes]:
    rows = await writer.repository.rows(page.path)
    return await asyncio.to_thread(lambda: {block.blob for row in rows for block in decode_row(*row).blocks})
