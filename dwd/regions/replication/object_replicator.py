"""Replicates object versions of one bucket to one other region. The caller tracks what has been delivered."""

from bisect import bisect_right
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, contextmanager
from dataclasses import field, replace
from itertools import accumulate
from typing import Any

from dwd.base.errors import Corrupt, DwError, InvalidArgument, InvariantViolation, Unavailable
from dwd.base.failovers import Failover
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, Stamp, stamp_from_unix_ms
from dwd.base.limits import SLOW_LINK_SECONDS
from dwd.base.regions import Region, RegionState
from dwd.base.units import KIB, MIB
from dwd.blocks.reader import KNOWN_LOST
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.queries import GetParcel, GetParcels
from dwd.meta.core.shard.replication.rows import Content, Parcel, SharedEntry, Slot
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.meta.view import ControlView
from dwd.objects.context import Context
from dwd.objects.core.headers import decode_if_extended
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication import payload_codec, replacements
from dwd.regions.replication.block_pipeline import BlockProgress, send_blocks
from dwd.regions.replication.delegation import Delegates
from dwd.regions.replication.messages import (
    NO_PIECE,
    OFFERED_MAX,
    TAKEN,
    UNREADABLE,
    WANTED,
    Acknowledgement,
    Offer,
    Offered,
    OfferPiece,
    Piece,
    Reception,
    SendBlock,
    error_to_ack,
)
from dwd.regions.replication.send_window import BYTES_MIN, SendWindow
from dwd.regions.replication.throttle import Throttle
from dwd.runtime.budget import ByteBudget
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Audience, counter, histogram

LOCAL_SECONDS = 20.0
"""The timeout for a step inside this region."""
ASK_SECONDS = 30.0
"""The timeout for an answer without object data."""
REACH_SECONDS = 300.0
"""The timeout for reaching a node of the other region to transfer object data.

The transfer itself may take longer.
"""
OFFERS_AT_ONCE = 4
DELEGATED_BYTES_MIN = 256 * KIB
"""The smallest block that another node is asked to send. A smaller block is not worth the extra call."""
BATCH_BYTES_MAX = 2 * MIB
"""The most object data in a request with many small versions."""
BATCHED_VERSIONS_MIN = 2
HALTED = frozenset({RegionState.PAUSED, RegionState.REMOVED})
SENT_UNCOUNTED = "geo.sent_uncounted"
"""The name of a cluster setting that lets a forcibly failed-over (fenced) region resume replication early.

Normally such a region first counts its unreplicated changes, to measure the failover's RPO. The setting's value names
the failover for which senders no longer wait for that count.
"""

_SENT = counter("dwd.geo.sent", "Object bytes sent, by region", "By", labels=("region",), needed_by=Audience.PLANNERS)
_SECONDS = histogram(
    "dwd.geo.send.duration",
    "Time for a region to acknowledge a batch of changes or a chunk of an object",
    "s",
    labels=("region",),
    needed_by=Audience.ON_CALL,
)
_ERRORS = counter(
    "dwd.geo.send.errors",
    "Batches and chunks that a region did not acknowledge",
    "{error}",
    labels=("region", "code"),
    needed_by=Audience.ON_CALL,
)


@frozen
class ObjectReplicator:
    """Sends versions of one bucket to one region.

    `window` limits the blocks in flight, `room` limits the other bytes in flight, and `throttle` limits the rate.

    The failure of one version is reported in its acknowledgement. A failure of the link or of the whole bucket is
    raised as a DwError.
    """

    context: Context
    links: Links
    room: ByteBudget
    throttle: Throttle
    region: Region
    row: BucketRow
    identity: int
    window: SendWindow = field(default_factory=SendWindow)
    delegates: Delegates | None = None
    has_time: Callable[[], bool] | None = None
    """A function that says whether the background worker has time for more work.

    It is None if a client is waiting for the replication.
    """
    is_worker_paused: Callable[[], bool] | None = None

    def may_continue(self) -> bool:
        """Returns whether to continue after the first page of changes or blocks."""
        return self.has_time is not None and self.has_time() and not self.is_halted()

    def is_halted(self) -> bool:
        """Returns whether background replication must stop.

        It must stop if its worker is paused, or if either region is paused or removed. Replication that a client waits
        for is not halted.
        """
        if self.has_time is None:
            return False
        if self.is_worker_paused is not None and self.is_worker_paused():
            return True
        federation = self.context.meta.view.federation()
        if federation is None or federation.own.state in HALTED:
            return True
        return federation.charter.region_by_number(self.region.number).state in HALTED

    async def offer(self, parcels: Sequence[Parcel]) -> list[Acknowledgement]:
        """Sends versions to the region in batches, without their blocks. Returns an acknowledgment for each version."""
        answers = [WANTED] * len(parcels)

        async def send(first: int) -> None:
            batch = parcels[first : first + OFFERED_MAX]
            async with self.reserve(sum(item.size_bytes for item in batch), Offer):
                answers[first : first + len(batch)] = await self._send_throttled_offer(
                    [self._encode_or_omit_content(item) for item in batch]
                )

        await for_each_concurrent(range(0, len(parcels), OFFERED_MAX), send, at_once=OFFERS_AT_ONCE)
        return answers

    async def send_version(self, slot: Slot, *, forced: bool = False) -> Acknowledgement:
        """Sends the object version that `slot` identifies, with its bytes. Call again if the result is WANTED.

        `forced` makes the region accept the version even if the region may have deleted it long ago.
        """
        parcel = await self._read_version(slot, 0)
        if parcel is None:
            return TAKEN  # a tombstone that every region had
        vouched = stamp_from_unix_ms(self.context.clock.unix_ms()) if forced else parcel.entry.changed
        version = self._encode_version(parcel, vouched)
        if isinstance(version, Acknowledgement):
            return version
        if version.register.replacement is not None:
            return await self._send_conflict_resolution(version, forced=forced)
        if version.content is not None and len(parcel.blocks) == 1 and not version.content.parts:
            return await self._send_single_block(version, parcel.blocks[0])
        (answer,) = await self._send_throttled_offer([version])
        if version.content is None or answer.reception is not Reception.WANTED:
            return answer
        answer = await self._send_in_pieces(version, version.content, answer)
        return (await self._send_throttled_offer([version]))[0] if answer == TAKEN else answer

    async def send_small_versions(self, group: GroupId, entries: Sequence[SharedEntry]) -> dict[Slot, Acknowledgement]:
        """Sends those of a shard's versions that are small, with their bytes, many in one request.

        Returns their acknowledgments. The other versions are left to `send_version`.
        """
        answers: dict[Slot, Acknowledgement] = {}
        small = [entry for entry in entries if entry.size < DELEGATED_BYTES_MIN and not entry.register.deleted]
        if len(small) < BATCHED_VERSIONS_MIN:
            return answers

        async def send(batch: Sequence[SharedEntry]) -> None:
            reservation = await self.window.reserve(max(1, sum(entry.size for entry in batch)), (Offer, False))
            try:
                versions = [] if self.is_halted() else await self._read_small_versions(group, batch)
                size = _measure_data(versions)
                await self.throttle.admit(self.region.number, size)
                if versions and not self.is_halted():
                    replies = await self._send_offer(versions, size)
                    answers.update(zip((version.slot for version in versions), replies, strict=True))
                    if TAKEN in replies:
                        self.window.record_delivery(reservation)
            finally:
                self.window.release(reservation)

        await for_each_concurrent(_split_by_size(small), send, at_once=OFFERS_AT_ONCE)
        return answers

    async def pack_small_versions(self, group: GroupId, entries: Sequence[SharedEntry]) -> list[Offered]:
        """Returns as many of a shard's deletions and small versions as fit into the answer to the region's request."""
        small = [entry for entry in entries if entry.size < DELEGATED_BYTES_MIN]
        versions = await self._read_small_versions(group, next(_split_by_size(small))) if small else []
        await self.throttle.admit(self.region.number, size := _measure_data(versions))
        self._require_rpo_measured()
        _SENT.add(size, region=self.region.name)
        return versions

    def reserve(self, size: int, line: type) -> AbstractAsyncContextManager[None, None]:
        """Reserves `size` bytes of transfer memory.

        The timeout is long, because timing out would cancel the batch and waste the bytes already sent.
        """
        return self.room.hold(size, deadline=self.room.deadline_after(SLOW_LINK_SECONDS), line=line)

    async def send_for_leader(self, order: SendBlock) -> Acknowledgement:
        """Sends a block on behalf of the shard's leader, which has already reserved room in its own send window.

        Raises DwError if the block cannot be read or sent.
        """
        piece = await payload_codec.read_piece(self.context, order.placed, deadline=self._new_deadline())
        return await self._send_piece(order, piece)

    async def _read_small_versions(self, group: GroupId, entries: Sequence[SharedEntry]) -> list[Offered]:
        """Returns the versions with their bytes. Omits those that have changed, or that need more than one request."""
        query = GetParcels(bucket=self.row.name, slots=tuple(entry.slot for entry in entries))
        parcels = (await self.context.meta.read_group(group, query, deadline=self._new_deadline())).parcels
        changed = {entry.slot: entry.changed for entry in entries}
        inline: list[Offered] = []
        in_blocks: list[tuple[Offered, PlacedBlock]] = []
        for parcel in parcels:
            entry, content = parcel.entry, parcel.content
            is_simple = entry.register.deleted if content is None else not content.parts
            if entry.changed != changed[entry.slot] or entry.register.replacement or not is_simple:
                continue
            if isinstance(version := self._encode_version(parcel, entry.changed), Acknowledgement):
                continue
            if len(parcel.blocks) == 1:
                in_blocks.append((version, parcel.blocks[0]))
            elif not parcel.blocks:
                inline.append(version)
        wanted = [placed for _, placed in in_blocks]
        pieces = await payload_codec.read_pieces(self.context, wanted, deadline=self._new_deadline())
        return inline + [replace(one, block=piece) for (one, _), piece in zip(in_blocks, pieces, strict=True) if piece]

    async def _send_conflict_resolution(self, tombstone: Offered, *, forced: bool) -> Acknowledgement:
        tombstone, withheld = await replacements.prepare_tombstone(
            self.context.meta,
            self.row.name,
            tombstone,
            self.region.number,
            forced=forced,
            deadline=self._new_deadline(),
        )
        (answer,) = await self._send_throttled_offer([tombstone])
        return withheld if answer.reception is Reception.WANTED else answer

    async def _send_single_block(self, version: Offered, placed: PlacedBlock) -> Acknowledgement:
        reservation = await self.window.reserve(placed.content.length, (Offered, self.has_time is None))
        try:
            order = replace(self._build_send_request(placed), whole=version)
            answer = await self._send_block(order, BlockProgress.completed(), BlockProgress())
            if answer == TAKEN:
                self.window.record_delivery(reservation)
            return answer
        finally:
            self.window.release(reservation)

    async def _send_in_pieces(self, version: Offered, content: Content, wanted: Acknowledgement) -> Acknowledgement:
        ends, storage_class = list(accumulate(content.list_sizes)), decode_if_extended(content.headers).storage_class
        is_replaced = False

        async def list_blocks(offset: int) -> AsyncGenerator[PlacedBlock]:
            nonlocal is_replaced
            while (parcel := await self._read_version(version.slot, offset)) and (
                parcel.entry.register.dot == version.register.dot
            ):
                for placed in parcel.blocks:
                    yield placed
                    offset = placed.end
                if not parcel.blocks or offset >= content.size or not self.may_continue():
                    return
            is_replaced = True

        async def send(placed: PlacedBlock, previous: BlockProgress, own: BlockProgress) -> Acknowledgement:
            request = OfferPiece(
                bucket=self.row.name,
                identity=self.identity,
                slot=version.slot,
                dot=version.register.dot,
                storage_class=storage_class,
                part=bisect_right(ends, placed.offset),
                within=placed.within,
                salt=placed.salt,
                piece=NO_PIECE,
                early=not previous.acknowledged.is_set(),
            )
            return await self._send_block(replace(self._build_send_request(placed), staged=request), previous, own)

        flow = (OfferPiece, self.has_time is None)
        async with aclosing(list_blocks(wanted.offset)) as blocks:
            answer = await send_blocks(blocks, send, self.window, flow)
        return WANTED if is_replaced else answer

    def _build_send_request(self, placed: PlacedBlock) -> SendBlock:
        return SendBlock(region=self.region.number, bucket=self.row.name, identity=self.identity, placed=placed)

    async def _send_block(self, order: SendBlock, previous: BlockProgress, own: BlockProgress) -> Acknowledgement:
        if self.is_halted():
            return WANTED
        if self.delegates is not None and self._should_delegate(order.placed):
            self._require_rpo_measured()
            own.sent.set()
            if (answer := await self.delegates.try_send(order)) is not None:
                return answer
        piece = await self._read_piece(order.placed)
        if isinstance(piece, Acknowledgement):
            return piece
        await previous.sent.wait()  # under a low limit, an early block would wait at the receiver for minutes
        await self.throttle.admit(self.region.number, len(piece.data))
        own.sent.set()
        return WANTED if self.is_halted() else await self._send_piece(order, piece)

    def _should_delegate(self, placed: PlacedBlock) -> bool:
        """Returns whether another node should send the block.

        The block must be large enough, and the link must be fast, busy and unthrottled. Throttled links are excluded
        because the throttle counts compressed bytes, which only the node that reads the block knows.
        """
        is_busy = min(self.window.used, self.window.limit // 2) > BYTES_MIN
        return is_busy and placed.content.length >= DELEGATED_BYTES_MIN and not self.throttle.limit(self.region.number)

    async def _send_piece(self, order: SendBlock, piece: Piece) -> Acknowledgement:
        if order.whole is not None:
            return (await self._send_offer([replace(order.whole, block=piece)], len(piece.data)))[0]
        if order.staged is None:
            raise InvalidArgument("geo.malformed", "the order to send a block does not name its version")
        with self._track_request():
            request = replace(order.staged, piece=piece)
            answer = await self.links.ask(self.region, request, deadline=self._transfer_deadline())
        _SENT.add(len(piece.data), region=self.region.name)
        return answer

    async def _send_throttled_offer(self, versions: Sequence[Offered]) -> tuple[Acknowledgement, ...]:
        inline_bytes = sum(len(version.inline.data) for version in versions if version.inline)
        await self.throttle.admit(self.region.number, inline_bytes)
        began = self.context.clock.monotonic()
        answers = await self._send_offer(versions, inline_bytes)
        if not inline_bytes:
            self.window.record_round_trip(self.context.clock.monotonic() - began)
        return answers

    async def _send_offer(self, versions: Sequence[Offered], sent: int) -> tuple[Acknowledgement, ...]:
        offer = Offer(bucket=self.row.name, identity=self.identity, versions=tuple(versions))
        with self._track_request():
            answers = (await self.links.ask(self.region, offer, deadline=self._transfer_deadline())).acknowledgements
        if len(answers) != len(versions):
            raise Corrupt("geo.malformed", f"region {self.region.name} did not return a result for every version")
        _SENT.add(sent, region=self.region.name)
        return answers

    def _require_rpo_measured(self) -> None:
        """Raises Unavailable while this region, after a forced failover, has yet to count its unreplicated changes.

        Every request checks this, so that transfers that have already begun stop too.
        """
        _raise_if_counting(self.context.meta.view)

    @contextmanager
    def _track_request(self) -> Iterator[None]:
        """Records the duration or error of a request, and resets the window if the region is unreachable."""
        self._require_rpo_measured()
        began = self.context.clock.monotonic()
        try:
            yield
        except DwError as error:
            _ERRORS.add(region=self.region.name, code=error.code)
            if error.code == "federation.unreachable":
                self.window.reset()
                if self.delegates is not None:
                    self.delegates.forget_failures(self.region.number)
            raise
        _SECONDS.record(self.context.clock.monotonic() - began, region=self.region.name)

    def _encode_or_omit_content(self, parcel: Parcel) -> Offered:
        """Encodes a version, but omits its content if that fails, for example because its encryption key is disabled.

        `send_version` reports the error later.
        """
        entry = parcel.entry
        version = self._encode_version(parcel, entry.changed)
        if isinstance(version, Offered):
            return version
        return Offered(slot=entry.slot, register=entry.register, vouched=entry.changed)

    def _encode_version(self, parcel: Parcel, vouched: Stamp) -> Offered | Acknowledgement:
        try:
            return payload_codec.encode_offer(self.context.keys, self.row, parcel, vouched)
        except DwError as error:
            return error_to_ack(error)

    async def _read_piece(self, placed: PlacedBlock) -> Piece | Acknowledgement:
        try:
            return await payload_codec.read_piece(self.context, placed, deadline=self._new_deadline())
        except InvariantViolation:
            raise
        except DwError as error:  # repair may have moved the block, or will repair it
            is_lost = isinstance(error, Corrupt) or error.fields.get(KNOWN_LOST)
            reason = f"{UNREADABLE if is_lost else ''}{error_to_ack(error).reason}"
            return Acknowledgement(reception=Reception.DEFERRED, reason=reason)

    async def _read_version(self, slot: Slot, offset: int) -> Parcel | None:
        meta, query = self.context.meta, GetParcel(bucket=self.row.name, slot=slot, offset=offset)
        return (await meta.read_key(self.row.name, slot.key, query, deadline=self._new_deadline())).parcel

    def _new_deadline(self) -> float:
        return self.context.clock.monotonic() + LOCAL_SECONDS

    def _transfer_deadline(self) -> float:
        return self.context.clock.monotonic() + REACH_SECONDS


def _measure_data(versions: Sequence[Offered]) -> int:
    return sum(len(piece.data) for version in versions if (piece := version.block or version.inline))


def _split_by_size(entries: Sequence[SharedEntry]) -> Iterator[list[SharedEntry]]:
    """Yields batches that each fit into one request."""
    batch: list[SharedEntry] = []
    size = 0
    for entry in entries:
        if len(batch) == OFFERED_MAX or size + entry.size > BATCH_BYTES_MAX:
            yield batch
            batch, size = [], 0
        batch.append(entry)
        size += entry.size
    yield batch


def require_counted(view: ControlView, request: Ask[Any]) -> None:
    """Raises Unavailable for a request that delivers changes, while `awaited_count` returns a failover.

    Hazard: call it after reading the request's epoch. If the region learned of its failover between the check and that
    read, the request would carry the new epoch, and deliver changes that were never counted.
    """
    if isinstance(request, Offer | OfferPiece):
        _raise_if_counting(view)


def _raise_if_counting(view: ControlView) -> None:
    if awaited_count(view) is not None:
        raise Unavailable("geo.counting", "this region was fenced and is still counting its unreplicated changes")


def awaited_count(view: ControlView) -> Failover | None:
    """Returns the failover for which this region still has to count its unreplicated changes, or None.

    The count corrects the failover's recorded RPO, and the region sends no object changes until then.
    """
    fence = None if (federation := view.federation()) is None else federation.find_unassessed_failover()
    return None if fence is None or view.topology().setting(SENT_UNCOUNTED) == fence.name else fence
