"""Takes stock of what a disposal is about to delete, so that the devices can be asked for it afterwards."""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import compress

from dwd.base.classification import CLASSIFICATION
from dwd.base.errors import Conflict, NotFound
from dwd.base.ids import BlockId, Stamp, job_name
from dwd.classification.disposal.wish import Disposal
from dwd.emptying.listing import Listing, Page
from dwd.jobs.kinds import RunningJob
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, GetBlocks, GetObject
from dwd.meta.core.shard.rows import ObjectRow, UploadRow
from dwd.meta.records import Records, numbered
from dwd.objects.context import converted
from dwd.runtime.abreast import abreast

BLOCKS_MAX = 100_000
"""So many blocks are noted by name. For the others, the word of the collector has to do."""
BLOCKS_A_RECORD = 500
LOOKS_AT_ONCE = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class Inventory:
    """It is taken page by page. `key` and `version` say how far that is."""

    until: Stamp
    as_of_ms: int
    """What a lock, a retention or a hold kept at this time stays, even if that ends while the job runs."""
    classes: bytes
    """The digest of the bucket's classification. The job ends when that changes."""
    key: str = ""
    version: int = 0
    versions: int = 0
    size: int = 0
    kept: int = 0
    inline: int = 0
    encrypted: int = 0
    digest: bytes = b""
    blocks: int = 0
    records: int = 0
    sampled: bool = False
    """There were more blocks than BLOCKS_MAX."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Noted:
    blocks: tuple[bytes, ...]


class Stock:
    """The records of one job. They are removed when it ends."""

    def __init__(self, job: RunningJob, listing: Listing, disposal: Disposal) -> None:
        self._job, self._listing, self._disposal, self._name = job, listing, disposal, job_name(job.id)
        self._inventories = Records("class.inventory", Inventory, meta=listing.meta, clock=listing.clock)
        self._noted = Records("class.blocks", Noted, meta=listing.meta, clock=listing.clock)

    def classes(self) -> bytes:
        return _digest(self._listing.meta.view.documents(self._listing.wish.bucket).get(CLASSIFICATION, b""))

    def covers(self, inventory: Inventory, row: ObjectRow | UploadRow) -> bool:
        """Returns whether it is among what the job is about, kept or not. Raises Conflict disposal.reclassified."""
        if self.classes() != inventory.classes:
            message = f"the labels, retentions or holds of bucket {row.bucket} changed while the job ran"
            raise Conflict("disposal.reclassified", message, hint="start the job again for what is left")
        written = row.modified if isinstance(row, ObjectRow) else row.initiated
        return written <= inventory.until and self._disposal.covers(
            self._listing.meta.view.classification(row.bucket), row
        )

    def takes(self, inventory: Inventory, row: ObjectRow | UploadRow) -> bool:
        """Returns whether it is to go. Raises as `covers` does."""
        kept = isinstance(row, ObjectRow) and row.lock.protects(inventory.as_of_ms)
        return self.covers(inventory, row) and not kept

    async def covered(self, inventory: Inventory, page: Page) -> list[ObjectRow]:
        """Returns the versions with content that `covers` takes."""
        judged = await converted(not row.marker and self.covers(inventory, row) for row in page.rows)
        return list(compress(page.rows, judged))

    async def find(self) -> Inventory | None:
        kept = await self._inventories.find(self._name)
        return kept.value if kept else None

    async def keep(self, inventory: Inventory) -> None:
        await self._inventories.put(self._name, inventory, fence=self._job.fence)

    async def add(self, inventory: Inventory, page: Page) -> Inventory:
        """Notes the blocks of a page. Returns the inventory behind it, which the caller keeps."""
        covered = await self.covered(inventory, page)
        going = [row for row in covered if not row.lock.protects(inventory.as_of_ms)]
        blocks, sampled = await self._blocks_of(going, BLOCKS_MAX - inventory.blocks)
        records, digest = inventory.records, inventory.digest
        for at in range(0, len(blocks), BLOCKS_A_RECORD):
            noted = Noted(blocks=tuple(blocks[at : at + BLOCKS_A_RECORD]))
            await self._noted.put(f"{self._name}/{numbered(records)}", noted, fence=self._job.fence)
            records += 1
        for row in going:
            digest = hashlib.sha256(digest + f"{row.key}\0{row.version}\0{row.etag}".encode()).digest()
        return replace(
            inventory,
            key=page.key,
            version=page.version,
            versions=inventory.versions + len(going),
            size=inventory.size + sum(row.size for row in going),
            kept=inventory.kept + len(covered) - len(going),
            inline=inventory.inline + sum(row.inline_bytes >= 0 for row in going),
            encrypted=inventory.encrypted + sum(bool(row.sealing) for row in going),
            digest=digest,
            blocks=inventory.blocks + len(blocks),
            records=records,
            sampled=inventory.sampled or sampled,
        )

    async def blocks(self) -> AsyncIterator[tuple[BlockId, ...]]:
        async for kept in self._noted.each(f"{self._name}/"):
            yield tuple(map(BlockId, kept.value.blocks))

    async def clear(self) -> None:
        await self._noted.trim(0, prefix=f"{self._name}/")
        await self._inventories.remove(self._name)

    async def _blocks_of(self, rows: Sequence[ObjectRow], room: int) -> tuple[list[BlockId], bool]:
        """Returns their blocks, and whether there was no room for some."""
        meta, soon = self._listing.meta, self._listing.soon
        found: set[BlockId] = set()

        async def look(row: ObjectRow) -> None:
            if len(found) > room:
                return
            query = GetObject(bucket=row.bucket, key=row.key, version=row.version, limit=QUERY_PAGE_MAX)
            first = await meta.read(query, deadline=soon())
            placed, more = first.blocks, first.more
            found.update(one.owned.stored.block for one in placed)
            while more and len(found) <= room:
                rest = GetBlocks(
                    bucket=row.bucket,
                    key=row.key,
                    manifest=row.manifest,
                    offset=placed[-1].end,
                    length=row.size - placed[-1].end,
                    limit=QUERY_PAGE_MAX,
                )
                try:
                    answer = await meta.read(rest, deadline=soon())
                except NotFound:  # a client has deleted it meanwhile
                    return
                placed, more = answer.blocks, answer.more
                found.update(one.owned.stored.block for one in placed)

        await abreast((row for row in rows if row.inline_bytes < 0), look, at_once=LOOKS_AT_ONCE)
        return sorted(found)[:room], len(found) > room


@lru_cache(maxsize=8)
def _digest(document: bytes) -> bytes:
    return hashlib.sha256(document).digest()
