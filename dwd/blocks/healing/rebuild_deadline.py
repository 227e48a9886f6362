"""Keeps the repair rates that the setting `heal.deadline` requires of the devices up to date."""

import math
from collections.abc import Mapping, Sequence, Set
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import DeviceId, LayoutEpoch, stamp_ms
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.healing.core.heal_settings import DEADLINE
from dwd.blocks.healing.core.needs import is_dead
from dwd.blocks.healing.core.rebuild_floor import compute_rebuild_floors
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.goals import group_buckets_by_policy
from dwd.blocks.placement.policies import choose_for_layout
from dwd.blocks.placement.topology import Topology
from dwd.meta.client import MetaClient
from dwd.runtime.tasks import Tasks

REFRESH_SECONDS = 5.0
RECOUNT_SECONDS = 60.0
"""How often the shards are asked which layouts their blocks use, while a rebuild is unfinished."""


class RebuildDeadline:
    """A rebuild counts as unfinished while blocks use a layout that includes a dead device."""

    def __init__(self, meta: MetaClient, topology: Topology, clock: Clock, *, dead_after_ms: int) -> None:
        self._meta, self._topology, self._clock, self._dead_after_ms = meta, topology, clock, dead_after_ms
        self._floors: Mapping[DeviceId, float] = {}
        self._computed_at = self._counted_at = -math.inf
        self._emptied: Set[LayoutEpoch] = frozenset()
        """The former layouts that no block uses any more. They are retired only much later."""
        self._tasks = Tasks("blocks.deadline", lambda _name, _error: None)

    def get_floors(self) -> Mapping[DeviceId, float]:
        """Returns the bytes per second for this node's devices. The result is empty if nothing is being rebuilt."""
        if (now := self._clock.monotonic()) - self._computed_at >= REFRESH_SECONDS:
            self._computed_at = now
            with suppress(DwError):  # the node does not know the topology yet
                self._floors = self._compute_floors()
            if self._floors and now - self._counted_at >= RECOUNT_SECONDS:
                self._counted_at = now
                _ = self._tasks.spawn(self._find_emptied_layouts(), name="recount")
        return self._floors

    async def close(self) -> None:
        self._computed_at = math.inf
        await self._tasks.close()

    async def _find_emptied_layouts(self) -> None:
        with suppress(DwError):  # the rebuild keeps its floor until all shards answer
            epochs = {row.epoch for row in self._meta.view.topology().layouts[:-1]}
            deadline = self._clock.monotonic() + CALL_SECONDS
            for group in self._meta.shards():
                counts = await self._meta.counts(group, deadline=deadline)
                epochs -= {use.epoch for use in counts.epochs if use.blocks}
            self._emptied = epochs

    def _compute_floors(self) -> dict[DeviceId, float]:
        now_ms, views = self._clock.unix_ms(), self._topology.devices()
        dead = {view.device for view in views.values() if is_dead(view, now_ms, self._dead_after_ms)}
        if not dead:
            return {}
        stored = self._meta.view.topology()
        epochs = (row.epoch for row in stored.layouts if not row.retired and row.epoch not in self._emptied)
        layouts = filter(None, map(self._topology.layout_of, epochs))
        if not (damaged := [layout for layout in layouts if not dead.isdisjoint(_list_devices(layout))]):
            return {}
        lost = dead.intersection(set[DeviceId]().union(*map(_list_devices, damaged)))
        at_loss = self._find_layout_at(min(views[device].down_since_ms for device in lost), damaged)
        holders, newest = _list_devices(at_loss), _list_devices(self._topology.layout())
        capacities = {row.device: row.capacity_bytes for row in stored.devices}
        policies = group_buckets_by_policy(self._meta.view)
        floors = compute_rebuild_floors(
            lost_bytes=sum(capacities.get(device, 0) for device in lost),
            survivors={device: capacities.get(device, 0) for device in holders - dead},
            newcomers={device: capacities.get(device, 0) for device in newest - holders - dead},
            reads_per_write=max(
                (choose_for_layout(policy, at_loss, stored).profile.data for policy in policies), default=1
            ),
            deadline_seconds=DEADLINE.effective_value(stored),
        )
        local = {view.device for view in views.values() if view.node == self._topology.local_node}
        return {device: floor for device, floor in floors.items() if device in local}

    def _find_layout_at(self, unix_ms: int, layouts: Sequence[Layout]) -> Layout:
        """Returns the layout that was in force at that time. A later one may already include a replacement."""
        earlier = {row.epoch for row in self._meta.view.topology().layouts if stamp_ms(row.applied) <= unix_ms}
        return next((layout for layout in reversed(layouts) if layout.epoch in earlier), layouts[0])


def _list_devices(layout: Layout) -> set[DeviceId]:
    return {member.device for member in layout.devices}
