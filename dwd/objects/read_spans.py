"""Cuts a read into spans whose size follows the node's free memory and the client's pace."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Self

from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import KIB, MIB
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.objects.at_rest import Unsealer
from dwd.objects.core.ranges import ByteRange
from dwd.objects.download_pace import PACED_BYTES_MIN, DownloadPace, claim_pace
from dwd.objects.memory_budgets import NARROW_BYTES, DownloadBudget
from dwd.objects.regions_port import RemoteSource
from dwd.runtime.budget import LEND_SECONDS, Lease
from dwd.runtime.files import Buffer

SLOW_CROWD = 8
"""Beside so many slow downloads, a new one is paced until it proves to be fast."""
TIERED_BYTES = MIB
"""The paced span of a block in a remote tier, while memory is spare. Each span there is a billed request."""
REMOTE_KEPT_BYTES = 512 * KIB
"""How much of a block from another region or a backup is kept if memory is short. The rest is fetched again."""


@dataclass(slots=True)
class Span:
    """Part of a block on its way. `end` it once, when its bytes are sent or nobody wants them."""

    placed: PlacedBlock
    position: int
    length: int
    lease: Lease | None
    tier: str
    """The remote tier that a client waits for, or an empty string."""
    fetching: asyncio.Task[list[Buffer]] | None = None

    def end(self) -> None:
        if self.fetching is not None:
            self.fetching.cancel()
            self.fetching = None
        if self.lease is not None:
            self.lease.give()


class SpanQueue:
    """The spans of one read that are in memory or being fetched. Leaving the context ends them."""

    __slots__ = ("_end", "_held", "_pace", "blocks", "is_sending", "position", "spans")

    def __init__(self, held: DownloadBudget, wanted: ByteRange, blocks: Iterable[PlacedBlock]) -> None:
        self._held, self.position, self._end = held, wanted.start, wanted.end
        self.blocks = deque(blocks)
        self.spans: deque[Span] = deque()
        self.is_sending = False
        """Whether the reader is suspended while its consumer has the first span."""
        self._pace: DownloadPace | None = claim_pace()

    def __enter__(self) -> Self:
        self._held.__enter__()
        if self._pace is not None:
            self._pace.on_change = self._follow_pace
            if len(self._held.slow) >= SLOW_CROWD:
                self._pace.span_bytes = PACED_BYTES_MIN
        return self

    def __exit__(self, *_raised: object) -> None:
        if self._pace is not None:
            self._pace.on_change = bool
            self._held.slow.discard(self)
        self._held.__exit__()
        for span in self.spans:
            span.end()

    def may_read_ahead(self) -> bool:
        return not (self._pace and self._pace.span_bytes) and self._held.has_room()

    async def append_next(self) -> Span | None:
        """Cuts the next span from `blocks`, and reserves its memory. Returns None if no block has `position`."""
        blocks, held, lease = self.blocks, self._held, None
        while blocks and blocks[0].end <= self.position:
            blocks.popleft()
        if not blocks or blocks[0].offset > self.position:
            return None
        placed = blocks[0]
        profile = placed.owned.stored.profile
        tier = profile if self._pace is not None and is_remote_tier(profile) else ""
        widest = held.tier_span_bytes(tier) if tier else BLOCK_BYTES
        if self._pace is not None and self._pace.span_bytes:
            lease = held.take_spare(min(widest, TIERED_BYTES)) if tier else None
            length = self._length_within(placed, lease.size if lease else self._pace.span_bytes)
        else:
            length = self._length_within(placed, min(widest, held.span_bytes()))
            if length > NARROW_BYTES and (lease := await held.take(length, line=self)) is None:
                length = NARROW_BYTES
        self.spans.append(span := Span(placed, self.position, length, lease, tier))
        self.position += length
        if self.position == placed.end:
            blocks.popleft()
        return span

    def _length_within(self, placed: PlacedBlock, width: int) -> int:
        """Returns the rest of the block if that fits in `width`, or else the distance to a multiple of `width`."""
        rest = min(self._end, placed.end) - self.position
        return rest if rest <= width else width - (placed.start + self.position - placed.offset) % width

    def _follow_pace(self) -> None:
        """Drops what was read ahead for a slow client, and lets others use the budget of the span being sent."""
        if self._pace is None or not self._pace.is_slow:
            self._held.slow.discard(self)
            return
        self._held.slow.add(self)
        if not self.is_sending:
            return
        while len(self.spans) > 1:
            ahead = self.spans.pop()
            if self.position == ahead.placed.end:
                self.blocks.appendleft(ahead.placed)
            self.position = ahead.position
            ahead.end()
        if (lease := self.spans[0].lease) is not None:
            lease.lend()


async def read_remote_spans(
    source: RemoteSource, wanted: ByteRange, unsealer: Unsealer, held: DownloadBudget
) -> AsyncGenerator[list[Buffer], None]:
    """Yields the bytes of a version in another region or a backup.

    Each block is requested separately, so that the source's budget is never held during a wait for the client.
    """
    position, pace = wanted.start, claim_pace()
    while position < wanted.end:
        async with aclosing(source.chunks(ByteRange(start=position, end=wanted.end), unsealer)) as blocks:
            pieces = [await anext(blocks, b"")]
        if not (size := len(pieces[0])):
            return
        lease = held.take_spare(size) if pace and pace.is_slow else await held.take(size, line=None)
        if lease is None:
            pieces = [bytes(pieces[0][:REMOTE_KEPT_BYTES])]
        else:
            lease.lend_after(LEND_SECONDS)
        position += len(pieces[0])
        try:
            yield pieces
        finally:
            if lease is not None:
                lease.give()
