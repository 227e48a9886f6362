"""Decides when an idle Raft group may quiesce, that is, stop its timer ticks and heartbeats.

This module also resets a replica's timers when the group wakes.

A leader may quiesce once nothing is in flight, and every member has stored the whole log, except those known to be
down. A lagging member must catch up first, because nobody would notice its lag without heartbeats. A follower agrees
only if its log ends at the same position as the leader's. The host, which runs all groups of a node, does not call
`tick` on a quiescent group. It watches the leader's liveness itself (`dwd.raft.host.hibernation`).

Source: the quiescence of CockroachDB's replicas (pkg/kv/kvserver/replica_raft_quiesce.go: all followers up to date or
on nodes that are not live) and TiKV's hibernating regions, which ask the followers first.
Hazard: check-quorum, read timeouts and a follower's lease promise are measured in ticks, so they miss the time spent
quiescent. Their old values are invalid when the group wakes, and the host must call `resume_ticks` first.
"""

from collections.abc import Collection

from dwd.base.ids import LogIndex, ReplicaId, Term
from dwd.raft.core.elect import reset_election_timer
from dwd.raft.core.quorum import holds_majority
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import NO_REPLICA, Role


def may_quiesce(state: State, away: Collection[ReplicaId]) -> bool:
    """Returns whether this leader may ask the members to quiesce.

    `away` holds the members on nodes that are known to be down. The host will notice when those nodes return. The
    remaining members must form a quorum.
    """
    last = state.log.last_index
    reads = state.leader_reads
    if (
        state.role is not Role.LEADER
        or not _is_idle(state)
        or state.commit < state.term_start
        or state.configurations.index > state.commit
        or state.configuration.is_joint
        or state.transfer is not None
        or state.tree is not None
        or reads.joined
        or reads.waiting
    ):
        return False
    for replica, progress in state.progress.items():
        if replica in away:
            continue
        if progress.state is not ProgressState.REPLICATE or progress.match != last or progress.fetching:
            return False
    return holds_majority(state.configurations.halves, lambda voter: voter not in away)


def may_follower_quiesce(state: State, leader: ReplicaId, term: Term, index: LogIndex) -> bool:
    """Returns whether this follower or learner may quiesce.

    It must be idle and follow `leader` in `term`, and its log must end at `index`.
    """
    return (
        state.role is Role.FOLLOWER
        and state.leader == leader
        and state.term == term
        and state.log.last_index == index
        and _is_idle(state)
        and state.offer is None
        and not state.peer_reads.waiting
        and not state.peer_reads.joined
    )


def is_steady(state: State) -> bool:
    """Returns whether ticks are needed only for heartbeats and reads, because the group is healthy and in sync."""
    last, silence_max = state.log.last_index, 2 * state.options.heartbeat_ticks
    if not state.commit == state.applied == state.log.stable == last or not state.may_lead:
        return False
    if state.doubt is not None or state.offer is not None or state.tree is not None or state.is_relay_tree_learner:
        return False
    if state.role is not Role.LEADER:
        return state.leader != NO_REPLICA and state.timers.election <= silence_max
    return state.transfer is None and all(
        progress.match == last and progress.silent_ticks <= silence_max for progress in state.progress.values()
    )


def _is_idle(state: State) -> bool:
    """Returns whether the whole log is durable, committed and applied, and no work is pending."""
    last = state.log.last_index
    return (
        state.commit == last
        and state.applied == last
        and state.log.stable == last
        and state.doubt is None
        and state.outbox.is_empty()
        and not state.outbox.writes
    )


def resume_ticks(state: State, *, silent_ticks: int, alive: Collection[ReplicaId]) -> None:
    """Resets the timers when a quiescent replica wakes.

    A leader sends heartbeats at the next tick, and starts a check-quorum period in which the `alive` members count as
    responsive. A follower treats its leader as silent for `silent_ticks`.
    """
    timers = state.timers
    if state.role is Role.LEADER:
        timers.election = 0
        timers.heartbeat = state.options.heartbeat_ticks
        for replica, progress in state.progress.items():
            if replica in alive:
                progress.silent_ticks = 0
            else:
                progress.mark_unresponsive(state.options)
        return
    reset_election_timer(state)
    timers.election = silent_ticks


def record_leader_silence(state: State, ticks: int) -> None:
    """Advances a follower's election timer to at least `ticks`, the time for which its leader has been silent."""
    if state.role is Role.FOLLOWER:
        state.timers.election = max(state.timers.election, ticks)


def evict_applied_entries(state: State) -> None:
    """Frees the cached entries that are durable and applied. They are read from the log store when needed."""
    state.log.evict(state.applied, 0)
