"""Handles a peer's reply to a heartbeat.

Source: Ongaro's thesis, 6.2 (check-quorum) and 6.4 (heartbeat rounds for ReadIndex).
"""

from dwd.base.ids import ReplicaId
from dwd.raft.core import vote_handover
from dwd.raft.core.messages import HeartbeatReply
from dwd.raft.core.progress import STALLED_ROUNDS_MAX, Progress
from dwd.raft.core.read import finish_round_if_confirmed
from dwd.raft.core.snapshot import offer_snapshot
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import Role


def receive_heartbeat_reply(state: State, reply: HeartbeatReply) -> None:
    """Counts the reply toward the majority that pending reads wait for.

    The reply also shows that the peer is reachable, so any probe, Append or snapshot offer that may be lost is resent.
    """
    progress = state.progress.get(reply.source)
    if progress is None:
        return
    state.feed = True
    if reply.round == 0:
        # Its tail is unverified: an old acknowledgment may have arrived after its request to discard them.
        progress.reset_match()
        return
    progress.silent_ticks = 0
    progress.reluctant = reply.reluctant
    if reply.below and state.tree is not None:
        state.tree.record_report(reply.below)
    if reply.source not in state.leader_reads.quickest:
        state.leader_reads.quickest.append(reply.source)
    if reply.lease:
        progress.promised_round = max(progress.promised_round, reply.round)
    _retry_lost_messages(state, reply.source, progress)
    if state.role is Role.LEADER and reply.round > progress.acked_round:
        progress.acked_round = reply.round
        finish_round_if_confirmed(state)
    vote_handover.record_heartbeat_reply(state, reply.source)


def _retry_lost_messages(state: State, peer: ReplicaId, progress: Progress) -> None:
    if progress.state is ProgressState.SNAPSHOT:
        offer_snapshot(state, peer)
    elif progress.state is ProgressState.PROBE:
        progress.paused = False
    elif progress.inflight and progress.stall_due:
        progress.stall_due = False
        progress.stalled_rounds += 1
        if progress.stalled_rounds > STALLED_ROUNDS_MAX:
            progress.start_probing(progress.match + 1)
