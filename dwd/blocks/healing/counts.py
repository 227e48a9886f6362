"""Holds the totals from a scan of block metadata: block health, pending repairs, and fragment moves per device."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from dwd.base.blocks import StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId
from dwd.blocks.healing.core.needs import BlockNeeds, Urgency
from dwd.blocks.placement.core.profiles import parse_scheme

BUCKETS_MAX = 10_000
"""The maximum number of buckets for which loss tolerance is tracked."""
EXPOSED_MAX = 10_000
"""The maximum number of exposed blocks whose exposure time is tracked.

A block is exposed if it is degraded and one more failure would make it unreadable.
"""


@frozen
class HealthCounts:
    """The numbers of degraded and at-risk blocks.

    A `degraded` block has a fragment that is missing, unreachable, or on a substitute device. A block is `at_risk` if
    losing one more node would make it unreadable. Some blocks are placed so that they could never survive the loss of a
    node. Such a block is `at_risk` only if losing one more device would make it unreadable.
    """

    degraded: int = 0
    at_risk: int = 0


@dataclass(slots=True, kw_only=True)
class Protection:
    """The actual failure tolerance of the stored blocks.

    It can differ from what the erasure-coding profiles of their buckets promise.
    """

    single_copy_blocks: int = 0
    underprotected_blocks: int = 0
    """Blocks that still await conversion to a stronger scheme, in buckets that use the `auto` profile."""
    unconverted_buckets: set[str] = field(default_factory=set)
    """Buckets that store single copies, although their profile has redundancy."""
    tolerances: set[tuple[int, int]] = field(default_factory=set)
    """The distinct failure tolerances among the blocks, as pairs of (device failures, node failures)."""
    is_recounting: bool = False
    """True if the cluster has changed since some shard was counted."""


@dataclass(slots=True)
class Amount:
    """A number of blocks, and the fragment bytes to write for them."""

    blocks: int = 0
    bytes: int = 0

    def add(self, blocks: int, size: int) -> None:
        self.blocks = max(0, self.blocks + blocks)
        self.bytes = max(0, self.bytes + size)


@dataclass(slots=True, kw_only=True)
class WalkCounts:
    """The block counts from a scan (walk) of one or more metadata shards.

    `todo` is the work that can be done now. `waiting` counts degraded blocks that cannot be repaired yet. `stranded`
    counts healthy blocks that must leave a device that is being removed, but have nowhere to go. `outgoing` and
    `incoming` count the fragments to move, by device.
    """

    blocks: int = 0
    degraded: int = 0
    at_risk: int = 0
    unreadable: int = 0
    waiting: int = 0
    waiting_for_space: int = 0
    """The blocks among `waiting` whose repair would add no protection, and would take the space that clients need."""
    stranded: int = 0
    without_second_copy: int = 0
    """The degraded blocks that have no copy to return to if one node or device is lost for good."""
    degraded_unmarked: int = 0
    """The degraded blocks whose rows are not marked for repair. They lack only fragments on devices that are down."""
    todo: dict[Urgency, Amount] = field(default_factory=dict)
    outgoing: dict[DeviceId, Amount] = field(default_factory=dict)
    incoming: dict[DeviceId, Amount] = field(default_factory=dict)
    exposed: dict[BlockId, int] = field(default_factory=dict)
    """When each degraded block came within one failure of being unreadable, in Unix milliseconds."""
    survives: dict[str, Counter[int]] = field(default_factory=dict)
    """A histogram for each bucket: how many blocks tolerate each number of further device failures.

    The counts cover one shard, and at most BUCKETS_MAX buckets.
    """
    degraded_buckets: set[str] = field(default_factory=set)
    """The buckets in which the walk found degraded blocks, up to BUCKETS_MAX of them."""
    tolerances: set[tuple[int, int]] = field(default_factory=set)
    """The distinct failure tolerances among one shard's blocks, as pairs of (device failures, node failures)."""

    def mark_degraded(self, bucket: str) -> None:
        """Records that the bucket has a degraded block."""
        if len(self.degraded_buckets) < BUCKETS_MAX:
            self.degraded_buckets.add(bucket)

    def record_tolerance(self, bucket: str, losses: int) -> None:
        """Counts one block of the bucket that can currently survive `losses` device failures."""
        if bucket in self.survives:
            self.survives[bucket][losses] += 1
        elif len(self.survives) < BUCKETS_MAX:
            self.survives[bucket] = Counter({losses: 1})

    def count(self, row: StoredBlock, verdict: BlockNeeds, since_ms: int) -> None:
        self.blocks += 1
        self.tolerances.add((verdict.survives, verdict.survives_nodes))
        self.degraded += verdict.degraded
        if verdict.degraded and not row.lacks_target_redundancy:
            self.degraded_unmarked += 1
        self.at_risk += verdict.at_risk
        self.unreadable += verdict.survives < 0
        self.without_second_copy += verdict.lacks_second_copy
        if verdict.exposed and len(self.exposed) < EXPOSED_MAX:
            self.exposed[row.block] = since_ms
        self.stranded += verdict.stranded
        if verdict.cause is None:
            self.waiting += verdict.degraded
            self.waiting_for_space += verdict.waits_for_space
            return
        self._adjust_pending(row, verdict, 1)

    def record_repair(self, row: StoredBlock, verdict: BlockNeeds) -> None:
        """Removes a healed block from the pending work.

        A marked row may be newer than the scan, so its repair never stands for that of an unmarked one.
        """
        if verdict.degraded and not row.lacks_target_redundancy:
            self.degraded_unmarked = max(0, self.degraded_unmarked - 1)
        self.degraded = max(self.degraded_unmarked, self.degraded - verdict.degraded)
        self.at_risk = max(0, self.at_risk - verdict.at_risk)
        self.without_second_copy = max(0, self.without_second_copy - verdict.lacks_second_copy)
        self.exposed.pop(row.block, None)
        self._adjust_pending(row, verdict, -1)

    def add(self, other: WalkCounts) -> None:
        self.blocks += other.blocks
        self.degraded += other.degraded
        self.at_risk += other.at_risk
        self.unreadable += other.unreadable
        self.waiting += other.waiting
        self.waiting_for_space += other.waiting_for_space
        self.stranded += other.stranded
        self.without_second_copy += other.without_second_copy
        for totals, additions in (
            (self.outgoing, other.outgoing),
            (self.incoming, other.incoming),
        ):
            for device, amount in additions.items():
                totals.setdefault(device, Amount()).add(amount.blocks, amount.bytes)
        for urgency, amount in other.todo.items():
            self.todo.setdefault(urgency, Amount()).add(amount.blocks, amount.bytes)
        self.exposed.update(other.exposed)
        if other.degraded:
            self.degraded_buckets |= other.degraded_buckets

    def raise_to(self, other: WalkCounts) -> None:
        """Raises each figure to that of another scan of the same shard, where that is higher."""
        self.blocks = max(self.blocks, other.blocks)
        self.degraded = max(self.degraded, other.degraded)
        self.at_risk = max(self.at_risk, other.at_risk)
        self.unreadable = max(self.unreadable, other.unreadable)
        self.waiting = max(self.waiting, other.waiting)
        self.waiting_for_space = max(self.waiting_for_space, other.waiting_for_space)
        self.stranded = max(self.stranded, other.stranded)
        self.without_second_copy = max(self.without_second_copy, other.without_second_copy)
        _raise_amounts(self.todo, other.todo)
        _raise_amounts(self.outgoing, other.outgoing)
        _raise_amounts(self.incoming, other.incoming)
        self.exposed = other.exposed | self.exposed
        self.tolerances |= other.tolerances
        if other.degraded:
            self.degraded_buckets |= other.degraded_buckets

    def _adjust_pending(self, row: StoredBlock, needs: BlockNeeds, sign: int) -> None:
        size = parse_scheme(row.profile).fragment_length(row.length)
        self.todo.setdefault(needs.urgency, Amount()).add(
            sign, sign * (size * len(needs.moves) + needs.conversion_bytes)
        )
        for _, source, home in needs.moves:
            if source is not None:
                self.outgoing.setdefault(source, Amount()).add(sign, sign * size)
            self.incoming.setdefault(home, Amount()).add(sign, sign * size)


def _raise_amounts[K](amounts: dict[K, Amount], others: Mapping[K, Amount]) -> None:
    for key, other in others.items():
        if key not in amounts or other.blocks > amounts[key].blocks:
            amounts[key] = Amount(other.blocks, other.bytes)


def sum_walk_counts(countings: Iterable[WalkCounts]) -> WalkCounts:
    total = WalkCounts()
    for counts in countings:
        total.add(counts)
    return total
