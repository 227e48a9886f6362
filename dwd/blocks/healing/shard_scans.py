"""Holds the scans of one shard, and decides what their counts still say about the cluster as it is now.

Invariant: a finished count is *current* only if it took every device that is down now as down, for every row. A current
count may overstate the damage, but it never understates it. Without one, the figures are lower bounds.

`PresencePasses` schedules the scans that check a large shard's blocks for missing fragments. Their progress is saved,
so they resume after a restart. `dwd.blocks.healing.presence` does the checking.
"""

import math
from collections.abc import Collection, Hashable, Iterator
from dataclasses import dataclass, field

from dwd.base.blocks import compute_scanned_share
from dwd.base.clock import Clock
from dwd.base.estimates import Work
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, DeviceId, GroupId, LogIndex
from dwd.base.units import DAY_SECONDS
from dwd.blocks.healing.core.needs import ClusterState
from dwd.blocks.healing.counts import WalkCounts
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.returned_devices import ReturnedDevices
from dwd.blocks.healing.row_scanner import REST_SHARE, Walk
from dwd.blocks.placement.topology import DeviceHealth, FreeSpace, Topology
from dwd.runtime.passes import Passes

_ID_ORDER = bytes(BLOCK_ID_BYTES)
"""The prefix of a saved cursor. One without it is in placement order, so its pass starts anew."""


@dataclass(slots=True, kw_only=True)
class ShardScans:
    """The running passes of one shard, and its last finished count. Times are monotonic seconds."""

    group: GroupId
    returned: ReturnedDevices
    count: Walk | None = None
    marked: Walk | None = None
    refill: Walk | None = None
    presence: Walk | None = None
    counted: Walk | None = None
    counted_at: float = 0.0
    last_marked: Walk | None = None
    """The last finished pass over the marked rows, unless a count that began later has finished."""
    marked_rows: int = 0
    """The number of rows that are marked for repair, from the shard's stored counter."""
    marked_position: LogIndex | None = None
    marked_rest_until: float = 0.0
    retry_at: float = 0.0
    interruptions: set[Hashable] = field(default_factory=set)
    """The changes that have restarted the count since one last finished. Each restarts it only once."""

    def find_current_count(self, world: ClusterState) -> Walk | None:
        """Returns the last finished count, or None if blocks may have lost fragments that it does not include."""
        if self.counted is None or not world.down <= self.counted.always_down or self.returned.list_suspects():
            return None
        return self.counted

    def compute_counts(self, world: ClusterState) -> WalkCounts:
        """Returns the current count, raised to what the other passes and the stored counter have shown."""
        current, counts = self.find_current_count(world), WalkCounts(degraded=self.marked_rows)
        for walk in self.list_counting_walks():
            if walk is current or walk.ever_down <= world.down:
                counts.raise_to(walk.counting)
        return counts

    def estimate_todo(self, world: ClusterState) -> Work | None:
        """Returns the pending repairs, or None if nothing tells. The rows that a running count has passed are a sample.

        Repairs go in ID order, so they take the same share from the sample as from the other rows.
        """
        if self.find_current_count(world) is not None:
            counts, share = self.compute_counts(world), 1.0
        elif self.count is not None and self.count.after and self.count.world == world:
            counts, share = self.count.counting, compute_scanned_share(self.count.after)
        else:
            return None
        todo = counts.todo.values()
        return Work(objects=sum(part.blocks for part in todo) / share, bytes=sum(part.bytes for part in todo) / share)

    def list_counting_walks(self) -> Iterator[Walk]:
        return filter(None, (self.counted, self.last_marked, self.count, self.marked))

    def record_interruption(self, walk: Walk, world: ClusterState) -> bool:
        """Records how the cluster has changed under a running count, and returns whether any change is a new one."""
        before = walk.world
        changes: set[Hashable] = {
            *(("down", device) for device in before.down ^ world.down),
            *(("dead", device) for device in (before.dead ^ world.dead) | (before.spared ^ world.spared)),
            *(("leaving", device) for device in before.leaving ^ world.leaving),
            *(("layout",) if before.epoch != world.epoch else ()),
            *(("space",) if _list_space_levels(before) != _list_space_levels(world) else ()),
        }
        is_new = not changes <= self.interruptions
        self.interruptions |= changes
        return is_new

    def finish_count(self, walk: Walk, now: float) -> None:
        self.count, self.counted, self.counted_at = None, walk, now
        self.interruptions.clear()
        if not walk.full:
            self.marked = self.last_marked = None
        elif self.last_marked is not None and self.last_marked.began <= walk.began:
            self.last_marked = None


class PresencePasses:
    """Tracks each shard's scan (pass) for missing fragments.

    A pass checks all devices that are up. A device that came up during a pass is checked again by the next pass.
    """

    def __init__(self, *, presence: Presence, passes: Passes, topology: Topology, clock: Clock) -> None:
        self._presence, self._passes, self._topology, self._clock = presence, passes, topology, clock
        self._rest_until: dict[GroupId, float] = {}

    def retain_groups(self, groups: Collection[GroupId]) -> None:
        """Drops the in-memory state of all shards except `groups`. Saved progress is kept."""
        self._rest_until = {group: until for group, until in self._rest_until.items() if group in groups}

    async def resume(self, walk: Walk) -> Walk | None:
        """Prepares the metadata scan `walk` to start or continue the shard's pass. Returns None if no pass is due.

        It sets the scan's cursor and the devices to check, and returns `walk`.
        """
        group, last = walk.group, await self._passes.read(_pass_name(walk))
        if group not in self._rest_until:
            self._rest_until[group] = 0.0
            age_seconds = (self._clock.unix_ms() - last.began_ms) / 1000
            if last.is_finished and age_seconds >= 0:
                self._presence.asked(group, self._list_devices_up_since(last.began_ms), age_seconds=age_seconds)
        if self._clock.monotonic() < self._rest_until[group] or not self._presence.due(group):
            return None
        current = await self._passes.resume(_pass_name(walk), period_seconds=0)
        if current is None:
            return None
        is_same_order = len(current.cursor) == len(_ID_ORDER) + BLOCK_ID_BYTES
        walk.after = BlockId(current.cursor[len(_ID_ORDER) :] if is_same_order else b"")
        walk.asking = self._list_devices_up_since(math.inf)
        return walk

    async def restart(self, walk: Walk) -> None:
        """Makes the shard's next pass begin at once and at the first row, whether or not one is running."""
        self._rest_until[walk.group] = 0.0
        if not (await self._passes.read(_pass_name(walk))).is_finished:
            await self._passes.advance(_pass_name(walk), b"")

    async def advance(self, walk: Walk) -> None:
        await self._passes.advance(_pass_name(walk), _ID_ORDER + walk.after)

    async def finish(self, walk: Walk) -> None:
        """Ends the pass and delays the next, so that a failing or flapping device cannot cause nonstop scans."""
        now = self._clock.monotonic()
        self._rest_until[walk.group] = now + min(DAY_SECONDS, REST_SHARE * (now - walk.began))
        up_throughout = self._list_devices_up_since((await self._passes.read(_pass_name(walk))).began_ms)
        self._presence.asked(walk.group, dict(walk.asking.items() & up_throughout.items()))
        await self._passes.finish(_pass_name(walk))

    def _list_devices_up_since(self, since_ms: float) -> dict[DeviceId, int]:
        up = (view for view in self._topology.devices().values() if view.health is DeviceHealth.UP)
        return {view.device: view.changed_ms for view in up if view.changed_ms <= since_ms}


def _list_space_levels(world: ClusterState) -> dict[DeviceId, FreeSpace]:
    views = world.space.views.values() if world.space else ()
    return {view.device: view.free_space for view in views if view.free_space is not FreeSpace.AMPLE}


def _pass_name(walk: Walk) -> str:
    return f"presence-{walk.group}"
