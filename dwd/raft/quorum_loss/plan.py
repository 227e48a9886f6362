"""Plans recovery from permanent quorum loss, using the surviving nodes' reports. The functions are pure.

A group is *alive* if it has a leader or its reachable voters could elect one. An election needs either all voters, or a
majority whose logs are known to be complete (`dwd.raft.core.unverified_tail`). Any other group is *lost*. Its most
up-to-date replica, by (last term, last index), becomes the only voter under a new ID. New members are then added as
usual. That replica's whole log is kept, committed or not, and everything else is lost. A replica that was
set aside is chosen only if the group has no other.

The plan cannot tell exactly what is lost, because the missing voters may have committed entries that no survivor has.
`GroupPlan.losses_possible` says whether an acknowledged entry can be missing.

Source: Ongaro & Ousterhout 2014, 5.4.1 (which of two logs is more up-to-date).
Hazard: nodes that are presumed dead but only partitioned may continue as the old cluster. They stop as soon as they
reach a survivor and see its newer recovery epoch (`epochs.py`).
"""

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, replace
from typing import Any

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Term

EPOCH_CHANCE_BITS = 32
"""The number of random low bits in a recovery epoch. They distinguish independent recoveries."""
RESTORE_CHANCE_BITS = 12
RESTORE_DISTANCE_MAX = 16 << RESTORE_CHANCE_BITS
"""An epoch that is at most this far ahead comes from restores alone (`next_restore_epoch`)."""


@frozen
class GroupMember:
    """A member of a group: its node, its replica id, and whether it votes."""

    node: NodeId
    replica: ReplicaId
    votes: bool


@frozen
class ReplicaReport:
    """A node's report on one replica. `members` and `outgoing` are that replica's current configuration."""

    group: GroupId
    replica: ReplicaId
    term: Term
    last_term: Term
    last_index: LogIndex
    commit: LogIndex
    leads: bool
    doubtful: bool
    """Whether the end of the replica's log is unverified, so that it may lack entries that it acknowledged."""
    unfit: str
    """Why this replica cannot restore the group (broken, quarantined, no data), or empty if it can."""
    members: tuple[GroupMember, ...]
    outgoing: tuple[ReplicaId, ...]


@frozen
class LastEntry:
    """When the last entry of a replica's log was proposed. Every entry that the replica lacks was proposed later."""

    group: GroupId
    replica: ReplicaId
    unix_ms: int


@frozen
class NodeReport:
    """A node's report. Other releases ignore new fields here, but reject them in a `ReplicaReport` or in a plan."""

    node: NodeId
    epoch: int
    replicas: tuple[ReplicaReport, ...]
    heard: tuple[NodeId, ...] = ()
    """The nodes that this one heard from recently."""
    set_aside: tuple[ReplicaReport, ...] = ()
    """The replicas that the node stopped using when it rejoined after a recovery."""
    last_entries: tuple[LastEntry, ...] = ()


@frozen
class Survivor:
    """A surviving replica of a lost group."""

    node: NodeId
    replica: ReplicaId
    term: Term
    last_term: Term
    last_index: LogIndex
    commit: LogIndex
    doubtful: bool
    unfit: str


@frozen
class GroupPlan:
    """The plan for one lost group. `chosen` is the node to recover from, or 0 if there is none."""

    group: GroupId
    voters: tuple[GroupMember, ...]
    """The voters, including outgoing ones, of the newest configuration that any survivor knows."""
    survivors: tuple[Survivor, ...]
    chosen: NodeId
    committed: LogIndex
    """The highest index that a survivor knows to be committed."""
    kept: LogIndex
    """The last index of the chosen log."""
    losses_possible: bool
    """Whether the chosen log may lack committed entries, which the recovery would lose.

    This is possible if a majority of the voters are missing, have an unverified log tail, or are ahead of the chosen
    log. A witness or a quarantined replica can be ahead, because it is never chosen.
    """


@frozen
class RecoveryPlan:
    """The plan for a whole cluster. Equal plans have the same `hash`."""

    epoch: int
    """The survivors' current recovery epoch, a number that every recovery increases."""
    nodes: tuple[NodeId, ...]
    """The nodes that responded and remain in the cluster."""
    gone: tuple[NodeId, ...]
    """The nodes that did not respond or have an older recovery epoch. They are fenced until `dwd rejoin` runs."""
    alive: tuple[GroupId, ...]
    """The groups that need no recovery."""
    groups: tuple[GroupPlan, ...]
    """The plans for the lost groups."""

    @property
    def hash(self) -> str:
        """The plan's digest, as 32 hex digits. Live groups keep changing, so only their IDs are included."""
        return hashlib.sha256(json.dumps(asdict(self), sort_keys=True).encode()).hexdigest()[:32]


def make_plan(reports: Iterable[NodeReport], known: Iterable[NodeId], groups: Iterable[GroupId]) -> RecoveryPlan:
    """Builds a plan. `known` and `groups` are all the nodes and groups that the survivors know of."""
    by_node = {report.node: report for report in reports}
    epoch = max((report.epoch for report in by_node.values()), default=0)
    current = {node: report for node, report in by_node.items() if report.epoch == epoch}
    by_group: dict[GroupId, list[tuple[NodeId, ReplicaReport]]] = {group: [] for group in groups}
    set_aside: dict[GroupId, list[tuple[NodeId, ReplicaReport]]] = {group: [] for group in by_group}
    for node, report in sorted(current.items()):
        for replica in report.replicas:
            by_group.setdefault(replica.group, []).append((node, replica))
        for replica in report.set_aside:
            if replica.group in set_aside:  # any other was split or merged since
                set_aside[replica.group].append((node, replica))
    alive = tuple(group for group in sorted(by_group) if _is_alive(by_group[group]))
    return RecoveryPlan(
        epoch=epoch,
        nodes=tuple(sorted(current)),
        gone=tuple(sorted({*known, *by_node} - current.keys())),
        alive=alive,
        groups=tuple(
            _plan_from_any_replica(group, by_group[group], set_aside.get(group, ()))
            for group in sorted(by_group)
            if group not in alive
        ),
    )


def find_still_running(gone: Iterable[NodeId], reports: Iterable[NodeReport]) -> tuple[NodeId, ...]:
    """Returns the nodes in `gone` that sent no report, but are still running because a survivor hears from them.

    Nodes in `gone` that did send a report are omitted. They have an older recovery epoch, so the plan excludes them
    even though they are running.
    """
    all_reports = list(reports)
    heard = {node for report in all_reports for node in report.heard}
    return tuple(sorted(heard.intersection(gone) - {report.node for report in all_reports}))


def _is_alive(replicas: Sequence[tuple[NodeId, ReplicaReport]]) -> bool:
    if all(report.unfit or not report.last_index for _, report in replicas):
        return False
    if any(report.leads for _, report in replicas):
        return True
    halves = _get_voter_sets(
        _find_most_up_to_date(replicas)
    )  # a replica that failed to open, or is empty, knows no voters
    working = {report.replica: report for _, report in replicas if not _is_broken(report)}
    return bool(halves) and all(_could_elect(half, working) for half in halves)


def _get_voter_sets(report: ReplicaReport) -> list[set[ReplicaId]]:
    """Returns the voter set, plus the outgoing one in a joint configuration."""
    voters = {member.replica for member in report.members if member.votes}
    return [half for half in (voters, set(report.outgoing)) if half]


def _could_elect(voters: set[ReplicaId], working: Mapping[ReplicaId, ReplicaReport]) -> bool:
    """Returns whether these voters could elect a leader. Witnesses and quarantined replicas can vote."""
    answering = [working[replica] for replica in voters if replica in working]
    verified = [report for report in answering if not report.doubtful]
    return len(verified) > len(voters) // 2 or len(answering) == len(voters)


def _is_broken(report: ReplicaReport) -> bool:
    return report.unfit.startswith(BROKEN)


BROKEN = "broken"
"""The prefix of `unfit` for a replica that cannot even vote."""


def _find_most_up_to_date(replicas: Sequence[tuple[NodeId, ReplicaReport]]) -> ReplicaReport:
    return max((report for _, report in replicas), key=lambda r: (r.last_term, r.last_index, r.commit))


def _plan_from_any_replica(
    group: GroupId, in_use: Sequence[tuple[NodeId, ReplicaReport]], set_aside: Sequence[tuple[NodeId, ReplicaReport]]
) -> GroupPlan:
    """Plans from the replicas in use, or else from those set aside. The group may have gone on without the latter."""
    plan = _plan_group(group, in_use)
    if plan.chosen or not set_aside:
        return plan
    replaced = {node for node, _ in set_aside}
    others = [(node, replica) for node, replica in in_use if node not in replaced]
    return replace(_plan_group(group, [*others, *set_aside]), losses_possible=True)


def _plan_group(group: GroupId, replicas: Sequence[tuple[NodeId, ReplicaReport]]) -> GroupPlan:
    survivors = tuple(
        Survivor(
            node=node,
            replica=r.replica,
            term=r.term,
            last_term=r.last_term,
            last_index=r.last_index,
            commit=r.commit,
            doubtful=r.doubtful,
            unfit=r.unfit,
        )
        for node, r in replicas
    )
    voters: tuple[GroupMember, ...] = ()
    halves: list[set[ReplicaId]] = []
    if replicas:
        newest = _find_most_up_to_date(replicas)
        halves = _get_voter_sets(newest)
        voters = tuple(member for member in newest.members if member.votes or member.replica in newest.outgoing)
    eligible = [s for s in survivors if not s.unfit and s.last_index > 0]
    best = max(eligible, key=lambda s: (s.last_term, s.last_index, not s.doubtful, s.commit, -s.node), default=None)
    kept_end = (best.last_term, best.last_index) if best else (0, 0)
    covered = {
        s.replica
        for s in survivors
        if not s.doubtful and not s.unfit.startswith(BROKEN) and (s.last_term, s.last_index) <= kept_end
    }
    return GroupPlan(
        group=group,
        voters=voters,
        survivors=survivors,
        chosen=NodeId(0) if best is None else best.node,
        committed=max((s.commit for s in survivors), default=LogIndex(0)),
        kept=LogIndex(0) if best is None else best.last_index,
        losses_possible=not halves or any(len(half - covered) > len(half) // 2 for half in halves),
    )


# -- an order: a plan that is being carried out ---------------------------------------------------------------------


@frozen
class Installation:
    """Instructs `node` to restart `group` in `term`, with `replica` as its only voter."""

    group: GroupId
    node: NodeId
    replica: ReplicaId
    term: Term


@frozen
class RecoveryOrder:
    """The instructions for one recovery from quorum loss.

    Every surviving node stores them before any node executes them. They are enough for a node to continue alone.
    """

    epoch: int
    plan: RecoveryPlan
    installations: tuple[Installation, ...]
    ordered_by: str
    ordered_unix_ms: int

    def get_installations(self, node: NodeId) -> tuple[Installation, ...]:
        return tuple(i for i in self.installations if i.node == node)

    def find_installation(self, group: GroupId) -> Installation | None:
        return next((i for i in self.installations if i.group == group), None)

    def find_former_replica(self, group: GroupId, node: NodeId) -> ReplicaId | None:
        """Returns the ID that the node's replica of a lost group had before the recovery."""
        survivors = (s for plan in self.plan.groups if plan.group == group for s in plan.survivors)
        return next((s.replica for s in survivors if s.node == node), None)

    def has_kept(self, group: GroupId) -> bool:
        """Returns whether the group goes on from a replica that existed when the plan was made."""
        return group in self.plan.alive or self.find_installation(group) is not None


def next_epoch(present: int, chance: int) -> int:
    """Returns the recovery epoch after `present`.

    `chance` supplies the random low bits, so that two concurrent recoveries get different epochs.
    """
    return ((present >> EPOCH_CHANCE_BITS) + 1) << EPOCH_CHANCE_BITS | (chance & ((1 << EPOCH_CHANCE_BITS) - 1))


def next_restore_epoch(present: int, chance: int) -> int:
    """Returns the epoch in which a restored node goes on alone.

    It is only a small, random step ahead, so that it gives way to a recovery that the other node has run meanwhile.
    """
    return present + 1 + (chance & ((1 << RESTORE_CHANCE_BITS) - 1))


def encode_report(report: NodeReport) -> bytes:
    return json.dumps(asdict(report)).encode()


def decode_report(encoded: bytes) -> NodeReport:
    """Decodes the result of `encode_report`. Raises Corrupt."""
    try:
        document = json.loads(encoded)
        return NodeReport(
            node=NodeId(document["node"]),
            epoch=int(document["epoch"]),
            replicas=tuple(map(_decode_replica, document["replicas"])),
            heard=tuple(map(NodeId, document.get("heard", ()))),  # older releases omit this field and the next
            set_aside=tuple(map(_decode_replica, document.get("set_aside", ()))),
            last_entries=tuple(LastEntry(**fields) for fields in document.get("last_entries", ())),
        )
    except (ValueError, KeyError, TypeError) as error:
        raise Corrupt("raft.recovery_report", "a node's report cannot be read") from error


def _decode_replica(document: Any) -> ReplicaReport:
    members = tuple(GroupMember(**member) for member in document["members"])
    return ReplicaReport(**{**document, "members": members, "outgoing": tuple(document["outgoing"])})


def encode_order(order: RecoveryOrder) -> bytes:
    return json.dumps(asdict(order), sort_keys=True).encode()


def decode_order(encoded: bytes) -> RecoveryOrder:
    """Decodes the result of `encode_order`. Raises Corrupt."""
    try:
        document = json.loads(encoded)
        plan = document["plan"]
        return RecoveryOrder(
            epoch=int(document["epoch"]),
            plan=RecoveryPlan(
                epoch=plan["epoch"],
                nodes=tuple(plan["nodes"]),
                gone=tuple(plan["gone"]),
                alive=tuple(plan["alive"]),
                groups=tuple(_decode_group_plan(group) for group in plan["groups"]),
            ),
            installations=tuple(Installation(**fields) for fields in document["installations"]),
            ordered_by=str(document["ordered_by"]),
            ordered_unix_ms=int(document["ordered_unix_ms"]),
        )
    except (ValueError, KeyError, TypeError) as error:
        raise Corrupt("raft.recovery_order", "the recovery request cannot be read") from error


def _decode_group_plan(document: Any) -> GroupPlan:
    return GroupPlan(
        **{
            **document,
            "voters": tuple(GroupMember(**member) for member in document["voters"]),
            "survivors": tuple(Survivor(**survivor) for survivor in document["survivors"]),
        }
    )
