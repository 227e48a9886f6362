"""Presents a tree of format 2 as pages of format 1, for callers of `Repository.tree` and `Repository.rows`.

A virtual page is computed, and no restore needs it. Programs copy a backup by copying its pages and their packs, so the
last page lists all other files below the tree among its packs.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.features.backup.repository.core.damage import make_missing_error
from dwd.features.backup.repository.core.nodes import LOG, RUN, VIRTUAL_PAGE, Log, Partition, Root, Run, merkle_root_of
from dwd.features.backup.repository.core.pages import PAGE_BYTES, encode_page
from dwd.features.backup.repository.core.placed_rows import (
    count_pack_bytes,
    insert_body,
    measure_rows,
    pack_path,
    split_places,
    weigh,
)
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.core.run_files import cut_rows
from dwd.features.backup.repository.core.values import Page, Tree
from dwd.features.backup.repository.spool import END
from dwd.features.backup.repository.tree_reader import TreeReader, TreeSource, load_node, load_top

TREES_KEPT = 4


@frozen
class _VirtualTree(Tree):
    digest: str = ""

    @property
    def merkle_root(self) -> str:
        return self.digest


class VirtualPages:
    """Builds virtual trees and their pages. It remembers where the pages of the latest trees end."""

    def __init__(self) -> None:
        self._bounds: dict[str, list[bytes]] = {}

    async def build_tree(self, source: TreeSource, path: str) -> Tree:
        tree = await build_virtual_tree(source, path)
        self._bounds[path] = [b"", *(page.last for page in tree.pages)]
        if len(self._bounds) > TREES_KEPT:
            del self._bounds[next(iter(self._bounds))]
        return tree

    async def load(self, source: TreeSource, path: str) -> bytes:
        """Returns the content that the page would have in format 1, whose rows include their bodies."""
        tree, _, digits = path.partition(VIRTUAL_PAGE)
        if tree not in self._bounds:
            await self.build_tree(source, tree)
        bounds, number = self._bounds[tree], int(digits)
        if number + 1 >= len(bounds):
            raise make_missing_error(path)
        return await _encode_rows(source, tree, bounds[number], bounds[number + 1])


async def build_virtual_tree(source: TreeSource, tree: str) -> Tree:
    """Divides a root or a log into pages. It reads all rows, but no packs."""
    reader, pages = TreeReader(source), list[Page]()
    async for partition in _iter_partitions(source, tree, b"", END):
        shared = [pack for run in partition.base if not run.rows for pack in await reader.list_packs(run)]
        async for merged, _ in reader.merge_runs(partition.runs, b"", partition.last):
            for rows in cut_rows([row for row in merged if row[1]], PAGE_BYTES, weigh):
                path = f"{tree}{VIRTUAL_PAGE}{len(pages)}"
                pages.append(await asyncio.to_thread(_describe_page, path, rows, shared))
    if others := sorted(await _list_files(source, tree) - {pack for page in pages for pack in page.packs}):
        last = pages.pop() if pages else _describe_page(f"{tree}{VIRTUAL_PAGE}0", (), ())
        sizes = (*last.pack_bytes, *(0 for _ in others)) if len(last.pack_bytes) == len(last.packs) else ()
        pages.append(replace(last, packs=(*last.packs, *others), pack_bytes=sizes))
    return _VirtualTree(pages=tuple(pages), digest=merkle_root_of(await source.load(tree)))


async def _list_files(source: TreeSource, tree: str) -> set[str]:
    """Returns the paths of all files below a root or a log."""
    reader, waiting, files, runs = TreeReader(source), [tree], set[str](), list[Run]()
    while waiting:
        files.add(path := waiting.pop())
        if path.endswith(LOG):
            log = await load_node(source, Log, path)
            waiting += log.previous
            runs += [entry.run for entry in log.entries]
            continue
        top = await load_top(source, path)
        files.update([link.path for link in top.branches] if isinstance(top, Root) else top.packs)
        async for partition in reader.iter_partitions(top, b"", END):
            runs += (*partition.base, *partition.deltas)
    for run in runs:
        files.add(run.path)
        if run.path.endswith(RUN):
            files.update(map(pack_path, await reader.list_packs(run)))
    return files - {tree, ""}


async def _encode_rows(source: TreeSource, tree: str, after: bytes, last: bytes) -> bytes:
    reader, rows = TreeReader(source), list[Row]()
    async for partition in _iter_partitions(source, tree, after, last):
        async for merged, _ in reader.merge_runs(partition.runs, after, last):
            rows += [row for row in merged if row[1]]
    bodies, errors = await reader.read_bodies(rows)
    if errors:
        raise errors[min(errors)]
    plain = ((key, insert_body(row, bodies[key]) if key in bodies else split_places(row)[1]) for key, row in rows)
    return await asyncio.to_thread(lambda: encode_page(list(plain)))


async def _iter_partitions(source: TreeSource, tree: str, after: bytes, last: bytes) -> AsyncIterator[Partition]:
    """Yields the partitions of a root. A log gives one partition with all the runs below it, oldest first."""
    waiting, runs = [tree], list[Run]()
    while waiting:
        if (path := waiting.pop()).endswith(LOG):
            log = await load_node(source, Log, path)
            waiting += log.previous
            runs[:0] = [entry.run for entry in log.entries]
            continue
        async for partition in TreeReader(source).iter_partitions(await load_top(source, path), after, last):
            if path == tree:
                yield partition
            else:
                runs[:0] = (*partition.base, *partition.deltas)
    yield Partition(base=tuple(runs))


def _describe_page(path: str, rows: Sequence[Row], shared: Collection[bytes]) -> Page:
    """`shared` has the packs of the partition's pages in format 1, whose rows do not say which of them they use."""
    totals, used = measure_rows(rows), count_pack_bytes(rows)
    packs = sorted({*used, *shared}, key=pack_path)
    return Page(
        path=path,
        first=rows[0][0] if rows else b"",
        last=rows[-1][0] if rows else b"",
        closed=True,
        versions=totals.versions,
        object_bytes=totals.object_bytes,
        content_root=totals.content_root,
        packs=tuple(map(pack_path, packs)),
        unsaved=totals.unsaved,
        pack_bytes=() if shared else tuple(used[pack] for pack in packs),
    )
