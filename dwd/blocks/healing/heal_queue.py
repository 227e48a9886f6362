"""Queues repairs for the shards led here, most urgent first, and deferred ones. It is bounded, one entry per block.

The queue remembers which shards lost entries for lack of room, and the walker finds those blocks again.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable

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
"""A batch is full once its blocks are so long."""
PARKED_MAX = 10_000
PARKED_SECONDS = 5.0
PARKED_SECONDS_MAX = 600.0
"""Each time in vain a block rests twice as long: what cannot be healed now must not be read over and over."""


@frozen
class Item:
    """A block to be healed. `since_ms`: since when it needs it, as far as this leader knows."""

    group: GroupId
    owned: OwnedBlock
    cause: Cause
    urgency: Urgency
    margin: int
    since_ms: int
    target: DeviceId | None = None
    """The device that is likely to make its fragments."""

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
    """On one event loop."""

    def __init__(self, clock: Clock, on_offer: Callable[[], None] | None = None) -> None:
        self._clock = clock
        self._items: dict[BlockId, Item] = {}
        self._lines: dict[tuple[int, int], dict[tuple[GroupId, DeviceId | None], dict[BlockId, Item]]] = {}
        """The same items by rank, then by shard and target. The line whose turn is next comes first."""
        self._working: set[BlockId] = set()
        self.parked: dict[BlockId, DeferredRepair] = {}
        self.overflowed: dict[GroupId, set[Urgency]] = {}
        """The urgencies of each shard's blocks that were refused or displaced."""
        self.retries = 0
        """Counts how often all were to be tried again, so that blocks under way at that moment do not miss it."""
        self.moves_held = False
        """While this is set, `take` returns no block that is merely to be moved."""
        self.on_offer = on_offer

    def __len__(self) -> int:
        return len(self._items)

    def offer(self, item: Item) -> bool:
        """Queues the block unless it is deferred or in progress. Returns False if more urgent ones fill the queue."""
        block = item.block
        rests = self.parked.get(block)
        if block in self._working or (rests is not None and rests.again_at > self._clock.monotonic()):
            return True
        known = self._items.get(block)
        if known is not None:
            if (known.rank, known.group, known.target) == (item.rank, item.group, item.target):
                self._enter(item)
                return True
            self._remove(known)
        if len(self._items) >= QUEUE_MAX and not self._make_room(item):
            self.overflowed.setdefault(item.group, set()).add(item.urgency)
            return False
        self._enter(item)
        if self.on_offer is not None:
            self.on_offer()
        return True

    def count_at_least(self, urgency: Urgency) -> int:
        """Counts the queued blocks that are at least this urgent."""
        return sum(len(line) for rank, lines in self._lines.items() if rank[0] <= urgency for line in lines.values())

    def is_idle(self) -> bool:
        """Returns whether no repair is queued, running or deferred."""
        return not (self._items or self._working or self.parked)

    def exposed_wait(self) -> bool:
        """Tell whether exposed blocks wait, so that `take` returns no others."""
        return any(rank[0] == Urgency.EXPOSED for rank in self._lines)

    def take(self, busy: Container[DeviceId | None] = ()) -> list[Item]:
        """Return the most urgent batch of one shard and one target that is not `busy`. Lines of one rank take turns,
        and nothing else is begun while exposed blocks wait. Each item is being worked on until `done`.
        """
        ranks = sorted(rank for rank in self._lines if not (self.moves_held and rank[0] == Urgency.MOVE))
        for rank in [rank for rank in ranks if rank[0] == Urgency.EXPOSED] or ranks:
            lines = self._lines[rank]
            turn = next(((group, target) for group, target in lines if target not in busy), None)
            if turn is not None:
                line = lines[turn] = lines.pop(turn)
                batch: list[Item] = []
                size = 0
                while line and len(batch) < ORDER_BLOCKS_MAX and size < BATCH_BYTES:
                    item = next(iter(line.values()))
                    self._remove(item)
                    self._working.add(item.block)
                    batch.append(item)
                    size += item.owned.stored.length
                return batch
        return []

    def done(self, item: Item) -> None:
        self._working.discard(item.block)

    def keep(self, groups: Iterable[GroupId]) -> None:
        """What other nodes lead is their work."""
        kept = set(groups)
        self.overflowed = {group: urgencies for group, urgencies in self.overflowed.items() if group in kept}
        for item in [item for item in self._items.values() if item.group not in kept]:
            self._remove(item)
        for block in [b for b, rests in self.parked.items() if rests.item.group not in kept]:
            del self.parked[block]

    def park(self, item: Item, code: str, reason: str) -> DeferredRepair:
        before = self.parked.pop(item.block, None)
        if len(self.parked) >= PARKED_MAX:
            self.parked.pop(next(iter(self.parked)))
        tries = before.tries + 1 if before is not None else 0
        rest = backoff.exponential(tries, PARKED_SECONDS, PARKED_SECONDS_MAX)
        since = before.since_ms if before is not None else self._clock.unix_ms()
        parked = self.parked[item.block] = DeferredRepair(
            item=item, code=code, reason=reason, since_ms=since, again_at=self._clock.monotonic() + rest, tries=tries
        )
        return parked

    def unpark(self, block: BlockId | None = None) -> int:
        """One, or all: they are offered again at once. How many."""
        self.retries += block is None
        chosen = list(self.parked) if block is None else [block] if block in self.parked else []
        for found in chosen:
            _ = self.offer(self.parked.pop(found).item)
        return len(chosen)

    def due(self) -> int:
        """Offer those whose rest is over. How many."""
        now = self._clock.monotonic()
        over = [rests.item for rests in self.parked.values() if rests.again_at <= now and rests.item.block not in self]
        return sum(self.offer(item) for item in over)

    def __contains__(self, block: object) -> bool:
        return block in self._items or block in self._working

    def _make_room(self, item: Item) -> bool:
        """Drop the least urgent for something more urgent."""
        if item.urgency is Urgency.MOVE:
            return False
        worst = max(self._lines)
        if worst <= item.rank:
            return False
        line = next(reversed(self._lines[worst].values()))
        displaced = next(reversed(line.values()))
        self._remove(displaced)
        self.overflowed.setdefault(displaced.group, set()).add(displaced.urgency)
        return True

    def _enter(self, item: Item) -> None:
        self._items[item.block] = item
        self._lines.setdefault(item.rank, {}).setdefault((item.group, item.target), {})[item.block] = item

    def _remove(self, item: Item) -> None:
        lines, name = self._lines[item.rank], (item.group, item.target)
        del self._items[item.block], lines[name][item.block]
        if not lines[name]:
            del lines[name]
        if not lines:
            del self._lines[item.rank]
