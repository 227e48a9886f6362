"""Validates and appends Raft membership changes.

A configuration takes effect as soon as it is appended. Safety requires that the majorities of any two configurations in
use overlap. Two consecutive configurations always do, because they differ by at most one voter or one of them is joint.
A third might not, so each configuration must be committed before the next is appended. A leader therefore accepts a
change only after it commits an entry in its own term. No other change may be in flight, and the configuration must not
be joint.

Changing several voters at once requires a joint configuration, in which decisions need both the old and the new
majority. The leader enters it with one entry. Once that commits, the current leader automatically appends a second
entry to leave it. Learners do not vote, so they are added and removed directly.

Source: Ongaro & Ousterhout 2014, section 6 and figure 11. Ongaro's thesis 4.1-4.4: single voters (4.1), learners
(4.2.1), removed leaders (4.2.2), joint consensus (4.3). The thesis does not require a committed entry in the leader's
own term. That rule is from D. Ongaro, "bug in single-server membership changes", raft-dev mailing list, 2015-07-10.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import assert_never

from dwd.base.errors import AlreadyExists, Busy, Conflict, DwError, InvalidArgument, NotFound, SafetyRefused
from dwd.base.ids import LogIndex, ReplicaId, Stamp, stamp_from_unix_ms
from dwd.raft.core import relay
from dwd.raft.core.configuration_codec import MEMBERS_MAX, encode_configuration
from dwd.raft.core.configurations import list_voter_sets
from dwd.raft.core.effects import Accepted
from dwd.raft.core.log_view import entry_bytes
from dwd.raft.core.propose import append_as_leader, find_proposal_error, refuse
from dwd.raft.core.quorum import holds_majority
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import (
    NO_REPLICA,
    ChangeKind,
    Configuration,
    ConfigurationChange,
    Entry,
    EntryKind,
    JointChange,
    Member,
    MemberRole,
    ProposalId,
    Role,
)

PRIORITY_MAX = 2**32 - 1


def propose_configuration(
    state: State, proposal: ProposalId, change: ConfigurationChange | JointChange, *, unix_ms: int
) -> None:
    try:
        configuration = _validate_change(state, change)
    except DwError as error:
        refuse(state, [proposal], error)
        return
    entry = _append(state, configuration, max(stamp_from_unix_ms(unix_ms), state.log.last_stamp + 1))
    state.outbox.accepted.append(Accepted(proposal=proposal, index=entry.index, term=entry.term))


def leave_joint(state: State) -> None:
    """Appends the final configuration after the joint one is committed."""
    append_configuration(state, finalize_joint(state.configuration))


def append_configuration(state: State, configuration: Configuration) -> None:
    """Appends a configuration that no caller proposed. The previous one must be committed."""
    _append(state, configuration, state.log.last_stamp + 1)


def _append(state: State, configuration: Configuration, stamp: int) -> Entry:
    log = state.log
    entry = Entry(
        index=LogIndex(log.last_index + 1),
        term=state.term,
        kind=EntryKind.CONFIGURATION,
        stamp=Stamp(stamp),
        payload=encode_configuration(configuration),
    )
    append_as_leader(state, [entry], entry_bytes(entry))
    relay.update_targets(state)
    return entry


def _validate_change(state: State, change: ConfigurationChange | JointChange) -> Configuration:
    """Returns the configuration to append for `change`. Raises DwError if the change is invalid or not possible now."""
    if state.role is not Role.LEADER:
        raise state.make_not_leader_error()
    if state.commit < state.term_start:
        raise Busy("raft.leader_new", "the leader has not committed an entry in its term yet", hint="try again")
    obstacle = find_proposal_error(state)
    if obstacle is not None:
        raise obstacle
    if state.configurations.index > state.commit or state.configuration.is_joint:
        raise Conflict("raft.change_in_flight", "another configuration change is in progress", hint="try again")
    changes = change.changes if isinstance(change, JointChange) else (change,)
    target = apply_member_changes(
        state.configuration, changes, leader=state.replica, caught_up=lambda replica: is_caught_up(state, replica)
    )
    configuration = plan_next_configuration(state.configuration, target)
    _check_quorum_reachable(state, configuration)
    return configuration


def _check_quorum_reachable(state: State, configuration: Configuration) -> None:
    """Refuses a change that would leave no reachable majority, because it could never be committed."""
    halves = list_voter_sets(configuration)
    if halves == state.configurations.halves:
        return
    for half in halves:
        if not holds_majority((half,), lambda replica: replica == state.replica or _is_alive(state, replica)):
            alive = sum(1 for replica in half if replica == state.replica or _is_alive(state, replica))
            raise SafetyRefused(
                "raft.quorum_at_risk",
                f"only {alive} of {len(half)} voters would be reachable after this change",
                hint="bring the voters back online first",
            )


def _is_alive(state: State, replica: ReplicaId) -> bool:
    progress = state.progress.get(replica)
    return (
        relay.get_reported_match(state, replica) is not None
        if progress is None
        else progress.is_responsive(state.options)
    )


def is_caught_up(state: State, replica: ReplicaId) -> bool:
    """Returns whether a learner is current enough to be promoted without delaying commits (thesis 4.2.1)."""
    progress = state.progress.get(replica)
    if progress is None:
        match = relay.get_reported_match(state, replica)
    else:
        match = (
            progress.match
            if progress.is_responsive(state.options) and progress.state is ProgressState.REPLICATE
            else None
        )
    return match is not None and match + state.options.caught_up_entries >= state.commit and match >= state.term_start


def plan_next_configuration(old: Configuration, new: Configuration) -> Configuration:
    """Returns the next configuration on the way from `old` to `new`. It is joint if more than one voter changes."""
    before, after = _get_voter_ids(old), _get_voter_ids(new)
    if len(before ^ after) <= 1:
        return new
    staying = {member.replica for member in new.members}
    removed = [member for member in old.members if member.replica in before and member.replica not in staying]
    return Configuration(
        members=tuple(sorted((*new.members, *removed), key=lambda m: m.replica)),
        outgoing=tuple(sorted(before)),
        leaving=tuple(sorted(member.replica for member in removed)),
    )


def finalize_joint(joint: Configuration) -> Configuration:
    """Returns the configuration that results from leaving `joint`."""
    members = tuple(m for m in joint.members if m.replica not in joint.leaving)
    return replace(joint, members=members, outgoing=(), leaving=())


def _get_voter_ids(configuration: Configuration) -> set[ReplicaId]:
    return {member.replica for member in configuration.voters()}


def apply_member_changes(
    present: Configuration,
    changes: Iterable[ConfigurationChange],
    *,
    leader: ReplicaId,
    caught_up: Callable[[ReplicaId], bool],
) -> Configuration:
    """Returns `present` with `changes` applied. It does not check whether a change is allowed now.

    Raises AlreadyExists, InvalidArgument, NotFound or SafetyRefused.

    Source: Ongaro's thesis 4.1, 4.2.1 (learners catch up first).
    """
    members = present.members
    for change in changes:
        members = tuple(_apply_change(Configuration(members=members), change, leader, caught_up))
    if not any(m.role is MemberRole.VOTER and m.priority > 0 for m in members):
        raise SafetyRefused("raft.last_voter", "the group would have no voter left that can lead")
    if len(members) > MEMBERS_MAX:
        raise InvalidArgument("raft.members_full", f"a group can have at most {MEMBERS_MAX} members")
    return Configuration(members=tuple(sorted(members, key=lambda m: m.replica)))


def _apply_change(
    present: Configuration, change: ConfigurationChange, leader: ReplicaId, caught_up: Callable[[ReplicaId], bool]
) -> list[Member]:
    kind, member = change.kind, change.member
    match kind:
        case ChangeKind.ADD_LEARNER | ChangeKind.ADD_WITNESS:
            role = MemberRole.LEARNER if kind is ChangeKind.ADD_LEARNER else MemberRole.WITNESS
            return [*present.members, _validate_new_member(present, member, role)]
        case ChangeKind.PROMOTE:
            return _promote(present, member.replica, caught_up)
        case ChangeKind.DEMOTE:
            return _demote(present, member.replica)
        case ChangeKind.REMOVE:
            existing = _require_member(present, member.replica)
            return [m for m in present.members if m is not existing]
        case ChangeKind.REPLACE_LOST:
            return _replace_lost(present, member, leader)
        case ChangeKind.SET_PRIORITY:
            existing = _require_member(present, member.replica)
            _check_priority(member)
            return _update_member(present, replace(existing, priority=member.priority))
        case _:
            assert_never(kind)


def _validate_new_member(present: Configuration, member: Member, role: MemberRole) -> Member:
    if present.find(member.replica) is not None or present.find_on_node(member.node) is not None:
        raise AlreadyExists("raft.member_exists", "this node or replica is already a member")
    return _make_member(member, role)


def _make_member(member: Member, role: MemberRole) -> Member:
    if member.replica == NO_REPLICA:
        raise InvalidArgument("raft.replica_zero", "replica ID 0 is reserved")
    _check_priority(member)
    return replace(member, role=role)


def _check_priority(member: Member) -> None:
    if not 0 <= member.priority <= PRIORITY_MAX:
        raise InvalidArgument("raft.priority", f"the priority must be between 0 and {PRIORITY_MAX}")


def _promote(present: Configuration, replica: ReplicaId, caught_up: Callable[[ReplicaId], bool]) -> list[Member]:
    member = _require_member(present, replica)
    if member.role is not MemberRole.LEARNER:
        raise AlreadyExists("raft.voter_exists", "this replica is already a voter")
    if not caught_up(replica):
        raise SafetyRefused(
            "raft.not_caught_up", "this learner is too far behind to vote", hint="wait for it to catch up"
        )
    return _update_member(present, replace(member, role=MemberRole.VOTER))


def _demote(present: Configuration, replica: ReplicaId) -> list[Member]:
    member = _require_member(present, replica)
    if member.role is MemberRole.LEARNER:
        raise AlreadyExists("raft.learner_exists", "this replica is already a learner")
    if member.role is MemberRole.WITNESS:
        raise InvalidArgument(
            "raft.witness", "a witness stores no data and cannot become a learner", hint="remove it instead"
        )
    return _update_member(present, replace(member, role=MemberRole.LEARNER))


def _replace_lost(present: Configuration, member: Member, leader: ReplicaId) -> list[Member]:
    """Replaces a lost replica with a new learner on the same node.

    A lost witness (a voter without a state machine) is replaced with a witness instead, since it has no data to catch
    up on.
    """
    lost = present.find_on_node(member.node)
    if lost is None:
        raise NotFound("raft.no_member", "this node has no replica of the group")
    if present.find(member.replica) is not None:
        raise AlreadyExists("raft.member_exists", "this replica is already a member")
    if lost.replica == leader:
        raise InvalidArgument("raft.not_lost", "the replica to be replaced is the group leader")
    role = MemberRole.WITNESS if lost.role is MemberRole.WITNESS else MemberRole.LEARNER
    return [*(m for m in present.members if m is not lost), _make_member(member, role)]


def _update_member(present: Configuration, member: Member) -> list[Member]:
    return [member if m.replica == member.replica else m for m in present.members]


def _require_member(configuration: Configuration, replica: ReplicaId) -> Member:
    member = configuration.find(replica)
    if member is None:
        raise NotFound("raft.no_member", f"replica {replica:x} is not a member")
    return member
