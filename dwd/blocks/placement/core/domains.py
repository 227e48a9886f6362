"""Describes a cluster's failure domains and how a block's fragments are spread over them.

Fragments are spread evenly over zones, then nodes, then devices (`dwd.blocks.placement.core.placement`). So the number
of nodes and devices in each zone is enough to tell which failures a block survives. The actual placement does not have
to be examined.
"""

from collections import Counter
from collections.abc import Hashable, Iterable
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.policy import Goal
from dwd.base.units import counted

DEVICES_MAX = 65_535


@frozen
class Domains:
    """The cluster's shape: how many devices each node and rack has, grouped by zone.

    Node n of zone z has `zones[z][n]` devices, at least 1. A cluster without zones counts as a single zone. Likewise,
    rack r of zone z has `racks[z][r]` devices. `racks` is empty if every zone is one rack.
    """

    zones: tuple[tuple[int, ...], ...]
    racks: tuple[tuple[int, ...], ...] = ()

    @property
    def devices(self) -> int:
        return sum(sum(zone) for zone in self.zones)

    @property
    def nodes(self) -> int:
        return sum(len(zone) for zone in self.zones)

    def __str__(self) -> str:
        parts = [counted(self.devices, "device", commas=True), counted(self.nodes, "node", commas=True)]
        if len(self.zones) > 1:
            parts.append(counted(len(self.zones), "zone", commas=True))
        return " on ".join(parts[:2]) + "".join(f" in {part}" for part in parts[2:])


@frozen
class Spread:
    """A block's nonzero fragment counts per zone, node and device, in descending order."""

    zones: tuple[int, ...]
    nodes: tuple[int, ...]
    devices: tuple[int, ...]


@frozen
class Survived:
    """The number of simultaneous device, node or zone failures tolerated in the worst case."""

    devices: int
    nodes: int
    zones: int


def domains_of(devices: Iterable[tuple[str, Hashable]]) -> Domains:
    """Builds the cluster's shape from the (zone, node) of each device."""
    count = Counter(devices)
    by_zone: dict[str, list[int]] = {}
    for (zone, _), device_count in count.items():
        by_zone.setdefault(zone, []).append(device_count)
    return Domains(zones=tuple(sorted(tuple(sorted(nodes, reverse=True)) for nodes in by_zone.values())))


def build_even_domains(*, devices: int = 0, nodes: int = 0, zones: int = 0) -> Domains:
    """Returns a hypothetical cluster with devices spread evenly over nodes, and nodes over zones.

    A count of 0 is derived from the others, assuming one device per node. Raises InvalidArgument.
    """
    devices = devices or max(nodes, zones)
    nodes = nodes or max(devices, zones)
    zones = zones or 1
    if not 0 < zones <= nodes <= devices <= DEVICES_MAX:
        raise InvalidArgument(
            "blocks.impossible_cluster",
            (
                f"{counted(devices, 'device', commas=True)} on {counted(nodes, 'node', commas=True)} in "
                f"{counted(zones, 'zone', commas=True)} is not a valid cluster"
            ),
            hint=f"specify at least one node per zone, one device per node, and at most {DEVICES_MAX:,} devices",
        )
    per_node = [devices // nodes + (n < devices % nodes) for n in range(nodes)]
    return Domains(zones=tuple(tuple(per_node[z::zones]) for z in range(zones)))


@lru_cache(maxsize=1024)
def compute_spread(domains: Domains, fragments: int) -> Spread:
    """Returns how a block's fragments are distributed over zones, nodes and devices.

    A device gets a second fragment only after every device has a fragment.
    """
    in_zone, on_node = [0] * len(domains.zones), [[0] * len(zone) for zone in domains.zones]
    if not domains.devices:
        return Spread(zones=(), nodes=(), devices=())
    for number in range(fragments):
        rounds = number // domains.devices + 1
        free = [z for z, zone in enumerate(domains.zones) if in_zone[z] < rounds * sum(zone)]
        z = min(free, key=in_zone.__getitem__)
        nodes = [n for n, devices in enumerate(domains.zones[z]) if on_node[z][n] < rounds * devices]
        n = min(nodes, key=on_node[z].__getitem__)
        in_zone[z] += 1
        on_node[z][n] += 1
    held = [(devices, on_node[z][n]) for z, zone in enumerate(domains.zones) for n, devices in enumerate(zone)]
    return Spread(
        zones=_sort_nonzero_descending(in_zone),
        nodes=_sort_nonzero_descending(fragments for _, fragments in held),
        devices=_sort_nonzero_descending(
            count // devices + (d < count % devices) for devices, count in held for d in range(devices)
        ),
    )


def compute_tolerance(domains: Domains, *, data: int, parity: int) -> Survived:
    """Returns the failures that a block with these fragment counts tolerates on the domains."""
    counts = compute_spread(domains, data + parity)
    return Survived(
        devices=_count_tolerated_failures(counts.devices, parity),
        nodes=_count_tolerated_failures(counts.nodes, parity),
        zones=_count_tolerated_failures(counts.zones, parity),
    )


def meets_goal(goal: Goal, domains: Domains, *, data: int, parity: int) -> bool:
    """Returns whether a block with these fragment counts survives the loss of one domain of the goal's kind."""
    if goal is Goal.RACK and domains.racks:  # racks are filled within their zones as nodes are
        return compute_tolerance(Domains(zones=domains.racks), data=data, parity=parity).nodes > 0
    tolerance = compute_tolerance(domains, data=data, parity=parity)
    losses = {Goal.DEVICE: tolerance.devices, Goal.NODE: tolerance.nodes}.get(goal, tolerance.zones)
    return goal is Goal.NONE or losses > 0


def _count_tolerated_failures(held: tuple[int, ...], parity: int) -> int:
    """Returns how many domains can fail, fullest first, without losing more than `parity` fragments."""
    lost = 0
    for number, fragments in enumerate(held):
        lost += fragments
        if lost > parity:
            return number
    return len(held)


def _sort_nonzero_descending(counts: Iterable[int]) -> tuple[int, ...]:
    return tuple(sorted((count for count in counts if count), reverse=True))
