"""Computes how many fragments a block would lose if one more failure domain failed.

A layout hashes blocks into partitions, and assigns each partition to a list of devices. Results are for the partition
that loses the most fragments.

Invariant: a fragment on a device that is already down is counted only once, even if that device's domain fails too.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping
from typing import Protocol, assert_never

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId
from dwd.base.policy import Goal
from dwd.blocks.placement.core.layout import Layout

_DOWN = -1


class Located(Protocol):
    """A device with its node, rack and zone."""

    @property
    def device(self) -> DeviceId: ...
    @property
    def node(self) -> NodeId: ...
    @property
    def zone(self) -> str: ...
    @property
    def rack(self) -> str: ...


@frozen
class FragmentLosses:
    """Counts a block's unavailable fragments in the worst partition.

    `now` counts the fragments on devices that are down. `then` maps each failure domain that holds fragments to the
    number that would be unavailable if that domain also failed.
    """

    now: int
    then: Mapping[Hashable, int]


def domain_of(device: Located, level: Goal) -> Hashable:
    """Returns the device's failure domain at this level. Racks in different zones may have the same name."""
    match level:
        case Goal.ZONE:
            return device.zone
        case Goal.RACK:
            return device.zone, device.rack
        case Goal.NODE:
            return device.node
        case Goal.DEVICE | Goal.NONE:
            return device.device
        case _:
            assert_never(level)


def domains_by_device(devices: Iterable[Located], level: Goal) -> dict[DeviceId, Hashable]:
    return {device.device: domain_of(device, level) for device in devices}


def fragment_losses(layout: Layout, fragments: int, domains: Mapping[DeviceId, Hashable]) -> FragmentLosses:
    """Computes the worst-case losses over all partitions. Devices absent from `domains` count as down."""
    names = list(dict.fromkeys(domains.values()))
    numbers = {name: number for number, name in enumerate(names)}
    slot_domains = [numbers[domains[entry.device]] if entry.device in domains else _DOWN for entry in layout.devices]
    width = layout.width
    ranks = [[slot_domains[slot] for slot in layout.slots[rank % width :: width]] for rank in range(fragments)]
    holding = set[int]().union(*ranks)
    now, then = 0, [int(number in holding) for number in range(len(names))]
    # Most partitions have every fragment up and in a domain of its own, so they cannot raise any count.
    for stripe in {row for row in zip(*ranks, strict=True) if _DOWN in row or len(set(row)) < fragments}:
        down = stripe.count(_DOWN)
        now = max(now, down)
        for number in stripe:
            if number != _DOWN and (lost := down + stripe.count(number)) > then[number]:
                then[number] = lost
    return FragmentLosses(now=now, then={name: max(now, lost) for name, lost in zip(names, then, strict=True) if lost})


def survives_domain_loss(places: Iterable[DeviceId | None], domains: Mapping[DeviceId, Hashable], parity: int) -> bool:
    """Returns whether a block stays readable after any single domain fails. None marks a missing fragment."""
    held = Counter(None if device is None else domains.get(device) for device in places)
    return held.pop(None, 0) + max(held.values(), default=0) <= parity
