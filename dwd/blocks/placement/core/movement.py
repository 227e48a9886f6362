"""Computes how much data a layout change moves, and the failure tolerance before, during and after the move.

A layout hashes blocks into partitions, and assigns each partition to a list of devices. A block moves atomically: its
metadata changes once all its fragments are written and read back (`dwd.blocks.healing.repair`). So during the move,
each block normally has either its old or its new placement (`Survival.during`). But if a target device rejects writes,
its fragment stays where it was. `Survival.at_worst` covers that case by assuming the worst possible mix of old and new
locations.

Tolerance is the number of arbitrary zones, racks, nodes or devices that can fail together while every block stays
readable. The worst partition determines it.

Finding the f domains that together hold the most fragments is the maximum coverage problem, which is NP-hard. The sum
of the f largest domains gives a cheap upper bound. Combinations are enumerated only if that bound is inconclusive.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import field
from functools import cached_property

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId
from dwd.base.policy import Goal, Policy
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.losses import domains_by_device
from dwd.blocks.placement.core.profiles import Profile


@frozen
class Load:
    """The bytes stored under one redundancy profile, before redundancy is added."""

    profile: Profile
    data_bytes: int
    auto: Policy | None = None
    """The buckets' storage policy if they let dwd choose the profile (`auto`), and otherwise None.

    The policy's `tier` is always set.
    """
    is_kept: bool = False
    """Whether automatic re-encoding is off. Blocks are then re-encoded only if the layout has too few devices."""
    converted: Profile | None = None
    """The profile to which the change of layout converts the blocks, if any."""
    blocks: int = field(default=0, compare=False)
    fragments: int = field(default=0, compare=False)
    """How many blocks and fragments hold those bytes. Both are 0 if unknown."""


@frozen
class Losses:
    """How many zones, racks, nodes or devices can fail at once while every block stays readable."""

    zones: int
    racks: int
    nodes: int
    devices: int

    def min_with(self, other: Losses) -> Losses:
        return Losses(
            zones=min(self.zones, other.zones),
            racks=min(self.racks, other.racks),
            nodes=min(self.nodes, other.nodes),
            devices=min(self.devices, other.devices),
        )


@frozen
class Survival:
    """A profile's failure tolerance across a layout change. A first layout has only `after`.

    `at_worst` applies if devices stop accepting data during the move.
    """

    profile: Profile
    before: Losses | None
    during: Losses | None
    at_worst: Losses | None
    after: Losses
    converted: Profile | None = None


@frozen
class DeviceMovement:
    """How a layout change affects one device.

    The slot counts say in how many partitions the device holds a fragment, for the profile with the most fragments. The
    byte counts are sizes on disk.
    """

    device: DeviceId
    node: NodeId
    slots_before: int
    slots_after: int
    bytes_in: int
    bytes_out: int


class Movement:
    """The effects of moving the stored data between two layouts. Properties are computed lazily and cached."""

    def __init__(self, before: Layout | None, after: Layout, loads: Sequence[Load]) -> None:
        self._before = before
        self._after = after
        self._loads = tuple(loads)
        self._width = max((load.profile.fragments for load in loads), default=after.width)
        self._partitions = max(after.partitions, before.partitions if before is not None else 1)
        devices = {d.device: d for d in (*(before.devices if before is not None else ()), *after.devices)}
        self._domains = [domains_by_device(devices.values(), level) for level in _LEVELS]

    @cached_property
    def devices(self) -> tuple[DeviceMovement, ...]:
        """The change for every device of either layout, sorted by id."""
        outgoing, incoming = Counter[DeviceId](), Counter[DeviceId]()
        slots_before = Counter[DeviceId]()
        slots_after = Counter[DeviceId]()
        weights = self._bytes_by_fragment_index
        for old, new in self._iter_placements(self._width):
            slots_before.update(old)
            slots_after.update(new)
            for rank, device in enumerate(new):
                if old and old[rank] != device:
                    outgoing[old[rank]] += weights[rank]
                    incoming[device] += weights[rank]
        nodes = {d.device: d.node for layout in (self._before, self._after) if layout for d in layout.devices}
        parts = self._partitions
        return tuple(
            DeviceMovement(
                device=device,
                node=nodes[device],
                slots_before=slots_before[device],
                slots_after=slots_after[device],
                bytes_in=incoming[device] // parts,
                bytes_out=outgoing[device] // parts,
            )
            for device in sorted(nodes)
        )

    @cached_property
    def moved_bytes(self) -> int:
        return self._moved_bytes_and_slots[0]

    @cached_property
    def least_bytes(self) -> int:
        """A lower bound on the bytes that must move: the total net growth of the devices that gain data."""
        if self._before is None:
            return 0
        weights, gains = self._bytes_by_fragment_index, Counter[DeviceId]()
        for old, new in self._iter_placements(self._width):
            for rank, weight in enumerate(weights):
                gains[new[rank]] += weight
                gains[old[rank]] -= weight
        return sum(gain for gain in gains.values() if gain > 0) // self._partitions

    @cached_property
    def stored_bytes(self) -> int:
        """The total bytes on all devices, including redundancy."""
        return sum(self._bytes_by_fragment_index)

    @cached_property
    def moved_slots(self) -> int:
        return self._moved_bytes_and_slots[1]

    @cached_property
    def survivals(self) -> tuple[Survival, ...]:
        """The failure tolerance of each profile, in the order of the constructor's `loads`."""
        changes = dict.fromkeys((load.profile, load.converted) for load in self._loads)
        return tuple(self._compute_conversion_survival(profile, converted) for profile, converted in changes)

    @cached_property
    def bytes_after(self) -> dict[DeviceId, int]:
        """The bytes that each device stores once all blocks are moved and converted."""
        stored = Counter[DeviceId]()
        for load in self._loads:
            profile = load.converted or load.profile
            for _, new in self._iter_placements(profile.fragments):
                stored.update(dict.fromkeys(new, load.data_bytes // profile.data))
        return {device: size // self._partitions for device, size in stored.items()}

    def compute_survival(self, profile: Profile) -> Survival:
        """Returns the failure tolerance of the profile's blocks before, during and after the change."""
        pairs = list(set(self._iter_placements(profile.fragments)))
        parity = profile.parity
        after = self._compute_tolerated_losses(parity, ((new,) for _, new in pairs))
        if self._before is None:
            return Survival(profile=profile, before=None, during=None, at_worst=None, after=after)
        before = self._compute_tolerated_losses(parity, ((old,) for old, _ in pairs))
        mixed = self._compute_tolerated_losses(parity, ((old, new) for old, new in pairs if old != new))
        during = before.min_with(after)
        return Survival(profile=profile, before=before, during=during, at_worst=mixed.min_with(during), after=after)

    def _compute_conversion_survival(self, profile: Profile, converted: Profile | None) -> Survival:
        """Like `compute_survival`, for blocks that may also be converted to another profile.

        A conversion replaces a block atomically, so old and new locations never mix.
        """
        if converted is None or self._before is None:
            return self.compute_survival(profile)
        before = self._compute_tolerated_losses(
            profile.parity, {(old,) for old, _ in self._iter_placements(profile.fragments)}
        )
        after = self._compute_tolerated_losses(
            converted.parity, {(new,) for _, new in self._iter_placements(converted.fragments)}
        )
        during = before.min_with(after)
        return Survival(
            profile=profile, before=before, during=during, at_worst=during, after=after, converted=converted
        )

    @cached_property
    def _moved_bytes_and_slots(self) -> tuple[int, int]:
        total = slots = 0
        weights = self._bytes_by_fragment_index
        for old, new in self._iter_placements(self._width):
            for rank, weight in enumerate(weights):
                if old and old[rank] != new[rank]:
                    total += weight
                    slots += 1
        return total // self._partitions, slots

    @cached_property
    def _bytes_by_fragment_index(self) -> list[int]:
        """The total bytes on disk for each fragment index."""
        ranks = [0] * self._width
        for load in self._loads:
            for rank in range(load.profile.fragments):
                ranks[rank] += load.data_bytes // load.profile.data
        return ranks

    def _iter_placements(self, fragments: int) -> Iterator[tuple[tuple[DeviceId, ...], tuple[DeviceId, ...]]]:
        """Yields each partition's old and new fragment locations, using the larger of the two partition counts."""
        for partition in range(self._partitions):
            yield (
                _list_devices(self._before, partition, self._partitions, fragments),
                _list_devices(self._after, partition, self._partitions, fragments),
            )

    def _compute_tolerated_losses(self, parity: int, stripes: Iterable[tuple[Sequence[DeviceId], ...]]) -> Losses:
        least = [parity] * len(_LEVELS)
        for stripe in stripes:
            for level, domains in enumerate(self._domains):
                choices = [{domains[d] for d in places} for places in zip(*stripe, strict=True)]
                if least[level]:
                    least[level] = _count_tolerated_failures(choices, parity, least[level])
        return Losses(zones=least[0], racks=least[1], nodes=least[2], devices=least[3])


_LEVELS = (Goal.ZONE, Goal.RACK, Goal.NODE, Goal.DEVICE)


def _list_devices(layout: Layout | None, partition: int, partitions: int, fragments: int) -> tuple[DeviceId, ...]:
    if layout is None:
        return ()
    devices = layout.device_list(partition * layout.partitions // partitions)
    return tuple(devices[i % len(devices)] for i in range(fragments))


def _count_tolerated_failures(choices: Sequence[set[Hashable]], parity: int, limit: int) -> int:
    """Returns how many domains can fail in the worst case without losing more than `parity` fragments.

    The result is at most `limit`. `choices[i]` holds the domains in which fragment i may be.
    """
    covers: dict[Hashable, int] = {}
    for fragment, domains in enumerate(choices):
        for domain in domains:
            covers[domain] = covers.get(domain, 0) | 1 << fragment
    sets = sorted(covers.values(), key=int.bit_count, reverse=True)
    survived = limit
    while survived and sum(map(int.bit_count, sets[:survived])) > parity and _can_exceed_parity(sets, survived, parity):
        survived -= 1
    return survived


def _can_exceed_parity(sets: Sequence[int], count: int, parity: int, union: int = 0, start: int = 0) -> bool:
    """Returns whether `count` more domain failures could bring the number of lost fragments above `parity`.

    Each element of `sets` is a bit set of one domain's fragments, and they must be sorted largest first. `union` holds
    the fragments that are already lost.
    """
    covered = union.bit_count()
    if covered > parity:
        return True
    for index in range(start, len(sets)):
        if covered + sum(map(int.bit_count, sets[index : index + count])) <= parity:
            return False
        if _can_exceed_parity(sets, count - 1, parity, union | sets[index], index + 1):
            return True
    return False
