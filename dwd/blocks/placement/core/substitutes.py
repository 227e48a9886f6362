"""Chooses a substitute device for a fragment whose assigned device cannot store it.

Two rules hold for every block that is written, moved or repaired:
* No two fragments of a block share a device, so the loss of one device never costs more than one fragment.
* A write that used a substitute, or omitted a fragment, must still survive the loss of any one node. In a very small
  cluster, even the layout's own placement cannot survive that. The write must then survive the loss of any one device.

Invariants: `survives_one_more_loss` considers the final locations of all the block's fragments. Substitutes are taken
first from the nodes that have the fewest of the block's fragments.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence

from dwd.base.ids import DeviceId, NodeId


def survives_one_more_loss(
    places: Sequence[DeviceId | None], intended: Sequence[DeviceId], nodes: Mapping[DeviceId, NodeId], parity: int
) -> bool:
    """Returns whether the block survives one more node failure. None in `places` marks a missing fragment.

    If the layout itself tolerates no node failure, it checks one device failure instead. A write that fails this check
    must not be acknowledged.
    """
    present = [device for device in places if device is not None]
    missing = len(places) - len(present)
    if parity == 0:
        return not missing
    if count_on_fullest_node(intended, nodes) <= parity:
        return count_on_fullest_node(present, nodes) + missing <= parity
    return _count_in_fullest_domain(present) + missing <= parity


def mask_repeated_devices(intended: Iterable[DeviceId]) -> list[DeviceId | None]:
    """Replaces each repeat of a device with None.

    A layout assigns a device more than once if the block has more fragments than the layout has devices.
    """
    distinct: list[DeviceId | None] = []
    for device in intended:
        distinct.append(None if device in distinct else device)
    return distinct


def choose_substitute(
    index: int,
    places: Sequence[DeviceId | None],
    order: Iterable[DeviceId],
    nodes: Mapping[DeviceId, NodeId],
    usable: Callable[[DeviceId], bool],
    *,
    avoid: frozenset[DeviceId] = frozenset(),
    domains: Mapping[DeviceId, Hashable] | None = None,
) -> DeviceId | None:
    """Returns the best substitute for fragment `index`, or None if every usable device has another fragment.

    `domains` maps devices to the failure domains of the bucket's survival goal. The domain with the fewest of the
    block's fragments is preferred, then the node with the fewest, and then the device that comes first in `order`.
    """
    others = {device for i, device in enumerate(places) if i != index and device is not None}
    per_node = Counter(nodes.get(device, NodeId(0)) for device in others)
    domains = domains or {}
    per_domain = Counter(domains[device] for device in others if device in domains)
    best: tuple[int, int, int] | None = None
    chosen: DeviceId | None = None
    for rank, device in enumerate(order):
        if device in avoid or device in others or device not in nodes or not usable(device):
            continue
        score = (per_domain[domains.get(device)], per_node[nodes[device]], rank)
        if best is None or score < best:
            best, chosen = score, device
    return chosen


def count_on_fullest_node(places: Iterable[DeviceId], nodes: Mapping[DeviceId, NodeId]) -> int:
    """Returns the largest number of the block's fragments on any single node."""
    return _count_in_fullest_domain(nodes.get(device, NodeId(0)) for device in places)


def _count_in_fullest_domain(domains: Iterable[int]) -> int:
    return max(Counter(domains).values(), default=0)
