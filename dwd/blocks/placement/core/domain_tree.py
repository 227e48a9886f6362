"""Builds a layout's tree of failure domains, and computes how many fragments each domain may and should hold.

The tree has the levels root > zone > rack > node > device.

A layout hashes blocks into partitions, and gives each partition an ordered list of devices. A *slot* is one entry of
such a list, and its *rank* is its position in the list. A block with n fragments uses the first n entries. Two sets of
numbers control placement:
* `levels[n]` of a domain is a limit. It is how many entries the domain's fullest child gets if n entries are spread
  evenly. No child may hold more, so every prefix of every list is spread as evenly as the cluster's shape allows.
* `targets[rank]` of a device is its share. It is how many slots the device should hold in ranks 0 to `rank` of all
  partitions. The share is proportional to the device's weight, as far as the limits allow.

Targets are exact only for the fragment counts of the redundancy profiles in use, and are interpolated in between.
Exact targets at every rank would move data needlessly where domains have unequal sizes.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from dwd.blocks.placement.core.layout import LayoutDevice

ROOT = 0


@dataclass(slots=True)
class Domain:
    """One failure domain in the tree. `capacity` is the number of devices in it."""

    weight: int = 0
    capacity: int = 0
    children: list[int] = field(default_factory=list)
    levels: list[int] = field(default_factory=list)


class Domains:
    """The domain tree, stored as the flat list `all`.

    `paths[i]` holds the indexes in `all` of device i's zone, rack, node and leaf. `node_of[i]` is its node's number,
    counted from 0. `node_paths` holds the zone, rack and node indexes for each node number.
    """

    def __init__(self, table: Sequence[LayoutDevice], width: int) -> None:
        self.all: list[Domain] = [Domain()]
        self.paths: list[tuple[int, int, int, int]] = []
        self.members: list[list[int]] = []
        """The indexes of each node's devices, by node number."""
        self.node_of: list[int] = []
        self.node_paths: list[tuple[int, int, int]] = []
        self._build(table)
        for domain in self.all:
            capacities = [self.all[c].capacity for c in domain.children] or [1]
            domain.levels = [_compute_max_per_child(capacities, n) for n in range(min(width, domain.capacity) + 2)]

    def compute_targets(self, partitions: int, width: int, held_for: Iterable[int]) -> list[list[float]]:
        """Returns how many slots each device should hold, as `targets[rank][device]`.

        Each value covers list positions 0 to `rank` of all partitions.

        `held_for` lists the fragment counts for which the layout must be balanced.
        """
        rows: list[list[float]] = []
        low = [0.0] * len(self.paths)
        for high_at in sorted({min(width, max(1, n)) for n in held_for} | {width}):
            low_at, high = len(rows), self._compute_shares(partitions, high_at, None)
            between = [high]
            for n in range(
                high_at - 1, low_at, -1
            ):  # downwards: what the levels force at n holds for those below it too
                part = (n - low_at) / (n + 1 - low_at)
                interpolated = [a + (b - a) * part for a, b in zip(low, between[-1], strict=True)]
                between.append(self._compute_shares(partitions, n, interpolated))
            rows += reversed(between)
            low = high
        return rows

    def _compute_shares(self, partitions: int, held: int, desired: Sequence[float] | None) -> list[float]:
        """Returns how many slots each device should get in the first `held` positions of all device lists.

        No domain gets more than the limits in `levels` allow.

        Slots are divided in proportion to `desired` if it is given, and otherwise by weight.
        """
        weights = [float(domain.weight) for domain in self.all]
        if desired is not None:
            weights = [0.0] * len(self.all)
            for path, share in zip(self.paths, desired, strict=True):
                for domain in path:
                    weights[domain] += share
        shares = [0.0] * len(self.all)
        queue = [(ROOT, held, float(partitions * held))]
        while queue:
            index, inside, total = queue.pop()
            shares[index] = total
            parent = self.all[index]
            if not parent.children:
                continue
            inside_max = [
                min(parent.levels[min(inside, parent.capacity)], self.all[c].capacity) for c in parent.children
            ]
            caps = [partitions * n for n in inside_max]
            split = _split_by_weight([weights[c] for c in parent.children], caps, total)
            queue.extend(zip(parent.children, inside_max, split, strict=True))
        return [shares[path[3]] for path in self.paths]

    def _build(self, table: Sequence[LayoutDevice]) -> None:
        indexes: dict[tuple[object, ...], int] = {(): ROOT}
        nodes: dict[int, int] = {}
        for number, device in enumerate(table):
            path, parent = [], ROOT
            names = (device.zone, device.rack, device.node, device.device)
            for depth in range(1, len(names) + 1):
                index = indexes.get(names[:depth])
                if index is None:
                    index = indexes[names[:depth]] = len(self.all)
                    self.all.append(Domain())
                    self.all[parent].children.append(index)
                path.append(index)
                parent = index
            for index in (ROOT, *path):
                self.all[index].weight += device.weight
                self.all[index].capacity += 1
            self.paths.append((path[0], path[1], path[2], path[3]))
            node = nodes.setdefault(path[2], len(self.members))
            if node == len(self.members):
                self.members.append([])
                self.node_paths.append((path[0], path[1], path[2]))
            self.members[node].append(number)
            self.node_of.append(node)


def _compute_max_per_child(capacities: Sequence[int], slots: int) -> int:
    """Spreads `slots` as evenly as the children's capacities allow, and returns how many the fullest child gets."""
    level, wanted = 0, min(slots, sum(capacities))
    while sum(min(level, c) for c in capacities) < wanted:
        level += 1
    return level


def _split_by_weight(weights: Sequence[float], caps: Sequence[int], total: float) -> list[float]:
    """Splits `total` into shares proportional to `weights`. Any excess over a cap is redistributed to the others."""
    shares = [0.0] * len(weights)
    free, rest = set(range(len(weights))), min(total, float(sum(caps)))
    while free:
        weight = sum(weights[i] for i in free)
        if weight <= 0:
            weights = [1.0] * len(weights)
            continue
        full = {i for i in free if rest * weights[i] / weight >= caps[i]}
        if not full:
            for i in free:
                shares[i] = rest * weights[i] / weight
            break
        for i in full:
            shares[i] = float(caps[i])
        rest -= sum(caps[i] for i in full)
        free -= full
    return shares
