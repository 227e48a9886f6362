"""Delays the commit of a block from another region until the earlier blocks of its version are committed.

A large version arrives block by block, and its shard records (stages) the blocks only in order. However, any node may
receive any block. A node therefore writes its block to the devices immediately, and then polls the shard until that
block is next. The shard checks the order again, so a mistake here only causes a block to be sent again.
"""

import asyncio
from bisect import insort
from contextlib import suppress
from weakref import WeakValueDictionary

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.limits import BLOCK_BYTES
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.queries import CLOSED, GetArrived
from dwd.regions.replication.messages import OfferPiece
from dwd.regions.replication.object_replicator import LOCAL_SECONDS

WAIT_SECONDS = 300.0
"""How long a block waits for earlier blocks, which may need minutes on a slow link.

A failure need not wait this long: if an earlier block fails, the sender cancels the later blocks.
"""
POLL_SECONDS_PER_BLOCK, POLL_SECONDS_MAX = 0.01, 1.0


class StagingOrder:
    """Orders the commits of the blocks that this node receives."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._wakeups: WeakValueDictionary[tuple[GetArrived, int], asyncio.Event] = WeakValueDictionary()
        self._waiting: dict[GetArrived, list[int]] = {}
        """The offsets of the waiting blocks, by version. Only a version's first waiting block polls the shard."""

    async def await_turn(self, offer: OfferPiece) -> bool:
        """Waits for the earlier blocks. Returns True when this one is next, or False if it is already staged.

        Raises Busy or Unavailable.
        """
        query = _make_staged_offset_query(offer)
        offsets = self._waiting.setdefault(query, [])
        insort(offsets, offer.within)
        try:
            return await self._poll_until_earlier_blocks_staged(offer, query, offsets)
        finally:
            offsets.remove(offer.within)
            if offsets:
                self._wakeups[query, offsets[0]].set()
            else:
                del self._waiting[query]

    async def _poll_until_earlier_blocks_staged(
        self, offer: OfferPiece, query: GetArrived, waiting_offsets: list[int]
    ) -> bool:
        staged_before = 0
        began = progressed_at = self._clock.monotonic()
        wakeup = self._wakeups.setdefault((query, offer.within), asyncio.Event())
        while True:
            wakeup.clear()
            if waiting_offsets[0] < offer.within:
                await wakeup.wait()
                continue
            now = self._clock.monotonic()
            answer = await self._meta.read_key(offer.bucket, offer.slot.key, query, deadline=now + LOCAL_SECONDS)
            if answer.offset == CLOSED or answer.offset >= offer.within:
                return answer.offset == offer.within
            if answer.offset < staged_before or now > began + WAIT_SECONDS:
                raise Busy("geo.piece_misplaced", "an earlier block of this version has not arrived")
            if answer.offset > staged_before:
                staged_before, progressed_at = answer.offset, now
            blocks_missing = max(1, (offer.within - answer.offset) // BLOCK_BYTES)
            pause = blocks_missing * POLL_SECONDS_PER_BLOCK + (now - progressed_at) / 4
            with suppress(TimeoutError):
                async with asyncio.timeout(min(pause, POLL_SECONDS_MAX)):
                    await wakeup.wait()

    def wake_next(self, offer: OfferPiece) -> None:
        """Wakes the task for the block that follows the one just staged, if that task is waiting on this node."""
        end = offer.within + (offer.piece.plain or offer.piece.length)
        if wakeup := self._wakeups.get((_make_staged_offset_query(offer), end)):
            wakeup.set()


def _make_staged_offset_query(offer: OfferPiece) -> GetArrived:
    return GetArrived(bucket=offer.bucket, slot=offer.slot, dot=offer.dot, list_sizes=(), only_part=offer.part)
