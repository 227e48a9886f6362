"""Records the blocks that a disposal job will delete, so that the devices can be checked for them afterward.

If objects get their data class from tags, the selected versions are recorded too, because the selection cannot be
recomputed later. Tags can change. Also, older versions may be selected only because of a newer version's tags, which
are gone once that version is deleted. Versions are recorded as digests, which hide their keys.
"""

import hashlib
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import compress

from dwd.base.blocks import is_remote_tier_profile
from dwd.base.errors import Busy, Conflict
from dwd.base.formats.classification import CLASSIFICATION, Classification
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, Stamp, job_name
from dwd.features.compliance.classification.disposal.arguments import Disposal
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, GetObject
from dwd.meta.core.shard.rows import ObjectRow, PlacedBlock, UploadRow
from dwd.meta.core.shard.trash.commands import LocateTrashed, TrashEntry
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records, zero_padded_name
from dwd.objects.bulk_delete.erasure import find_original_block_ids, iter_blocks
from dwd.objects.bulk_delete.listing import Listing, Page
from dwd.objects.context import collect_yielding
from dwd.runtime.concurrency import for_each_concurrent

BLOCKS_MAX = 100_000
"""The maximum number of block IDs to record. Further blocks are left to garbage collection and not verified."""
BLOCKS_A_RECORD = 500
VERSIONS_MAX = 100_000
"""The maximum number of versions to record.

Beyond this limit, older versions that lack the tag are not deleted, only hidden by a delete marker.
"""
OWNERS_MAX = 100
"""The maximum number of other buckets to record in `Inventory.lenders`. Copied objects share blocks with them."""
LOOKS_AT_ONCE = 8


@frozen
class Inventory:
    """Totals of the data to delete, built page by page. `key` and `version` are the listing cursor."""

    until: Stamp
    as_of_ms: int
    """The time at which locks, retentions and holds are evaluated.

    Data that was protected at this time is kept, even if the protection ends while the job runs.
    """
    classes: bytes
    """The digest of the bucket's classification. The job fails if the classification changes."""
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
    """Whether the inventory is partial, because there were more than BLOCKS_MAX blocks or OWNERS_MAX source buckets."""
    going_key: str = ""
    """The last listed key that has a version to delete.

    A listing shows a key's newest version first, so any versions of this key on the next page are older.
    """
    noted: int = 0
    unnoted: int = 0
    """The number of versions that were not recorded because VERSIONS_MAX was reached."""
    stricter: int = 0
    """The number of older versions that are kept because they have another class that is at least as strict."""
    lenders: tuple[str, ...] = ()
    """Other buckets in which some of the blocks were first stored."""
    remote: int = 0
    """The number of blocks that are stored in a remote tier."""
    oldest: Stamp | None = None
    """When the oldest version was written."""
    named: bool = False
    """Whether the original ID of every recorded block is known. It is not in a disposal that release 1.1 began."""
    bundles_rewritten: bool = False
    copied: int = 0
    """How many recorded blocks and bundle members were still referenced when the bundles were rewritten."""


@frozen
class Noted:
    """One record of an inventory: a batch of block IDs or version digests."""

    blocks: tuple[bytes, ...]
    tagged: tuple[bytes, ...] = ()
    """Versions selected by their own class."""
    older: tuple[bytes, ...] = ()
    """Versions that are selected only because a later version of their key is deleted."""
    names: tuple[bytes, ...] = ()
    """The original IDs of the blocks, and of the small objects that share a block (bundle members).

    These IDs stay the same when the data is rewritten or moves to another erasure-coding profile.
    """


@dataclass(slots=True, kw_only=True)
class _Locations:
    """The blocks and buckets that store the versions of one listing page."""

    blocks: set[BlockId] = field(default_factory=set)
    contents: set[BlockId] = field(default_factory=set)
    """The IDs of bundle members (small objects that share a block), and of blocks that are not bundles."""
    remote: set[BlockId] = field(default_factory=set)
    owners: set[str] = field(default_factory=set)

    def add(self, placed: Sequence[PlacedBlock]) -> None:
        for extent in placed:
            stored = extent.owned.stored
            self.blocks.add(stored.block)
            self.owners.add(extent.owned.bucket)
            self.contents.add(extent.content.block)
            if is_remote_tier_profile(stored.profile):
                self.remote.add(stored.block)


class Stock:
    """Stores one job's inventory records, which are removed when the job ends."""

    def __init__(self, job: RunningJob, listing: Listing, disposal: Disposal) -> None:
        self._job, self._listing, self._disposal, self._name = job, listing, disposal, job_name(job.id)
        self._inventories = Records("class.inventory", Inventory, meta=listing.meta, clock=listing.clock)
        self._noted = Records("class.blocks", Noted, meta=listing.meta, clock=listing.clock)
        self._tagged, self._older = set[bytes](), set[bytes]()

    async def load(self) -> None:
        """Loads the recorded versions that `covers`, `should_delete` and `is_recorded` use."""
        async for record in self._noted.each(f"{self._name}/"):
            self._tagged.update(record.value.tagged)
            self._older.update(record.value.older)

    def is_recorded(self, row: ObjectRow) -> bool:
        """Returns whether the inventory lists this version, whatever its tags are now."""
        return bool(self._tagged) and ((name := _hash_version(row)) in self._tagged or name in self._older)

    def classification_digest(self) -> bytes:
        return _digest(self._listing.meta.view.documents(self._listing.spec.bucket).get(CLASSIFICATION, b""))

    def covers(self, inventory: Inventory, row: ObjectRow | UploadRow) -> bool:
        """Returns whether the job selects this object version or upload, even if it is locked.

        Raises Conflict disposal.reclassified if the bucket's classification has changed since the job began.
        """
        if self.classification_digest() != inventory.classes:
            message = f"the labels, retentions or holds of bucket {row.bucket} changed while the job was running"
            raise Conflict("disposal.reclassified", message, hint="run the job again for the remaining data")
        written = row.modified if isinstance(row, ObjectRow) else row.initiated
        if written > inventory.until:
            return False
        if self._older and isinstance(row, ObjectRow) and _hash_version(row) in self._older:
            return self._disposal.includes_older(self._classification(), row)
        return self._disposal.covers(self._classification(), row)

    def should_delete(self, inventory: Inventory, row: ObjectRow | UploadRow) -> bool:
        """Returns whether this object version or upload is selected and not locked. Raises as `covers` does."""
        is_locked = isinstance(row, ObjectRow) and row.lock.forbids_deletion(inventory.as_of_ms)
        return self.covers(inventory, row) and not is_locked

    async def select_versions(self, inventory: Inventory, page: Page) -> list[ObjectRow]:
        """Returns the page's versions that the job selects, without delete markers."""
        judged = await collect_yielding(not row.marker and self.covers(inventory, row) for row in page.rows)
        return list(compress(page.rows, judged))

    async def find(self) -> Inventory | None:
        record = await self._inventories.find(self._name)
        return record.value if record else None

    async def keep(self, inventory: Inventory) -> None:
        """Saves the inventory in the control Raft group."""
        await self._inventories.put(self._name, inventory, fence=self._job.fence)

    async def add(self, inventory: Inventory, page: Page) -> Inventory:
        """Records a page's blocks, and returns the updated inventory for the caller to save."""
        covered = await self.select_versions(inventory, page)
        if self._disposal.depends_on_tags(self._classification()):
            inventory, covered = await self._add_older_versions(inventory, page, covered)
        to_delete = [row for row in covered if not row.lock.forbids_deletion(inventory.as_of_ms)]
        kept = inventory.kept + len(covered) - len(to_delete)
        queries = [
            GetObject(bucket=row.bucket, key=row.key, version=row.version, limit=QUERY_PAGE_MAX) for row in to_delete
        ]
        return await self._add_rows(
            replace(inventory, key=page.key, version=page.version, kept=kept), to_delete, queries
        )

    async def add_trashed(self, inventory: Inventory, created: int, entries: Sequence[TrashEntry]) -> Inventory:
        """Does the same as `add` for entries of the trash."""
        bucket, entries = self._listing.spec.bucket, [entry for entry in entries if not entry.object.marker]
        queries = [
            LocateTrashed(bucket=bucket, key=entry.object.key, created=created, entry=entry.id) for entry in entries
        ]
        return await self._add_rows(inventory, [entry.object for entry in entries], queries)

    def includes_older(self, row: ObjectRow) -> bool:
        """Returns whether this version goes with a selected later version of its key."""
        return self._disposal.includes_older(self._classification(), row)

    async def _add_rows(
        self, inventory: Inventory, to_delete: Sequence[ObjectRow], queries: Sequence[GetObject | LocateTrashed]
    ) -> Inventory:
        locations = await self._locate_blocks(to_delete, queries, room := BLOCKS_MAX - inventory.blocks)
        blocks, owners = sorted(locations.blocks)[:room], sorted(locations.owners)
        names = sorted(await find_original_block_ids(self._listing, owners, sorted(locations.contents)))
        if len(names) < len(locations.contents):
            raise Busy("disposal.blocks_moved", "blocks were replaced or deleted during the inventory")
        lenders = sorted({*inventory.lenders, *locations.owners} - {self._listing.spec.bucket})
        records, digest = inventory.records, inventory.digest
        for start in range(0, max(len(blocks), len(names)), BLOCKS_A_RECORD):
            batch = slice(start, start + BLOCKS_A_RECORD)
            noted = Noted(blocks=tuple(blocks[batch]), names=tuple(names[batch]))
            await self._noted.put(f"{self._name}/{zero_padded_name(records)}", noted, fence=self._job.fence)
            records += 1
        for row in to_delete:
            digest = hashlib.sha256(digest + f"{row.key}\0{row.version}\0{row.etag}".encode()).digest()
        return replace(
            inventory,
            versions=inventory.versions + len(to_delete),
            size=inventory.size + sum(row.size for row in to_delete),
            inline=inventory.inline + sum(row.inline_bytes >= 0 for row in to_delete),
            encrypted=inventory.encrypted + sum(bool(row.sealing) for row in to_delete),
            digest=digest,
            blocks=inventory.blocks + len(blocks),
            records=records,
            sampled=inventory.sampled or len(locations.blocks) > room or len(lenders) > OWNERS_MAX,
            lenders=tuple(lenders[:OWNERS_MAX]),
            remote=inventory.remote + len(locations.remote),
            oldest=min(filter(None, (inventory.oldest, *(row.modified for row in to_delete))), default=None),
        )

    async def blocks(self) -> AsyncIterator[tuple[BlockId, ...]]:
        """Yields the recorded block IDs in batches."""
        async for record in self._noted.each(f"{self._name}/"):
            if record.value.blocks:
                yield tuple(map(BlockId, record.value.blocks))

    async def count_referenced_blocks(self, owners: Sequence[str]) -> int:
        """Returns how many of the recorded blocks and bundle members are still referenced."""
        count = 0
        async for record in self._noted.each(f"{self._name}/"):
            count += len(await find_original_block_ids(self._listing, owners, tuple(map(BlockId, record.value.names))))
        return count

    async def clear(self) -> None:
        """Removes all of the job's records.

        The totals are removed before the block lists. If this is interrupted, a node that resumes the job finds no
        totals and stops. It therefore cannot issue a certificate from a partial block list.
        """
        await self._inventories.remove(self._name, fence=self._job.fence)
        await self._noted.trim(0, prefix=f"{self._name}/", fence=self._job.fence)

    def _classification(self) -> Classification:
        return self._listing.meta.view.classification(self._listing.spec.bucket)

    async def _add_older_versions(
        self, inventory: Inventory, page: Page, by_class: Sequence[ObjectRow]
    ) -> tuple[Inventory, list[ObjectRow]]:
        """Records a page's versions to delete. Returns the inventory and the selected versions, older ones included."""
        own, classification = {(row.key, row.version) for row in by_class}, self._classification()
        along = await collect_yielding(self._disposal.includes_older(classification, row) for row in page.rows)
        covered, tagged, older = list[ObjectRow](), list[bytes](), list[bytes]()
        key, room, unnoted, stricter = inventory.going_key, VERSIONS_MAX - inventory.noted, 0, 0
        for row, may_go in zip(page.rows, along, strict=True):
            is_own, full = (row.key, row.version) in own, len(tagged) + len(older) >= room
            if is_own:
                covered.append(row)
                if not row.lock.forbids_deletion(inventory.as_of_ms):
                    key, unnoted = row.key, unnoted + full
                    tagged += [] if full else [_hash_version(row)]
            elif row.key == key and not row.marker:
                stricter, unnoted = stricter + (not may_go), unnoted + (may_go and full)
                if may_go and not full:
                    covered.append(row)
                    older.append(_hash_version(row))
        if tagged or older:
            noted = Noted(blocks=(), tagged=tuple(tagged), older=tuple(older))
            await self._noted.put(f"{self._name}/{zero_padded_name(inventory.records)}", noted, fence=self._job.fence)
        return replace(
            inventory,
            going_key=key,
            records=inventory.records + bool(tagged or older),
            noted=inventory.noted + len(tagged) + len(older),
            unnoted=inventory.unnoted + unnoted,
            stricter=inventory.stricter + stricter,
        ), covered

    async def _locate_blocks(
        self, rows: Sequence[ObjectRow], queries: Sequence[GetObject | LocateTrashed], room: int
    ) -> _Locations:
        """Finds the blocks of these object versions, and stops once it has found more than `room` blocks."""
        locations = _Locations()

        async def locate(index: int) -> None:
            if len(locations.blocks) > room:
                return
            async with aclosing(iter_blocks(self._listing, rows[index], queries[index])) as pages:
                async for placed in pages:
                    locations.add(placed)
                    if len(locations.blocks) > room:
                        return

        await for_each_concurrent(
            (index for index, row in enumerate(rows) if row.inline_bytes < 0), locate, at_once=LOOKS_AT_ONCE
        )
        return locations


def _hash_version(row: ObjectRow) -> bytes:
    return hashlib.blake2b(f"{row.key}\0{row.version}\0{row.modified}".encode(), digest_size=16).digest()


@lru_cache(maxsize=8)
def _digest(document: bytes) -> bytes:
    return hashlib.sha256(document).digest()
