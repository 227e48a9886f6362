"""Handles an AppendReply. Source: Ongaro & Ousterhout 2014, figure 2 (Rules for leaders), 5.3."""

from dwd.base.errors import InvariantViolation
from dwd.raft.core import mirror, transfer, vote_handover, witness
from dwd.raft.core.commit import advance_commit
from dwd.raft.core.messages import AppendReply
from dwd.raft.core.progress import Progress
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import Role


def receive_append_reply(state: State, reply: AppendReply) -> None:
    progress = state.progress.get(reply.source)
    if progress is None:
        return
    state.feed = True
    if not reply.accepted:
        _handle_rejection(state, progress, reply)
        return
    progress.silent_ticks = 0
    leads = state.role is Role.LEADER
    if leads and reply.match > state.log.last_index:
        raise InvariantViolation("a follower has more of this term than its leader", match=reply.match)
    advanced = progress.record_ack(min(reply.match, state.last_sendable_index))  # a learner may be ahead of its relay
    in_log = progress.match >= state.log.base.index
    if progress.state is ProgressState.PROBE or (progress.state is ProgressState.SNAPSHOT and in_log):
        progress.start_pipelining()
    if leads:
        mirror.record_ack(state, progress)
    if not (advanced and leads):
        return
    if progress.match > state.commit:
        advance_commit(state)
    if state.role is Role.LEADER and witness.is_interim_leader(state):
        witness.hand_over(state)
    transfer.send_timeout_now_if_ready(state)
    vote_handover.swap_roles_if_ready(state)


def _handle_rejection(state: State, progress: Progress, reply: AppendReply) -> None:
    """Handles a rejected Append by probing the peer at the last position where the two logs can match.

    A peer that may have lost the end of its log replies with a rejection even to an Append that it stored
    (`unverified_tail`). The rejection reports its position, and replication continues from there. If that position has
    not changed, the next probe waits for a heartbeat.
    """
    if progress.state is ProgressState.SNAPSHOT and reply.hint_index < state.log.base.index:
        return
    index, _ = state.log.find_last_at_or_below(reply.hint_index, reply.hint_term)
    previous_probe = progress.next if progress.state is ProgressState.PROBE else 0
    progress.start_probing(min(index, state.last_sendable_index) + 1)
    progress.paused = progress.next == previous_probe
