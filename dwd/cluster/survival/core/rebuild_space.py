"""Estimates which nodes a rebuild would fill.

Repair may use the clients' last space for a fragment that lets its block survive one more node failure. A cluster that
keeps serving at first can therefore stop taking writes later.

Hazard: the estimate treats all data as being of the scheme that stores the most.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Set

from dwd.base.ids import DeviceId, NodeId
from dwd.blocks.placement.core.profiles import Kind, Profile
from dwd.blocks.placement.topology import DeviceView
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot

CODED_BLOCK_WEIGHT = 32
"""How many replicated blocks one erasure-coded block counts for. Small blocks are replicated under every profile."""


class RebuildSpace:
    """Estimates any number of rebuilds from one snapshot. `writable` are the devices that accept data now."""

    def __init__(self, snapshot: SurvivalSnapshot, writable: Collection[DeviceView]) -> None:
        self._spaces, self._writable = snapshot.spaces, writable
        self._node_count = len({view.node for view in writable})
        self._used = sum(space.used for space in snapshot.spaces.values())
        self._least_room = min((snapshot.spaces[view.device].room for view in writable), default=0)
        weights = {
            scheme: blocks * (CODED_BLOCK_WEIGHT if scheme.kind is Kind.REED_SOLOMON else 1)
            for scheme, blocks in snapshot.stock.blocks.items()
            if scheme.parity
        }
        self._scheme = max(weights, key=weights.__getitem__, default=None)

    def find_filled_nodes(self, gone: Set[DeviceId]) -> frozenset[NodeId]:
        """Returns the nodes that have too little space for their part of what is on these devices."""
        lost = sum(self._spaces[device].used for device in gone if device in self._spaces)
        if self._scheme is None or lost <= self._least_room:
            return frozenset()
        used, room = Counter[NodeId](), Counter[NodeId]()
        for view in self._writable:
            if view.device not in gone:
                used[view.node] += self._spaces[view.device].used
                room[view.node] += self._spaces[view.device].room
        if self._node_count == 1 or len(room) > self._scheme.fragments:  # any device with space can take a fragment
            return frozenset(room if lost > room.total() else ())
        if not self._adds_protection(self._scheme, len(room)):
            return frozenset()
        return frozenset(node for node in room if self._used // len(room) - used[node] > room[node])

    def _adds_protection(self, scheme: Profile, nodes_left: int) -> bool:
        """Returns whether a rebuild on this many nodes lets blocks survive one more node failure."""
        has_shared_nodes = scheme.kind is Kind.REED_SOLOMON and scheme.fragments > self._node_count
        return nodes_left in {scheme.fragments, self._node_count} or (
            has_shared_nodes and nodes_left * scheme.parity >= scheme.fragments
        )
