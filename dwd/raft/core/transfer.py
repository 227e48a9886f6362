"""Transfers leadership to a chosen voter.

The leader refuses proposals, catches the target up, and sends it TimeoutNow. The target flags its vote requests as a
transfer, since voters with a live leader would otherwise ignore them. After the minimum election timeout, the leader
aborts the transfer and accepts proposals again.

Source: Ongaro's thesis, 3.10; 4.2.3 (the transfer flag).
Hazard: a delayed TimeoutNow may make the target campaign long after the transfer was aborted. It could then win while
the leader's read lease seems valid. A leader that has sent TimeoutNow therefore uses no lease for the rest of its term
(`lease.py`).
"""

from dwd.base.errors import Conflict, NotFound, SafetyRefused
from dwd.base.ids import ReplicaId
from dwd.raft.core import elect, thrift
from dwd.raft.core.messages import TimeoutNow
from dwd.raft.core.replicate import send_heartbeats
from dwd.raft.core.state import State, Transfer
from dwd.raft.core.status import ProgressState
from dwd.raft.core.successors import iter_successors, may_lead, pick_best_successor
from dwd.raft.core.types import NO_REPLICA, Role

REST_TIMEOUTS = 10
"""How many election timeouts the leader waits after a failed transfer before it starts an automatic one."""


def begin(state: State, target: ReplicaId | None) -> None:
    """Starts a leadership transfer to `target`. If `target` is None, picks the voter that can take over soonest.

    If `target` is this replica, the running transfer is aborted instead. Raises NotLeader, NotFound, Conflict or
    SafetyRefused.
    """
    if state.role is not Role.LEADER:
        raise state.make_not_leader_error()
    if target == state.replica:
        state.transfer = None
        return
    if target is None:
        successor = pick_best_successor(iter_successors(state))
        if successor is None:
            raise SafetyRefused("raft.no_heir", "no other reachable voter can lead the group")
        target = successor.replica
    _validate_target(state, target)
    if state.transfer is None:
        state.transfer = Transfer(target=target)
        thrift.stop_delaying(state)
    send_timeout_now_if_ready(state)


def _validate_target(state: State, target: ReplicaId) -> None:
    member = state.configuration.find(target)
    if member is None:
        raise NotFound("raft.no_member", f"replica {target:x} is not a member")
    if not may_lead(state, member):
        raise SafetyRefused("raft.not_electable", "only a voter with data and a priority above 0 can lead")
    progress = state.progress[target]
    if not progress.is_responsive(state.options) or progress.state is ProgressState.SNAPSHOT:
        raise SafetyRefused(
            "raft.not_caught_up", "this voter is unreachable or too far behind", hint="wait for it to catch up"
        )
    if state.transfer is not None and state.transfer.target != target:
        raise Conflict(
            "raft.transfer_in_flight", "a leadership transfer to another voter is in progress", hint="try again"
        )


def send_timeout_now_if_ready(state: State) -> None:
    """Sends TimeoutNow once the target has the leader's whole log."""
    transfer = state.transfer
    if transfer is None or transfer.asked or transfer.vote is not None:
        return
    progress = state.progress.get(transfer.target)
    if progress is None or progress.match < state.log.last_index:
        return
    transfer.asked = True
    state.lease_barred = True
    _send_timeout_now(state, transfer.target)


def _send_timeout_now(state: State, target: ReplicaId) -> None:
    state.send(TimeoutNow(source=state.replica, target=target, term=state.term))


def tick(state: State) -> None:
    """Aborts a transfer that timed out, and until then resends TimeoutNow in case it was lost."""
    state.transfer_rest = max(0, state.transfer_rest - 1)
    transfer = state.transfer
    if transfer is None:
        return
    transfer.ticks += 1
    if transfer.ticks > state.options.election_ticks_min or transfer.target not in state.progress:
        state.transfer = None
        state.transfer_rest = REST_TIMEOUTS * state.options.election_ticks_min
    elif transfer.asked and transfer.ticks % state.options.heartbeat_ticks == 0:
        _send_timeout_now(state, transfer.target)


def resign(state: State) -> None:
    """Steps down, after announcing the commit index and sending TimeoutNow to the best successor."""
    send_heartbeats(state)
    successor = pick_best_successor(
        (member, progress) for member, progress in iter_successors(state) if progress.match >= state.commit
    )
    if successor is not None:
        state.lease_barred = True
        _send_timeout_now(state, successor.replica)
    elect.become_follower(state, state.term, NO_REPLICA)


def transfer_by_priority(state: State) -> None:
    """Starts a transfer if a voter of higher priority is reachable and caught up.

    Safety never depends on this. The leader waits before its first attempt, and again after each failure. A voter that
    is reachable but cannot lead therefore causes only rare failed transfers.

    Source: Ongaro's thesis 3.10.
    """
    settled = state.configurations.index <= state.commit and not state.configuration.is_joint
    if state.transfer is not None or state.transfer_rest > 0 or not settled or state.commit < state.term_start:
        return
    leader = state.configuration.find(state.replica)
    better = [
        member
        for member, progress in iter_successors(state)
        if (leader is None or member.priority > leader.priority)
        and progress.state is ProgressState.REPLICATE
        and progress.match >= state.commit
    ]
    if better:
        begin(state, max(better, key=lambda member: (member.priority, -member.replica)).replica)
