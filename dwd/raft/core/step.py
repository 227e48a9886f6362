"""Checks an incoming Raft message's sender and term, then dispatches the message to its handler.

A later term turns this replica into a follower, and a message with an earlier term is refused. Replies from non-members
are dropped, so that a removed replica with a later term cannot depose the leader.

Source: Ongaro & Ousterhout 2014, 5.1 and figure 2 (Rules for servers); Ongaro's thesis 4.2.3.
"""

from collections.abc import Callable
from typing import Any

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex
from dwd.raft.core.elect import become_follower
from dwd.raft.core.messages import (
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Message,
    ReadReply,
    ReadRequest,
    SnapshotOffer,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from dwd.raft.core.plausible import Refusal, is_plausible
from dwd.raft.core.read import receive_read_reply, receive_read_request
from dwd.raft.core.receive_append import receive_append
from dwd.raft.core.receive_append_reply import receive_append_reply
from dwd.raft.core.receive_heartbeat import receive_heartbeat
from dwd.raft.core.receive_heartbeat_reply import receive_heartbeat_reply
from dwd.raft.core.receive_timeout_now import receive_timeout_now
from dwd.raft.core.receive_vote_reply import receive_vote_reply
from dwd.raft.core.receive_vote_request import receive_vote_request
from dwd.raft.core.snapshot import receive_offer
from dwd.raft.core.state import State
from dwd.raft.core.types import NO_REPLICA, Role

_RULES: dict[type, Callable[[State, Any], None]] = {
    VoteRequest: receive_vote_request,
    VoteReply: receive_vote_reply,
    Append: receive_append,
    AppendReply: receive_append_reply,
    Heartbeat: receive_heartbeat,
    HeartbeatReply: receive_heartbeat_reply,
    ReadRequest: receive_read_request,
    ReadReply: receive_read_reply,
    SnapshotOffer: receive_offer,
    TimeoutNow: receive_timeout_now,
}

FromLeader = Append | Heartbeat | SnapshotOffer | TimeoutNow


def step(state: State, message: Message) -> None:
    refusal = _check_sender_and_term(state, message)
    if refusal is not None:
        state.outbox.count_dropped(refusal, message.source)
        return
    _RULES[type(message)](state, message)


def _check_sender_and_term(state: State, message: Message) -> Refusal | None:
    """Returns the reason to drop `message`, or None. Adopts the sender's term where Raft requires it."""
    if message.target != state.replica or message.source == state.replica:
        return Refusal.MISDIRECTED
    if not is_plausible(message, state.term):
        return Refusal.IMPLAUSIBLE
    if isinstance(message, VoteRequest):
        return None
    if message.term < state.term:
        if isinstance(message, FromLeader):
            _refuse_stale(state, message)
        return Refusal.STALE
    if isinstance(message, FromLeader):
        return _follow_leader(state, message)
    return _check_reply(state, message)


def _check_reply(state: State, message: Message) -> Refusal | None:
    """Adopts a member's later term. Drops non-members' replies, so they cannot depose a leader (thesis 4.2.3)."""
    if message.source not in state.configurations.members and not _is_allowed_from_non_member(state, message):
        return Refusal.STRANGER
    if message.term > state.term and not _is_granted_pre_vote(message):
        become_follower(state, message.term, NO_REPLICA)
    return None


def _follow_leader(state: State, message: FromLeader) -> Refusal | None:
    """Becomes a follower of the leader that sent this message, directly or through a relay.

    A relay is a learner that forwards the log to other learners. Voters and the leader drop relayed messages. They may
    still receive some, from a relay that does not yet know that their role has changed.
    """
    leader = message.source
    if not isinstance(message, TimeoutNow) and message.leader != NO_REPLICA:
        leader = message.leader
        if leader == state.replica or state.replica in state.configurations.voters:
            return Refusal.MISDIRECTED
    state.feeder = message.source
    if message.term == state.term:
        if state.role is Role.FOLLOWER and state.leader == leader:
            return None
        if state.role is Role.LEADER or state.leader not in {NO_REPLICA, leader}:
            raise InvariantViolation("two leaders in one term", term=state.term, leader=state.leader, other=leader)
    become_follower(state, message.term, leader)
    return None


def _refuse_stale(state: State, message: FromLeader) -> None:
    """Tells a stale leader about the later term."""
    state.send(
        AppendReply(
            source=state.replica,
            target=message.source,
            term=state.term,
            accepted=False,
            match=LogIndex(0),
            hint_index=LogIndex(0),
            hint_term=state.log.base.term,
        )
    )


def _is_allowed_from_non_member(state: State, message: Message) -> bool:
    """Returns whether this is a current-term read request, which gets an explicit refusal instead of being dropped."""
    return isinstance(message, ReadRequest) and message.term == state.term


def _is_granted_pre_vote(message: Message) -> bool:
    """Returns whether this is a granted pre-vote, whose term is only proposed (thesis 9.6)."""
    return isinstance(message, VoteReply) and message.pre and message.granted
