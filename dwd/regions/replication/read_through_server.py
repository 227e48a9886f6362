"""Serves object versions to other regions whose clients read them before replication has delivered them.

Each such version also moves to the front of the replication queue for that region.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import ClassVar

from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.regions import Region, RegionState
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.meta.core.shard.replication.queries import GetDelivery, GetParcel
from dwd.meta.core.shard.replication.rows import Debt, Parcel, Slot
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.meta.view import ControlView
from dwd.objects.context import Context
from dwd.objects.read import BLOCKS_PER_LOOK
from dwd.objects.read_spans import REMOTE_KEPT_BYTES
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication import payload_codec
from dwd.regions.replication.messages import Offered, Piece
from dwd.regions.replication.object_replicator import LOCAL_SECONDS, ObjectReplicator
from dwd.regions.replication.quorum import require_replicating
from dwd.regions.replication.read_through_pins import ReadThroughPins
from dwd.regions.replication.shard_config import require_holders
from dwd.regions.replication.tree import queue_retries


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
