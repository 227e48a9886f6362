"""A bounded priority queue of repairs for the shards that this node leads, with one entry per block.

When the queue is full, it drops entries and records which shards they belonged to. A background scan of those shards
later queues the dropped blocks again. That scan goes in the order of block IDs, which is nearly disk order. Other scans
therefore leave most repairs to it (`postpone`).
"""

import asyncio
import heapq
from collections.abc import Callable, Container, Iterable, Iterator
from contextlib import contextmanager

from dwd.base import backoff
from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, GroupId
from dwd.base.units import MIB
from dwd.blocks.healing.core.needs import Cause, Urgency
from dwd.blocks.healing.rebuild_messages import ORDER_BLOCKS_MAX
from dwd.meta.core.shard.rows import OwnedBlock

QUEUE_MAX = 8_192
BATCH_BYTES = 64 * MIB
"""The total size of blocks at which a repair batch is full."""
BATCH_ORDERS = 4
"""The size of a batch of small blocks, in rebuild requests of ORDER_BLOCKS_MAX blocks."""
WAITING = "blocks.waiting"
"""The code of a deferred repair that has not failed, but waits for a device to return or to have space."""
PARKED_MAX = 10_000
PARKED_SECONDS = 5.0
PARKED_SECONDS_MAX = 600.0
"""The longest delay before a failed repair is retried.

The delay doubles after each failure, so that unrepairable blocks are rarely read.
"""


@frozen
class Item:
    """A block to repair.

    `margin` is how many more failure domains the block can lose. `since_ms` is when it began to need repair, as far as
    this leader knows. Items are served in order of `rank`: by urgency, and then by margin.
    """

    group: GroupId
    owned: OwnedBlock
    cause: Cause
    urgency: Urgency
    margin: int
    since_ms: int
    target: DeviceId | None = None
    """The device whose node is expected to rebuild the fragments."""

    @property
    def block(self) -> BlockId:
        return self.owned.stored.block

    @property
    def rank(self) -> tuple[int, int]:
        return (self.urgency, self.margin)


@frozen
class DeferredRepair:
    """A block whose repair failed: why, since when, and when to retry (monotonic seconds)."""

    item: Item
    code: str
    reason: str
    since_ms: int
    again_at: float
    tries: int


class HealQueue:
    """Holds the queued repairs. Use it from a single event loop.

    A repair that failed is deferred: it waits in `parked` until its retry is due.
    """

    def __init__(self, clock: Clock, on_offer: Callable[[], None] | None = None) -> None:
        self._clock = clock
        self._items: dict[BlockId, Item] = {}
        self._subqueues: dict[tuple[int, int], dict[tuple[GroupId, DeviceId | None], dict[BlockId, Item]]] = {}
        """The queued items, by rank and then by shard and target device. The next subqueue to serve comes first."""
        self._working: set[BlockId] = set()
        self.parked: dict[BlockId, DeferredRepair] = {}
        self.overflowed: dict[GroupId, set[Urgency]] = {}
        """For each shard, the urgencies of the blocks that were refused or evicted because the queue was full."""
        self.retries = 0
        """Counts the requests to retry all deferred blocks.

        If the count changes while a repair is running and that repair fails, its block is retried too.
        """
        self.moves_held = False
        """Whether rebalancing is paused. If so, `take` skips the blocks that only need to be moved."""
        self.on_offer = on_offer
        self._is_filling = False
        self._next_offer: asyncio.Future[None] | None = None

    def __len__(self) -> int:
        return len(self._items)

    def try_enqueue(self, item: Item) -> bool:
        """Queues the block unless its repair is deferred or in progress.

        Returns False if the queue is full and has no less urgent repair to evict.
        """
        block = item.block
        if self._is_running_or_deferred(block):
            return True
        queued = self._items.get(block)
        if queued is not None:
            if (queued.rank, queued.group, queued.target) == (item.rank, item.group, item.target):
                self._insert(item)
                return True
            self._remove(queued)
        if len(self._items) >= QUEUE_MAX and not self._make_room(item):
            self.overflowed.setdefault(item.group, set()).add(item.urgency)
            return False
        self._insert(item)
        self._announce_offer()
        return True

    def _announce_offer(self) -> None:
        if self.on_offer is not None:
            self.on_offer()
        if self._next_offer is not None and not self._next_offer.done():
            self._next_offer.set_result(None)

    @contextmanager
    def filling(self) -> Iterator[None]:
        """If the queue is empty, hands out only exposed blocks until the context ends.

        The first batches then hold the neighboring blocks of all shards, and not the scattered ones of the first.
        """
        self._is_filling = was_empty = not self._items
        try:
            yield
        finally:
            self._is_filling = False
            if was_empty and self._items:
                self._announce_offer()

    def postpone(self, item: Item) -> None:
        """Leaves the block to the scan for dropped entries, unless it would go before a queued block."""
        if item.block in self._items or (self._subqueues and item.rank < max(self._subqueues)):
            _ = self.try_enqueue(item)
        elif not self._is_running_or_deferred(item.block):
            self.overflowed.setdefault(item.group, set()).add(item.urgency)

    def _is_running_or_deferred(self, block: BlockId) -> bool:
        deferred = self.parked.get(block)
        return block in self._working or (deferred is not None and deferred.again_at > self._clock.monotonic())

    def watch_next_enqueue(self) -> asyncio.Future[None]:
        """Returns a future that resolves when a block is queued, or changes its rank or target."""
        if self._next_offer is None or self._next_offer.done():
            self._next_offer = asyncio.get_running_loop().create_future()
        return self._next_offer

    def count_with_min_urgency(self, urgency: Urgency) -> int:
        """Counts the queued blocks that are at least this urgent."""
        return sum(
            len(line) for rank, lines in self._subqueues.items() if rank[0] <= urgency for line in lines.values()
        )

    def is_idle(self) -> bool:
        """Returns whether no repair is queued, running or deferred."""
        return not (self._items or self._working or self.parked)

    def has_exposed_blocks(self) -> bool:
        """Returns whether any queued block is one failure from unreadable. If so, `take` returns only such blocks."""
        return any(rank[0] == Urgency.EXPOSED for rank in self._subqueues)

    def take(self, busy: Container[DeviceId | None] = ()) -> list[Item]:
        """Removes and returns the most urgent batch of blocks that share a shard and a target device.

        Target devices in `busy` are skipped. Subqueues of equal rank are served round-robin. While any queued block is
        one failure from unreadable, only such blocks are returned. Each item counts as in progress until `mark_done` is
        called.
        """
        return self._take(busy, ORDER_BLOCKS_MAX, across_shards=False)

    def take_across_shards(self, busy: Container[DeviceId | None] = ()) -> list[Item]:
        """Works like `take`, but returns the target's lowest block IDs of all shards. They lie together on disk."""
        return self._take(busy, BATCH_ORDERS * ORDER_BLOCKS_MAX, across_shards=True)

    def _take(self, busy: Container[DeviceId | None], blocks_max: int, *, across_shards: bool) -> list[Item]:
        ranks = sorted(rank for rank in self._subqueues if not (self.moves_held and rank[0] == Urgency.MOVE))
        for rank in [rank for rank in ranks if rank[0] == Urgency.EXPOSED] or ([] if self._is_filling else ranks):
            subqueues = self._subqueues[rank]
            next_key = next(((group, target) for group, target in subqueues if target not in busy), None)
            if next_key is None:
                continue
            candidates: dict[BlockId, Item] = {}
            for key in [key for key in subqueues if key[1] == next_key[1]] if across_shards else [next_key]:
                subqueues[key] = subqueues.pop(key)
                candidates |= subqueues[key]
            batch, size = list[Item](), 0
            for block in heapq.nsmallest(blocks_max, candidates):
                if size >= BATCH_BYTES:
                    break
                batch.append(candidates[block])
                self._remove(batch[-1])
                self._working.add(block)
                size += batch[-1].owned.stored.length
            return batch
        return []

    def mark_done(self, item: Item) -> None:
        self._working.discard(item.block)

    def retain_groups(self, groups: Iterable[GroupId]) -> None:
        """Drops the entries of all shards except `groups`, because other nodes now lead the rest."""
        led = set(groups)
        self.overflowed = {group: urgencies for group, urgencies in self.overflowed.items() if group in led}
        for item in [item for item in self._items.values() if item.group not in led]:
            self._remove(item)
        for block in [b for b, deferred in self.parked.items() if deferred.item.group not in led]:
            del self.parked[block]

    def defer(self, item: Item, code: str, reason: str) -> DeferredRepair:
        """Defers a failed repair with exponential backoff."""
        previous = self.parked.pop(item.block, None)
        if len(self.parked) >= PARKED_MAX:
            self.parked.pop(next(iter(self.parked)))
        tries = previous.tries + 1 if previous is not None else 0
        delay = backoff.exponential(tries, PARKED_SECONDS, PARKED_SECONDS_MAX)
        since = previous.since_ms if previous is not None else self._clock.unix_ms()
        deferred = self.parked[item.block] = DeferredRepair(
            item=item, code=code, reason=reason, since_ms=since, again_at=self._clock.monotonic() + delay, tries=tries
        )
        return deferred

    def count_failed(self) -> int:
        """Counts the deferred repairs that ended with an error, and not those that only wait for a device."""
        return sum(deferred.code != WAITING for deferred in self.parked.values())

    def retry_deferred(self, block: BlockId | None = None) -> int:
        """Requeues one deferred block immediately, or all if `block` is None. Returns their number."""
        self.retries += block is None
        chosen = list(self.parked) if block is None else [block] if block in self.parked else []
        for block_id in chosen:
            _ = self.try_enqueue(self.parked.pop(block_id).item)
        return len(chosen)

    def requeue_due(self) -> int:
        """Requeues the deferred blocks whose retry time has come, and returns how many were accepted."""
        now = self._clock.monotonic()
        ready = [
            deferred.item
            for deferred in self.parked.values()
            if deferred.again_at <= now and deferred.item.block not in self
        ]
        return sum(self.try_enqueue(item) for item in ready)

    def __contains__(self, block: object) -> bool:
        return block in self._items or block in self._working

    def _make_room(self, item: Item) -> bool:
        """Evicts the least urgent entry if `item` is more urgent, and returns whether it did."""
        if item.urgency is Urgency.MOVE:
            return False
        worst = max(self._subqueues)
        if worst <= item.rank:
            return False
        subqueue = next(reversed(self._subqueues[worst].values()))
        displaced = next(reversed(subqueue.values()))
        self._remove(displaced)
        self.overflowed.setdefault(displaced.group, set()).add(displaced.urgency)
        return True

    def _insert(self, item: Item) -> None:
        self._items[item.block] = item
        self._subqueues.setdefault(item.rank, {}).setdefault((item.group, item.target), {})[item.block] = item

    def _remove(self, item: Item) -> None:
        subqueues, key = self._subqueues[item.rank], (item.group, item.target)
        del self._items[item.block], subqueues[key][item.block]
        if not subqueues[key]:
            del subqueues[key]
        if not subqueues:
            del self._subqueues[item.rank]
