"""Assigns each partition an ordered list of devices, filling all lists one position (rank) at a time.

A slot is one position in one list. A device's share is the number of slots that it should hold. Every prefix of a list
stays spread over failure domains, balanced and, if possible, unchanged. Each rank is filled in three steps:

1. Each slot keeps its previous device, wherever the failure domains allow that.
2. Each empty slot gets a device that is below its share. Devices are ranked by weighted rendezvous hashing, first over
   nodes and then over the node's devices. A device is favored if it forces no later entry of the list to move.
3. Slots are reassigned one at a time, to devices below their share and away from devices above it. If no direct move is
   possible, slots shift along the shortest chain of devices.

A device is within its share when it holds between floor(0.99 x target) and ceil(1.01 x target) slots. This 1% tolerance
keeps rounding from moving data. It is half of the 2% that `placement` guarantees.
Source: rendezvous hashing, Thaler & Ravishankar 1998; weights after Schindelhauer & Schomaker 2005; the chains are
augmenting paths of a bipartite flow (Ford & Fulkerson 1956).
"""

import hashlib
import math
from array import array
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from dwd.blocks.placement.core.domain_tree import ROOT, Domains
from dwd.blocks.placement.core.layout import LayoutDevice

NONE = -1
SLACK = 0.01
CANDIDATES_MAX = 128
"""The maximum number of devices to consider for an empty slot.

The planner looks for a device that does not force a later entry of the same list to move.
"""
VAIN_MAX = 64
"""A balancing pass stops after it fails to find a slot for this many underfull devices in a row."""
CHAIN_CHECKS_MAX = 60_000
"""The maximum number of moves examined in one search for an augmenting path.

This searches a small cluster fully. A large cluster can be balanced by direct moves.
"""
CHAIN_FAILURES_MAX = 8
"""The number of failed searches for an augmenting path after which a list position is left unbalanced."""
HARM_MAX = 3
"""The cap on a candidate device's penalty, which is the number of later list entries that it would displace."""
_ROUNDING = 1e-6
_STRIDE = 0x9E37
"""The step from one visited partition to the next.

The step is odd and the partition count is a power of two, so every partition is visited.
"""


class Planner:
    """Computes one layout. `kept[partition][rank]` is the slot's previous device, or NONE."""

    def __init__(
        self,
        table: Sequence[LayoutDevice],
        *,
        partitions: int,
        width: int,
        held_for: Iterable[int],
        kept: list[list[int]],
    ) -> None:
        self._partitions, self._width, self._count = partitions, width, len(table)
        self._domains = Domains(table, width)
        widths = {min(width, max(1, n)) for n in held_for}
        self._data_ranks = max(widths, default=width)
        """The number of list positions that store fragments. Changing a later position moves no data."""
        self._targets = self._domains.compute_targets(partitions, width, widths)
        self._preference = _Preference(table, self._domains, partitions)
        self._kept = kept
        self._fresh = all(device == NONE for row in kept for device in row)
        self._lists: list[list[int]] = [[NONE] * width for _ in range(partitions)]
        self._inside: list[dict[int, int]] = [{} for _ in range(partitions)]
        """For each partition, the number of its entries assigned to each domain so far."""
        self._used = [0] * self._count
        self._lower: list[int] = []
        self._upper: list[int] = []
        self._underfull_count = 0
        """The number of devices below their share. It is used while empty slots are being filled."""

    def run(self) -> list[list[int]]:
        for rank in range(self._width):
            self._lower = [math.floor(t * (1 - SLACK) + _ROUNDING) for t in self._targets[rank]]
            self._upper = [math.ceil(t * (1 + SLACK) - _ROUNDING) for t in self._targets[rank]]
            self._underfull_count = 0
            self._keep_previous_devices(rank)
            self._underfull_count = sum(have < low for have, low in zip(self._used, self._lower, strict=True))
            for partition in range(self._partitions):
                if self._lists[partition][rank] == NONE:
                    self._assign_device(partition, rank, self._choose_device(partition, rank))
            self._balance(rank)
        return self._lists

    def _keep_previous_devices(self, rank: int) -> None:
        for partition, kept in enumerate(self._kept):
            device = kept[rank]
            if device != NONE and self._fits(partition, rank, device):
                self._assign_device(partition, rank, device)

    def _choose_device(self, partition: int, rank: int) -> int:
        """Picks a device for an empty slot.

        It prefers the device that displaces the fewest later entries of the list, and then a device that is below its
        share.
        """
        best, best_cost = NONE, HARM_MAX * 2 + 2
        for device in islice(self._iter_candidates(partition, rank), CANDIDATES_MAX):
            if self._fresh:
                return device
            has_its_share = self._underfull_count > 0 and self._used[device] >= self._lower[device]
            cost = 2 * self._count_displaced(partition, rank, device) + has_its_share
            if cost < best_cost:
                best, best_cost = device, cost
                if not cost:
                    break
        return best if best != NONE else self._choose_least_full(partition, rank)

    def _iter_candidates(self, partition: int, rank: int) -> Iterator[int]:
        """Yields the devices that the failure domains allow and that can take another slot, in order of preference."""
        inside, domains, used, upper = self._inside[partition], self._domains.all, self._used, self._upper
        fits: dict[int, bool] = {}
        for node in self._preference.nodes(partition):
            parent, parent_count = ROOT, rank
            for domain in self._domains.node_paths[node]:
                count = inside.get(domain, 0)
                fit = fits.get(domain)
                if fit is None:
                    fit = fits[domain] = count < domains[parent].levels[parent_count + 1]
                if not fit:
                    break
                parent, parent_count = domain, count
            else:
                level = domains[parent].levels[parent_count + 1]
                members = [
                    device
                    for device in self._domains.members[node]
                    if used[device] < upper[device] and inside.get(self._domains.paths[device][3], 0) < level
                ]
                yield from members if len(members) < 2 else self._preference.sort_devices(partition, members)

    def _choose_least_full(self, partition: int, rank: int) -> int:
        """Returns the least overfull device that the failure domains allow. This is the fallback if all are full."""
        fitting = [d for d in range(self._count) if self._fits(partition, rank, d)]
        return min(fitting, key=lambda d: (self._used[d] / max(1.0, self._targets[rank][d]), d))

    def _balance(self, rank: int) -> None:
        self._fill_underfull_devices(rank)
        used, lower, upper = self._used, self._lower, self._upper
        unbalanced = [device for device in range(self._count) if not lower[device] <= used[device] <= upper[device]]
        holders = self._list_partitions_by_device(rank) if unbalanced else []
        failures = 0
        for device in unbalanced:
            while failures < CHAIN_FAILURES_MAX and not lower[device] <= used[device] <= upper[device]:
                failures += not self._move_along_path(device, rank, holders, gives=used[device] > upper[device])

    def _fill_underfull_devices(self, rank: int) -> None:
        """Moves slots to the devices that are below their share.

        It first tries moves that take from overfull devices, and that displace no later entry of a list.
        """
        used, lower, upper = self._used, self._lower, self._upper
        middle = [max(low, math.floor(t)) for low, t in zip(lower, self._targets[rank], strict=True)]
        self._transfer_slots(rank, upper, middle, harmless=True)
        self._transfer_slots(rank, middle, lower, harmless=True)
        if any(have < low for have, low in zip(used, lower, strict=True)):
            self._transfer_slots(rank, lower, lower, harmless=True)
            self._transfer_slots(rank, lower, lower, harmless=False)

    def _transfer_slots(self, rank: int, floors: Sequence[int], enough: Sequence[int], *, harmless: bool) -> None:
        """Moves slots from devices with more than `floors[device]` slots to those with fewer than `enough[device]`.

        With `harmless`, a move is skipped if it would displace a later entry of the same list.
        """
        used, lists = self._used, self._lists
        spare = sum(max(0, have - floor) for have, floor in zip(used, floors, strict=True))
        misses = 0
        for taker in range(self._count):
            if not spare or misses >= VAIN_MAX:
                return
            if used[taker] >= enough[taker]:
                continue
            misses += 1
            for partition in self._iter_partitions(taker, rank):
                giver = lists[partition][rank]
                if used[giver] <= floors[giver] or giver == taker:
                    continue
                if self._can_transfer(partition, rank, giver, taker, harmless=harmless):
                    self._reassign_slot(partition, rank, giver, taker)
                    spare -= 1
                    misses = 0
                    if used[taker] >= enough[taker] or not spare:
                        break

    def _can_transfer(self, partition: int, rank: int, giver: int, taker: int, *, harmless: bool) -> bool:
        self._decrement_usage(partition, giver)
        fits = self._fits(partition, rank, taker)
        fits = fits and not (harmless and self._count_displaced(partition, rank, taker))
        self._increment_usage(partition, giver)
        return fits

    def _move_along_path(self, start: int, rank: int, holders: list[set[int]], *, gives: bool) -> bool:
        """Moves one slot along an augmenting path, and returns whether such a path was found.

        The device `start` loses the slot if `gives` is true, and gains it otherwise.
        """
        parents: dict[int, tuple[int, int]] = {start: (NONE, NONE)}
        queue = [start]
        budget = iter(range(CHAIN_CHECKS_MAX))
        for device in queue:
            for peer, partition in self._find_transfers(device, rank, holders, parents, budget, gives=gives):
                parents[peer] = (device, partition)
                if self._used[peer] < self._upper[peer] if gives else self._used[peer] > self._lower[peer]:
                    self._apply_path(peer, rank, parents, holders, gives=gives)
                    return True
                queue.append(peer)
        return False

    def _find_transfers(
        self,
        device: int,
        rank: int,
        holders: list[set[int]],
        parents: dict[int, tuple[int, int]],
        budget: Iterator[int],
        *,
        gives: bool,
    ) -> Iterator[tuple[int, int]]:
        """Yields the (other device, partition) of each slot that `device` could give away or take.

        When `device` gives, the slots that already differ from the previous layout come first.
        """
        own = sorted(holders[device], key=lambda p: (self._kept[p][rank] == device, p)) if gives else ()
        for harmless in (True,) if self._fresh else (True, False):
            if gives:
                pairs = ((peer, p) for p in own for peer in range(self._count))
            else:
                pairs = ((self._lists[p][rank], p) for p in self._iter_partitions(device, rank))
            for peer, partition in pairs:
                if peer in parents:
                    continue
                if next(budget, None) is None:
                    return
                giver, taker = (device, peer) if gives else (peer, device)
                if self._can_transfer(partition, rank, giver, taker, harmless=harmless):
                    yield peer, partition

    def _apply_path(
        self, end: int, rank: int, parents: dict[int, tuple[int, int]], holders: list[set[int]], *, gives: bool
    ) -> None:
        device, (parent, partition) = end, parents[end]
        while parent != NONE:
            giver, taker = (parent, device) if gives else (device, parent)
            self._reassign_slot(partition, rank, giver, taker)
            holders[giver].discard(partition)
            holders[taker].add(partition)
            device, (parent, partition) = parent, parents[parent]

    def _list_partitions_by_device(self, rank: int) -> list[set[int]]:
        holders: list[set[int]] = [set() for _ in range(self._count)]
        for partition, row in enumerate(self._lists):
            holders[row[rank]].add(partition)
        return holders

    def _iter_partitions(self, device: int, rank: int) -> Iterator[int]:
        """Yields all partitions in a pseudorandom order that is specific to the device."""
        mask = self._partitions - 1
        start = self._preference.start(device, rank)
        for step in range(self._partitions):
            yield (start + step * _STRIDE) & mask

    def _count_displaced(self, partition: int, rank: int, device: int) -> int:
        """Counts the partition's later fragments that would have to move if `device` took this slot."""
        if self._fresh or rank + 1 >= self._data_ranks:
            return 0
        later = self._kept[partition][rank + 1 : self._data_ranks]
        if device in later:
            return 1
        previous = self._kept[partition][rank]
        if previous != NONE and self._domains.node_of[previous] == self._domains.node_of[device]:
            return 0
        inside = dict(self._inside[partition])
        displaced, held = 0, rank
        for entry in (device, *later):
            if entry != NONE and self._fits_domain_limits(inside, held, entry):
                for domain in self._domains.paths[entry]:
                    inside[domain] = inside.get(domain, 0) + 1
            elif entry != NONE:
                displaced += 1
                continue
            held += 1
        return min(displaced, HARM_MAX)

    def _fits(self, partition: int, rank: int, device: int) -> bool:
        return self._fits_domain_limits(self._inside[partition], rank, device)

    def _fits_domain_limits(self, inside: dict[int, int], held: int, device: int) -> bool:
        """Returns whether adding the device to a list of `held` entries keeps every domain within its limit."""
        domains, parent = self._domains.all, ROOT
        for domain in self._domains.paths[device]:
            count = inside.get(domain, 0)
            levels = domains[parent].levels
            if count >= levels[min(held + 1, len(levels) - 1)]:
                return False
            parent, held = domain, count
        return True

    def _reassign_slot(self, partition: int, rank: int, giver: int, taker: int) -> None:
        self._decrement_usage(partition, giver)
        self._assign_device(partition, rank, taker)

    def _assign_device(self, partition: int, rank: int, device: int) -> None:
        self._lists[partition][rank] = device
        self._increment_usage(partition, device)

    def _increment_usage(self, partition: int, device: int) -> None:
        inside = self._inside[partition]
        for domain in self._domains.paths[device]:
            inside[domain] = inside.get(domain, 0) + 1
        self._used[device] += 1
        self._underfull_count -= self._used[device] == self._lower[device]

    def _decrement_usage(self, partition: int, device: int) -> None:
        inside = self._inside[partition]
        for domain in self._domains.paths[device]:
            inside[domain] -= 1
        self._underfull_count += self._used[device] == self._lower[device]
        self._used[device] -= 1


class _Preference:
    """Ranks nodes, and then each node's devices, by weighted rendezvous hashing.

    A score is an exponential variate divided by the weight. Lower scores are preferred.
    """

    def __init__(self, table: Sequence[LayoutDevice], domains: Domains, partitions: int) -> None:
        self._table, self._domains, self._partitions = table, domains, partitions
        self._variates = [
            array("I", hashlib.shake_128(table[members[0]].node.to_bytes(8)).digest(4 * partitions))
            for members in domains.members
        ]
        self._weights = [sum(table[d].weight for d in members) for members in domains.members]
        self._orders: dict[int, array[int]] = {}

    def sort_devices(self, partition: int, devices: list[int]) -> list[int]:
        """Sorts the devices of one node by preference."""
        return sorted(devices, key=lambda device: self._score(partition, device))

    def start(self, device: int, rank: int) -> int:
        """Returns a pseudorandom starting point for the device's search through the partitions."""
        return self._variates[self._domains.node_of[device]][rank % self._partitions] + device * _STRIDE

    def nodes(self, partition: int) -> array[int]:
        """Returns the node numbers in the partition's order of preference."""
        order = self._orders.get(partition)
        if order is None:
            scores = [
                -math.log((variates[partition] + 1) / 2**32) / weight
                for variates, weight in zip(self._variates, self._weights, strict=True)
            ]
            order = self._orders[partition] = array("H", sorted(range(len(scores)), key=scores.__getitem__))
        return order

    def _score(self, partition: int, device: int) -> float:
        seed = partition.to_bytes(4) + self._table[device].device.to_bytes(8)
        variate = int.from_bytes(hashlib.blake2b(seed, digest_size=8).digest())
        return -math.log((variate + 1) / 2**64) / self._table[device].weight
