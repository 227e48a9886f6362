"""Converts object versions from a metadata shard to their backup format, and copies blocks that the repository lacks.

Invariant: a block is reported as unreadable only after its shard confirms that the failed read used the block's current
location. A read may also fail because the block has just moved, and that must not count as data loss.
"""

import asyncio
import struct
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace

import structlog

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.errors import Corrupt, NotFound, Unavailable
from dwd.base.estimates import Work
from dwd.base.ids import BlockId
from dwd.base.limits import BLOCK_BYTES
from dwd.base.work import collect
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.reader import KNOWN_LOST
from dwd.features.backup.capture.batch_reads import estimate_read_bytes, lower_read_priority, read_batch, split_by_size
from dwd.features.backup.capture.holds import history_lost_error
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedBlock, SavedChange, SavedVersion, VersionName
from dwd.features.backup.pace import Pace
from dwd.features.backup.repository.blobs import BlobWriter
from dwd.meta.core.shard.changelog.commands import VersionImage
from dwd.meta.core.shard.queries import FindBlocks, GetBlocks
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.regions.replication.messages import Piece
from dwd.regions.replication.payload_codec import read_extent
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.turns import run_in_steps

_log = structlog.get_logger("dwd.dr")

BLOCKS_AT_ONCE = 4
"""The number of large blocks, or of batches of small ones, that are copied concurrently.

Each block is briefly in memory twice. With the pack files that collect blocks for upload, a copier uses about 50 MiB.
For a repository with high latency, it uses about 100 MiB.
"""
BLOCKS_A_ROUND = 256
READ_SECONDS = 60.0
ABSENCE_SECONDS = 300.0
"""How long a copier waits for unavailable devices before it skips their blocks. It does not wait for failed ones."""
ABSENCE_SHARE = 0.25
"""The share of its running time that a long backup waits instead. Skipped blocks would call for another full backup."""
OUTAGE_GAP_SECONDS = 1_800.0
"""Failed reads that are further apart than this belong to different outages."""
AGAIN_SECONDS = 1.0
ROWS_A_TURN = 128
_EXTENT = struct.Struct(">III")

_COPIED = counter("dwd.backup.copied", "Bytes of block data read for backups", "By", needed_by=Audience.PLANNERS)


class CopyInterruptedError(Exception):
    """`Copier.should_stop` ended a copy. The blocks that were already copied need no second copy."""


@dataclass(slots=True)
class _PartialCopy:
    """The blocks of a large object that have been copied, which are those before the byte `offset`."""

    identity: tuple[object, ...] = ()
    blocks: list[SavedBlock | None] = field(default_factory=list)
    offset: int = 0


class Copier:
    """Copies object data for one backup or one batch of archived changes.

    Raises Conflict HISTORY_LOST, and any error from reading blocks or writing to the target.
    """

    def __init__(self, dr: DrContext, watcher: ScopeWatcher, blobs: BlobWriter, pace: Pace) -> None:
        self.should_stop: Callable[[], bool] = lambda: False
        """Is asked within a large object and while devices are away. If true, `saved` raises CopyInterruptedError."""
        self.started_unix_ms = dr.clock.unix_ms()
        """When the backup began. The longer it has run, the longer the copier waits for unavailable devices."""
        self._dr, self._watcher, self._blobs, self._pace = dr, watcher, blobs, pace
        self._background = lower_read_priority(dr.objects, pace.purpose)
        self._serial_lock = asyncio.Lock()
        self._wait_deadline: float | None = None
        self._awaited: BlockId | None = None
        self._outage_over_at = 0.0
        """The block for which the copier was waiting when it was interrupted."""
        self._partial = _PartialCopy()

    async def saved(self, images: Sequence[VersionImage]) -> list[SavedChange]:
        """Copies the data of each object version to the repository, and returns one change record per version.

        The copied data is durable only after the next flush of the `BlobWriter`.
        """
        decrypted = await run_in_steps(collect(self._watcher.decrypt_rows(images), ROWS_A_TURN))
        is_alone = len(images) == 1
        readable = (image for image, row in zip(images, decrypted, strict=True) if row and not is_alone)
        copied = iter(await self._copy([placed for image in readable for placed in image.blocks]))
        changes, inline_bytes = [], 0
        for image, row in zip(images, decrypted, strict=True):
            name, after = VersionName(bucket=image.bucket, key=image.key, version=image.version), None
            if image.content is not None:
                content, inline = row or (replace(image.content, sealing=b""), None if image.content.size else b"")
                whole: tuple[SavedBlock, ...] = ()
                if row and (image.blocks or image.manifest):
                    if image.manifest or is_alone:
                        blocks = await self._copy_in_steps(image, content, may_stop=is_alone)
                    else:
                        blocks = [next(copied) for _ in image.blocks]
                    whole = tuple(filter(None, blocks)) if all(blocks) else ()
                after = SavedVersion(name=name, content=content, versioned=image.versioned, inline=inline, blocks=whole)
                if inline is not None:
                    inline_bytes += len(inline)
                elif after.lacks_data:
                    _log.error("cannot read an object version for backup", bucket=name.bucket, key=name.key)
            changes.append(SavedChange(stamp=image.stamp, name=name, after=after))
        await self._pace.admit(Work(objects=len(images), bytes=inline_bytes))
        return changes

    async def _copy_in_steps(self, image: VersionImage, content: Content, *, may_stop: bool) -> list[SavedBlock | None]:
        """Copies the blocks of a large object. After an interruption in the same object, it resumes there."""
        identity = (image.bucket, image.key, image.version, image.manifest, content.modified, content.etag)
        copy = self._partial if self._partial.identity == identity else _PartialCopy(identity)
        while copy.offset < content.size:
            if not (extents := await self._list_blocks(image, copy.offset, content.size)):
                return [None]
            for batch in split_by_size(extents, estimate_read_bytes, self._pace.batch_bytes):
                copy.blocks += await self._copy(batch)
                copy.offset = batch[-1].end
                if may_stop and copy.offset < content.size:
                    self._partial = copy
                    if self.should_stop():
                        raise CopyInterruptedError
        if copy is self._partial:
            self._partial = _PartialCopy()
        return copy.blocks

    async def _list_blocks(self, image: VersionImage, offset: int, size: int) -> Sequence[PlacedBlock]:
        """Returns some of the object's blocks, beginning with the one at `offset`."""
        if not image.manifest:
            return [placed for placed in image.blocks if placed.offset >= offset]
        query = GetBlocks(
            bucket=image.bucket,
            key=image.key,
            manifest=image.manifest,
            offset=offset,
            length=size - offset,
            limit=BLOCKS_A_ROUND,
        )
        try:
            return (await self._dr.meta.read(query, deadline=self._dr.deadline())).blocks
        except NotFound as error:
            raise history_lost_error(f"the changelog no longer retains {image.bucket}/{image.key}") from error

    async def _copy(self, extents: Sequence[PlacedBlock]) -> list[SavedBlock | None]:
        """Copies the extents that the repository lacks. An unreadable extent is None in the result.

        An extent that covers only part of its block is always read, to learn its length and checksum.
        """
        if not extents:
            return []
        saved = [_to_saved_block(placed, placed.content) for placed in extents]
        lacking = await self._blobs.find_missing([block.blob for block in saved])
        wanted = {
            block.blob: placed
            for block, placed in zip(saved, extents, strict=True)
            if placed.length or block.blob in lacking
        }
        pieces: dict[bytes, Piece | None] = {}

        async def copy_batch(blobs: Sequence[bytes]) -> None:
            async with self._serial_lock if self._pace.gentle else nullcontext():
                pieces.update(await self._copy_batch({blob: wanted[blob] for blob in blobs}))

        # A blob's name begins with its block's ID. Close IDs lie close together on the disks.
        bytes_max = min(BLOCK_BYTES, self._pace.batch_bytes)
        batches = list(split_by_size(sorted(wanted), lambda blob: estimate_read_bytes(wanted[blob]), bytes_max))
        await for_each_concurrent(batches, copy_batch, at_once=min(BLOCKS_AT_ONCE, len(batches)))
        copied: list[SavedBlock | None] = [*saved]
        for index, block in enumerate(saved if pieces else ()):
            if block.blob in pieces:
                piece = pieces[block.blob]
                copied[index] = None if piece is None else _to_saved_block(extents[index], piece)
        return copied

    async def _copy_batch(self, extents: Mapping[bytes, PlacedBlock]) -> dict[bytes, Piece | None]:
        """Copies extents, given by their expected blob names.

        Returns a description without data of each one that needed a read of its own, or None if that failed.
        """
        dr, pieces = self._dr, dict[bytes, Piece | None]()
        bodies = await read_batch(dr, list(extents.values()), self._pace.purpose, deadline=dr.deadline(READ_SECONDS))
        blobs = {blob: body for blob, body in zip(extents, bodies, strict=True) if body is not None}
        size = sum(map(len, blobs.values()))

        async def read_alone(expected: bytes) -> None:
            nonlocal size
            placed = extents[expected]
            piece = await self._read(placed)
            pieces[expected] = piece and replace(piece, data=b"")
            if piece is not None:
                blob, size = _to_saved_block(placed, piece).blob, size + piece.length
                if not placed.length or await self._blobs.find_missing([blob]):
                    await self._blobs.put(blob, piece.data)

        await self._blobs.put_many(list(blobs.items()))
        if left := [blob for blob in extents if blob not in blobs]:
            await for_each_concurrent(left, read_alone, at_once=1 if self._pace.gentle else BLOCKS_AT_ONCE)
        if self._awaited and any(blob.startswith(self._awaited) for blob in blobs):
            self._wait_deadline = self._awaited = None
        _COPIED.add(size)
        await self._pace.throttle(size)
        return pieces

    async def _read(self, placed: PlacedBlock) -> Piece | None:
        dr, waited = self._dr, placed.content.block == self._awaited
        while True:
            deadline, length = dr.deadline(READ_SECONDS), placed.content.length
            context = dr.objects if is_remote_tier(placed.owned.stored.profile) else self._background
            try:
                async with dr.objects.budgets.reading.hold(length, deadline=deadline, line=__name__):
                    piece = await read_extent(context, placed, deadline=deadline)
            except (Corrupt, Unavailable) as error:
                sought, placed = placed, await self._refresh_location(placed)
                if placed != sought:
                    continue
                if isinstance(error, Corrupt) or error.fields.get(KNOWN_LOST):
                    return None
                waited = True
                if self._has_waited_in_vain():
                    return None
                await asyncio.sleep(AGAIN_SECONDS)
                if self.should_stop():
                    self._awaited = placed.content.block
                    raise CopyInterruptedError from error
            else:
                if waited:
                    self._wait_deadline = self._awaited = None
                return piece

    def _has_waited_in_vain(self) -> bool:
        """Records a read that found its devices away. The first one after a long time begins a new wait."""
        dr, now = self._dr, self._dr.clock.monotonic()
        if self._wait_deadline is None or now > self._outage_over_at:
            age_seconds = (dr.clock.unix_ms() - self.started_unix_ms) / 1000
            self._wait_deadline = now + max(ABSENCE_SECONDS, ABSENCE_SHARE * age_seconds)
        self._outage_over_at = now + OUTAGE_GAP_SECONDS
        return now >= self._wait_deadline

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
