"""Computes how much redundancy would remain after the loss of each failure domain.

All domains of a level, such as all racks, are evaluated together. That takes one pass over the Raft groups, and one
pass over the layout's partitions per stripe width. The work therefore does not grow with the number of domains queried.
Hazard: the analysis assumes that every block is stored where its layout says. Blocks with missing or misplaced
fragments may survive less, and `BlockCounts.list_caveats` reports them.
`what_if` decides the outcome of a loss.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass, field

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LayoutEpoch, NodeId
from dwd.base.policy import Goal
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.losses import FragmentLosses, domains_by_device, fragment_losses
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.topology import DeviceHealth
from dwd.cluster.decommission.core.facts import GroupFacts
from dwd.cluster.decommission.core.goals import node_domain
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.raft.core.types import MemberRole


@frozen
class Cost:
    """The redundancy that would remain after a loss.

    `fragments_spare` is how many more fragments the worst block could lose, and `votes_spare` how many more voters the
    worst group could lose. Each is negative if too many are already lost, and None if there is no block or no group.
    """

    fragments_spare: int | None
    unreadable: tuple[str, ...]
    """The redundancy schemes, such as "rs-4-2", that would have unreadable blocks."""
    votes_spare: int | None
    stopped: tuple[GroupId, ...]
    """The groups without a quorum."""


@dataclass(slots=True, kw_only=True)
class _Votes:
    """For the loss of each domain: the fewest spare votes of any affected group, and the groups that lose quorum."""

    spare: dict[Hashable, int] = field(default_factory=dict)
    stopped: dict[Hashable, list[GroupId]] = field(default_factory=dict)


class LossAnalysis:
    """Analyzes one snapshot of the cluster, and caches each result.

    The nodes in `without` are assumed to be down. With `mended`, nodes and devices that are temporarily down are
    assumed to be up. Permanently lost devices still do not count.
    """

    def __init__(self, picture: SurvivalSnapshot, *, without: Collection[NodeId] = (), mended: bool = False) -> None:
        self.picture = picture
        self._rows = {row.node: row for row in picture.topology.nodes}
        works = {DeviceHealth.UP, DeviceHealth.DOWN} if mended else {DeviceHealth.UP}
        heard = (view for view in picture.devices if mended or view.device in picture.spaces)
        self.devices = [view for view in heard if view.health in works and view.node not in without]
        """The readable devices.

        Devices that did not respond are excluded, because the control group may learn of their failure late or never.
        """
        self.nodes = set(self._rows if mended else picture.list_running_nodes()).difference(without)
        """The nodes that count as up in this analysis."""
        self._working = [
            (group, (group.voters if mended else group.voters & group.working - group.far_behind) & self.nodes)
            for group in picture.groups
        ]
        self._spare = {group.group: _count_spare_votes(group, working) for group, working in self._working}
        self._least = min(self._spare.values(), default=None)
        self._stopped = tuple(group for group, spare in self._spare.items() if spare < 0)
        self._losses: dict[tuple[LayoutEpoch, int, Goal], FragmentLosses] = {}
        self._votes: dict[Goal, _Votes] = {}

    def compute_current_margin(self) -> Cost:
        """Returns the redundancy that is left now, before any further loss."""
        return self.compute_margin_after_loss(Goal.ZONE, None)

    def compute_margin_after_loss(self, level: Goal, domain: Hashable) -> Cost:
        """Returns the redundancy left after losing `domain`.

        Devices store no metadata, so the loss of a device affects no Raft quorum.
        """
        spares = {
            scheme.scheme: scheme.parity - max(losses.then.get(domain, losses.now) for losses in per_layout)
            for scheme in self.picture.stock.blocks
            if (
                per_layout := [
                    self._count_losses(layout, scheme, level) for layout in self.picture.list_layouts(scheme)
                ]
            )
        }
        votes = self._get_quorum_margins(level)
        return Cost(
            fragments_spare=min(spares.values(), default=None),
            unreadable=tuple(scheme for scheme, spare in spares.items() if spare < 0),
            votes_spare=None if self._least is None else min(self._least, votes.spare.get(domain, self._least)),
            stopped=(*self._stopped, *votes.stopped.get(domain, ())),
        )

    def find_fatal_domain(self, level: Goal, scheme: Profile, layouts: Iterable[Layout]) -> Hashable | None:
        """Returns a domain without which some block of the scheme could not be read, if there is one."""
        for layout in layouts:
            losses = self._count_losses(layout, scheme, level)
            for domain, gone in losses.then.items():
                if gone > scheme.parity:
                    return domain
        return None

    def find_quorum_risks(self, level: Goal) -> Mapping[GroupId, Hashable]:
        """Returns the groups that would lose their quorum if one failure domain failed, each with such a domain.

        Groups that already have no quorum are omitted.
        """
        return {group: domain for domain, groups in self._get_quorum_margins(level).stopped.items() for group in groups}

    def format_domain(self, level: Goal, domain: Hashable) -> str:
        """Returns a domain's display name."""
        if isinstance(domain, tuple):
            zone, rack = domain
            return f"rack {rack}" if rack else f"the unnamed rack of {self.format_domain(Goal.ZONE, zone)}"
        if isinstance(domain, int):
            row = self._rows.get(NodeId(domain)) if level is Goal.NODE else None
            return f"{level} {row.name if row else format(domain, '016x')}"
        return f"zone {domain}" if str(domain) else "the unnamed zone"

    def _count_losses(self, layout: Layout, scheme: Profile, level: Goal) -> FragmentLosses:
        key = (layout.epoch, scheme.fragments, level)
        if key not in self._losses:
            self._losses[key] = fragment_losses(layout, scheme.fragments, domains_by_device(self.devices, level))
        return self._losses[key]

    def _get_quorum_margins(self, level: Goal) -> _Votes:
        if level not in self._votes:
            self._votes[level] = _Votes() if level is Goal.DEVICE else self._count_votes(level)
        return self._votes[level]

    def _count_votes(self, level: Goal) -> _Votes:
        tally = _Votes()
        domains = {node: node_domain(row, level) for node, row in self._rows.items()}
        for group, working in self._working:
            now, holding = self._spare[group.group], {domains[node] for node in _list_data_voters(group, working)}
            for domain, votes in Counter(domains[node] for node in working).items():
                spare = min(now - votes, -1) if holding == {domain} else now - votes
                tally.spare[domain] = min(spare, tally.spare.get(domain, spare))
                if spare < 0 <= now:
                    tally.stopped.setdefault(domain, []).append(group.group)
        return tally


def _count_spare_votes(group: GroupFacts, working: Collection[NodeId]) -> int:
    """Returns how many more voters may fail. It is negative if only witnesses remain, as they serve no data."""
    spare = len(working) - (len(group.voters) // 2 + 1)
    return spare if _list_data_voters(group, working) else min(spare, -1)


def _list_data_voters(group: GroupFacts, working: Collection[NodeId]) -> list[NodeId]:
    return [
        member.node
        for member in group.configuration.members
        if member.role is MemberRole.VOTER and member.node in working
    ]
