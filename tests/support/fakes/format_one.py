"""Writes repository format 1, as releases up to 1.3 did, for the tests that read or continue it."""

import hashlib
from collections import Counter
from contextlib import contextmanager
from unittest.mock import patch

from dwd.base.json_form import to_json
from dwd.features.backup.repository.blobs import BlobWriter
from dwd.features.backup.repository.core.content_root import content_root
from dwd.features.backup.repository.core.nodes import partition_of_pages
from dwd.features.backup.repository.core.pages import PAGE_BYTES, apply_row_changes, encode_page
from dwd.features.backup.repository.core.rows import decode_row, encode_row, sort_key
from dwd.features.backup.repository.core.values import Page, Tree
from dwd.features.backup.repository.writer import Writer


@contextmanager
def writing_format_one():
    """Makes the repositories that are created and the writers that are opened meanwhile use format 1."""

    async def repack_nothing(_writer, tree, _spend):
        return tree

    with (
        patch("dwd.features.backup.repository.repository.FORMAT", 1),
        patch("dwd.features.backup.repository.writer.Writer", PageWriter),
        patch("dwd.features.backup.capture.tree_builder.repack_tree", repack_nothing),
    ):
        yield


class PageWriter(Writer):
    def __init__(self, repository, cluster, _blobs):
        super().__init__(repository, cluster, BlobWriter(repository, refresh=False))  # format 1 has no index files

    def draft(self, tree="", *, page_bytes=PAGE_BYTES):
        return PageDraft(self, tree, page_bytes)

    async def _finish_tree(self, tree, _cut):
        state = await self.repository.tree(tree)
        return tree, partition_of_pages(state.pages).totals, state.merkle_root


class PageDraft:
    """Holds the changes in memory, and writes all pages at each `save`."""

    def __init__(self, writer, tree, page_bytes):
        self._writer, self._tree, self._page_bytes = writer, tree, page_bytes
        self._scanned, self._changed = [], []

    async def add(self, versions):
        self._scanned += [(sort_key(version.name), encode_row(version)) for version in versions]

    async def apply(self, changes):
        self._changed += [(sort_key(change.name), encode_row(change.after)) for change in changes]

    async def save(self):
        repository = self._writer.repository
        await self._writer.blobs.flush()
        old = [row for page in (await repository.tree(self._tree)).pages for row in await repository.rows(page.path)]
        pages, waiting, held = [], [], 0
        for key, row in apply_row_changes(old, self._scanned + self._changed):
            waiting.append((key, row))
            held += (weight := len(key) + len(row))
            draw = int.from_bytes(hashlib.sha256(key).digest()[:8]) % self._page_bytes
            if held >= 4 * self._page_bytes or draw < weight:
                pages.append(await self._write_page(waiting, closed=True))
                waiting, held = [], 0
        if waiting:
            pages.append(await self._write_page(waiting, closed=False))
        self._scanned, self._changed = [], []
        self._tree = await self._writer.store("trees", to_json(Tree(pages=tuple(pages))))
        return self._tree

    async def _write_page(self, rows, *, closed):
        versions, used = [decode_row(*row) for row in rows], Counter()
        places = await self._writer.blobs.locate({block.blob for version in versions for block in version.blocks})
        for place in places.values():
            used[place.pack] += place.length
        return Page(
            path=await self._writer.store("pages", encode_page(rows)),
            first=rows[0][0],
            last=rows[-1][0],
            closed=closed,
            versions=len(rows),
            object_bytes=sum(version.content.size for version in versions),
            content_root=content_root(versions),
            packs=tuple(sorted(used)),
            unsaved=sum(version.lacks_data for version in versions),
            pack_bytes=tuple(used[pack] for pack in sorted(used)),
        )
