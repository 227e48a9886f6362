"""Computes how much data fits on a set of devices, after redundancy."""

from bisect import bisect_left
from collections.abc import Collection, Mapping

from dwd.base.ids import DeviceId, NodeId
from dwd.blocks.placement.core.domains import compute_spread, domains_of
from dwd.blocks.placement.core.losses import Located
from dwd.blocks.placement.core.profiles import Profile


def compute_usable_bytes(devices: Collection[Located], space: Mapping[DeviceId, int], profile: Profile) -> int:
    """Returns how many bytes of data fit on the devices with the full protection of the redundancy profile.

    `space` gives each device's bytes. A device holds at most one fragment of a block, and fragments are spread evenly
    over nodes and zones. So a disk that is much larger than the others cannot be filled completely.
    """
    if len(devices) < profile.fragments:
        return 0
    fullest = compute_spread(domains_of((device.zone, device.node) for device in devices), profile.fragments)
    zones: dict[str, dict[NodeId, list[int]]] = {}
    for device in devices:
        zones.setdefault(device.zone, {}).setdefault(device.node, []).append(space.get(device.device, 0))

    def exceeds_capacity(fragment_bytes: int) -> bool:
        """Returns whether the devices are too small to store `fragment_bytes` for each of the profile's fragments."""
        placed = 0
        for nodes in zones.values():
            on_nodes = (sum(min(size, fragment_bytes) for size in sizes) for sizes in nodes.values())
            in_zone = sum(min(size, fullest.nodes[0] * fragment_bytes) for size in on_nodes)
            placed += min(in_zone, fullest.zones[0] * fragment_bytes)
        return placed < profile.fragments * fragment_bytes

    candidates = range(1, min(sum(space.values()) // profile.fragments + 1, 1 << 62))
    return profile.data * bisect_left(candidates, True, key=exceeds_capacity)
