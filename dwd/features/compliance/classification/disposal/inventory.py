"""Takes stock of what a disposal is about to delete, so that the devices can be asked for it afterwards.

Tags can change, and a deleted version no longer tells why its older ones are to go. So where the class comes from tags,
the versions are noted too, by digests that do not tell their keys.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import compress

from dwd.base.blocks import lies_in_depot
from dwd.base.errors import Busy, Conflict, NotFound
from dwd.base.formats.classification import CLASSIFICATION, Classification
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, Stamp, job_name
from dwd.features.compliance.classification.disposal.arguments import Disposal
from dwd.features.compliance.classification.disposal.erasure import can_rewrite, find_names
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, GetBlocks, GetObject
from dwd.meta.core.shard.rows import ObjectRow, PlacedBlock, UploadRow
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records, numbered
from dwd.objects.bulk_delete.listing import Listing, Page
from dwd.objects.context import converted
from dwd.runtime.concurrency import for_each_concurrent

BLOCKS_MAX = 100_000
"""So many blocks are noted by name. For the others, the word of the collector has to do."""
BLOCKS_A_RECORD = 500
VERSIONS_MAX = 100_000
"""So many versions are noted. Beyond that, older versions without the tag stay, behind a delete marker."""
OWNERS_MAX = 100
"""So many other buckets are followed, from which the versions were copied."""
LOOKS_AT_ONCE = 8


@frozen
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
    """There were more blocks than BLOCKS_MAX, or more lenders than OWNERS_MAX."""
    going_key: str = ""
    """The last key of which a version goes. Versions are listed newest first, so its further ones are older."""
    noted: int = 0
    unnoted: int = 0
    """Versions beyond VERSIONS_MAX."""
    stricter: int = 0
    """Older versions that stay for their own class."""
    lenders: tuple[str, ...] = ()
    """Other buckets in which some of the blocks were first stored."""
    remote: int = 0
    """Blocks that lie in a remote tier."""
    oldest: Stamp | None = None
    """When the oldest version was written."""
    named: bool = False
    """The shards told the names of all noted blocks, which they do from ERASURE_VERSION on."""
    bundles_rewritten: bool = False
    copied: int = 0
    """Noted names that something else referred to when the bundles were rewritten."""


@frozen
class Noted:
    blocks: tuple[bytes, ...]
    tagged: tuple[bytes, ...] = ()
    """Versions that go for their class."""
    older: tuple[bytes, ...] = ()
    """Versions that are covered only because a later one of their key goes."""
    names: tuple[bytes, ...] = ()
    """Of blocks and of members of bundles. They stay when a rewrite or a new profile moves the bytes."""


@dataclass(slots=True, kw_only=True)
class _Found:
    """Where the versions of a page lie."""

    blocks: set[BlockId] = field(default_factory=set)
    contents: set[BlockId] = field(default_factory=set)
    """The members, and the blocks that are no bundles."""
    remote: set[BlockId] = field(default_factory=set)
    owners: set[str] = field(default_factory=set)

    def add(self, placed: Sequence[PlacedBlock]) -> None:
        for one in placed:
            stored = one.owned.stored
            self.blocks.add(stored.block)
            self.owners.add(one.owned.bucket)
            self.contents.add(one.content.block)
            if lies_in_depot(stored.profile):
                self.remote.add(stored.block)


class Stock:
    """The records of one job. They are removed when it ends."""

    def __init__(self, job: RunningJob, listing: Listing, disposal: Disposal) -> None:
        self._job, self._listing, self._disposal, self._name = job, listing, disposal, job_name(job.id)
        self._inventories = Records("class.inventory", Inventory, meta=listing.meta, clock=listing.clock)
        self._noted = Records("class.blocks", Noted, meta=listing.meta, clock=listing.clock)
        self._tagged, self._older = set[bytes](), set[bytes]()

    async def load(self) -> None:
        """Reads the noted versions, which `covers`, `takes` and `lists` go by."""
        async for kept in self._noted.each(f"{self._name}/"):
            self._tagged.update(kept.value.tagged)
            self._older.update(kept.value.older)

    def lists(self, row: ObjectRow) -> bool:
        """Returns whether the version was noted, whatever its tags are now."""
        return bool(self._tagged) and ((name := _name_of(row)) in self._tagged or name in self._older)

    def classes(self) -> bytes:
        return _digest(self._listing.meta.view.documents(self._listing.spec.bucket).get(CLASSIFICATION, b""))

    def covers(self, inventory: Inventory, row: ObjectRow | UploadRow) -> bool:
        """Returns whether it is among what the job is about, kept or not. Raises Conflict disposal.reclassified."""
        if self.classes() != inventory.classes:
            message = f"the labels, retentions or holds of bucket {row.bucket} changed while the job was running"
            raise Conflict("disposal.reclassified", message, hint="run the job again for the remaining data")
        written = row.modified if isinstance(row, ObjectRow) else row.initiated
        if written > inventory.until:
            return False
        if self._older and isinstance(row, ObjectRow) and _name_of(row) in self._older:
            return self._disposal.takes_along(self._classification(), row)
        return self._disposal.covers(self._classification(), row)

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
        if self._disposal.goes_by_tags(self._classification()):
            inventory, covered = await self._with_older(inventory, page, covered)
        going = [row for row in covered if not row.lock.protects(inventory.as_of_ms)]
        found = await self._blocks_of(going, room := BLOCKS_MAX - inventory.blocks)
        blocks, owners = sorted(found.blocks)[:room], sorted(found.owners)
        named = can_rewrite(self._listing, owners)
        names = sorted(await find_names(self._listing, owners, sorted(found.contents))) if named else []
        if named and len(names) < len(found.contents):
            raise Busy("disposal.blocks_moved", "blocks were replaced or deleted during the inventory")
        lenders = sorted({*inventory.lenders, *found.owners} - {self._listing.spec.bucket})
        records, digest = inventory.records, inventory.digest
        for at in range(0, max(len(blocks), len(names)), BLOCKS_A_RECORD):
            some = slice(at, at + BLOCKS_A_RECORD)
            noted = Noted(blocks=tuple(blocks[some]), names=tuple(names[some]))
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
            named=inventory.named and named,
            sampled=inventory.sampled or len(found.blocks) > room or len(lenders) > OWNERS_MAX,
            lenders=tuple(lenders[:OWNERS_MAX]),
            remote=inventory.remote + len(found.remote),
            oldest=min(filter(None, (inventory.oldest, *(row.modified for row in going))), default=None),
        )

    async def blocks(self) -> AsyncIterator[tuple[BlockId, ...]]:
        """Yields some blocks at a time."""
        async for kept in self._noted.each(f"{self._name}/"):
            if kept.value.blocks:
                yield tuple(map(BlockId, kept.value.blocks))

    async def count_copied(self, owners: Sequence[str]) -> int:
        """Returns how many of the noted names are still in use."""
        count = 0
        async for kept in self._noted.each(f"{self._name}/"):
            count += len(await find_names(self._listing, owners, tuple(map(BlockId, kept.value.names))))
        return count

    async def clear(self) -> None:
        """The inventory goes first: with only some of its blocks, a successor would certify too much."""
        await self._inventories.remove(self._name, fence=self._job.fence)
        await self._noted.trim(0, prefix=f"{self._name}/", fence=self._job.fence)

    def _classification(self) -> Classification:
        return self._listing.meta.view.classification(self._listing.spec.bucket)

    async def _with_older(
        self, inventory: Inventory, page: Page, by_class: Sequence[ObjectRow]
    ) -> tuple[Inventory, list[ObjectRow]]:
        """Notes the versions of a page that go. Returns the covered ones, the older among them."""
        own, classification = {(row.key, row.version) for row in by_class}, self._classification()
        along = await converted(self._disposal.takes_along(classification, row) for row in page.rows)
        covered, tagged, older = list[ObjectRow](), list[bytes](), list[bytes]()
        key, room, unnoted, stricter = inventory.going_key, VERSIONS_MAX - inventory.noted, 0, 0
        for row, may_go in zip(page.rows, along, strict=True):
            is_own, full = (row.key, row.version) in own, len(tagged) + len(older) >= room
            if is_own:
                covered.append(row)
                if not row.lock.protects(inventory.as_of_ms):
                    key, unnoted = row.key, unnoted + full
                    tagged += [] if full else [_name_of(row)]
            elif row.key == key and not row.marker:
                stricter, unnoted = stricter + (not may_go), unnoted + (may_go and full)
                if may_go and not full:
                    covered.append(row)
                    older.append(_name_of(row))
        if tagged or older:
            noted = Noted(blocks=(), tagged=tuple(tagged), older=tuple(older))
            await self._noted.put(f"{self._name}/{numbered(inventory.records)}", noted, fence=self._job.fence)
        return replace(
            inventory,
            going_key=key,
            records=inventory.records + bool(tagged or older),
            noted=inventory.noted + len(tagged) + len(older),
            unnoted=inventory.unnoted + unnoted,
            stricter=inventory.stricter + stricter,
        ), covered

    async def _blocks_of(self, rows: Sequence[ObjectRow], room: int) -> _Found:
        """Stops looking once it has more blocks than `room`."""
        meta, soon = self._listing.meta, self._listing.soon
        found = _Found()

        async def look(row: ObjectRow) -> None:
            if len(found.blocks) > room:
                return
            query = GetObject(bucket=row.bucket, key=row.key, version=row.version, limit=QUERY_PAGE_MAX)
            first = await meta.read(query, deadline=soon())
            placed, more = first.blocks, first.more
            found.add(placed)
            while more and len(found.blocks) <= room:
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
                found.add(placed)

        await for_each_concurrent((row for row in rows if row.inline_bytes < 0), look, at_once=LOOKS_AT_ONCE)
        return found


def _name_of(row: ObjectRow) -> bytes:
    return hashlib.blake2b(f"{row.key}\0{row.version}\0{row.modified}".encode(), digest_size=16).digest()


@lru_cache(maxsize=8)
def _digest(document: bytes) -> bytes:
    return hashlib.sha256(document).digest()
