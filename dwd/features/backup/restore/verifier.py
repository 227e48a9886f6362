"""Verifies a restore by reading the restored versions back and comparing them with the backup.

It reads their metadata from the shards and their data from the devices. If a version already existed before the restore
and its data is unreadable, the data is rewritten from the backup. A version that is absent is written again, which
shows whether damage in the repository is the cause.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from operator import attrgetter

import structlog

from dwd.base.blocks import Owner
from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, DwError, NotFound, Unavailable
from dwd.base.ids import BlockId
from dwd.base.limits import SLOW_LINK_SECONDS
from dwd.blocks.batch_reads import read_many
from dwd.blocks.reader import KNOWN_DOWN
from dwd.features.backup.core.saved import UNSAVED_NAMES_MAX, SavedBlock, SavedVersion
from dwd.features.backup.repository.core.content_root import content_root
from dwd.features.backup.restore.core.items import Item, look_alike, split_by_size
from dwd.features.backup.restore.history import Proof, add_proofs
from dwd.features.backup.restore.losses import count_missing, enclose
from dwd.features.backup.restore.slice_job import SliceJob
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.version_writer import (
    BLOCK_SECONDS,
    BLOCKS_AT_ONCE,
    GROUP_BYTES,
    VERSIONS_AT_ONCE,
    BlockBudget,
    VersionWriter,
)
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.restore.commands import PLACEMENTS_MAX, InspectedVersion, SoughtVersion
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.objects.at_rest import encryption_context
from dwd.regions.replication import payload_codec
from dwd.runtime.concurrency import for_each_concurrent

_log = structlog.get_logger("dwd.dr")

BLOCKS_A_LOOK = 64
_BLOCK_FACTS = attrgetter("length", "crc32c", "plain", "packing", "within", "salt")


class RestoreVerifier:
    """Verifies one batch of restored versions in one bucket.

    Raises Corrupt restore.unproven if a version differs from the backup and no other writer caused the difference.
    """

    def __init__(self, source: Source, row: BucketRow, job: SliceJob, budget: BlockBudget) -> None:
        self._source, self._row, self._job, self._budget = source, row, job, budget
        self._dr = source.dr
        self._writer = VersionWriter(source, row, job.shard, budget)
        self._repaired = 0
        self.deleted: list[Item] = []

    async def prove(self, items: Sequence[Item], proof: Proof) -> Proof:
        """Compares the restored items with the backup, and returns `proof` with their counts and digests added."""
        items, inspected = await self._inspect_restored(everything := items)
        proven, others = await self._prove_small(items, inspected)
        kept: list[Item] = []

        async def verify_item(pair: tuple[Item, InspectedVersion]) -> None:
            item, actual = pair
            if actual.touched:
                if actual.content is None:
                    self.deleted.append(item)
                return
            if _is_saved_version(item, actual):
                back = await self._verify_data(item, item.version_lookup, actual)
                if back and _has_saved_metadata(item, actual):
                    proven.append(back)
                elif back:
                    kept.append(item)
            elif actual.earlier:
                kept.append(item)
            else:
                raise _make_mismatch_error(
                    item, "is missing" if actual.content is None else "has metadata that differs from the backup"
                )

        await for_each_concurrent(others, verify_item, at_once=min(len(others), VERSIONS_AT_ONCE))
        if self._source.spec.overwrite:
            await self._verify_latest([item for item in items if item.resume])
        missing = [(item, error) for item in everything if (error := self._writer.unreadable.get(item.saved.name))]
        unrepaired = len(missing) - (len(everything) - len(items))
        outdated = {item.saved.name for item in items if item.saved.may_be_outdated}
        return replace(
            add_proofs(proof, count_missing(self._dr, missing)),
            unrepaired=proof.unrepaired + unrepaired,
            outdated=proof.outdated + sum(version.name in outdated for version in proven),
            proven=proof.proven + len(proven),
            proven_bytes=proof.proven_bytes + sum(version.content.size for version in proven),
            repaired=proof.repaired + self._repaired,
            kept=proof.kept + len(kept),
            spared=proof.spared + len(items) - len(proven) - len(kept) - unrepaired,
            restored_root=content_root(proven, proof.restored_root),
        )

    async def _inspect_restored(self, items: Sequence[Item]) -> tuple[Sequence[Item], list[InspectedVersion]]:
        """Returns the items and their states, without those that the repository cannot supply."""
        source, writer, bucket = self._source, self._writer, self._row.name
        inspected = await source.inspect(bucket, [item.version_lookup for item in items], whole=True)
        absent = [
            item for item, slot in zip(items, inspected, strict=True) if slot.content is None and not slot.touched
        ]
        if not (absent or source.spec.overwrite):
            return items, inspected
        await writer.fill(absent)
        if source.spec.overwrite:
            await writer.overwrite([item for item in items if item.saved.name not in writer.unreadable])
        items = [item for item in items if item.saved.name not in writer.unreadable]
        return items, await source.inspect(bucket, [item.version_lookup for item in items], whole=True)

    async def _prove_small(
        self, items: Sequence[Item], inspected: Sequence[InspectedVersion]
    ) -> tuple[list[SavedVersion], list[tuple[Item, InspectedVersion]]]:
        """Reads back the small versions in bulk. Returns those that equal the backup, as read, and all other items."""
        pairs = list(zip(items, inspected, strict=True))
        if any(self._must_rewrite(*pair) for pair in pairs):
            return [], pairs
        blocks = await self._read_small_blocks(
            {
                number: actual.blocks[0]
                for number, (item, actual) in enumerate(pairs)
                if item.is_one_small_block and len(actual.blocks) == 1
            }
        )
        proven, others = [], []
        for number, (item, actual) in enumerate(pairs):
            back = None
            if not actual.touched and actual.name == item.slot.name and (number in blocks or not actual.blocks):
                with suppress(Corrupt):
                    back = self._decrypt(item, actual, (blocks[number],) if number in blocks else ())
            if back is not None and back.content == item.content and _has_saved_data(item, back):
                proven.append(back)
            else:
                others.append((item, actual))
        return proven, others

    async def _read_small_blocks(self, wanted: Mapping[int, PlacedBlock]) -> dict[int, SavedBlock]:
        """Reads small objects' blocks from the devices in batches, and describes what it read.

        It omits what cannot be read, and the objects whose blocks consist mostly of other objects.
        """
        dr, read = self._dr, dict[int, SavedBlock]()
        by_block: dict[BlockId, list[int]] = {}
        for number, placed in wanted.items():
            if not placed.length:
                by_block.setdefault(placed.owned.stored.block, []).append(number)
        worthwhile = [
            (owned, numbers)
            for numbers in by_block.values()
            if (owned := wanted[numbers[0]].owned).stored.length <= 2 * sum(wanted[n].content.length for n in numbers)
        ]
        for group in split_by_size(
            worthwhile, lambda entry: entry[0].stored.length, bytes_max=GROUP_BYTES, count_max=PLACEMENTS_MAX
        ):
            rows = [(owned.stored, Owner(bucket=owned.bucket, key=owned.key)) for owned, _ in group]
            size = sum(stored.length for stored, _ in rows)
            async with self._budget.hold(size, deadline=dr.deadline(SLOW_LINK_SECONDS), line=self):
                results = await read_many(dr.objects.blocks, rows, deadline=dr.deadline(BLOCK_SECONDS))
                for (_, numbers), views in zip(group, results, strict=True):
                    if isinstance(views, list):
                        data = memoryview(b"".join(views))
                        read |= {number: _describe_extent(wanted[number], data) for number in numbers}
            await self._job.report()
        return read

    async def _verify_latest(self, heads: Sequence[Item]) -> None:
        inspected = await self._source.inspect(self._row.name, [item.latest_lookup for item in heads], whole=True)
        for item, actual in zip(heads, inspected, strict=True):
            if self._source.find_stamp_to_replace(item, actual, self._row):
                raise _make_mismatch_error(item, "is hidden by another version")
            copied = actual.content is not None and actual.content.modified != item.content.modified
            if copied and not actual.earlier and not actual.touched:
                await self._verify_data(item, item.latest_lookup, actual)

    async def _verify_data(self, item: Item, sought: SoughtVersion, there: InspectedVersion) -> SavedVersion | None:
        """Checks a version's data against the backup, and repairs unreadable data if the version predates the restore.

        Returns the version as it was read back, or None if a client changed it during the read or the repair failed.
        """
        if self._must_rewrite(item, there):
            return await self._repair(item, there)
        unreadable = False
        try:
            back = await self._read_back(item, there)
            if _has_saved_data(item, back):
                return back
            what = "has data that differs from the backup"
        except (Corrupt, NotFound, Unavailable) as error:
            if isinstance(error, Unavailable) and not (error.fields.get(KNOWN_DOWN) and there.earlier):
                raise Unavailable(error.code, f"{item} cannot be read back: {error.message}") from error
            what, unreadable = f"cannot be read: {error.message}", True
        (again,) = await self._source.inspect(self._row.name, [sought], whole=True)
        if again.touched:
            return None
        if again != there:
            raise Unavailable("restore.moved", f"the blocks of {item} were moved while they were being read")
        if unreadable and there.earlier:
            return await self._repair(item, there)
        raise _make_mismatch_error(item, what)

    def _must_rewrite(self, item: Item, actual: InspectedVersion) -> bool:
        """Returns whether a version was asked for by name. A read cannot tell whether it has lost its redundancy."""
        return bool(item.listed_as and item.saved.blocks) and actual.earlier

    async def _repair(self, item: Item, there: InspectedVersion) -> SavedVersion | None:
        """Rewrites a version's data from the backup, and reads it back. The version keeps its current tags and lock."""
        present = replace(there.content or item.content, sealing=item.content.sealing)
        # Repairs run concurrently, and a writer discards all its uncommitted blocks at the end of each call.
        writer = VersionWriter(self._source, self._row, self._job.shard, self._budget)
        await writer.repair(replace(item, content=present))
        self._writer.unreadable |= writer.unreadable
        if item.saved.name in self._writer.unreadable:
            return None
        (after,) = await self._source.inspect(self._row.name, [item.version_lookup], whole=True)
        if after.touched:
            return None
        if after.earlier:
            raise _make_mismatch_error(item, "cannot be read, and its shard rejected the repair")
        if not item.listed_as:
            _log.info("repaired an unreadable version from a backup", bucket=item.bucket, key=item.slot.key)
        self._repaired += 1
        return await self._verify_data(item, item.version_lookup, after)

    def _decrypt(self, item: Item, actual: InspectedVersion, blocks: tuple[SavedBlock, ...]) -> SavedVersion:
        """Returns the cluster's version in the form that a backup has. Raises Corrupt."""
        keys, row, key = self._source.keys, self._row, item.slot.key
        content, inline = actual.content, actual.inline
        if content is None:
            raise _make_mismatch_error(item, "is missing")
        if inline is not None:
            inline = bytes(keys.bucket(row).inline.open(inline, context=encryption_context(row.name, key)))
        content = payload_codec.unwrap_content_key(keys, row, key, content)
        return SavedVersion(name=item.saved.name, content=content, inline=inline, blocks=blocks)

    async def _read_back(self, item: Item, actual: InspectedVersion) -> SavedVersion:
        row, key, size = self._row, item.slot.key, actual.content.size if actual.content else 0
        blocks: dict[int, SavedBlock] = {}

        async def read(placed: PlacedBlock) -> None:
            blocks[placed.offset] = await self._read_block(placed)

        page = actual.blocks
        while page:
            await for_each_concurrent(page, read, at_once=min(len(page), BLOCKS_AT_ONCE))
            await self._job.report()
            if page[-1].end >= size:
                break
            query = GetObject(bucket=row.name, key=key, version=actual.name, offset=page[-1].end, limit=BLOCKS_A_LOOK)
            page = (await self._dr.meta.read(query, deadline=self._dr.deadline())).blocks
        return self._decrypt(item, actual, tuple(blocks[offset] for offset in sorted(blocks)))

    async def _read_block(self, placed: PlacedBlock) -> SavedBlock:
        dr = self._dr
        async with self._budget.hold(placed.content.length, deadline=dr.deadline(SLOW_LINK_SECONDS), line=self):
            piece = await payload_codec.read_extent(dr.objects, placed, deadline=dr.deadline(BLOCK_SECONDS))
            return SavedBlock(
                blob=b"",
                length=len(piece.data),
                crc32c=await asyncio.to_thread(crc32c, piece.data),
                plain=piece.plain,
                packing=piece.packing,
                within=placed.within,
                salt=placed.salt,
            )


def _describe_extent(placed: PlacedBlock, block: memoryview) -> SavedBlock:
    """Describes an object's bytes within a whole block, with the length and checksum of what was read."""
    member, content = placed.member, placed.content
    data = block if member is None else block[member.start : member.start + member.length]
    return SavedBlock(
        blob=b"",
        length=len(data),
        crc32c=crc32c(data),
        plain=content.plain,
        packing=content.packing,
        within=placed.within,
        salt=placed.salt,
    )


def _has_saved_data(item: Item, back: SavedVersion) -> bool:
    saved = item.saved
    if (back.inline, back.content.sealing) != (saved.inline, item.content.sealing):
        return False
    return list(map(_BLOCK_FACTS, back.blocks)) == list(map(_BLOCK_FACTS, saved.blocks))


def _is_saved_version(item: Item, actual: InspectedVersion) -> bool:
    """Returns whether the cluster's version is the backed-up version, ignoring later changes to tags and lock."""
    content, wanted = actual.content, item.content
    if content is None or actual.name != item.slot.name:
        return False
    return replace(content, headers=wanted.headers, lock=wanted.lock, sealing=wanted.sealing) == wanted


def _has_saved_metadata(item: Item, actual: InspectedVersion) -> bool:
    content = actual.content
    return content is not None and content.lock == item.content.lock and look_alike(content, item.content)


def _make_mismatch_error(item: Item, what: str) -> DwError:
    hint = "start the restore again to repair unreadable versions, or restore to another bucket with --to-bucket"
    return Corrupt("restore.unproven", f"{item} {what}", hint=hint)


def _as_restored(item: Item) -> SavedVersion:
    return item.saved if item.content is item.saved.content else replace(item.saved, content=item.content)


def add_saved_versions(proof: Proof, batch: Sequence[Item]) -> Proof:
    """Adds a batch's saved versions to the digest and counts in `proof`, and logs those that lack their data."""
    unsaved = [item for item in batch if item.saved.lacks_data and not (item.is_conflict_record or item.saved.damage)]
    unlisted = [item for item in unsaved if not item.listed_as]  # every role can read the names in a job's result
    for item in unlisted:
        _log.error("a version was backed up without its data", bucket=item.bucket, key=item.slot.key)
    return replace(
        proof,
        saved_root=content_root(map(_as_restored, batch), proof.saved_root),
        left_out=proof.left_out + sum(item.is_conflict_record for item in batch),
        unsaved=proof.unsaved + len(unsaved),
        damage=proof.damage | enclose([item.saved.name for item in unsaved]),
        unsaved_names=(*proof.unsaved_names, *(str(item.saved.name) for item in unlisted))[:UNSAVED_NAMES_MAX],
    )
