"""Scans one page of a shard's block metadata rows, counts the blocks by health, and queues their repairs.

Each row names a layout: the version (epoch) of the placement table under which the block is stored. If a block's
fragments already match the newest layout, the scan just updates the epoch in its row.

A scan in placement order reads every row, in the order of the table. A scan in ID order (`dwd.blocks.healing.id_order`)
reads only the rows that may need something: those that are marked for repair, lack a fragment, or lie in a partition
whose blocks need repair.

What a block needs depends only on its partition, its scheme, its layout and its marks, so a scan of millions of rows
has only thousands of different answers. Rows that are stored alike are therefore assessed once.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import structlog

from dwd.base.blocks import StoredBlock, get_placement_bits
from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, GroupId, LayoutEpoch, LogIndex, NodeId
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.auto_profiles import AutoProfiles
from dwd.blocks.healing.core.needs import (
    BlockNeeds,
    ClusterState,
    Urgency,
    add_conversion,
    assess_block,
    choose_rebuild_target,
)
from dwd.blocks.healing.counts import WalkCounts
from dwd.blocks.healing.heal_queue import HealQueue, Item
from dwd.blocks.healing.id_order import IdOrder, Listed
from dwd.blocks.healing.inventory import Candidate
from dwd.blocks.healing.presence import Presence
from dwd.blocks.placement.core.layout import partition_of
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.queries import FROM_THE_START, BlockKind
from dwd.meta.core.shard.rows import OwnedBlock

PAGE_SECONDS = 10.0
REST_SHARE = 10.0
"""The pause after a scan of a shard, as a multiple of the time that the scan took."""
NO_SPACE_DEFERRED_MAX = 1_000
"""The limit on repairs that are deferred for lack of space.

At the limit, the scan stops queuing blocks that need only a conversion to another redundancy scheme.
"""
QUEUED_AT_ONCE = 32
"""The repairs of each urgency that a scan queues before it postpones any. A few then need no refill."""
SKIPPED_PAGES_MAX = 16
"""How many pages of IDs one step of a scan in ID order may pass over to find a page of rows that need something."""
LAST_PLACEMENT = 0xFFFF
UNREADABLE = -1
"""The loss tolerance reported for an unreadable block."""

_INDEXES = tuple(bytes((index,)) for index in range(256))
VERDICTS_MAX = 16_384

_log = structlog.get_logger("dwd.blocks")


class Verdict(NamedTuple):
    """What a block needs, ignoring conversions, and the device of each of its fragments."""

    needs: BlockNeeds
    places: Mapping[int, DeviceId]


@dataclass(slots=True, kw_only=True)
class Walk:
    """The state of one scan (pass) of a shard.

    It covers all rows if `full` is true. Otherwise it covers only the rows that are marked for repair, which are those
    that show a problem such as a missing fragment.
    """

    group: GroupId
    world: ClusterState
    full: bool
    began: float
    position: LogIndex
    """The shard's last applied Raft log index when the pass began."""
    devices: object
    """The device table when the pass began. Every change replaces it, so it is compared by identity."""
    exposed_before: Mapping[BlockId, int]
    """When each degraded block came within one failure of being unreadable, according to the previous scan."""
    candidates: frozenset[Candidate]
    asking: dict[DeviceId, int] = field(default_factory=dict)
    """The devices whose contents this pass checks, and when each came up."""
    urgency: Urgency | None = None
    """If set, only repairs of this urgency are queued."""
    after: BlockId = FROM_THE_START
    counting: WalkCounts = field(default_factory=WalkCounts)
    to_convert: set[tuple[str, str]] = field(default_factory=set)
    """The (bucket, current redundancy scheme) pairs in which the scan found blocks that must be re-encoded."""
    is_out_of_space: bool = False
    met_down_device: bool = False
    met_unmarked_work: bool = False
    """Whether the scan found work in a row that is not marked for repair. Only a scan of all rows finds such work."""
    misses: Counter[DeviceId] = field(default_factory=Counter)
    """The number of fragments that the pass found absent from each device in `asking`."""
    always_down: frozenset[DeviceId] = field(init=False)
    """The devices that have been down ever since the pass began."""
    ever_down: frozenset[DeviceId] = field(init=False)
    """The devices that the pass took as down for any row."""
    is_mixed: bool = False
    """Whether the cluster changed during the pass, so that its rows were judged by different states."""

    is_in_id_order: bool = False
    id_order: IdOrder | None = None
    postpones: bool = False
    """Whether the pass leaves its repairs to a refill in ID order (`HealQueue.postpone`)."""
    seeks_unmarked_work: bool = True
    """False if a pass in ID order may skip the repairs of unmarked rows, because a count of all rows finds them."""
    met_conversion: bool = False
    offered: Counter[Urgency] = field(default_factory=Counter)

    def __post_init__(self) -> None:
        self.always_down = self.ever_down = self.world.down

    def follow(self, world: ClusterState) -> None:
        """Judges the remaining rows by `world`."""
        self.is_mixed |= world != self.world
        self.always_down &= world.down
        self.ever_down |= world.down
        self.world = world

    def has_passed(self, block: BlockId) -> bool:
        return bool(self.after) and (get_placement_bits(block), block) <= (get_placement_bits(self.after), self.after)


class Verdicts:
    """A cache of `judge_row`. Call `prepare` before each run of judgments, and do not await anything during the run."""

    _topology: Topology
    _world: ClusterState

    def __init__(self) -> None:
        self._inputs: object = None
        self._nodes: dict[DeviceId, NodeId] = {}
        self._partitions: dict[LayoutEpoch, int] = {}
        self._verdicts: dict[Hashable, Verdict] = {}

    def prepare(self, topology: Topology, world: ClusterState) -> None:
        """Sets the state of the cluster, and forgets all verdicts if that has changed."""
        self._topology, self._world, self._nodes = topology, world, map_device_nodes(topology)
        if (inputs := (world, self._nodes, topology.layout().epoch)) != self._inputs:
            self._inputs = inputs
            self._partitions.clear()
            self._verdicts.clear()

    def judge(self, row: StoredBlock) -> Verdict | None:
        partition = self._find_partition(row.block, row.layout_epoch)
        key = (partition, row.profile, row.layout_epoch, row.handoffs, row.missing, row.wanted)
        if (verdict := self._verdicts.get(key)) is None:
            verdict = judge_row(self._topology, row, self._world, self._nodes)
            if len(self._verdicts) >= VERDICTS_MAX:
                self._verdicts.clear()
            if verdict is not None and partition is not None:
                self._verdicts[key] = verdict
        return verdict

    def judge_unmarked(self, block: BlockId, kind: BlockKind) -> Verdict | None:
        """Judges a block that is not marked for repair, without its row."""
        key = (self._find_partition(block, kind.layout_epoch), kind.profile, kind.layout_epoch, (), (), "")
        return self._verdicts.get(key) or self.judge(
            StoredBlock(block=block, profile=kind.profile, length=1, crc32c=0, layout_epoch=kind.layout_epoch)
        )

    def _find_partition(self, block: BlockId, epoch: LayoutEpoch) -> int | None:
        """Returns the block's partition in its own or the newest layout, whichever has more partitions."""
        if epoch not in self._partitions:
            if (layout := self._topology.layout_of(epoch)) is None:
                return None
            self._partitions[epoch] = max(layout.partitions, self._topology.layout().partitions)
        return partition_of(block, self._partitions[epoch])


@frozen
class RowScanner:
    """Scans block rows, keeping all state in the `Walk`. Without `profiles`, no re-encoding is planned."""

    catalogue: BlockCatalogue
    topology: Topology
    queue: HealQueue
    presence: Presence
    profiles: AutoProfiles | None
    clock: Clock
    converting: set[GroupId] = field(default_factory=set)
    """The shards in which a scan found conversions. Only the whole row shows those, so a refill reads every row."""
    verdicts: Verdicts = field(default_factory=Verdicts)

    async def scan_page(self, walk: Walk, limit: int) -> bool:
        """Scans the next page, and returns whether more follow. Raises whatever the catalogue raises."""
        if walk.is_in_id_order:
            return await self._scan_in_id_order(walk, limit)
        group, deadline = walk.group, self._make_deadline()
        if walk.full:
            page = await self.catalogue.block_page(
                group, first=0, last=LAST_PLACEMENT, after=walk.after, limit=limit, deadline=deadline
            )
        else:
            page = await self.catalogue.repair_page(group, after=walk.after, limit=limit, deadline=deadline)
        walk.postpones &= page.more or bool(walk.after)  # a single page is sorted by the queue
        await self._scan_rows(walk, page.blocks)
        if page.more and page.blocks:
            walk.after = page.blocks[-1].stored.block
            return True
        return False

    async def _scan_in_id_order(self, walk: Walk, limit: int) -> bool:
        if walk.id_order is None:
            walk.id_order = IdOrder(self.catalogue, walk.group, after=walk.after, only_marked=not walk.full)
        listed = await walk.id_order.peek(limit * (1 if walk.asking else SKIPPED_PAGES_MAX), self._make_deadline)
        wanted, expected, count = self._select(walk, listed, limit)
        if expected:
            wanted |= await self.presence.find_doubtful(walk.group, expected, walk.asking)
        if wanted:
            page = await self.catalogue.find(walk.group, tuple(sorted(wanted)), deadline=self._make_deadline())
            await self._scan_rows(walk, page.blocks)
        walk.counting.blocks += count - len(wanted)
        walk.id_order.advance(count)
        walk.after = listed[count - 1].block if count else walk.after
        return walk.id_order.has_more

    def _select(
        self, walk: Walk, listed: Sequence[Listed], limit: int
    ) -> tuple[set[BlockId], dict[DeviceId, bytes], int]:
        """Goes through `listed` until `limit` rows must be read.

        Returns those blocks, the keys that each device in `walk.asking` should have of the others, and how far it came.
        """
        self.verdicts.prepare(self.topology, walk.world)
        wanted, expected, count = set[BlockId](), {device: list[bytes]() for device in walk.asking}, 0
        reads_all = walk.urgency is not None and walk.group in self.converting
        for block, kind in listed:
            if len(wanted) == limit:
                break
            count += 1
            if is_remote_tier(kind.profile):
                continue
            verdict = None if kind.is_marked or reads_all else self.verdicts.judge_unmarked(block, kind)
            if verdict is None or _needs_row(verdict.needs, walk):
                wanted.add(block)
            elif expected:
                for index, device in verdict.places.items():
                    if device in expected:
                        expected[device].append(block + _INDEXES[index])
        return wanted, {device: b"".join(keys) for device, keys in expected.items() if keys}, count

    async def _scan_rows(self, walk: Walk, page: Sequence[OwnedBlock]) -> None:
        is_doubtful = walk.asking or any(
            needs is not None and needs.survives < 0
            for needs in self.assess_many((owned.stored for owned in page if _is_on_devices(owned)), walk.world)
        )
        changed = await self.presence.check(walk.group, page, walk.asking) if is_doubtful else []
        if changed:
            walk.misses += self.presence.count_misses(page, changed)
        rows = {owned.stored.block: owned for owned in (*page, *changed)}
        deferred = sum(repair.code == "blocks.no_space" for repair in self.queue.parked.values())
        walk.is_out_of_space = deferred >= NO_SPACE_DEFERRED_MAX
        self.verdicts.prepare(self.topology, walk.world)
        behind = tuple(owned.stored for owned in rows.values() if self._scan_row(owned, walk))
        if behind:
            _ = await self.catalogue.advance(walk.group, behind, walk.world.epoch, deadline=self._make_deadline())

    def _make_deadline(self) -> float:
        return self.clock.monotonic() + PAGE_SECONDS

    def assess_many(self, rows: Iterable[StoredBlock], world: ClusterState) -> list[BlockNeeds | None]:
        """Returns what `assess` returns for each row."""
        self.verdicts.prepare(self.topology, world)
        return [None if (verdict := self.verdicts.judge(row)) is None else verdict.needs for row in rows]

    def assess(
        self, row: StoredBlock, world: ClusterState, nodes: Mapping[DeviceId, NodeId] | None = None
    ) -> BlockNeeds | None:
        """Returns the block's repair needs, ignoring conversions, or None if this node lacks the block's layout."""
        verdict = judge_row(self.topology, row, world, nodes or map_device_nodes(self.topology))
        return None if verdict is None else verdict.needs

    def include_conversion(self, owned: OwnedBlock, needs: BlockNeeds, walk: Walk) -> BlockNeeds:
        """Returns `needs` plus the block's conversion to another scheme, if one is due and is possible now.

        Conversions apply to buckets with the `auto` profile, which adapts redundancy to the cluster's devices. A
        required conversion is also recorded in `walk.to_convert`.
        """
        conversion = None if self.profiles is None else self.profiles.plan_conversion(owned)
        if conversion is None:
            return needs
        if conversion.is_required:
            walk.to_convert.add((owned.bucket, owned.stored.profile))
        if not conversion.is_possible or needs.survives < 0:
            return needs
        if walk.is_out_of_space:
            walk.met_unmarked_work = True
            return needs
        size = conversion.scheme.fragments * conversion.scheme.fragment_length(owned.stored.length)
        return add_conversion(needs, size, is_required=conversion.is_required)

    def _scan_row(self, owned: OwnedBlock, walk: Walk) -> bool:
        """Counts one block, and queues its repair if needed.

        Returns True if the block needs only an update of the layout epoch in its row.
        """
        row = owned.stored
        if is_remote_tier(row.profile):
            return row.layout_epoch != walk.world.epoch
        if (verdict := self.verdicts.judge(row)) is None:
            walk.counting.degraded += 1
            walk.counting.at_risk += 1
            walk.counting.record_tolerance(owned.bucket, UNREADABLE)
            walk.counting.mark_degraded(owned.bucket)
            return False
        needs = self.include_conversion(owned, verdict.needs, walk)
        if needs is not verdict.needs:
            walk.met_conversion = True
            self.converting.add(walk.group)
        since_ms = self._find_degraded_since(row, walk, verdict, needs) if needs.degraded else self.clock.unix_ms()
        if walk.urgency is not None:  # nobody reads the counts of a refill
            walk.counting.blocks += 1
        else:
            walk.counting.count(row, needs, since_ms)
            walk.counting.record_tolerance(owned.bucket, needs.survives)
            if needs.degraded:
                walk.counting.mark_degraded(owned.bucket)
        if not needs.advance and needs.cause is not None and walk.urgency in {None, needs.urgency}:
            homes = [home for _, _, home in needs.moves]
            item = Item(
                group=walk.group,
                owned=owned,
                cause=needs.cause,
                urgency=needs.urgency,
                margin=needs.margin,
                since_ms=since_ms,
                target=choose_rebuild_target(row, homes) if homes else None,
            )
            walk.met_unmarked_work |= not row.lacks_target_redundancy
            walk.offered[item.urgency] += 1
            if _should_postpone(item, walk):
                self.queue.postpone(item)
            else:
                _ = self.queue.try_enqueue(item)
        return needs.advance

    def _find_degraded_since(self, row: StoredBlock, walk: Walk, verdict: Verdict, needs: BlockNeeds) -> int:
        """Returns when the block became degraded, in Unix milliseconds.

        If some of its devices are down, this is when the last of them went down, and otherwise it is now. If the
        previous scan found the block one failure from unreadable at an earlier time, that time is used.
        """
        now = self.clock.unix_ms()
        views = list(map(self.topology.devices().get, verdict.places.values()))
        down_since = [view.down_since_ms for view in views if view and view.health is not DeviceHealth.UP]
        walk.met_down_device |= bool(down_since) or None in views
        exposed_since = walk.exposed_before.get(row.block, now) if needs.exposed else now
        return min(exposed_since, max(down_since, default=now), now)


def map_device_nodes(topology: Topology) -> dict[DeviceId, NodeId]:
    return {device: view.node for device, view in topology.devices().items()}


def judge_row(
    topology: Topology, row: StoredBlock, world: ClusterState, nodes: Mapping[DeviceId, NodeId]
) -> Verdict | None:
    """Assesses one row. Returns None if this node lacks the block's layout."""
    layout, fragments = topology.layout_of(row.layout_epoch), parse_scheme(row.profile).fragments
    if layout is None:
        _log.warning(
            "block has an unknown layout", block=row.block.hex(), epoch=row.layout_epoch, hint="see `dwctl layout show`"
        )
        return None
    places, intended = locate_fragments(topology, row), layout.assigned_devices(row.block, fragments)
    target = topology.layout().assigned_devices(row.block, fragments)
    return Verdict(assess_block(row, places, intended, target, world, nodes), places)


def _is_on_devices(owned: OwnedBlock) -> bool:
    return not is_remote_tier(owned.stored.profile)


def _needs_row(needs: BlockNeeds, walk: Walk) -> bool:
    """Returns whether a scan in ID order must read a row with these needs. Salvage needs those that are unreadable."""
    is_work = needs.cause is not None and not needs.advance and walk.urgency in {None, needs.urgency}
    return (is_work and walk.seeks_unmarked_work) or (needs.survives < 0 and walk.urgency is None)


def _should_postpone(item: Item, walk: Walk) -> bool:
    if not walk.postpones or walk.offered[item.urgency] <= QUEUED_AT_ONCE:
        return False
    return item.owned.stored.lacks_target_redundancy or not walk.is_in_id_order  # a refill may read only marked rows
