"""Splits a download into spans: byte ranges sized by the node's free memory and the client's speed."""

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
from dwd.objects.regions_port import KnowsBlocks, RemoteSource
from dwd.runtime.budget import LEND_SECONDS, Lease
from dwd.runtime.files import Buffer
from dwd.runtime.request_window import RequestWindow
from dwd.runtime.tasks import Tasks

SLOW_CROWD = 8
"""Once this many slow downloads are active, a new download uses small fetches until its client proves fast."""
TIERED_BYTES = MIB
"""The span size for a slow client's reads from a remote storage tier, if memory allows.

It is larger than for local reads, because each span costs a billed request.
"""
REMOTE_KEPT_BYTES = 512 * KIB
"""How much of a block from another region or a backup is kept if memory is short. The rest is fetched again."""
REMOTE_SPANS_MAX = 8
"""The most blocks that one download may have in flight from a remote tier, another region or a backup."""


@dataclass(slots=True)
class Span:
    """A part of a block that is being fetched or sent. Call `end` once, after it is sent or abandoned."""

    placed: PlacedBlock
    position: int
    length: int
    lease: Lease | None
    tier: str
    """The remote tier that holds the span, if the span is for a client's download. Otherwise empty."""
    fetching: asyncio.Task[list[Buffer]] | None = None
    tier_seconds: float | None = None
    """How long a remote tier took to send the span."""

    def end(self) -> None:
        """Cancels the fetch, if any, and releases the span's memory."""
        if self.fetching is not None:
            self.fetching.cancel()
            self.fetching = None
        if self.lease is not None:
            self.lease.release()


class SpanQueue:
    """The spans of one read that are in memory or being fetched. Leaving the context releases them."""

    __slots__ = ("_end", "_held", "_pace", "_window", "blocks", "is_sending", "position", "spans")

    def __init__(self, held: DownloadBudget, wanted: ByteRange, blocks: Iterable[PlacedBlock]) -> None:
        self._held, self.position, self._end = held, wanted.start, wanted.end
        self.blocks = deque(blocks)
        self.spans: deque[Span] = deque()
        self.is_sending = False
        """Whether the reader is suspended while its consumer has the first span."""
        self._pace: DownloadPace | None = claim_pace()
        self._window: RequestWindow | None = None

    def __enter__(self) -> Self:
        self._held.__enter__()
        if self._pace is not None:
            self._pace.on_change = self._on_pace_change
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
        return not (self._pace and self._pace.span_bytes) and self._held.may_read_ahead()

    def may_prefetch_more(self) -> bool:
        """Returns whether the limit on concurrent remote reads and the free memory allow one more span in flight."""
        return self._window is not None and len(self.spans) < self._window.size and self._held.has_spare(BLOCK_BYTES)

    def finish_first(self) -> None:
        """Releases the first span after it has been consumed.

        Only this method raises the number of spans that may be prefetched, so a stalled client holds little memory.
        """
        span = self.spans.popleft()
        span.end()
        if span.tier_seconds is not None and span.length >= NARROW_BYTES:
            self._window = self._window or RequestWindow(least=2, most=REMOTE_SPANS_MAX)
            self._window.record(span.tier_seconds * BLOCK_BYTES / span.length)

    async def append_next(self) -> Span | None:
        """Queues and returns the next span, and reserves its memory. Returns None if no block covers `position`."""
        blocks, held, lease = self.blocks, self._held, None
        while blocks and blocks[0].end <= self.position:
            blocks.popleft()
        if not blocks or blocks[0].offset > self.position:
            return None
        placed = blocks[0]
        profile = placed.owned.stored.profile
        tier = profile if self._pace is not None and is_remote_tier(profile) else ""
        widest = held.get_tier_fetch_bytes(tier) if tier else BLOCK_BYTES
        if self._pace is not None and self._pace.span_bytes:
            lease = held.reserve_spare(min(widest, TIERED_BYTES)) if tier else None
            length = self._compute_span_length(placed, lease.size if lease else self._pace.span_bytes)
        else:
            length = self._compute_span_length(placed, min(widest, held.span_bytes()))
            if length > NARROW_BYTES and (lease := await held.reserve(length, line=self)) is None:
                length = NARROW_BYTES
        self.spans.append(span := Span(placed, self.position, length, lease, tier))
        self.position += length
        if self.position == placed.end:
            blocks.popleft()
        return span

    def _compute_span_length(self, placed: PlacedBlock, width: int) -> int:
        """Returns the length of the next span.

        The span covers the rest of the requested bytes in the block if they fit in `width`. Otherwise it ends at the
        next multiple of `width`.
        """
        rest = min(self._end, placed.end) - self.position
        return rest if rest <= width else width - (placed.start + self.position - placed.offset) % width

    def _on_pace_change(self) -> None:
        """Drops prefetched spans if the client has become slow.

        The memory reserved for the span being sent is then lent to other downloads.
        """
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
            lease.lend_to_others()


async def read_remote_spans(
    source: RemoteSource, wanted: ByteRange, unsealer: Unsealer, held: DownloadBudget
) -> AsyncGenerator[list[Buffer]]:
    """Yields the bytes of an object version that is in another region or a backup.

    Each block is requested separately, so that `source` holds no reserved memory while the download waits for the
    client.
    """
    position, pace = wanted.start, claim_pace()
    async with aclosing(_RemoteBlocks(source, wanted.end, unsealer, held, pace)) as blocks:
        while position < wanted.end:
            pieces, lease = await blocks.read_block(position)
            try:
                if not (size := len(pieces[0])):
                    return
                lease = lease or (
                    held.reserve_spare(size) if pace and pace.is_slow else await held.reserve(size, line=None)
                )
                if lease is None:
                    pieces = [bytes(pieces[0][:REMOTE_KEPT_BYTES])]
                else:
                    lease.lend_after(LEND_SECONDS)
                position += len(pieces[0])
                yield pieces
                del pieces
            finally:
                if lease is not None:
                    lease.release()


@dataclass(slots=True)
class _BlockAhead:
    start: int
    end: int
    lease: Lease
    fetching: asyncio.Task[list[Buffer]]


class _RemoteBlocks:
    """Prefetches the blocks of one download. It uses only spare memory, and never prefetches for a slow client."""

    def __init__(
        self, source: RemoteSource, end: int, unsealer: Unsealer, held: DownloadBudget, pace: DownloadPace | None
    ) -> None:
        self._source, self._end, self._unsealer, self._held = source, end, unsealer, held
        self._find_end = source.find_block_end if isinstance(source, KnowsBlocks) else lambda _: None
        self._window, self._ahead = RequestWindow(most=REMOTE_SPANS_MAX), deque[_BlockAhead]()
        self._tasks = Tasks("read ahead", lambda _name, _error: None)  # `read_block` raises the error for that block
        self._pace = pace or DownloadPace()
        self._pace.on_change = self._cancel_prefetches

    async def read_block(self, position: int) -> tuple[list[Buffer], Lease | None]:
        """Returns the bytes from `position` to the end of the block, and their memory lease if one is held."""
        if self._ahead and self._ahead[0].start != position:
            self._cancel_prefetches()
        self._start_prefetches(self._ahead[-1].end if self._ahead else position)
        if not self._ahead:
            return await self._fetch(position), None
        block = self._ahead.popleft()
        try:
            return await block.fetching, block.lease
        except BaseException:
            block.lease.release()
            raise

    async def aclose(self) -> None:
        self._pace.on_change = bool
        self._cancel_prefetches()
        await self._tasks.close()

    def _start_prefetches(self, start: int) -> None:
        while start < self._end and len(self._ahead) < self._window.size and not self._pace.is_slow:
            if (end := self._find_end(start)) is None or (lease := self._held.reserve_spare(end - start)) is None:
                return
            self._ahead.append(_BlockAhead(start, end, lease, self._tasks.spawn(self._fetch(start), name="block")))
            start = end

    async def _fetch(self, position: int) -> list[Buffer]:
        wanted = ByteRange(start=position, end=self._end)
        with self._window.measure():
            async with aclosing(self._source.chunks(wanted, self._unsealer)) as chunks:
                return [await anext(chunks, b"")]

    def _cancel_prefetches(self) -> None:
        self._window.reset()
        while self._ahead:
            block = self._ahead.pop()
            block.fetching.cancel()
            block.lease.release()
