"""A snapshot of the cluster state that determines which failures it survives."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, GroupId
from dwd.base.units import counted
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import Profile, parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import DeviceView
from dwd.cluster.decommission.core.facts import GroupFacts, Space
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.shard.queries import Holding


@frozen
class BlockCounts:
    """Counts stored blocks by scheme.

    `astray` blocks lack a fragment or have one on another device than their own, so no layout says what they survive.
    `silent` are the shards that did not tell what they hold.
    """

    blocks: Mapping[Profile, int] = field(default_factory=dict)
    astray: int = 0
    silent: tuple[GroupId, ...] = ()

    def doubts(self) -> list[str]:
        """Returns a sentence for each thing that may be worse than the layouts say."""
        found = []
        if self.astray:
            found.append(f"repair is pending for {counted(self.astray, 'block')} with missing or misplaced fragments")
        if self.silent:
            found.append(f"{counted(len(self.silent), 'shard')} did not report stored data")
        return found


@frozen
class SurvivalSnapshot:
    """`layout` is the newest, and `in_use` are those that blocks lie by. `spaces` lacks the devices of silent nodes."""

    topology: Topology
    devices: tuple[DeviceView, ...]
    layout: Layout | None
    in_use: tuple[Layout, ...]
    groups: tuple[GroupFacts, ...]
    spaces: Mapping[DeviceId, Space]
    stock: BlockCounts
    now_ms: int

    def list_layouts(self, scheme: Profile) -> tuple[Layout, ...]:
        """Returns the layouts in use that blocks of the scheme can have. After growth, older ones may be too small."""
        return tuple(layout for layout in self.in_use if len(layout.devices) >= scheme.fragments) or self.in_use


def block_counts_of(holdings: Iterable[Holding], silent: Iterable[GroupId] = ()) -> BlockCounts:
    """Sums the shards' counts. Blocks in remote tiers are on no local device, and are omitted."""
    blocks, astray = Counter[Profile](), 0
    for one in holdings:
        if not is_remote_tier(one.profile):
            blocks[parse_scheme(one.profile)] += one.blocks
            astray += one.blocks if one.missing or one.lent else 0
    return BlockCounts(
        blocks=dict(sorted(blocks.items(), key=lambda one: one[0].scheme)), astray=astray, silent=tuple(silent)
    )
