"""Builds the status report of a Raft group on this node, from its local replica, its log and its snapshot transfers."""

from collections.abc import Callable, Sequence

from dwd.base.errors import NotFound
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId
from dwd.raft.core.status import NodeStatus
from dwd.raft.core.types import (
    EMPTY_CONFIGURATION,
    NO_REPLICA,
    ZERO_INDEX,
    ZERO_TERM,
    Configuration,
    Member,
    MemberRole,
    Role,
)
from dwd.raft.host.copies import Copies
from dwd.raft.host.engine import Broken, Engine
from dwd.raft.host.leadership import NO_NODE
from dwd.raft.host.replica import Replica
from dwd.raft.host.transfers import Transfers
from dwd.raft.ports import LogStore
from dwd.raft.status import GroupStatus, MemberStatus, SnapshotProgress, SnapshotStage


def build_group_status(
    engine: Engine,
    group: GroupId,
    *,
    log: LogStore,
    transfers: Transfers,
    copies: Copies,
    last_contact: Callable[[NodeId], float],
) -> GroupStatus:
    """Returns the group's status. Raises NotFound if this node has no replica of the group.

    Role, leader and term come from `replica.soft`, which decides whether proposals are accepted. The Raft algorithm
    (`replica.core`) may already have newer values.
    """
    replica = engine.replicas.get(group)
    if replica is None:
        broken = engine.broken.get(group)
        if broken is None:
            raise NotFound("raft.no_group", "this node has no replica of the group", group=group)
        return _describe_broken(group, broken)
    status, soft = replica.core.status(), replica.soft
    return GroupStatus(
        group=group,
        replica=replica.id,
        role=soft.role,
        leader=soft.leader,
        leader_node=replica.node_of(soft.leader),
        term=soft.term,
        commit=status.commit,
        applied=replica.applier.applied,
        last=status.last,
        last_term=status.last_term,
        last_stamp=status.last_stamp,
        witness=status.witness,
        first=status.first,
        log_bytes=log.bytes_held(group),
        configuration=status.configuration,
        members=_describe_members(status, last_contact, copies, in_tree=replica.core.is_relay_tree_learner),
        snapshot=_describe_install(replica) if replica.installs.is_running else transfers.progress(group),
        tail_doubt=status.tail_doubt,
        failed=None,
        hindered=None if (hindrance := replica.get_write_error()) is None else hindrance.message,
        quarantined=replica.quarantined,
        state_hash=replica.applier.machine.state_hash(),
        alarm=replica.alarm,
        version=replica.applier.machine.version(),
        is_sending_snapshot=copies.is_sending(group),
        is_short_of_log_space=bool(replica.dropped_followers),
        hibernating=engine.hibernation.is_hibernating(group),
    )


def list_members_to_report(configuration: Configuration, own: ReplicaId, *, in_tree: bool) -> Sequence[Member]:
    """Returns the members to include in a replica's status.

    `in_tree` means that the replica is a learner in a relay tree, where members forward log entries to each other. Such
    a learner omits the other learners, because it does not know their state. Listing them would also make the total
    size of all nodes' reports grow quadratically.
    """
    if not in_tree:
        return configuration.members
    return [peer for peer in configuration.members if peer.role is not MemberRole.LEARNER or peer.replica == own]


def _describe_install(replica: Replica) -> SnapshotProgress:
    source = replica.node_of(replica.soft.leader)
    return SnapshotProgress(source=source, bytes_done=0, bytes_total=0, stage=SnapshotStage.INSTALLING)


def _describe_members(
    status: NodeStatus, last_contact: Callable[[NodeId], float], copies: Copies, *, in_tree: bool
) -> tuple[MemberStatus, ...]:
    peers = {peer.replica: peer for peer in status.peers}
    own_match = status.persisted if status.role is Role.LEADER else ZERO_INDEX
    statuses = []
    for member in list_members_to_report(status.configuration, status.replica, in_tree=in_tree):
        peer = peers.get(member.replica)
        if member.replica == status.replica or peer is None:
            match, state = (own_match if member.replica == status.replica else ZERO_INDEX), ""
        else:
            match, state = peer.match, peer.state.value
        statuses.append(
            MemberStatus(
                member=member,
                match=LogIndex(match),
                state=state,
                caught_up=peer is not None and peer.caught_up,
                last_contact_seconds=last_contact(member.node),
                sending=copies.get_progress(status.group, member.replica),
                relayed=peer is not None and peer.relayed,
                in_sync=peer is not None and peer.in_sync,
            )
        )
    return tuple(statuses)


def _describe_broken(group: GroupId, broken: Broken) -> GroupStatus:
    last = broken.last
    return GroupStatus(
        group=group,
        replica=broken.replica,
        role=Role.FOLLOWER,
        leader=NO_REPLICA,
        leader_node=NO_NODE,
        term=last.term if last else ZERO_TERM,
        commit=last.commit if last else ZERO_INDEX,
        applied=last.applied if last else ZERO_INDEX,
        last=last.last if last else ZERO_INDEX,
        last_term=last.last_term if last else ZERO_TERM,
        first=last.first if last else ZERO_INDEX,
        log_bytes=0,
        configuration=last.configuration if last else EMPTY_CONFIGURATION,
        members=(),
        snapshot=None,
        tail_doubt=last is not None and last.tail_doubt,
        failed=broken.error,
    )
