"""Scans one page of a shard's block metadata rows, counts the blocks by health, and queues their repairs.

Each row names a layout: the version (epoch) of the placement table under which the block is stored. If a block's
fragments already match the newest layout, the scan just updates the epoch in its row.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

import structlog

from dwd.base.blocks import StoredBlock, get_placement_bits
from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, GroupId, LogIndex, NodeId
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
from dwd.blocks.healing.inventory import Candidate
from dwd.blocks.healing.presence import Presence
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.core.shard.rows import OwnedBlock

PAGE_SECONDS = 10.0
REST_SHARE = 10.0
"""The pause after a scan of a shard, as a multiple of the time that the scan took."""
NO_SPACE_DEFERRED_MAX = 1_000
"""The limit on repairs that are deferred for lack of space.

At the limit, the scan stops queuing blocks that need only a conversion to another redundancy scheme.
"""
LAST_PLACEMENT = 0xFFFF
UNREADABLE = -1
"""The loss tolerance reported for an unreadable block."""

_log = structlog.get_logger("dwd.blocks")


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


@frozen
class RowScanner:
    """Scans block rows, keeping all state in the `Walk`. Without `profiles`, no re-encoding is planned."""

    catalogue: BlockCatalogue
    topology: Topology
    queue: HealQueue
    presence: Presence
    profiles: AutoProfiles | None
    clock: Clock

    async def scan_page(self, walk: Walk, limit: int) -> bool:
        """Scans the next page, and returns whether more follow. Raises whatever the catalogue raises."""
        group, deadline = walk.group, self.clock.monotonic() + PAGE_SECONDS
        if walk.full:
            page = await self.catalogue.block_page(
                group, first=0, last=LAST_PLACEMENT, after=walk.after, limit=limit, deadline=deadline
            )
        else:
            page = await self.catalogue.repair_page(group, after=walk.after, limit=limit, deadline=deadline)
        changed = await self.presence.check(group, page.blocks, walk.asking)
        if changed:
            walk.misses += self.presence.count_misses(page.blocks, changed)
        rows, nodes = {owned.stored.block: owned for owned in (*page.blocks, *changed)}, self._map_device_nodes()
        deferred = sum(repair.code == "blocks.no_space" for repair in self.queue.parked.values())
        walk.is_out_of_space = deferred >= NO_SPACE_DEFERRED_MAX
        behind = tuple(owned.stored for owned in rows.values() if self._scan_row(owned, walk, nodes))
        if behind:
            deadline = self.clock.monotonic() + PAGE_SECONDS
            _ = await self.catalogue.advance(group, behind, walk.world.epoch, deadline=deadline)
        if page.more and page.blocks:
            walk.after = page.blocks[-1].stored.block
            return True
        return False

    def assess(
        self, row: StoredBlock, world: ClusterState, nodes: Mapping[DeviceId, NodeId] | None = None
    ) -> BlockNeeds | None:
        """Returns the block's repair needs, ignoring conversions, or None if this node lacks the block's layout."""
        fragments = parse_scheme(row.profile).fragments
        layout = self.topology.layout_of(row.layout_epoch)
        if layout is None:
            _log.warning("block has an unknown layout", block=row.block.hex(), epoch=row.layout_epoch)
            return None
        try:
            where = locate_fragments(self.topology, row)
        except Unavailable:
            return None
        target = self.topology.layout().assigned_devices(row.block, fragments)
        return assess_block(
            row, where, layout.assigned_devices(row.block, fragments), target, world, nodes or self._map_device_nodes()
        )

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

    def _map_device_nodes(self) -> dict[DeviceId, NodeId]:
        return {device: view.node for device, view in self.topology.devices().items()}

    def _scan_row(self, owned: OwnedBlock, walk: Walk, nodes: Mapping[DeviceId, NodeId]) -> bool:
        """Counts one block, and queues its repair if needed.

        Returns True if the block needs only an update of the layout epoch in its row.
        """
        row = owned.stored
        if is_remote_tier(row.profile):
            return row.layout_epoch != walk.world.epoch
        needs = self.assess(row, walk.world, nodes)
        if needs is None:
            walk.counting.degraded += 1
            walk.counting.at_risk += 1
            walk.counting.record_tolerance(owned.bucket, UNREADABLE)
            walk.counting.mark_degraded(owned.bucket)
            return False
        needs = self.include_conversion(owned, needs, walk)
        since_ms = self._find_degraded_since(row, walk, needs) if needs.degraded else self.clock.unix_ms()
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
            _ = self.queue.try_enqueue(item)
        return needs.advance

    def _find_degraded_since(self, row: StoredBlock, walk: Walk, needs: BlockNeeds) -> int:
        """Returns when the block became degraded, in Unix milliseconds.

        If some of its devices are down, this is when the last of them went down, and otherwise it is now. If the
        previous scan found the block one failure from unreadable at an earlier time, that time is used.
        """
        now = self.clock.unix_ms()
        views = list(map(self.topology.devices().get, locate_fragments(self.topology, row).values()))
        down_since = [view.down_since_ms for view in views if view and view.health is not DeviceHealth.UP]
        walk.met_down_device |= bool(down_since) or None in views
        exposed_since = walk.exposed_before.get(row.block, now) if needs.exposed else now
        return min(exposed_since, max(down_since, default=now), now)
