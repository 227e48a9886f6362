"""Handing leadership to a voter of one's choice.

The leader takes no proposals meanwhile, brings the target to the end of its log, and asks it to stand at once
(TimeoutNow); the target's vote requests say so, since nobody would otherwise vote while hearing from a leader. What
does not succeed within the shortest election timeout is given up, and proposals are taken again.

Source: Ongaro's thesis, 3.10; 4.2.3 (the flag that lifts loyalty).
Hazard: a target that was asked may stand long after the leader gave up: so leases end for this term (`lease.py`).
"""

from __future__ import annotations

from dwd.base.errors import Conflict, NotFound, SafetyRefused
from dwd.base.ids import ReplicaId
from dwd.raft.core import elect, thrift
from dwd.raft.core.messages import TimeoutNow
from dwd.raft.core.replicate import send_heartbeats
from dwd.raft.core.state import State, Transfer
from dwd.raft.core.status import ProgressState
from dwd.raft.core.successors import furthest, may_lead, successors
from dwd.raft.core.types import NO_REPLICA, Role

REST_TIMEOUTS = 10
"""Election timeouts without a handover on the leader's own initiative after one that came to nothing."""


def begin(state: State, target: ReplicaId | None) -> None:
    """Hand leadership to `target`, or to whoever can take over soonest; to this replica itself: end what is under way.
    Raises NotLeader, NotFound, Conflict, SafetyRefused.
    """
    if state.role is not Role.LEADER:
        raise state.not_leader()
    if target == state.replica:
        state.transfer = None
        return
    if target is None:
        heir = furthest(successors(state))
        if heir is None:
            raise SafetyRefused("raft.no_heir", "no other reachable voter can lead the group")
        target = heir.replica
    _judge(state, target)
    if state.transfer is None:
        state.transfer = Transfer(target=target)
        thrift.race(state)
    advance(state)


def _judge(state: State, target: ReplicaId) -> None:
    member = state.configuration.find(target)
    if member is None:
        raise NotFound("raft.no_member", f"replica {target:x} is not a member")
    if not may_lead(state, member):
        raise SafetyRefused("raft.not_electable", "only a voter with data and a priority above 0 can lead")
    progress = state.progress[target]
    if not progress.answers(state.options) or progress.state is ProgressState.SNAPSHOT:
        raise SafetyRefused(
            "raft.not_caught_up", "this voter is unreachable or too far behind", hint="wait for it to catch up"
        )
    if state.transfer is not None and state.transfer.target != target:
        raise Conflict(
            "raft.transfer_in_flight", "a leadership transfer to another voter is in progress", hint="try again"
        )


def advance(state: State) -> None:
    """Ask the target to stand as soon as its log is as long as the leader's."""
    transfer = state.transfer
    if transfer is None or transfer.asked:
        return
    progress = state.progress.get(transfer.target)
    if progress is None or progress.match < state.log.last_index:
        return
    transfer.asked = True
    state.lease_barred = True
    _ask(state, transfer.target)


def _ask(state: State, target: ReplicaId) -> None:
    state.send(TimeoutNow(source=state.replica, target=target, term=state.term))


def tick(state: State) -> None:
    """Give up what takes too long; ask again meanwhile, for messages get lost."""
    state.transfer_rest = max(0, state.transfer_rest - 1)
    transfer = state.transfer
    if transfer is None:
        return
    transfer.ticks += 1
    if transfer.ticks > state.options.election_ticks_min or transfer.target not in state.progress:
        state.transfer = None
        state.transfer_rest = REST_TIMEOUTS * state.options.election_ticks_min
    elif transfer.asked and transfer.ticks % state.options.heartbeat_ticks == 0:
        _ask(state, transfer.target)


def resign(state: State) -> None:
    """Lead no more: tell the others what is committed, and the most suitable voter to stand at once."""
    send_heartbeats(state)
    heir = furthest((member, progress) for member, progress in successors(state) if progress.match >= state.commit)
    if heir is not None:
        state.lease_barred = True
        _ask(state, heir.replica)
    elect.become_follower(state, state.term, NO_REPLICA)


def hand_over(state: State) -> None:
    """Begins a transfer, on the leader, if a voter of higher priority is reachable and caught up.

    Only time and comfort depend on it, never safety. A handover that comes to nothing is not tried again for a
    while, and one that has just begun to lead does not hand over at once, so a voter that can be reached but cannot
    lead costs little.

    Source: Ongaro's thesis 3.10.
    """
    settled = state.configurations.index <= state.commit and not state.configuration.is_joint
    if state.transfer is not None or state.transfer_rest > 0 or not settled or state.commit < state.term_start:
        return
    own = state.configuration.find(state.replica)
    better = [
        member
        for member, progress in successors(state)
        if (own is None or member.priority > own.priority)
        and progress.state is ProgressState.REPLICATE
        and progress.match >= state.commit
    ]
    if better:
        begin(state, max(better, key=lambda member: (member.priority, -member.replica)).replica)
