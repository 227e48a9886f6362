"""Decides what each device gets of the node's key. See `key_shares` for the scheme.

With only one disk besides that of identity_dir, that disk either reveals the key or cannot rebuild it. It gets the
whole key if the store depends on it: no other node exists, and both disks have devices, so the profile survives the
loss of either. An identity_dir that was kept off the data disks is never given away.

Invariant: a device that is absent or slow to open never causes a share to be erased, or a whole key to be written.
"""

from collections.abc import Sequence, Set
from itertools import combinations

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.node.metadata_copy.key_shares import Holding


@frozen
class Holder:
    """An open device, the disks under it, and what it has of the key now."""

    device: DeviceId
    disks: frozenset[str]
    held: Holding
    is_given_up: bool = False
    """Whether the device is retired or lost."""


def plan_holdings(
    holders: Sequence[Holder], *, absent: Set[DeviceId], key_disks: Set[str], are_all_open: bool, is_only_node: bool
) -> dict[DeviceId, Holding]:
    """Returns what each device should have.

    `absent` are the node's other devices that may return. `key_disks` are the disks under identity_dir.
    """
    others = [holder for holder in holders if not holder.disks <= key_disks]
    has_two_disks = any(a.disks.isdisjoint(b.disks) for a, b in combinations(others, 2))
    has_device_beside_key = len(others) < len(holders)
    needs_whole_key = is_only_node and has_device_beside_key and are_all_open and not has_two_disks
    may_keep_whole_key = is_only_node and (has_device_beside_key or not are_all_open)
    members = [holder for holder in others if not holder.is_given_up]

    def plan(holder: Holder) -> Holding:
        if holder.is_given_up:
            return Holding()
        if holder.disks <= key_disks:  # that disk has the key anyway
            return Holding(is_whole=True)
        present = [other for other in members if other.disks.isdisjoint(holder.disks)]
        partners = frozenset(other.device for other in present) | (holder.held.partners & absent)
        is_paired = any(_are_paired(holder, other) for other in present)
        keeps_whole_key = may_keep_whole_key and holder.held.is_whole and not is_paired
        return Holding(partners=partners, is_whole=keeps_whole_key or (needs_whole_key and not partners))

    return {holder.device: plan(holder) for holder in holders}


def _are_paired(a: Holder, b: Holder) -> bool:
    return a.device in b.held.partners and b.device in a.held.partners
