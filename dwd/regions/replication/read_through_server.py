"""Serves object versions to other regions whose clients read them before replication has delivered them.

Each such version also moves to the front of the replication queue for that region.

A pin keeps a version's blocks from being deleted, so that its download outlasts an overwrite or a delete. Other regions
ask block by block, and do not say when a download ends. So a pin expires after an idle period.

Hazard: once a version is deleted, only its pins still list its blocks, and pins are kept only in memory. The download
therefore fails if every node that pinned the version restarts.
"""

import asyncio
from collections.abc import Callable, Hashable, Sequence
from contextlib import ExitStack
from typing import ClassVar

import structlog

from dwd.base.errors import Busy, InvalidArgument, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.base.regions import Region, RegionState
from dwd.blocks.pins.registry import SHARE_SECONDS, Pin
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetBlocks, GetObject, ObjectAnswer
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.meta.core.shard.replication.queries import GetDelivery, GetParcel
from dwd.meta.core.shard.replication.rows import Debt, Parcel, Slot
from dwd.meta.core.shard.rows import ObjectRow, PlacedBlock
from dwd.meta.view import ControlView
from dwd.objects.context import Context
from dwd.objects.moved_blocks import find_moved_block
from dwd.objects.read import BLOCKS_PER_LOOK
from dwd.objects.read_spans import REMOTE_KEPT_BYTES
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication import payload_codec
from dwd.regions.replication.messages import Offered, Piece
from dwd.regions.replication.object_replicator import LOCAL_SECONDS, ObjectReplicator
from dwd.regions.replication.quorum import require_replicating
from dwd.regions.replication.shard_config import require_holders
from dwd.regions.replication.tree import queue_retries

IDLE_SECONDS = 1_800.0
"""How long an unused pin lasts. It is enough for a client to read a block at 20 kbit/s."""
VERSIONS_MAX = 1_024
BLOCKS_MAX = 50_000

_log = structlog.get_logger("dwd.federation")


@frozen
class LendVersion(Ask[Offered]):
    """Asks a region for the content of a version. Fails unless the write with the ID `dot` created that version."""

    bucket: str
    identity: int
    slot: Slot
    dot: Stamp


@frozen
class LentBlock:
    """A block and its position in the object, with fields as in `PlacedBlock`."""

    piece: Piece
    offset: int
    within: int
    salt: bytes
    block_ends: tuple[int, ...] = ()
    """The end offsets of this block and some following ones."""


@frozen
class LendBlock(Ask[LentBlock]):
    """Asks a region for the block that holds byte `offset` of a version."""

    bulk: ClassVar[bool] = True
    carries_objects: ClassVar[bool] = True
    node_errors: ClassVar[tuple[str, ...]] = ("objects.changed_meanwhile", "geo.not_shared")
    version: LendVersion
    offset: int


class ReadThroughServer:
    """Serves versions and blocks to other regions, within the memory and bandwidth limits of replication."""

    def __init__(self, context: Context, replicator: Callable[[Region, BucketRow], ObjectReplicator]) -> None:
        self._context, self._meta = context, context.meta
        self._replicator, self._pins = replicator, ReadThroughPins(context)

    def serve(self, links: Links) -> None:
        """Registers the handlers for requests from other regions."""
        links.serve(LendVersion, self._serve_version)
        links.serve(LendBlock, self._serve_block)

    async def _serve_version(self, asking: Region, ask: LendVersion) -> Offered:
        meta, row = self._meta, require_shared_bucket(self._meta.view, asking, ask.bucket, ask.identity)
        parcel, query = await self._read_version(ask, 0), GetDelivery(bucket=ask.bucket, slot=ask.slot)
        delivery = await meta.read_key(ask.bucket, ask.slot.key, query, deadline=self._new_deadline())
        if asking.number not in {*delivery.reached, *delivery.refused, *delivery.left_out}:
            queue_entry = Debt(slot=ask.slot, changed=parcel.entry.changed, due_unix_ms=0)
            await queue_retries(meta, ask.bucket, asking.number, [queue_entry], deadline=self._new_deadline())
        return payload_codec.encode_offer(self._context.keys, row, parcel, parcel.entry.changed)

    async def _serve_block(self, asking: Region, ask: LendBlock) -> LentBlock:
        row, blocks = await self._authorize_and_find_blocks(asking, ask.version, max(ask.offset, 0))
        replicator, placed = self._replicator(asking, row), blocks[0]
        async with replicator.reserve(placed.content.length, LendBlock):
            piece = await payload_codec.read_piece(self._context, placed, deadline=self._new_deadline())
            await replicator.throttle.admit(asking.number, len(piece.data))
        ends = tuple(block.end for block in blocks)
        return LentBlock(piece=piece, offset=placed.offset, within=placed.within, salt=placed.salt, block_ends=ends)

    async def _authorize_and_find_blocks(
        self, caller: Region, version: LendVersion, offset: int
    ) -> tuple[BucketRow, Sequence[PlacedBlock]]:
        """Checks access, and returns the bucket and the blocks from `offset` on.

        After the bucket is deleted, only a region that has begun to read the version may continue.
        """
        view, federation = self._meta.view, self._meta.view.federation()
        is_deleted = view.bucket(version.bucket) is None or view.shared_bucket_id(version.bucket) != version.identity
        if is_deleted and federation and (row := self._pins.find_bucket(version, caller.number)):
            require_replicating(federation.own, caller)
            if placed := await self._pins.find_block(version, offset, self._new_deadline()):
                return row, (placed,)
        row = require_shared_bucket(view, caller, version.bucket, version.identity)
        blocks = await self._find_blocks(version, offset)
        self._pins.add_reader(version, caller.number, row)
        return row, blocks

    async def _find_blocks(self, version: LendVersion, offset: int) -> Sequence[PlacedBlock]:
        """Returns the version's blocks from `offset` on.

        Unless the download needs no further call, it also pins the version, so that its blocks outlast a deletion.
        """
        try:
            blocks = (await self._read_version(version, offset)).blocks
            if not blocks:
                raise InvalidArgument("geo.malformed", f"the version has no block at byte {offset}")
            if not self._pins.renew(version) and (len(blocks) > 1 or blocks[0].end - offset > REMOTE_KEPT_BYTES):
                await self._pin(version)
        except Unavailable:
            if (pinned := await self._pins.find_block(version, offset, self._new_deadline())) is None:
                raise
            return (pinned,)
        return blocks

    async def _pin(self, version: LendVersion) -> None:
        query = GetObject(bucket=version.bucket, key=version.slot.key, version=version.slot.name, limit=BLOCKS_PER_LOOK)
        answer = await self._meta.read(query, deadline=self._new_deadline())
        _ = await self._read_version(version, 0)  # shows that the answer is of the same write
        if answer.object is not None:
            await self._pins.add(version, answer.object, answer)

    async def _read_version(self, ask: LendVersion, offset: int) -> Parcel:
        meta, query = self._meta, GetParcel(bucket=ask.bucket, slot=ask.slot, offset=offset)
        answer = await meta.read_key(ask.bucket, ask.slot.key, query, deadline=self._new_deadline())
        if answer.parcel is None or answer.parcel.entry.register.dot != ask.dot:
            raise Unavailable(
                "objects.changed_meanwhile", "the object was replaced while it was being read", hint="retry the read"
            )
        return answer.parcel

    def _new_deadline(self) -> float:
        return self._context.clock.monotonic() + LOCAL_SECONDS


def require_shared_bucket(
    view: ControlView, asking: Region, name: str, identity: int, *, allows_pause: bool = False
) -> BucketRow:
    """Returns the bucket if both regions store it, or if the caller gets its initial copy from this region.

    Raises DwError otherwise, for example if the caller is a witness.
    """
    row, federation = view.bucket(name), view.federation()
    if row is None or federation is None or not identity or view.shared_bucket_id(name) != identity:
        raise make_not_replicated_error(name)
    require_replicating(*(r for r in (federation.own, asking) if not (allows_pause and r.state is RegionState.PAUSED)))
    require_holders(view, name, asking)
    settings = view.replication(name)
    if not (federation.own.name in settings.sources and settings.compute_seeding_id(asking, identity)):
        require_holders(view, name, federation.own)
    return row


class _PinnedVersion:
    def __init__(self, context: Context, row: ObjectRow, answer: ObjectAnswer) -> None:
        self.row, self.blocks, self.created = row, answer.blocks, context.clock.monotonic()
        self.is_replaced = False
        self.readers: dict[RegionId, BucketRow] = {}
        """The regions that were allowed to read the version, each with the bucket's row at that time."""
        self.pin = Pin(context.pins, row.bucket, answer.blocks)
        if answer.more:
            offset = answer.blocks[-1].end
            query = GetBlocks(
                bucket=row.bucket,
                key=row.key,
                manifest=row.manifest,
                offset=offset,
                length=row.size - offset,
                limit=len(answer.blocks),
                even_deleted=True,
            )
            self.pin.rest = context.pins.open_list(query, context.meta, context.clock, context.tasks)
        self.stack = ExitStack()
        self.stack.enter_context(self.pin)


class ReadThroughPins:
    """Keeps the versions that other regions read from this node pinned, so that their blocks are not deleted.

    Above VERSIONS_MAX or BLOCKS_MAX, the least recently used pins are released.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._versions: dict[Hashable, _PinnedVersion] = {}
        self._timers: dict[Hashable, asyncio.TimerHandle] = {}
        """The expiry timers, least recently used first."""

    def renew(self, name: Hashable) -> bool:
        """Extends the version's pin. Returns whether the pin exists and was created less than SHARE_SECONDS ago."""
        if (version := self._versions.get(name)) is None:
            return False
        if timer := self._timers.pop(name, None):
            timer.cancel()
        self._timers[name] = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._release, name)
        return self._context.clock.monotonic() - version.created < SHARE_SECONDS

    def add_reader(self, name: Hashable, region: RegionId, bucket: BucketRow) -> None:
        if version := self._versions.get(name):
            version.readers[region] = bucket

    def find_bucket(self, name: Hashable, region: RegionId) -> BucketRow | None:
        """Returns the bucket's metadata as of the region's last read of the pinned version, or None without a read."""
        version = self._versions.get(name)
        return version.readers.get(region) if version else None

    async def add(self, name: Hashable, row: ObjectRow, answer: ObjectAnswer) -> None:
        """Pins a version, given its first blocks in `answer`.

        If there is no room for the new pin, keeps the version's existing pin, or raises Busy if there is none.
        """
        try:
            with ExitStack() as stack:
                version = _PinnedVersion(self._context, row, answer)
                stack.enter_context(version.stack)
                if version.pin.rest:
                    await self._context.pins.load_before_merge(version.pin.rest)
                _ = stack.pop_all()
        except Busy:
            if name in self._versions:
                return
            raise
        if name in self._versions:
            version.readers = self._versions[name].readers
            self._release(name)
        self._versions[name] = version
        _ = self.renew(name)
        while len(self._versions) > VERSIONS_MAX or self._count_blocks() > BLOCKS_MAX:
            oldest = next(iter(self._timers))
            if self._versions[oldest].is_replaced:
                _log.warning(
                    "too many downloads by other regions: one of a deleted object may be cut",
                    hint="repeat a failed download",
                )
            self._release(oldest)

    async def find_block(self, name: Hashable, offset: int, deadline: float) -> PlacedBlock | None:
        """Returns the block at byte `offset` of an overwritten or deleted version, or None if no pin here lists it."""
        if (version := self._versions.get(name)) is None or offset >= version.row.size:
            return None
        _ = self.renew(name)
        version.is_replaced, blocks = True, version.blocks
        if version.pin.rest and offset >= version.pin.rest.start:
            blocks = (await version.pin.rest.read_page(offset)).blocks
        placed = next((placed for placed in blocks if offset < placed.end), None)
        return placed and (await find_moved_block(self._context.meta, version.row, placed, deadline) or placed)

    def _count_blocks(self) -> int:
        return sum(len(version.blocks) for version in self._versions.values())

    def _release(self, name: Hashable) -> None:
        self._timers.pop(name).cancel()
        self._versions.pop(name).stack.close()
