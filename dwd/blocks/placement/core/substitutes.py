"""Where a fragment goes when its own device cannot take it.

Two rules hold for every block that is written, moved or repaired:

* no two fragments of a block share a device: the loss of one device costs one fragment, whatever else is wrong;
* a write that had to leave its place, or could not place every fragment, must still survive the loss of any one further
  failure domain. The domain is the node; where the cluster is so small that not even the layout's own places survive a
  node, it is the device.

Invariants: `one_more_loss` is judged over all fragments of the block as they will lie; nodes with the fewest fragments
are taken first.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence

from dwd.base.ids import DeviceId, NodeId


def one_more_loss(
    places: Sequence[DeviceId | None], intended: Sequence[DeviceId], nodes: Mapping[DeviceId, NodeId], parity: int
) -> bool:
    """Whether the block as placed (None: nowhere) survives one more node; one more device where the layout itself
    survives no node.

    With fewer devices than that takes nothing is stored: what cannot survive must not be acknowledged.
    """
    there = [device for device in places if device is not None]
    missing = len(places) - len(there)
    if parity == 0:
        return not missing
    if one_node(intended, nodes) <= parity:
        return one_node(there, nodes) + missing <= parity
    return _fullest(there) + missing <= parity


def apart(intended: Iterable[DeviceId]) -> list[DeviceId | None]:
    """The layout's places without second fragments on a device (a layout of few devices names some twice)."""
    found: list[DeviceId | None] = []
    for device in intended:
        found.append(None if device in found else device)
    return found


def substitute(
    index: int,
    places: Sequence[DeviceId | None],
    order: Iterable[DeviceId],
    nodes: Mapping[DeviceId, NodeId],
    usable: Callable[[DeviceId], bool],
    *,
    avoid: frozenset[DeviceId] = frozenset(),
    domains: Mapping[DeviceId, Hashable] | None = None,
) -> DeviceId | None:
    """The best other device for fragment `index` of a block at `places`, in the layout's order of preference; None
    where every device that could take it holds another fragment of the block. `domains` are those of the bucket's
    survival goal: the emptiest of them comes first.
    """
    others = {device for i, device in enumerate(places) if i != index and device is not None}
    per_node = Counter(nodes.get(device, NodeId(0)) for device in others)
    domains = domains or {}
    per_domain = Counter(domains[device] for device in others if device in domains)
    best: tuple[int, int, int] | None = None
    found: DeviceId | None = None
    for rank, device in enumerate(order):
        if device in avoid or device in others or device not in nodes or not usable(device):
            continue
        score = (per_domain[domains.get(device)], per_node[nodes[device]], rank)
        if best is None or score < best:
            best, found = score, device
    return found


def one_node(places: Iterable[DeviceId], nodes: Mapping[DeviceId, NodeId]) -> int:
    """The most fragments of a block at `places` that go with one node."""
    return _fullest(nodes.get(device, NodeId(0)) for device in places)


def _fullest(domains: Iterable[int]) -> int:
    return max(Counter(domains).values(), default=0)
