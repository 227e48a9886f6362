"""Computes the desired members of a Raft group, and the next safe step toward them.

Invariants: a voter is removed only if the working voters still form a quorum afterward. Steps run one at a time, each
after the previous one is applied.

The steps follow these rules:
* A voter is replaced in a single joint-consensus change.
* Voters join and leave in pairs where possible, to keep their number odd. An even number of voters tolerates no more
  failures than the odd number below it, and has one more member that can fail.
* A member that is merely down is not replaced, because it will return with its log. It is replaced (REPLACE_LOST) if
  its node reports the replica as missing or broken.
* A leader transfers its leadership before it loses its vote.
* In a cluster of two, the node that does not vote is a learner of every group, called its mirror. No working replica
  is removed before the mirror has caught up.
* A drained node is not a voter in any group, and has no shard replicas. Like every node, it still keeps a replica of
  the control group.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, ReplicaId
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Domain, Liveness, NodeRow, NodeStanding
from dwd.meta.core.pins import Pin, decode_pin, pin_setting_name, voters_setting
from dwd.raft.core.types import ChangeKind, Configuration, Member, MemberRole

LOSSES_DEFAULT = 2
"""The default number of node failures to tolerate. To tolerate M failures, a group has 2·min(M, 2) + 1 voters."""
LOSSES_MAX = 2
THREE_AND_TWO = "3+2"
"""The value of a shard's voters setting that selects five voters: three that store data, and two witnesses."""
DATA_VOTERS = 3
LARGE_GROUP_MEMBERS = 64
"""A group with more members than this is large."""
LEARNERS_AT_ONCE = 16
"""How many learners join a large group in one step.

They join in batches because each step sends the full member list to every member.
"""


@frozen
class Desired:
    """The target membership of a group, by role."""

    voters: tuple[NodeId, ...]
    learners: tuple[NodeId, ...] = ()
    witnesses: tuple[NodeId, ...] = ()

    @property
    def voting_nodes(self) -> tuple[NodeId, ...]:
        return (*self.voters, *self.witnesses)

    def role_of(self, node: NodeId) -> MemberRole | None:
        """Returns the node's desired role, or None if it should not be a member."""
        for role, nodes in (
            (MemberRole.VOTER, self.voters),
            (MemberRole.LEARNER, self.learners),
            (MemberRole.WITNESS, self.witnesses),
        ):
            if node in nodes:
                return role
        return None

    def roles(self) -> dict[NodeId, MemberRole]:
        """Returns the desired role of every member.

        For a large group this is faster than calling `role_of` for each member. The control group includes every node.
        """
        return {
            **dict.fromkeys(self.witnesses, MemberRole.WITNESS),
            **dict.fromkeys(self.learners, MemberRole.LEARNER),
            **dict.fromkeys(self.voters, MemberRole.VOTER),
        }


@frozen
class StepChange:
    """One membership change. `replica` identifies an existing member, and is 0 for a new one."""

    kind: ChangeKind
    node: NodeId
    replica: ReplicaId


@frozen
class Step:
    """Either membership changes to apply together, or a node to transfer leadership to."""

    changes: tuple[StepChange, ...] = ()
    hand_over: NodeId | None = None


@frozen
class LeaderView:
    """What the leader knows of its group."""

    leader: NodeId
    configuration: Configuration
    caught_up: Collection[NodeId]
    """Learners that may be promoted now."""
    missing: Collection[NodeId]
    """Members whose replica is gone or broken."""
    reachable: Collection[NodeId]
    """Members that responded recently in this group, including the leader."""
    admissible: Collection[NodeId]
    """The nodes that may get a replica now, because they are up and have not just refused a replica."""


def voters_wanted(nodes: int, losses: int = LOSSES_DEFAULT) -> int:
    """Returns how many voters a group should have in a cluster of `nodes` nodes.

    That is 2·min(losses, 2) + 1, but at most the largest odd number that does not exceed `nodes`.
    """
    largest_odd = nodes if nodes % 2 else nodes - 1
    return max(1, min(2 * min(losses, LOSSES_MAX) + 1, largest_odd))


def choose_members(
    nodes: Sequence[NodeRow], present: Configuration, *, everywhere: bool, witnesses: bool = False
) -> Desired:
    """Chooses voters spread over zones, then racks, and prefers current voters in a tie.

    A voter that is down stays a voter. Any other node that is down is chosen only as a last resort. Drained nodes lose
    their vote. With `everywhere`, all other nodes are learners, as in the control Raft group. With `witnesses`, only
    three voters store data, and the rest are witnesses. Of two active nodes, the one that does not vote is a learner.
    """
    known = {n.node: n for n in nodes if n.standing is NodeStanding.ACTIVE} or {n.node: n for n in nodes}
    voting = [m.node for m in present.voters() if m.node in known]
    holding = [m.node for m in present.voters() if m.role is MemberRole.VOTER]
    wanted = voters_wanted(len(known))
    zones, racks = Counter[str](), Counter[Domain]()
    chosen: list[NodeId] = []
    candidates = sorted(known)
    while len(chosen) < wanted:
        rest = [n for n in candidates if n not in chosen and (n in voting or known[n].liveness is Liveness.UP)] or [
            n for n in candidates if n not in chosen
        ]
        best = min(
            rest,
            key=lambda n: (zones[known[n].domain.zone], racks[known[n].domain], n not in voting, n not in holding, n),
        )
        chosen.append(best)
        zones[known[best].domain.zone] += 1
        racks[known[best].domain] += 1
    holders = [n.node for n in nodes] if everywhere else candidates if wanted == 1 else []
    learners = tuple(sorted(n for n in holders if n not in chosen))
    dataless = _choose_witnesses([known[n] for n in chosen], holding, voting) if witnesses else ()
    return Desired(voters=tuple(sorted(n for n in chosen if n not in dataless)), learners=learners, witnesses=dataless)


def _choose_witnesses(
    chosen: Sequence[NodeRow], holding: Collection[NodeId], voting: Collection[NodeId]
) -> tuple[NodeId, ...]:
    """Returns which of the chosen voting nodes should be witnesses.

    The nodes that store data are picked first, spread over zones, and the rest are witnesses. In a tie, members keep
    their roles.
    """
    left = sorted(chosen, key=lambda row: (row.node not in holding, row.node in voting, row.node))
    zones: list[str] = []
    while left and len(zones) < DATA_VOTERS:
        best = min(left, key=lambda row: zones.count(row.domain.zone))
        left.remove(best)
        zones.append(best.domain.zone)
    return tuple(sorted(row.node for row in left))


def find_pinned_members(topology: Topology, group: GroupId) -> Pin | None:
    """Returns the group's members as fixed by an operator, or None if they are chosen automatically. Raises Corrupt."""
    return decode_pin(group, topology.setting(pin_setting_name(group)))


def compute_target_members(topology: Topology, group: GroupId, present: Configuration) -> Desired:
    """Returns the members that the group should have.

    During a shard's split or merge, the voters are the nodes chosen for that operation. Otherwise, an operator may have
    fixed (pinned) the members. If not, the voters are spread over failure domains. Raises Corrupt if the pinned
    membership cannot be read.
    """
    everywhere = group == CONTROL_GROUP
    if resharding := topology.shard_map.resharding_of(group):
        return _choose_resharding_members(resharding.voters, present)
    pin = find_pinned_members(topology, group)
    if pin is None:
        mixed = topology.setting(voters_setting(group)) == THREE_AND_TWO
        return choose_members(topology.nodes, present, everywhere=everywhere, witnesses=mixed)
    known = frozenset(row.node for row in topology.nodes)
    voters, learners, witnesses = (
        tuple(n for n in pin.nodes_with_role(role) if n in known)
        for role in (MemberRole.VOTER, MemberRole.LEARNER, MemberRole.WITNESS)
    )
    if everywhere:
        learners = tuple(sorted(known.difference(voters, witnesses)))
    return Desired(voters=voters, learners=learners, witnesses=witnesses)


def _choose_resharding_members(voters: tuple[NodeId, ...], present: Configuration) -> Desired:
    """Returns the target membership during a split or merge.

    All shards involved get the same `voters`, because a node can only create a child shard if it has a replica of every
    parent. Other learners and witnesses keep their roles. A voter that gives way to a sole voter becomes its mirror.
    """
    others = [member for member in present.members if member.node not in voters]
    learning = {MemberRole.LEARNER, MemberRole.VOTER} if len(voters) == 1 else {MemberRole.LEARNER}
    return Desired(
        voters=voters,
        learners=tuple(member.node for member in others if member.role in learning),
        witnesses=tuple(member.node for member in others if member.role is MemberRole.WITNESS),
    )


def next_step(wanted: Desired, seen: LeaderView) -> Step | None:
    """Returns the next step toward `wanted`, or None if none is needed or safe now."""
    if seen.configuration.is_joint:
        return None
    members = {m.node: m for m in seen.configuration.members}
    return (
        _plan_replacement(members, seen)
        or _plan_leader_transfer(wanted, members, seen)
        or _plan_voter_changes(wanted, members, seen)
        or _plan_additions(wanted, members, seen)
        or _plan_learner_removal(wanted, members, seen)
    )


def list_pending_changes(wanted: Desired, present: Configuration) -> tuple[tuple[NodeId, str], ...]:
    """Returns each node whose role differs from the desired one, with a description of the pending change."""
    members = {m.node: m.role for m in present.members if m.replica not in present.leaving}
    pending: list[tuple[NodeId, str]] = []
    target_roles = wanted.roles()
    for node in sorted({*members, *target_roles}):
        role, target_role = members.get(node), target_roles.get(node)
        if role is target_role:
            continue
        if target_role is None:
            pending.append((node, "will be removed"))
        elif role is None:
            pending.append((node, f"will be added as a {target_role.name.lower()}"))
        else:
            pending.append((node, f"will change from {role.name.lower()} to {target_role.name.lower()}"))
    return tuple(pending)


def _plan_replacement(members: Mapping[NodeId, Member], seen: LeaderView) -> Step | None:
    """Plans to replace a lost replica.

    A lost voter still counts toward the group's size until it is removed. So it is replaced only if the other voters
    form a quorum.
    """
    for node in sorted(seen.missing):
        member = members.get(node)
        if member is None or node == seen.leader or node not in seen.admissible:
            continue
        if member.role is MemberRole.LEARNER or _keeps_quorum((), (node,), seen):
            return Step(changes=(StepChange(kind=ChangeKind.REPLACE_LOST, node=node, replica=member.replica),))
    return None


def _plan_leader_transfer(wanted: Desired, members: Mapping[NodeId, Member], seen: LeaderView) -> Step | None:
    """Plans a leadership transfer if the leader is not a desired voter, and a desired voter can take over."""
    if wanted.role_of(seen.leader) is MemberRole.VOTER:
        return None
    fit = [n for n in wanted.voters if _has_role(members, n, MemberRole.VOTER) and n in seen.reachable]
    return Step(hand_over=fit[0]) if fit else None


def _plan_voter_changes(wanted: Desired, members: Mapping[NodeId, Member], seen: LeaderView) -> Step | None:
    """Plans to promote the learners that have caught up, and to drop the voters that are then no longer needed.

    If a promotion would leave an even number of voters, it is delayed while another learner is catching up.
    """
    coming = [n for n in wanted.voters if _has_role(members, n, MemberRole.LEARNER) and n in seen.caught_up]
    awaited = [n for n in wanted.voters if _has_role(members, n, MemberRole.LEARNER) and n in seen.reachable]
    voter_count = len(seen.configuration.voters()) + len(coming)
    if coming and voter_count < len(wanted.voting_nodes) and voter_count % 2 == 0 and len(awaited) > len(coming):
        coming, voter_count = [], voter_count - len(coming)
    going = _choose_leaving_voters(wanted, seen, voter_count - len(wanted.voting_nodes))
    if _lacks_mirror(wanted, members, seen):
        going = [n for n in going if wanted.role_of(n) is not None or not _is_working(n, seen)]
    if not (coming or going) or not _keeps_quorum(coming, going, seen):
        return None
    promoted = [StepChange(kind=ChangeKind.PROMOTE, node=n, replica=members[n].replica) for n in coming]
    return Step(changes=(*promoted, *(_demote_or_remove(wanted, members[n]) for n in going)))


def _choose_leaving_voters(wanted: Desired, seen: LeaderView, surplus: int) -> list[NodeId]:
    """Chooses up to `surplus` voters to remove, among those whose role differs from the desired role.

    Failed voters go first, and witnesses go before data voters. A member that must switch between voter and witness
    leaves even without a surplus, and rejoins in its new role. A data voter becomes a witness only when all the desired
    data voters are working.
    """
    holding = {m.node for m in seen.configuration.voters() if m.role is MemberRole.VOTER}
    wrong = [m.node for m in seen.configuration.voters() if m.role is not wanted.role_of(m.node)]
    wrong = sorted((n for n in wrong if n != seen.leader), key=lambda n: (_is_working(n, seen), n in holding, n))
    if wanted.witnesses and not all(n in holding and _is_working(n, seen) for n in wanted.voters):
        wrong = [n for n in wrong if n not in holding or n not in wanted.witnesses]
    switching_roles = [n for n in wrong if n in wanted.voting_nodes]
    return wrong[:surplus] if surplus > 0 else switching_roles[:1]


def _demote_or_remove(wanted: Desired, member: Member) -> StepChange:
    """Returns a demotion for a voter that should be a learner, so that it keeps its data, and otherwise a removal."""
    becomes_learner = wanted.role_of(member.node) is MemberRole.LEARNER and member.role is MemberRole.VOTER
    kind = ChangeKind.DEMOTE if becomes_learner else ChangeKind.REMOVE
    return StepChange(kind=kind, node=member.node, replica=member.replica)


def _plan_additions(wanted: Desired, members: Mapping[NodeId, Member], seen: LeaderView) -> Step | None:
    """Plans to add members, future voters first. They start as learners, except witnesses, which need no data."""
    coming = [n for n in (*wanted.voting_nodes, *wanted.learners) if n not in members and n in seen.admissible]
    in_bulk = len(members) > LARGE_GROUP_MEMBERS and set(wanted.voting_nodes).isdisjoint(coming)
    changes = tuple(
        StepChange(
            kind=ChangeKind.ADD_WITNESS if node in wanted.witnesses else ChangeKind.ADD_LEARNER,
            node=node,
            replica=ReplicaId(0),
        )
        for node in coming[: LEARNERS_AT_ONCE if in_bulk else 1]
    )
    return Step(changes=changes) if changes else None


def _plan_learner_removal(wanted: Desired, members: Mapping[NodeId, Member], seen: LeaderView) -> Step | None:
    """Plans to remove unwanted learners. A learner that should be a witness is removed too, and rejoins as one."""
    roles = wanted.roles()
    needed = seen.caught_up if _lacks_mirror(wanted, members, seen) else ()
    unwanted = [
        StepChange(kind=ChangeKind.REMOVE, node=node, replica=member.replica)
        for node, member in sorted(members.items())
        if member.role is MemberRole.LEARNER and roles.get(node) not in {MemberRole.VOTER, MemberRole.LEARNER}
        if node not in needed
    ]
    return Step(changes=tuple(unwanted)) if unwanted else None


def _lacks_mirror(wanted: Desired, members: Mapping[NodeId, Member], seen: LeaderView) -> bool:
    """Returns whether a sole voter should have a mirror, but fewer than two of the desired members have the data."""
    if len(wanted.voting_nodes) > 1 or not wanted.learners:
        return False
    holders = [
        n
        for n in (*wanted.voters, *wanted.learners)
        if n not in seen.missing and (_has_role(members, n, MemberRole.VOTER) or n in seen.caught_up)
    ]
    return len(holders) <= 1


def _has_role(members: Mapping[NodeId, Member], node: NodeId, role: MemberRole) -> bool:
    return node in members and members[node].role is role


def _is_working(node: NodeId, seen: LeaderView) -> bool:
    return node in seen.reachable and node not in seen.missing


def _keeps_quorum(coming: Collection[NodeId], going: Collection[NodeId], seen: LeaderView) -> bool:
    """Returns whether the working voters form a quorum both before and after the change.

    The `coming` voters count as working, because they have just caught up.
    """
    voting = [m.node for m in seen.configuration.voters()]
    staying = [n for n in voting if n not in going]
    working = sum(1 for n in voting if _is_working(n, seen))
    lasting = sum(1 for n in staying if _is_working(n, seen)) + len(coming)
    return working > len(voting) // 2 and lasting > (len(staying) + len(coming)) // 2
