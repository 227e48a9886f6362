"""A snapshot of the cluster state that determines which failures it survives."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, GroupId, NodeId, hex_id
from dwd.base.policy import Policy
from dwd.base.units import counted, join_first_few
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import Profile, parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.policies import choose_for_layout
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.cluster.decommission.core.facts import GroupFacts, Space
from dwd.cluster.decommission.core.node_reports import NodeFacts, ScannedTolerance
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.shard.queries import Holding


@frozen
class BlockCounts:
    """Counts stored blocks by redundancy scheme, such as "rs-4-2".

    `astray` counts blocks with missing or misplaced fragments. They may tolerate fewer failures than the data layout
    suggests. `silent` lists the shards that did not respond.
    """

    blocks: Mapping[Profile, int] = field(default_factory=dict)
    astray: int = 0
    silent: tuple[GroupId, ...] = ()
    marked: tuple[Holding, ...] = ()
    """The blocks that `astray` counts, by scheme and by what they lack."""

    def list_caveats(self) -> list[str]:
        """Returns the reasons why fault tolerance may be lower than the layouts suggest."""
        reasons = []
        if self.astray:
            reasons.append(f"repair is pending for {counted(self.astray, 'block')} with missing or misplaced fragments")
        if self.silent:
            reasons.append(f"{counted(len(self.silent), 'shard')} did not report stored data")
        return reasons


@frozen
class SurvivalSnapshot:
    """The cluster state from which fault tolerance is computed.

    `layout` is the newest layout, and `in_use` are those that still have blocks. `spaces` omits unreadable devices.
    """

    topology: Topology
    devices: tuple[DeviceView, ...]
    layout: Layout | None
    in_use: tuple[Layout, ...]
    groups: tuple[GroupFacts, ...]
    spaces: Mapping[DeviceId, Space]
    stock: BlockCounts
    now_ms: int
    nodes: Mapping[NodeId, NodeFacts] | None = None
    """The nodes that responded. If None, the nodes were not asked, and those that are marked as up count."""
    policies: Mapping[Policy, Sequence[str]] = field(default_factory=dict)
    """The names of the buckets that use each redundancy policy."""
    scanned: ScannedTolerance | None = None
    """None unless every shard was scanned since the devices last changed."""
    suspect_devices: frozenset[DeviceId] = frozenset()
    """The devices that came up, and may lack fragments which the metadata still places on them."""
    lacks_layouts: bool = False
    """Whether blocks use a layout that is newer than `layout`."""

    def list_running_nodes(self) -> frozenset[NodeId]:
        up = frozenset(row.node for row in self.topology.nodes if row.liveness is Liveness.UP)
        return up if self.nodes is None else up.intersection(self.nodes)

    def describe_silent_devices(self, without: Collection[NodeId] = ()) -> str:
        """Names the devices that are marked as up and did not respond in time, except on the nodes in `without`."""
        up = (view.device for view in self.devices if view.health is DeviceHealth.UP and view.node not in without)
        silent = sorted(hex_id(device) for device in up if device not in self.spaces)
        return f"no response from device {join_first_few(silent)}" if silent else ""

    def list_uncounted_losses(self, *, is_counting: bool) -> list[str]:
        """Returns why blocks may lack fragments that no count includes. `is_counting` is whether a count is due."""
        up = {view.device for view in self.devices if view.health is DeviceHealth.UP}
        placed = {device.device for layout in self.in_use for device in layout.devices} if is_counting else set()
        reasons = []
        if suspects := self.suspect_devices & up if self.stock.blocks else ():
            reasons.append(f"{counted(len(suspects), 'device')} came up and may lack fragments: the check is running")
        if gone := placed - up:
            reasons.append(f"blocks may have lost fragments with {counted(len(gone), 'device')}: the count is running")
        return reasons

    def count_single_copy_buckets(self) -> int:
        """Counts the buckets whose profile, on the newest layout, has no redundancy."""
        layout, policies = self.layout, self.policies.items()
        if layout is None:
            return 0
        return sum(
            len(names)
            for policy, names in policies
            if not choose_for_layout(policy, layout, self.topology).profile.parity
        )

    def list_layouts(self, scheme: Profile) -> tuple[Layout, ...]:
        """Returns the layouts in use that can hold blocks of this scheme.

        Layouts from before the cluster grew may have too few devices for the scheme.
        """
        return tuple(layout for layout in self.in_use if len(layout.devices) >= scheme.fragments) or self.in_use


def sum_block_counts(holdings: Iterable[Holding], silent: Iterable[GroupId] = ()) -> BlockCounts:
    """Sums the shards' counts. Blocks in remote tiers are on no local device, and are omitted."""
    blocks, marked = Counter[Profile](), Counter[tuple[str, int, bool]]()
    for holding in holdings:
        if not is_remote_tier(holding.profile):
            blocks[parse_scheme(holding.profile)] += holding.blocks
            if holding.missing or holding.lent:
                marked[holding.profile, holding.missing, holding.lent] += holding.blocks
    return BlockCounts(
        blocks=dict(sorted(blocks.items(), key=lambda item: item[0].scheme)),
        astray=marked.total(),
        silent=tuple(silent),
        marked=tuple(
            Holding(profile=profile, missing=missing, lent=lent, blocks=count)
            for (profile, missing, lent), count in marked.items()
        ),
    )
