"""Replicates versions of one bucket to one region. The caller tracks what has been delivered."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import replace
from itertools import accumulate

from dwd.base.errors import Corrupt, DwError, InvariantViolation, Unavailable
from dwd.base.failovers import Failover
from dwd.base.former_paths import offer_moved_names
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_of
from dwd.base.limits import SLOW_LINK_SECONDS
from dwd.base.regions import Region
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.queries import GetParcel
from dwd.meta.core.shard.replication.rows import Content, Parcel, Slot
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.meta.view import ControlView
from dwd.objects.context import Context
from dwd.objects.core.headers import decode_more
from dwd.regions.membership.ports import Links
from dwd.regions.replication import payload_codec, replacements
from dwd.regions.replication.messages import (
    OFFERED_MAX,
    TAKEN,
    WANTED,
    Acknowledgement,
    Offer,
    Offered,
    OfferPiece,
    Piece,
    Reception,
    failed,
)
from dwd.regions.replication.throttle import Throttle
from dwd.runtime.budget import ByteBudget
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Audience, counter, histogram

LOCAL_SECONDS = 20.0
"""The timeout for a step inside this region."""
ASK_SECONDS = 30.0
"""The timeout for an answer without object data."""
REACH_SECONDS = 300.0
"""The time to find a node of the region that takes object data. The transfer itself may take longer."""
OFFERS_AT_ONCE = 4
SENT_UNCOUNTED = "geo.sent_uncounted"
"""The control group stores under this key the failover whose RPO count a sender has stopped waiting for."""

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
    """`room` limits the bytes in flight to the region, and `throttle` their rate.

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

    async def offer(self, parcels: Sequence[Parcel]) -> list[Acknowledgement]:
        """Offers versions in batches, with everything except their blocks."""
        answers = [WANTED] * len(parcels)

        async def send(first: int) -> None:
            batch = parcels[first : first + OFFERED_MAX]
            async with self.reserve(sum(one.weight for one in batch), Offer):
                answers[first : first + len(batch)] = await self._ask([self._with_what_opens(one) for one in batch])

        await for_each_concurrent(range(0, len(parcels), OFFERED_MAX), send, at_once=OFFERS_AT_ONCE)
        return answers

    async def carry(self, slot: Slot, *, forced: bool = False) -> Acknowledgement:
        """Sends what the slot holds now, with its bytes. A large version takes turns: WANTED means call again.

        `forced` has the region take it although it may have deleted it long ago.
        """
        parcel = await self._parcel(slot, 0)
        if parcel is None:
            return TAKEN  # a tombstone that every region had
        vouched = stamp_of(self.context.clock.unix_ms()) if forced else parcel.entry.changed
        one = self._offered(parcel, vouched)
        if isinstance(one, Acknowledgement):
            return one
        if one.register.replacement is not None:
            return await self._close_record(one, forced=forced)
        if one.content is not None and len(parcel.blocks) == 1 and not one.content.parts:
            return await self._carry_whole(one, parcel.blocks[0])
        (answer,) = await self._ask([one])
        if one.content is None or answer.reception is not Reception.WANTED:
            return answer
        answer = await self._carry_pieces(one, one.content, answer.offset)
        return (await self._ask([one]))[0] if answer == TAKEN else answer

    def reserve(self, size: int, line: type) -> AbstractAsyncContextManager[None, None]:
        """Waits for the transfers ahead. Giving up would cancel those of the same batch, and waste their bytes."""
        return self.room.holding(size, deadline=self.room.soon(SLOW_LINK_SECONDS), line=line)

    async def _close_record(self, one: Offered, *, forced: bool) -> Acknowledgement:
        one, withheld = await replacements.withhold(
            self.context.meta, self.row.name, one, self.region.number, forced=forced, deadline=self._soon()
        )
        (answer,) = await self._ask([one])
        return withheld if answer.reception is Reception.WANTED else answer

    async def _carry_whole(self, one: Offered, placed: PlacedBlock) -> Acknowledgement:
        async with self.reserve(placed.content.length, Offered):
            piece = await self._read(placed)
            return piece if isinstance(piece, Acknowledgement) else (await self._ask([replace(one, block=piece)]))[0]

    async def _carry_pieces(self, one: Offered, content: Content, offset: int) -> Acknowledgement:
        parcel = await self._parcel(one.slot, offset)
        if parcel is None or parcel.entry.register.dot != one.register.dot:
            return WANTED
        ends = list(accumulate(content.list_sizes))
        for placed in parcel.blocks:
            async with self.reserve(placed.content.length, OfferPiece):
                piece = await self._read(placed)
                if isinstance(piece, Acknowledgement):
                    return piece
                request = OfferPiece(
                    bucket=self.row.name,
                    identity=self.identity,
                    slot=one.slot,
                    dot=one.register.dot,
                    storage_class=decode_more(content.headers).storage_class,
                    part=bisect_right(ends, placed.offset),
                    within=placed.within,
                    salt=placed.salt,
                    piece=piece,
                )
                await self.throttle.admit(self.region.number, len(piece.data))
                with self._asking():
                    answer = await self.links.ask(self.region, request, deadline=self._transfer_deadline())
            _SENT.add(len(piece.data), region=self.region.name)
            if answer != TAKEN:
                return answer
        return TAKEN

    async def _ask(self, versions: Sequence[Offered]) -> tuple[Acknowledgement, ...]:
        offer = Offer(bucket=self.row.name, identity=self.identity, versions=tuple(versions))
        sent = sum(len(piece.data) for one in versions if (piece := one.inline or one.block))
        await self.throttle.admit(self.region.number, sent)
        with self._asking():
            answers = (await self.links.ask(self.region, offer, deadline=self._transfer_deadline())).acknowledgements
        if len(answers) != len(versions):
            raise Corrupt("geo.malformed", f"region {self.region.name} did not return a result for every version")
        _SENT.add(sent, region=self.region.name)
        return answers

    @contextmanager
    def _asking(self) -> Iterator[None]:
        """Wraps each request. A turn that began before the region knew of its fence must not deliver after it."""
        if awaited_count(self.context.meta.view) is not None:
            raise Unavailable("geo.counting", "this region was fenced and is still counting its unreplicated changes")
        began = self.context.clock.monotonic()
        try:
            yield
        except DwError as error:
            _ERRORS.add(region=self.region.name, code=error.code)
            raise
        _SECONDS.record(self.context.clock.monotonic() - began, region=self.region.name)

    def _with_what_opens(self, parcel: Parcel) -> Offered:
        """A version whose key is disabled goes without its content, and `carry` tells why."""
        entry = parcel.entry
        one = self._offered(parcel, entry.changed)
        if isinstance(one, Offered):
            return one
        return Offered(slot=entry.slot, register=entry.register, vouched=entry.changed)

    def _offered(self, parcel: Parcel, vouched: Stamp) -> Offered | Acknowledgement:
        try:
            return payload_codec.offered(self.context.keys, self.row, parcel, vouched)
        except DwError as error:
            return failed(error)

    async def _read(self, placed: PlacedBlock) -> Piece | Acknowledgement:
        try:
            return await payload_codec.read_piece(self.context, placed, deadline=self._soon())
        except InvariantViolation:
            raise
        except DwError as error:  # repair may have moved the block, or will repair it
            return replace(failed(error), reception=Reception.DEFERRED)

    async def _parcel(self, slot: Slot, offset: int) -> Parcel | None:
        meta, query = self.context.meta, GetParcel(bucket=self.row.name, slot=slot, offset=offset)
        return (await meta.read_key(self.row.name, slot.key, query, deadline=self._soon())).parcel

    def _soon(self) -> float:
        return self.context.clock.monotonic() + LOCAL_SECONDS

    def _transfer_deadline(self) -> float:
        return self.context.clock.monotonic() + REACH_SECONDS


def awaited_count(view: ControlView) -> Failover | None:
    """Returns the failover whose RPO this region has to correct before it sends anything."""
    fence = None if (federation := view.federation()) is None else federation.uncounted_fence()
    return None if fence is None or view.topology().setting(SENT_UNCOUNTED) == fence.name else fence


offer_moved_names(__name__)
