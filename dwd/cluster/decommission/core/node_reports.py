"""The facts that the nodes report about themselves, from which the outcome of a loss is judged."""

import math
from collections.abc import Iterable, Mapping

from dwd.base.disk_sets import DiskSet
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, GroupId, LayoutEpoch, NodeId
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.cluster.decommission.core.facts import GroupFacts, Space
from dwd.meta.core.shard.queries import Holding


@frozen
class ScannedTolerance:
    """How many more devices or nodes the weakest block could lose, when the shard leaders last scanned their blocks.

    The devices in `down` were down during every scan, so the two numbers already allow for them.
    """

    devices: int
    nodes: int
    down: frozenset[DeviceId]


@frozen
class NodeFacts:
    """What a node reports about itself."""

    machine: str = ""
    data_disks: tuple[DiskSet, ...] = ()
    identity_disks: tuple[DiskSet, ...] = ()
    keyring_version: int = 0
    copy_devices: frozenset[DeviceId] = frozenset()
    """The devices that have a current copy of the node's metadata."""
    share_devices: frozenset[DeviceId] = frozenset()
    """The devices with shares of the key to that copy. Any two on different disks rebuild the key."""
    whole_key_devices: frozenset[DeviceId] = frozenset()
    can_lead: bool = True
    is_full: bool = False
    """Whether the disk with the node's metadata is full."""
    audit_behind_seconds: float = 0.0
    """The age of the oldest event that the node has yet to write to the audit log."""


@frozen
class NodeReports:
    """What the nodes that responded report together.

    `spaces` has the readable devices. `holdings` counts the blocks of all shards except `silent_shards`, and `epochs`
    are the layouts that those blocks use. `scanned` is None unless every shard was scanned since the devices changed.
    """

    nodes: Mapping[NodeId, NodeFacts]
    spaces: Mapping[DeviceId, Space]
    groups: tuple[GroupFacts, ...]
    holdings: tuple[Holding, ...]
    silent_shards: tuple[GroupId, ...]
    epochs: frozenset[LayoutEpoch]
    scanned: ScannedTolerance | None
    suspect_devices: frozenset[DeviceId] = frozenset()
    devices_known_ms: int | None = None
    """The time of the last change of a device that all leaders of shards with blocks know of, in Unix milliseconds."""

    def list_suspects(self, views: Iterable[DeviceView]) -> frozenset[DeviceId]:
        """Returns the reported suspect devices, and those that came up without all shard leaders knowing it yet."""
        known_ms = math.inf if self.devices_known_ms is None else self.devices_known_ms
        return self.suspect_devices.union(
            view.device for view in views if view.health is DeviceHealth.UP and view.changed_ms > known_ms
        )
