"""Limits the block bytes that this node's requests have in flight, and shares memory among downloads.

Budgets count bytes and not requests, because sizes vary widely. Eight blocks of 4 MiB use as much memory as 1,800
blocks of 17 KiB. Requests that wait for a budget take turns (`dwd.runtime.budget`).
"""

from collections.abc import Hashable

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import KIB, MIB
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.runtime.budget import ByteBudget, Lease

WRITING_BYTES_MAX = 32 * MIB
"""The block bytes that one node writes at a time, across all requests.

A block takes about four times its size while it is encoded and sent. Two or three large ones saturate the devices.
"""
READING_BYTES_MAX = 32 * MIB
"""The bytes that one node fetches at a time for all downloads, excluding those buffered for slow clients."""
OVERLOADED_BYTES = 8 * MIB
"""The size to which the write and read budgets each shrink while the CPUs are overloaded."""
HELD_BYTES_MAX = 96 * MIB
"""The limit on one node's download memory. It covers bytes being fetched and bytes that clients have yet to receive."""
NARROW_BYTES = 128 * KIB
"""The bytes that a download may fetch without reserving memory. Slow clients therefore cost little and block nobody."""
SPARE_SHARE = 8
"""A download may always use the free download memory divided by this number, however many other downloads run."""
WAIT_SECONDS_MAX = 0.1
"""The longest wait for memory. After that, a download fetches only NARROW_BYTES."""
SHARED_LISTS_MAX = 32
TIER_FIRST_BYTES = 512 * KIB
TIER_SPAN_SECONDS = 4.0
"""The target duration of one read from a remote storage tier.

Reads are sized to meet it, because the client gets no data until a read has finished.
"""


class MemoryBudgets:
    """The memory budgets of one node.

    `writing` and `reading` limit the block bytes in flight. `held` limits download bytes that are being fetched or that
    clients have yet to receive.
    """

    def __init__(self, clock: Clock) -> None:
        self.writing = ByteBudget(clock, WRITING_BYTES_MAX, name="blocks being written", limit_min=OVERLOADED_BYTES)
        self.reading = ByteBudget(clock, READING_BYTES_MAX, name="blocks being read", limit_min=OVERLOADED_BYTES)
        self.held = DownloadBudget(clock)

    def is_writing_busy(self) -> bool:
        """Returns whether the write budget is contended. A block that is read ahead would then only wait in memory."""
        return self.writing.waiter_count > 0 or self.writing.used > self.writing.limit // 2


class DownloadBudget:
    """Divides memory equally among active downloads. The more there are, the less each fetches at a time."""

    def __init__(self, clock: Clock, limit: int = HELD_BYTES_MAX) -> None:
        self.budget = ByteBudget(clock, limit, name="blocks buffered for downloads")
        self.downloads = 0
        self.slow: set[Hashable] = set()
        """The downloads whose clients are slow.

        They fetch only what their sockets can take, so they need no share of the memory budget.
        """
        self._tier_bytes: dict[str, int] = {}
        self._block_lists: dict[tuple[bytes, int], tuple[PlacedBlock, ...]] = {}

    def __enter__(self) -> None:
        """Counts one more download while the context lasts."""
        self.downloads += 1

    def __exit__(self, *_raised: object) -> None:
        self.downloads -= 1
        if not self.slow:
            self._block_lists.clear()

    def deduplicate_block_list(self, blocks: tuple[PlacedBlock, ...]) -> tuple[PlacedBlock, ...]:
        """Deduplicates a block list: returns an equal list that another download holds, or else `blocks`.

        This saves memory, because concurrent clients mostly read the same few objects.
        """
        key = (blocks[0].owned.stored.block, len(blocks))
        shared = self._block_lists.pop(key, blocks)
        if len(self._block_lists) >= SHARED_LISTS_MAX:
            del self._block_lists[next(iter(self._block_lists))]
        return self._block_lists.setdefault(key, shared if shared == blocks else blocks)

    def span_bytes(self) -> int:
        """Returns how many bytes a download should fetch next.

        The size is a power of two between NARROW_BYTES and the block size, so that aligned reads match fragment
        boundaries.
        """
        share = max(self.budget.limit // max(1, self.downloads - len(self.slow)), self.budget.free // SPARE_SHARE)
        return 1 << max(NARROW_BYTES, min(share, BLOCK_BYTES)).bit_length() - 1

    def get_tier_fetch_bytes(self, tier: str) -> int:
        return self._tier_bytes.get(tier, TIER_FIRST_BYTES)

    def record_tier_read(self, tier: str, size: int, seconds: float) -> None:
        """Adapts the read size for a remote tier to the measured bandwidth.

        A small read is ignored, because it measures only latency.
        """
        if size >= NARROW_BYTES:
            in_time = int(size * TIER_SPAN_SECONDS / max(seconds, 0.001))
            self._tier_bytes[tier] = 1 << max(NARROW_BYTES, min(in_time, BLOCK_BYTES)).bit_length() - 1

    def has_room(self) -> bool:
        """Returns whether the budget has room now for a fetch of `span_bytes()` bytes."""
        return self.budget.free >= self.span_bytes()

    def may_read_ahead(self) -> bool:
        """Returns whether half of the budget is free. With more than half in use, the devices are already busy."""
        return self.has_spare(0) and self.has_room()

    def has_spare(self, size: int) -> bool:
        """Returns whether half of the budget would stay free after reserving `size` bytes."""
        return self.budget.free - size >= self.budget.limit // 2

    def reserve_spare(self, size: int) -> Lease | None:
        """Reserves memory for a slow client or a remote source. Returns None if under half the budget would remain."""
        return self.budget.try_take(size) if self.has_spare(size) else None

    async def reserve(self, size: int, *, line: Hashable) -> Lease | None:
        """Reserves `size` bytes, or returns None if the wait times out. The caller then fetches only NARROW_BYTES."""
        try:
            return await self.budget.take(size, deadline=self.budget.deadline_after(WAIT_SECONDS_MAX), line=line)
        except Busy:
            return None
