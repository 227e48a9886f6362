"""Decides when a block's lost fragment is not replaced, because clients need the space more.

A new fragment *adds protection* if it helps the block survive one more node or zone failure. It may then use all the
space there is. Any other fragment guards only against a further device failure, and waits while its device is short of
space:
* below 30 % free, if the fragment's own node is down and the block still survives a device failure;
* below 10 % free otherwise.

While a whole zone is down, a second fragment in another zone adds protection only if the block survives no node
failure. In a cluster of one node, every fragment adds protection. So does any fragment of a block that survives no
device failure, unless a node that should have a fragment is down.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.topology import DeviceHealth, DeviceView, FreeSpace

FREE_SHARES: Mapping[FreeSpace, float] = {FreeSpace.LOW: 0.3, FreeSpace.SCARCE: 0.1}
"""The share of free space below which a device has each level. Reserves and other programs' files do not count."""
HYSTERESIS_SHARE = 0.02
"""How much more space a device needs to leave a level than to enter it."""


def classify_free_space(free_bytes: int, used_bytes: int, before: FreeSpace = FreeSpace.AMPLE) -> FreeSpace:
    """Returns the level of a device that had the level `before`. `free_bytes` is what clients may still write."""
    for level in (FreeSpace.SCARCE, FreeSpace.LOW):
        share = FREE_SHARES[level] + (HYSTERESIS_SHARE if before >= level else 0.0)
        if free_bytes < share * (free_bytes + used_bytes):
            return level
    return FreeSpace.AMPLE


@frozen
class _Spread:
    """How a block's fragments are spread over nodes, or over zones."""

    sizes: Counter[Hashable]
    tolerated: int
    helps_below: int
    """A domain with fewer fragments than this brings the block closer to surviving one more failure if it gets one."""

    def is_helped_by(self, domain: Hashable) -> bool:
        return self.sizes[domain] < self.helps_below


def _measure_spread(domains: Iterable[Hashable], scheme: Profile) -> _Spread:
    sizes = Counter(domains)
    left, lacking = sizes.total(), scheme.fragments - sizes.total()
    for tolerated, size in enumerate(sorted(sizes.values(), reverse=True)):
        left -= size
        if left < scheme.data:
            return _Spread(sizes=sizes, tolerated=tolerated, helps_below=size if left + lacking >= scheme.data else 0)
    return _Spread(sizes=sizes, tolerated=0, helps_below=0)


@frozen
class SpaceRules:
    """The state of the devices, as far as it decides which fragments wait for space."""

    views: Mapping[DeviceId, DeviceView]
    in_away_nodes: frozenset[DeviceId]
    """The devices that are down, with no device up in the same node."""
    in_away_zones: frozenset[DeviceId]
    is_single_node: bool

    @classmethod
    def of(cls, views: Mapping[DeviceId, DeviceView]) -> SpaceRules:
        up = [view for view in views.values() if view.health is DeviceHealth.UP]
        down = [view for view in views.values() if view.health is DeviceHealth.DOWN]
        nodes, zones = {view.node for view in up}, {view.zone for view in up}
        return cls(
            views=dict(views),
            in_away_nodes=frozenset(view.device for view in down if view.node not in nodes),
            in_away_zones=frozenset(view.device for view in down if view.zone not in zones),
            is_single_node=len({view.node for view in (*up, *down)}) == 1,
        )

    def for_block(self, held: Collection[DeviceId], scheme: Profile, homes: Sequence[DeviceId]) -> BlockSpaceRule:
        """Returns the rule for a block with readable fragments on `held`, which the newest layout assigns `homes`."""
        views = [self.views[device] for device in held if device in self.views]
        nodes = _measure_spread((view.node for view in views), scheme)
        awaits_node = not self.in_away_nodes.isdisjoint(homes)
        can_wait_for_node = len(views) > scheme.data and awaits_node
        is_exposed = len(views) == scheme.data and not awaits_node
        return BlockSpaceRule(
            views=self.views,
            limit=FreeSpace.LOW if can_wait_for_node else FreeSpace.SCARCE,
            survives_node_failure=nodes.tolerated > 0,
            is_exempt=self.is_single_node or is_exposed or len(views) < scheme.data,
            nodes=None if nodes.tolerated and not self.in_away_zones.isdisjoint(homes) else nodes,
            zones=_measure_spread((view.zone for view in views), scheme),
        )


@frozen
class BlockSpaceRule:
    """Says which devices may take one more fragment of a block."""

    views: Mapping[DeviceId, DeviceView]
    limit: FreeSpace
    """The level at which a device takes no fragment that adds no protection."""
    survives_node_failure: bool
    is_exempt: bool
    nodes: _Spread | None
    """None if surviving one more node failure does not count as protection."""
    zones: _Spread

    def adds_protection(self, device: DeviceId) -> bool:
        view = self.views[device]
        helps_nodes = self.nodes is not None and self.nodes.is_helped_by(view.node)
        return self.is_exempt or helps_nodes or self.zones.is_helped_by(view.zone)

    def withholds(self, device: DeviceId) -> bool:
        """Returns whether the device keeps its remaining space for clients instead of taking the fragment."""
        view = self.views.get(device)  # a device can join after these views were taken
        return view is not None and view.free_space >= self.limit and not self.adds_protection(device)


def has_low_space(views: Mapping[DeviceId, DeviceView]) -> bool:
    return any(view.free_space is not FreeSpace.AMPLE for view in views.values())
