"""Advances the election, heartbeat and check-quorum timers.

Source: Ongaro & Ousterhout 2014, 5.2; thesis 6.2 (a leader without a majority steps down).
"""

from dwd.raft.core import mirror, read, relay, thrift, transfer, witness
from dwd.raft.core.commit import advance_commit
from dwd.raft.core.elect import become_follower, campaign, forget_leader, may_campaign
from dwd.raft.core.quorum import holds_majority
from dwd.raft.core.replicate import send_heartbeats
from dwd.raft.core.state import State
from dwd.raft.core.types import NO_REPLICA, Role

HINDERED_PATIENCE = 3
"""The election timeout multiplier for a replica that cannot write to its disk, so that others campaign first."""


PROOF_HEARTBEATS = 2
"""How many heartbeat intervals a leader has to hear from a majority after its process was paused."""

BUSY_PATIENCE = 3
"""The factor by which a busy leader extends its check-quorum timeout.

A leader is busy while its ticks keep arriving late. Its peers' replies may then be waiting in local queues.
"""
LATE_TICK, BUSY_LATENESS, LATENESS_MAX = 4, 10, 40
"""The scoring of `Timers.lateness`. A late tick adds LATE_TICK, and a punctual tick subtracts 1.

The node counts as busy at BUSY_LATENESS or more, which a single pause never reaches.
"""


def tick(state: State, *, hindered: bool, missed: int) -> None:
    state.hindered = hindered
    state.timers.lateness = min(LATENESS_MAX, max(0, state.timers.lateness + (LATE_TICK if missed else -1)))
    relay.tick(state)
    if state.role is Role.LEADER:
        _account_for_pause(state, missed)
        _tick_leader(state, hindered=hindered)
    else:
        _tick_relay(state)
        _tick_non_leader(state, hindered=hindered)


def _tick_leader(state: State, *, hindered: bool) -> None:
    timers, options = state.timers, state.options
    alone = len(state.configurations.voters) == 1
    if hindered and not alone and state.commit > min(state.log.stable, state.applied):
        # The others commit what this one cannot keep up with: one of them should lead.
        transfer.resign(state)
        return
    timers.election += 1
    read.tick_leader(state)
    _tick_progress(state)
    if timers.election >= options.election_ticks_min:
        timers.election = 0
        if not _has_quorum(state):
            become_follower(state, state.term, NO_REPLICA)
            return
    if mirror.has_mirrors(state):
        mirror.tick(state)
        advance_commit(state)
        if state.role is not Role.LEADER:  # it has committed its own removal
            return
    transfer.tick(state)
    thrift.tick(state)
    if timers.heartbeat >= options.heartbeat_ticks:
        if witness.is_interim_leader(state):
            witness.hand_over(state)
        else:
            transfer.transfer_by_priority(state)
        thrift.stop_delaying(state)
        send_heartbeats(state)
    else:
        read.broadcast_read_round(state)


def _tick_relay(state: State) -> None:
    if state.progress:
        _tick_progress(state)
        if state.timers.heartbeat >= state.options.heartbeat_ticks:
            send_heartbeats(state)


def _tick_progress(state: State) -> None:
    state.timers.heartbeat += 1
    for progress in state.progress.values():
        progress.stall_due = True
        progress.silent_ticks += 1


def _account_for_pause(state: State, missed: int) -> None:
    """Counts the `missed` ticks of a paused leader process as time in which its peers were silent.

    The peers may have elected another leader during the pause. A follower does not count its own pauses, because that
    would trigger needless elections.
    """
    if not missed:
        return
    timers, options = state.timers, state.options
    if missed + 1 < options.election_ticks_min:
        timers.election += missed
        for progress in state.progress.values():
            progress.silent_ticks += missed
        return
    for progress in state.progress.values():
        progress.mark_unresponsive(options)
    timers.heartbeat = options.heartbeat_ticks
    timers.election = max(0, options.election_ticks_min - 1 - PROOF_HEARTBEATS * options.heartbeat_ticks)


def _has_quorum(state: State) -> bool:
    """Returns whether a majority replied recently (check-quorum)."""
    progress, own = state.progress, state.replica
    timeout = state.options.election_ticks_min * (BUSY_PATIENCE if state.timers.lateness >= BUSY_LATENESS else 1)
    return holds_majority(
        state.configurations.halves, lambda voter: voter == own or progress[voter].silent_ticks <= timeout
    )


def _tick_non_leader(state: State, *, hindered: bool) -> None:
    timers = state.timers
    timers.election += 1
    timers.hurry = max(0, timers.hurry - 1)
    timers.quiet = max(0, timers.quiet - 1)
    read.tick_peer(state)
    if state.doubt is not None:
        state.doubt.request_ticks -= 1
    timeout = timers.patience * HINDERED_PATIENCE if hindered else timers.patience
    if timers.election >= timeout:
        if may_campaign(state):
            campaign(state)
        elif state.leader != NO_REPLICA:
            forget_leader(state)
