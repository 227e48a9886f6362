"""Decides whether every stored block keeps enough fragments without some devices. It reads no block rows.

Either of two proofs is enough:
* The shards' counters, which are always current, and the layouts. They place every block that has no fragment on a
  substitute device. Any other block loses at most one fragment for each device, if no device has left the cluster.
* The tolerance that the shard leaders found when they last scanned their blocks. This covers blocks that repair has
  rebuilt on substitute devices.

Invariant: without a proof, the outcome is LOST if the layouts show that blocks are lost, and UNKNOWN otherwise.
"""

from array import array
from collections.abc import Iterator, Set
from functools import lru_cache

from dwd.base.ids import DeviceId
from dwd.base.policy import Goal
from dwd.base.units import counted
from dwd.blocks.placement import one_node_writes
from dwd.blocks.placement.core.domains import compute_tolerance
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import Profile, parse_scheme
from dwd.blocks.placement.policies import layout_domains
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Finding, Need, Outcome
from dwd.meta.core.control.rows import DeviceState
from dwd.meta.core.shard.queries import Holding

CACHED_TABLES_MAX = 64
GOAL_ONLY = "survive as far as they were scanned, but newer ones only if their bucket has a survival goal"


class FragmentCheck:
    """Checks any number of losses against one snapshot. `readable` are the devices that can be read now."""

    def __init__(self, snapshot: SurvivalSnapshot, readable: Set[DeviceId]) -> None:
        self._snapshot, self._readable = snapshot, readable
        self._nodes = {view.device: view.node for view in snapshot.devices}
        retired = {row.device for row in snapshot.topology.devices if row.state is DeviceState.RETIRED}
        placed = {device.device for layout in snapshot.in_use for device in layout.devices}
        self._down = frozenset(self._nodes.keys() - readable - retired)
        self._left = frozenset(retired | (placed - self._nodes.keys()))
        """The devices that have left the cluster. After a forced removal, blocks can still have fragments on them."""
        self._has_lost_members = bool(self._left or snapshot.topology.removed)
        self._marked: dict[Profile, list[Holding]] = {}
        for holding in snapshot.stock.marked:
            self._marked.setdefault(parse_scheme(holding.profile), []).append(holding)
        self._tables: dict[tuple[int, int], dict[DeviceId, int]] = {}
        self._tolerates_node: dict[Profile, bool] = {}

    def check(self, lost: Set[DeviceId]) -> Iterator[Finding]:
        """Yields a finding for each scheme that may have unreadable blocks without these devices."""
        stock, gone = self._snapshot.stock, self._down | (lost & self._readable)
        if stock.silent:
            text = f"{counted(len(stock.silent), 'shard')} did not report stored data"
            yield Finding(outcome=Outcome.UNKNOWN, need=Need.FRAGMENTS, text=text)
        if self._snapshot.lacks_layouts:
            text = "the responding node does not have the newest layout yet"
            yield Finding(outcome=Outcome.UNKNOWN, need=Need.FRAGMENTS, text=text)
        doubtful = gone | (self._snapshot.suspect_devices & self._readable)
        for scheme in stock.blocks:
            if not self._is_proven_by_layouts(scheme, doubtful) and not self._is_proven_by_scan(scheme, doubtful):
                yield self._describe_risk(scheme, gone)

    def _is_proven_by_layouts(self, scheme: Profile, gone: Set[DeviceId]) -> bool:
        snapshot = self._snapshot
        if self._has_regular_blocks(scheme) and not self._fits(scheme, snapshot.list_layouts(scheme), gone, 0):
            return False
        return all(
            not self._has_lost_members and holding.missing + len(gone) <= scheme.parity
            if holding.lent
            else self._fits(scheme, snapshot.in_use, gone, holding.missing)
            for holding in self._marked.get(scheme, ())
        )

    def _fits(self, scheme: Profile, layouts: tuple[Layout, ...], gone: Set[DeviceId], missing: int) -> bool:
        losses = [self._count_worst_loss(layout, scheme, gone) for layout in layouts]
        return bool(losses) and max(losses) + missing <= scheme.parity

    def _is_proven_by_scan(self, scheme: Profile, gone: Set[DeviceId]) -> bool:
        """Returns whether the last scan shows that the blocks survive.

        The scan misses the blocks that were written since. Those have their fragments on distinct devices that were up,
        and survive the loss of one node if the layout does (`dwd.blocks.writer`), unless they were written on one node.
        """
        scanned = self._snapshot.scanned
        if scanned is None:
            return False
        further = gone - scanned.down
        spare = scheme.parity - max((holding.missing for holding in self._marked.get(scheme, ())), default=0)
        if len(further) <= min(spare, scanned.devices):
            return True
        is_one_node = len({self._nodes[device] for device in further}) == 1
        if not is_one_node or self._may_be_on_one_node(scheme):
            return False
        return min(spare, scanned.nodes) > 0 and self._layout_tolerates_node(scheme)

    def _may_be_on_one_node(self, scheme: Profile) -> bool:
        layout = self._snapshot.layout
        is_small = layout is not None and layout_domains(layout).nodes <= one_node_writes.NODES_MAX
        return is_small and scheme == one_node_writes.SCHEME and scheme in self._marked

    def _layout_tolerates_node(self, scheme: Profile) -> bool:
        if scheme not in self._tolerates_node:
            layout = self._snapshot.layout
            self._tolerates_node[scheme] = (
                layout is not None
                and compute_tolerance(layout_domains(layout), data=scheme.data, parity=scheme.parity).nodes > 0
            )
        return self._tolerates_node[scheme]

    def _describe_risk(self, scheme: Profile, gone: Set[DeviceId]) -> Finding:
        marked = sum(holding.blocks for holding in self._marked.get(scheme, ()))
        if self._may_be_protected_by_goal(scheme, gone):
            text = f"blocks of {scheme.scheme} {GOAL_ONLY}"
            return Finding(outcome=Outcome.UNKNOWN, need=Need.FRAGMENTS, text=text)
        if self._is_certainly_lost(scheme, gone):
            blocks = f"blocks of {scheme.scheme}" if scheme.parity else "blocks with a single copy"
            unless = ", unless devices that are down come back" if self._down and len(gone) > len(self._down) else ""
            return Finding(outcome=Outcome.LOST, need=Need.FRAGMENTS, text=f"{blocks} would be unreadable{unless}")
        if suspects := self._snapshot.suspect_devices - gone:
            text = f"{counted(len(suspects), 'device')} came up and may lack fragments: the check is running"
        elif marked:
            blocks = counted(marked, "block", commas=True)
            text = f"repair is pending for {blocks} of {scheme.scheme} with missing or misplaced fragments"
        else:
            text = f"blocks of {scheme.scheme} are still moving from an earlier layout"
        return Finding(outcome=Outcome.UNKNOWN, need=Need.FRAGMENTS, text=text)

    def _may_be_protected_by_goal(self, scheme: Profile, gone: Set[DeviceId]) -> bool:
        """Returns whether the scanned blocks survive this loss of one node although the layout does not.

        A bucket with a survival goal writes another scheme to the partitions in which this one would miss the goal.
        """
        scanned = self._snapshot.scanned
        return (
            scanned is not None
            and scanned.nodes > 0
            and any(policy.goal in {Goal.NODE, Goal.ZONE} for policy in self._snapshot.policies)
            and len({self._nodes[device] for device in gone - scanned.down}) == 1
            and not self._layout_tolerates_node(scheme)
        )

    def _is_certainly_lost(self, scheme: Profile, gone: Set[DeviceId]) -> bool:
        """Returns whether blocks are lost, if every partition has blocks of the scheme."""
        if len(self._readable) - len(gone - self._down) < scheme.data:
            return True
        marked, layouts = self._marked.get(scheme, ()), self._snapshot.list_layouts(scheme)
        if any(holding.lent for holding in marked):  # repair may have rebuilt what was on the devices that are down
            if not self._has_regular_blocks(scheme):
                return False
            gone = gone - self._down
        return bool(layouts) and all(self._count_worst_loss(one, scheme, gone) > scheme.parity for one in layouts)

    def _has_regular_blocks(self, scheme: Profile) -> bool:
        """Returns whether some blocks of the scheme have all their fragments on their assigned devices."""
        return self._snapshot.stock.blocks[scheme] > sum(holding.blocks for holding in self._marked.get(scheme, ()))

    def _count_worst_loss(self, layout: Layout, scheme: Profile, gone: Set[DeviceId]) -> int:
        """Returns the most fragments that any partition has on these devices, counted up to one above the parity."""
        key = (layout.epoch, scheme.fragments)
        if key not in self._tables:
            masks = _map_partitions(layout.slots.tobytes(), layout.width, scheme.fragments)
            self._tables[key] = {layout.devices[index].device: mask for index, mask in masks.items()}
        table = self._tables[key]
        at_least = [0] * (scheme.parity + 1)  # entry n has a bit for each partition that lacks over n fragments
        for device in gone | self._left:
            if mask := table.get(device, 0):
                for count in range(scheme.parity, 0, -1):
                    at_least[count] |= at_least[count - 1] & mask
                at_least[0] |= mask
        return next((count for count, partitions in enumerate(at_least) if not partitions), len(at_least))


@lru_cache(maxsize=CACHED_TABLES_MAX)
def _map_partitions(slots: bytes, width: int, fragments: int) -> dict[int, int]:
    """Maps the index of each device in a layout to a bit mask of the partitions that have a fragment on it."""
    indexes, masks = array("H", slots), dict[int, int]()
    for rank in range(min(fragments, width)):
        for partition, index in enumerate(indexes[rank::width]):
            masks[index] = masks.get(index, 0) | 1 << partition
    return masks
