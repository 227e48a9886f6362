"""Finds the saved versions that are not restored yet, writes their blocks, and commits them to their metadata shard.

Every call first checks what exists, so it is idempotent. The blocks of a large version are recorded in the shard one by
one (staged), so a retry resumes after the last one.

Invariant: an older version never becomes its key's current version, even if the restore stops halfway. To ensure this,
a caller that restores only some versions of a key first restores the latest one, which `iter_latest_pending` yields.
If the repository cannot supply that version, a delete marker stands in for it.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager, suppress
from dataclasses import replace
from typing import Protocol

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.errors import Conflict, Corrupt, DwError, Unavailable
from dwd.base.ids import GroupId, Stamp
from dwd.base.limits import BLOCK_BYTES, SLOW_LINK_SECONDS
from dwd.base.units import MIB
from dwd.base.versions import CURRENT, LATEST, NULL_VERSION, Versioning
from dwd.features.backup.core.saved import SavedBlock, SavedVersion, VersionName
from dwd.features.backup.repository.core.damage import is_repository_damage
from dwd.features.backup.restore.core.items import Chooser, Item, iter_block_offsets, split_by_size
from dwd.features.backup.restore.history import list_incomplete_restores
from dwd.features.backup.restore.source import Source
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.bundles.commands import BUNDLE_CLOSED, MEMBERS_MAX
from dwd.meta.core.shard.commands import ShardCommand
from dwd.meta.core.shard.replication.commands import StageRemote
from dwd.meta.core.shard.replication.queries import GetArrived
from dwd.meta.core.shard.replication.rows import Content, Reservation
from dwd.meta.core.shard.resharding.commands import KEY_ELSEWHERE
from dwd.meta.core.shard.restore.commands import (
    PLACEMENTS_MAX,
    PlaceVersions,
    StageSaved,
    VersionPlacement,
    make_staging_id,
)
from dwd.meta.jobs.kinds import LeaseLost
from dwd.objects.at_rest import encryption_context
from dwd.objects.conditional import reserve_keys_and_commit
from dwd.objects.core.headers import decode_if_extended
from dwd.objects.upload import Target, may_take_effect
from dwd.regions.replication import payload_codec
from dwd.regions.replication.messages import Piece
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.request_window import RequestWindow

VERSIONS_A_LOOK = 128
VERSIONS_AT_ONCE, VERSIONS_AT_ONCE_MAX = 8, 48
BLOCKS_AT_ONCE, BLOCKS_AT_ONCE_MAX = 4, 12
"""The minimum and maximum concurrency, for the versions in one batch and for the blocks in one version."""
GROUP_BYTES, GROUPS_AT_ONCE, GROUPS_AT_ONCE_MAX = 8 * MIB, 2, 4
"""Small blocks are read in groups of this size, from the repository and from the devices."""
BLOCK_SECONDS = 120.0
_TRANSIENT_CODES = frozenset(
    {"meta.bucket_stale", "meta.layout_fenced", "meta.block_too_old", KEY_ELSEWHERE, BUNDLE_CLOSED}
)

Propose = Callable[[GroupId, ShardCommand], Awaitable[Receipt]]
Due = tuple[Item, int]
"""A version to write, and the timestamp of the version that it supersedes, or 0."""


class BlockBudget(Protocol):
    """Admits the blocks that a restore copies or reads back. `ByteBudget` implements it."""

    def hold(self, size: int, *, deadline: float, line: Hashable = None) -> AbstractAsyncContextManager[None]: ...


class VersionWriter:
    """Writes one batch of object versions to one bucket.

    `budget` limits the block bytes that all restores on a node hold in memory. A version whose data is damaged in the
    repository is left out, and added to `unreadable`.
    """

    def __init__(self, source: Source, row: BucketRow, propose: Propose, budget: BlockBudget) -> None:
        self._source, self._row, self._propose, self._budget = source, row, propose, budget
        self._dr = source.dr
        self._uncommitted: set[StoredBlock] = set()
        self.unreadable: dict[VersionName, DwError] = {}
        """The errors of the versions that were left out, by their names in the backup."""

    async def fill(self, items: Sequence[Item]) -> None:
        """Restores the versions that do not exist in the cluster, unless a client has changed or deleted them.

        In a bucket without versions, it also replaces the outdated objects that an incomplete restore has written.
        """
        incomplete = list_incomplete_restores(self._dr) if self._row.versioning is Versioning.OFF else []
        outdated_until = max(
            (e.outdated_until for e in incomplete if e.target.bucket in {"", self._row.name}), default=0
        )
        is_first_attempt = not (self._source.earlier.tracker or outdated_until)
        if len(items) > 2 and is_first_attempt and not any(item.saved.blocks for item in items):
            # The shard skips what it must not restore. Looking at each version could only shorten the command.
            ends = await self._source.inspect(self._row.name, [items[0].version_lookup, items[-1].version_lookup])
            if all(slot.content is None and not slot.touched for slot in ends):
                await self._write_versions([(item, 0) for item in items])
                return
        inspected = await self._source.inspect(self._row.name, [item.version_lookup for item in items])
        due = list[Due]()
        for item, slot in zip(items, inspected, strict=True):
            present = slot.content.modified if slot.content else 0
            is_replaceable = not present or (present <= outdated_until and self._is_from_backup(item, present))
            if not slot.touched and is_replaceable and present < item.content.modified:
                due.append((item, present))
        await self._write_versions(due)

    def _is_from_backup(self, item: Item, present: int) -> bool:
        """Returns whether a restore, and no client, has written the object that is older than the item and has its key.

        It is so if the object is older than its bucket, or if the item has once replaced it in this very place.
        """
        name, source = item.saved.name, self._source
        is_in_place = (name.bucket, name.key) == (item.bucket, item.slot.key)
        return present < self._row.created or (is_in_place and source.view.manifest.cluster == self._dr.cluster)

    async def overwrite(self, items: Sequence[Item]) -> None:
        """Makes the latest saved version of each key the one that clients see."""
        heads = [item for item in items if item.resume]
        inspected = await self._source.inspect(self._row.name, [item.latest_lookup for item in heads])
        hiding = (
            self._source.find_stamp_to_replace(item, latest, self._row)
            for item, latest in zip(heads, inspected, strict=True)
        )
        await self._write_versions([(item, over) for item, over in zip(heads, hiding, strict=True) if over])

    async def replace(self, due: Sequence[Due]) -> None:
        """Writes each version over the one that the caller has inspected, unless a client has changed that."""
        await self._write_versions(due)

    async def repair(self, item: Item) -> None:
        """Rewrites an existing version's data. `item` must match the version's stored metadata exactly."""
        await self._write_versions([(item, 0)], repairs=True)

    async def _write_versions(self, due: Sequence[Due], *, repairs: bool = False) -> None:
        if not due:
            return
        placements = list[VersionPlacement]()
        small, large = list[Due](), list[Due]()
        for item, over in due:
            if not item.saved.blocks:
                placements.append(self._place(item, over))
            else:
                (small if item.is_one_small_block and not repairs else large).append((item, over))

        async def prepare_small(group: Sequence[Due]) -> None:
            placements.extend(await self._build_small_placements(group))

        async def prepare(entry: Due) -> None:
            with self._skipping_damage(entry[0]):
                placements.append(await self._build_placement(*entry))

        try:
            groups = split_by_size(small, _measure_block, bytes_max=GROUP_BYTES, count_max=PLACEMENTS_MAX)
            await RequestWindow(least=GROUPS_AT_ONCE, most=GROUPS_AT_ONCE_MAX).run(groups, prepare_small)
            await RequestWindow(least=VERSIONS_AT_ONCE, most=VERSIONS_AT_ONCE_MAX).run(large, prepare)
            if self.unreadable:
                placements += await self._hide_older_versions(due)
            if repairs:
                placements = [replace(placed, repairs=True) for placed in placements]
            if placements:
                await self._commit_placements(due[0][0], placements)
        finally:
            if self._uncommitted:
                self._dr.objects.blocks.discard(list(self._uncommitted))
                self._uncommitted.clear()

    async def _commit_placements(self, first: Item, placements: Sequence[VersionPlacement]) -> None:
        row = self._row

        async def commit(reservations: Mapping[str, Reservation]) -> None:
            command = PlaceVersions(
                job=self._source.job,
                bucket=row.name,
                bucket_epoch=row.epoch,
                versioning=row.versioning,
                placements=tuple(
                    replace(placed, reservation=held) if (held := reservations.get(placed.slot.key)) else placed
                    for placed in placements
                ),
            )
            await self._commit(first, command, {placed.block for placed in placements if placed.block})

        keys = {placed.slot.key for placed in placements if _may_replace_write(placed, row.versioning)}
        await reserve_keys_and_commit(self._dr.objects, row, keys, commit, deadline=self._dr.deadline())

    @contextmanager
    def _skipping_damage(self, item: Item) -> Iterator[None]:
        try:
            yield
        except Corrupt as error:
            if not is_repository_damage(error):
                raise
            self.unreadable[item.saved.name] = error

    async def _hide_older_versions(self, due: Sequence[Due]) -> list[VersionPlacement]:
        """Returns a delete marker for each key whose newest version is unreadable, if an older one becomes current."""
        by_age = sorted((item for item, _ in due), key=lambda item: item.content.modified)
        newest = {item.slot.key: item for item in by_age}
        written = {item.slot.key: item.content.modified for item in by_age if item.saved.name not in self.unreadable}
        lost = [item for key, item in newest.items() if key in written and item.saved.name in self.unreadable]
        shown = await self._source.inspect(self._row.name, [item.latest_lookup for item in lost])
        return [
            self._place(await _make_delete_marker(self._source, item), 0)
            for item, latest in zip(lost, shown, strict=True)
            if latest.content is None or latest.content.modified < written[item.slot.key]
        ]

    def _place(
        self, item: Item, over: int, block: StoredBlock | None = None, member: BundleMember | None = None
    ) -> VersionPlacement:
        content, inline = encrypt_for_cluster(self._source, self._row, item)
        return VersionPlacement(
            slot=item.slot,
            content=content,
            inline=inline,
            block=block,
            member=member,
            storage_class=_read_class(item),
            over=over,
        )

    async def _build_placement(self, item: Item, over: int) -> VersionPlacement:
        target, blocks = Target(self._row, item.slot.key, _read_class(item)), item.saved.blocks
        if len(blocks) == 1 and not item.content.parts and not blocks[0].salt:
            return self._place(item, over, await self._store(target, item, blocks[0]))
        await self._stage(item, target, over=bool(over))
        return self._place(item, over)

    async def _build_small_placements(self, group: Sequence[Due]) -> list[VersionPlacement]:
        """Fetches the only blocks of small versions together, and stores them in bundles where clients' puts would."""
        dr, placements = self._dr, list[VersionPlacement]()
        batcher = dr.objects.batcher
        bundled_bytes_max = batcher.object_bytes_max if batcher else 0

        async def store(sharing: Sequence[tuple[Due, bytes]]) -> None:
            placements.extend(await self._store_together(sharing))

        async with self._budget.hold(
            sum(map(_measure_block, group)), deadline=dr.deadline(SLOW_LINK_SECONDS), line=self
        ):
            shared, alone = list[tuple[Due, bytes]](), list[list[tuple[Due, bytes]]]()
            for (item, over), data in await self._fetch_small(group):
                if item.content.size <= bundled_bytes_max and not _read_class(item):
                    shared.append(((item, over), data))
                else:
                    alone.append([((item, over), data)])
            bundles = split_by_size(shared, lambda pair: len(pair[1]), bytes_max=BLOCK_BYTES, count_max=MEMBERS_MAX)
            await map_concurrent([*bundles, *alone], store, at_once=VERSIONS_AT_ONCE_MAX)
        return placements

    async def _fetch_small(self, group: Sequence[Due]) -> list[tuple[Due, bytes]]:
        """Returns those small versions whose block can be read, each with that block."""
        view = self._source.view
        with suppress(Corrupt):
            return list(zip(group, await view.read_blocks([item.saved.blocks[0] for item, _ in group]), strict=True))

        async def fetch(due: Due) -> tuple[Due, bytes] | None:
            with self._skipping_damage(item := due[0]):
                return due, await view.read_block_of(item.saved, item.saved.blocks[0])
            return None

        return list(filter(None, await map_concurrent(group, fetch, at_once=VERSIONS_AT_ONCE)))

    async def _store_together(self, sharing: Sequence[tuple[Due, bytes]]) -> list[VersionPlacement]:
        """Stores the data of small versions as one block, which is a bundle unless there is only one version."""
        (first, first_over), data = sharing[0]
        target = Target(self._row, first.slot.key, _read_class(first))
        if len(sharing) == 1:
            return [
                self._place(
                    first, first_over, await self._store_piece(target, _make_piece(first.saved.blocks[0], data))
                )
            ]
        joined = b"".join([data for _, data in sharing])
        piece = Piece(data=joined, wire_packing=0, length=len(joined), crc32c=crc32c(joined))
        bundle, start, placements = await self._store_piece(target, piece), 0, []
        for (item, over), _ in sharing:
            (saved,) = item.saved.blocks
            member = BundleMember(
                start=start, length=saved.length, crc32c=saved.crc32c, plain=saved.plain, packing=saved.packing
            )
            placements.append(self._place(item, over, bundle, member))
            start += saved.length
        return placements

    async def _stage(self, item: Item, target: Target, *, over: bool) -> None:
        job, row = self._source.job, self._row
        dot = make_staging_id(job, over=over)
        query = GetArrived(bucket=row.name, slot=item.slot, dot=dot, list_sizes=item.content.list_sizes)
        arrived = await self._dr.meta.read_group(self._find_shard(item), query, deadline=self._dr.deadline())
        left = (entry for entry in iter_block_offsets(item.saved) if entry[0] >= arrived.offset)
        last_staged: asyncio.Event | None = None

        async def stage(placed: tuple[int, int, SavedBlock]) -> None:
            """Stages one block. Blocks are fetched concurrently, but the shard accepts them only in order."""
            nonlocal last_staged
            (_, part, saved), previous = placed, last_staged
            staged = last_staged = asyncio.Event()
            piece = StageRemote(
                bucket=row.name,
                key=item.slot.key,
                bucket_epoch=row.epoch,
                slot=item.slot.name,
                dot=dot,
                part=part,
                within=saved.within,
                block=await self._store(target, item, saved),
                salt=saved.salt,
                storage_class=target.storage_class,
            )
            if previous is not None:
                _ = await previous.wait()
            await self._commit(item, StageSaved(job=job, piece=piece), {piece.block})
            staged.set()

        await RequestWindow(least=BLOCKS_AT_ONCE, most=BLOCKS_AT_ONCE_MAX).run(left, stage)

    async def _store(self, target: Target, item: Item, block: SavedBlock) -> StoredBlock:
        dr = self._dr
        async with self._budget.hold(block.length, deadline=dr.deadline(SLOW_LINK_SECONDS), line=self):
            return await self._store_piece(target, await fetch_saved_block(self._source, block, item.saved))

    async def _store_piece(self, target: Target, piece: Piece) -> StoredBlock:
        stored = await payload_codec.store_piece(
            self._dr.objects, target, piece, deadline=self._dr.deadline(BLOCK_SECONDS)
        )
        self._uncommitted.add(stored)
        return stored

    async def _commit(self, item: Item, command: ShardCommand, blocks: set[StoredBlock]) -> None:
        """Proposes a command that references `blocks`. They may be discarded only if it certainly had no effect."""
        self._uncommitted -= blocks
        try:
            await self._propose(self._find_shard(item), command)
        except DwError as error:
            if not may_take_effect(error) and not isinstance(error, LeaseLost):
                self._uncommitted |= blocks
            if isinstance(error, Conflict) and error.code in _TRANSIENT_CODES:
                raise Unavailable(error.code, error.message) from error
            raise

    def _find_shard(self, item: Item) -> GroupId:
        return self._dr.meta.view.group_of(item.bucket, item.slot.key)


def encrypt_for_cluster(source: Source, row: BucketRow, item: Item) -> tuple[Content, bytes | None]:
    """Returns a version's metadata and its inline data, if any, encrypted with this cluster's keys."""
    key, inline = item.slot.key, item.saved.inline
    if inline is not None:
        inline = source.keys.bucket(row).inline.seal(inline, context=encryption_context(row.name, key))
    return payload_codec.import_content(source.keys, row, key, item.content), inline


async def fetch_saved_block(source: Source, block: SavedBlock, version: SavedVersion | None = None) -> Piece:
    """Reads a block of a version from the repository. Raises Corrupt, and whatever the repository's storage raises."""
    return _make_piece(block, await source.view.read_block_of(version, block))


def _may_replace_write(placed: VersionPlacement, versioning: Versioning) -> bool:
    """Returns whether the version would win over a client's write that has not arrived from another region."""
    shares_slot = placed.slot.name == NULL_VERSION and versioning is not Versioning.ENABLED
    return bool(placed.over or shares_slot) and not placed.repairs


def _measure_block(due: Due) -> int:
    return due[0].saved.blocks[0].length


def _read_class(item: Item) -> str:
    return decode_if_extended(item.content.headers).storage_class


def _make_piece(block: SavedBlock, data: bytes) -> Piece:
    return Piece(
        data=data, wire_packing=0, length=block.length, crc32c=block.crc32c, plain=block.plain, packing=block.packing
    )


async def iter_key_items(source: Source, bucket: str, key: str) -> AsyncIterator[list[Item]]:
    """Yields the saved versions of one key in small batches, because a key may have millions of them."""
    chooser, batch = Chooser(source.spec), list[Item]()
    async for saved in source.view.versions_of(bucket, key):
        batch += chooser.feed_version(saved)
        if len(batch) >= VERSIONS_A_LOOK:
            yield batch
            batch = []
    if batch := [*batch, *chooser.finish()]:
        yield batch


async def find_pending_version(source: Source, batches: AsyncIterator[list[Item]], version: int) -> Item | None:
    """Returns the item that a request for `version` would get after the restore, unless it is already restored."""
    any_name = version in {CURRENT, LATEST}
    newest: Item | None = None
    shown: Content | None = None
    async for batch in batches:
        if items := [item for item in batch if not item.is_conflict_record and (any_name or item.slot.name == version)]:
            *slots, latest = await source.inspect(
                items[0].bucket, [*(item.version_lookup for item in items), items[0].latest_lookup]
            )
            due = (item for item, slot in zip(items, slots, strict=True) if slot.content is None and not slot.touched)
            newest = max(filter(None, (newest, *due)), key=lambda item: item.content.modified, default=None)
            shown = latest.content
    return None if newest and any_name and shown and shown.modified > newest.content.modified else newest


async def iter_latest_pending(source: Source, items: Sequence[Item]) -> AsyncIterator[Item]:
    """Yields the versions to restore before `items`, so that no old version becomes a key's current version.

    That could happen if `items` lacks a key's latest saved version and the cluster has nothing newer. For each such
    key, this yields the latest version that is not yet restored, and then a delete marker if it is still missing.
    """
    whole = {item.slot.key for item in items if item.resume}
    partial = sorted((item for item in items if item.slot.key not in whole), key=lambda item: item.content.modified)
    for item in {item.slot.key: item for item in partial}.values():
        (shown,) = await source.inspect(item.bucket, [item.latest_lookup])
        if shown.content is None or shown.content.modified < item.content.modified:
            name = item.saved.name
            if newest := await find_pending_version(source, iter_key_items(source, name.bucket, name.key), LATEST):
                if not newest.saved.lacks_data:
                    yield newest
                (written,) = await source.inspect(item.bucket, [newest.version_lookup])
                if written.content is None and not written.touched and newest.content.modified > item.content.modified:
                    yield await _make_delete_marker(source, newest)


async def _make_delete_marker(source: Source, unsaved: Item) -> Item:
    """Returns a delete marker to stand in for a version whose data the backup lacks, or has lost.

    The marker is just older than that version, so that another backup can still restore the version as current. If
    another saved version has that timestamp, the marker is just newer instead.
    """
    name, stamp = unsaved.saved.name, unsaved.content.modified
    taken = [
        saved async for saved in source.view.versions_of(name.bucket, name.key) if saved.content.modified == stamp - 1
    ]
    content = Content(size=0, etag="", modified=Stamp(stamp + 1 if taken else stamp - 1), marker=True)
    slot = replace(unsaved.slot, name=content.modified)
    return Item(saved=SavedVersion(name=name, content=content), bucket=unsaved.bucket, slot=slot, content=content)
