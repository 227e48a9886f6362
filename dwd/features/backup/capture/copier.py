"""Converts object versions from a metadata shard to their backup format, and copies blocks that the repository lacks.

Invariant: a block is reported as unreadable only after its shard confirms that the failed read used the block's current
location. A read may also fail because the block has just moved, and that must not count as data loss.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace

import structlog

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.errors import Corrupt, NotFound, Unavailable
from dwd.features.backup.capture.holds import history_lost_error
from dwd.features.backup.capture.pace import Pace
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedBlock, SavedChange, SavedVersion, VersionName
from dwd.features.backup.repository.blobs import BlobWriter
from dwd.meta.core.shard.changelog.commands import VersionImage
from dwd.meta.core.shard.queries import FindBlocks, GetBlocks
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.regions.replication.messages import Piece
from dwd.regions.replication.payload_codec import read_extent
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Audience, counter

_log = structlog.get_logger("dwd.dr")

BLOCKS_AT_ONCE = 4
"""The number of blocks that are copied concurrently.

Each block is briefly in memory twice. With the pack files that collect blocks for upload, a copier uses about 50 MiB.
For a repository with high latency, it uses about 100 MiB.
"""
BLOCKS_A_ROUND = 256
READ_SECONDS = 60.0
ABSENCE_SECONDS = 300.0
"""How long a copier waits for unavailable devices before it skips their blocks."""
AGAIN_SECONDS = 1.0
_EXTENT = struct.Struct(">III")

_COPIED = counter("dwd.backup.copied", "Bytes of block data read for backups", "By", needed_by=Audience.PLANNERS)


class Copier:
    """Copies object data for one backup or one batch of archived changes.

    Raises Conflict HISTORY_LOST, and any error from reading blocks or writing to the target.
    """

    def __init__(self, dr: DrContext, watcher: ScopeWatcher, blobs: BlobWriter, pace: Pace) -> None:
        self._dr, self._watcher, self._blobs, self._pace = dr, watcher, blobs, pace
        self._serial_lock = asyncio.Lock()
        self._wait_deadline: float | None = None

    async def saved(self, images: Sequence[VersionImage]) -> list[SavedChange]:
        """Copies the data of each object version to the repository, and returns one change record per version.

        The copied data is durable only after the next flush of the `BlobWriter`.
        """
        decrypted = [self._watcher.decrypt_row(image, image.content) if image.content else None for image in images]
        readable = (image for image, row in zip(images, decrypted, strict=True) if row)
        copied = iter(await self._copy([placed for image in readable for placed in image.blocks]))
        changes = []
        for image, row in zip(images, decrypted, strict=True):
            name, after = VersionName(bucket=image.bucket, key=image.key, version=image.version), None
            if image.content is not None:
                content, inline = row or (replace(image.content, sealing=b""), None if image.content.size else b"")
                blocks = [next(copied) for _ in image.blocks] if row else []
                if row and image.manifest:
                    blocks = await self._copy_manifest_blocks(image, content.size)
                whole = tuple(filter(None, blocks)) if all(blocks) else ()
                after = SavedVersion(name=name, content=content, versioned=image.versioned, inline=inline, blocks=whole)
                if after.lacks_data:
                    _log.error("cannot read an object version for backup", bucket=name.bucket, key=name.key)
            changes.append(SavedChange(stamp=image.stamp, name=name, after=after))
        await self._pace.throttle(sum(len(image.inline or b"") for image in images))
        return changes

    async def _copy_manifest_blocks(self, image: VersionImage, size: int) -> list[SavedBlock | None]:
        blocks: list[SavedBlock | None] = []
        offset = 0
        while offset < size:
            query = GetBlocks(
                bucket=image.bucket,
                key=image.key,
                manifest=image.manifest,
                offset=offset,
                length=size - offset,
                limit=BLOCKS_A_ROUND,
            )
            try:
                page = await self._dr.meta.read(query, deadline=self._dr.deadline())
            except NotFound as error:
                raise history_lost_error(f"the changelog no longer retains {image.bucket}/{image.key}") from error
            if not page.blocks:
                return [None]
            blocks += await self._copy(page.blocks)
            offset = page.blocks[-1].end
        return blocks

    async def _copy(self, extents: Sequence[PlacedBlock]) -> list[SavedBlock | None]:
        """Copies the extents that the repository lacks. An unreadable extent is None in the result.

        An extent that covers only part of its block is always read, to learn its length and checksum.
        """
        if not extents:
            return []
        saved = [_to_saved_block(placed, placed.content) for placed in extents]
        lacking = await self._blobs.find_missing([block.blob for block in saved])
        unreadable: set[bytes] = set()

        async def copy(index: int) -> None:
            placed = extents[index]
            if not placed.length and saved[index].blob not in lacking:
                return
            lacking.discard(saved[index].blob)
            async with self._serial_lock if self._pace.gentle else nullcontext():
                if (piece := await self._read(placed)) is None:
                    unreadable.add(saved[index].blob)
                    return
                saved[index] = _to_saved_block(placed, piece)
                if not placed.length or await self._blobs.find_missing([saved[index].blob]):
                    await self._blobs.put(saved[index].blob, piece.data)
                _COPIED.add(piece.length)
                await self._pace.throttle(piece.length)

        await for_each_concurrent(range(len(extents)), copy, at_once=BLOCKS_AT_ONCE)
        return [None if block.blob in unreadable else block for block in saved]

    async def _read(self, placed: PlacedBlock) -> Piece | None:
        dr, waited = self._dr, False
        while True:
            deadline, length = dr.deadline(READ_SECONDS), placed.content.length
            try:
                async with dr.objects.budgets.reading.hold(length, deadline=deadline, line=__name__):
                    piece = await read_extent(dr.objects, placed, deadline=deadline)
            except (Corrupt, Unavailable) as error:
                sought, placed = placed, await self._refresh_location(placed)
                if placed != sought:
                    continue
                if isinstance(error, Corrupt):
                    return None
                self._wait_deadline, waited = self._wait_deadline or dr.deadline(ABSENCE_SECONDS), True
                if dr.clock.monotonic() >= self._wait_deadline:
                    return None
                await asyncio.sleep(AGAIN_SECONDS)
            else:
                if waited:
                    self._wait_deadline = None
                return piece

    async def _refresh_location(self, placed: PlacedBlock) -> PlacedBlock:
        """Looks up an extent's current location.

        Raises Unavailable if its block no longer exists, so that the retry reads the version rows again.
        """
        meta, owned = self._dr.meta, placed.owned
        query = FindBlocks(blocks=(owned.stored.block,))
        reply = await meta.read_key(owned.bucket, owned.key, query, deadline=self._dr.deadline())
        if not reply.blocks:
            raise Unavailable("backup.moved", "a block was rewritten while it was being copied", hint="try again")
        return replace(placed, owned=reply.blocks[0])


def _to_saved_block(placed: PlacedBlock, stored: StoredBlock | BundleMember | Piece) -> SavedBlock:
    return SavedBlock(
        blob=placed.content.block + _EXTENT.pack(placed.start, placed.length, stored.crc32c),
        length=stored.length,
        crc32c=stored.crc32c,
        plain=stored.plain,
        packing=stored.packing,
        within=placed.within,
        salt=placed.salt,
    )
