"""Implements Raft's ReadIndex: linearizable reads that do not write to the log.

The leader notes its commit index, sends a round of heartbeats, and returns that index once a majority replies. This
proves that it was still leader after the read arrived. A read therefore joins only a round that starts after its
arrival. A new leader's commit index may be stale, so reads wait until an entry of its term is committed (thesis 6.4
step 1). Followers and learners ask the leader for the index.

With the option `thrifty_reads`, a voter's read request also counts as that voter's heartbeat reply, for that read only.
This is safe because the voter sent the request after the read arrived, and was still in the leader's term. With three
voters, the follower and the leader are already a majority. The leader then answers at once, without any round.

In a large group, a learner asks its relay, the learner that forwards the log to it (`relay.py`). The relay adds the
read to its own next request. It forwards others' reads at most once per tick, so the leader's load does not grow with
the number of learners.

A leader with a valid lease skips the round (`lease.py`). A witness is a voter without a state machine, so it serves no
reads.

Source: Ongaro's thesis, 6.4.
"""

from collections.abc import Iterable

from dwd.base.errors import Busy, DwError, Unavailable
from dwd.base.ids import LogIndex, ReplicaId
from dwd.raft.core import lease, thrift, unverified_tail
from dwd.raft.core.effects import ReadReady, ReadRefused
from dwd.raft.core.messages import ReadReply, ReadRequest
from dwd.raft.core.replicate import send_heartbeats, send_heartbeats_to
from dwd.raft.core.state import State
from dwd.raft.core.types import NO_REPLICA, ReadId, Role
from dwd.raft.core.waiting_reads import WaitingRead

SLOW_LEADER_TIMEOUTS = 4


def read_index(state: State, read: ReadId) -> None:
    """Requests a read index for a linearizable read on this replica. The outcome appears in later effects."""
    local_read = WaitingRead(state.replica, read, LogIndex(0))
    if state.witness:
        _refuse_reads(
            state,
            (local_read,),
            Unavailable("raft.witness", "a witness stores no data and cannot serve reads", hint="use another node"),
        )
    elif state.role is Role.LEADER:
        _answer_or_queue_read(state, local_read)
    elif state.leader == NO_REPLICA:
        _refuse_reads(state, (local_read,), state.make_not_leader_error())
    else:
        _forward_read(state, local_read)


def get_sole_voter_index(state: State) -> LogIndex | None:
    """Returns the index that a round would confirm without any message, or None if the read needs a round."""
    is_established = state.role is Role.LEADER and state.commit >= state.term_start and not state.witness
    is_sole = state.configurations.halves == ((state.replica,),)
    return state.commit if is_established and is_sole else None


def _make_full_error() -> Busy:
    return Busy("raft.reads_full", "too many reads are waiting for a read index", hint="try again")


def _refuse_reads(state: State, reads: Iterable[WaitingRead], error: DwError) -> None:
    for waiting in reads:
        if waiting.source == state.replica:
            state.outbox.reads_refused.append(ReadRefused(read=waiting.read, error=error))
        else:
            _reply(state, waiting, LogIndex(0), refused=True)


# Leader.


def receive_read_request(state: State, request: ReadRequest) -> None:
    """Starts a read on behalf of a follower or learner.

    A replica that may have lost the end of its log in a crash also sends a read request, with `doubtful` set. The reply
    tells it up to which index it must catch up (`unverified_tail`).
    """
    if state.role is not Role.LEADER or request.source not in state.progress:
        _receive_relayed_request(state, request)
        return
    index_min = LogIndex(0)
    if state.witness and not request.doubtful:
        _reply(state, WaitingRead(request.source, request.read, index_min), index_min, refused=True)
        return
    progress = state.progress[request.source]
    state.feed = state.feed or progress.spared
    progress.reading = True
    if request.doubtful:
        index_min = state.log.last_index
        progress.reset_match()
        state.feed = True
        if request.source in state.sworn:
            _reply(state, WaitingRead(request.source, request.read, index_min), index_min, refused=True)
    waiting = WaitingRead(request.source, request.read, index_min)
    if _can_skip_heartbeat_round(state, request):
        _answer_read(state, waiting, state.commit)
    else:
        _answer_or_queue_read(state, waiting)


def _can_skip_heartbeat_round(state: State, request: ReadRequest) -> bool:
    """Returns whether the leader may answer this read request without a heartbeat round.

    With `thrifty_reads`, the request counts as its sender's heartbeat reply. That suffices if the sender and the leader
    form a quorum.
    """
    return (
        state.options.thrifty_reads
        and not request.doubtful
        and state.commit >= state.term_start
        and thrift.forms_quorum(state, request.source, ())
    )


def _receive_relayed_request(state: State, request: ReadRequest) -> None:
    """Handles a read request that reached a non-leader, or whose sender is not a direct peer of the leader.

    Such a request is refused unless this replica has a relay tree.
    """
    waiting = WaitingRead(request.source, request.read, LogIndex(0))
    if state.tree is None or request.doubtful or state.witness or request.source not in state.configurations.members:
        _reply(state, waiting, LogIndex(0), refused=True)
    elif state.role is Role.LEADER:
        _answer_or_queue_read(state, waiting)
    else:
        _forward_read(state, waiting)


def _reply(state: State, waiting: WaitingRead, index: LogIndex, *, refused: bool) -> None:
    state.send(
        ReadReply(
            source=state.replica,
            target=waiting.source,
            term=state.term,
            read=waiting.read,
            index=index,
            refused=refused,
        )
    )


def _answer_or_queue_read(state: State, waiting: WaitingRead) -> None:
    """Answers the read immediately under a valid lease, or queues it for the next heartbeat round."""
    reads = state.leader_reads
    if waiting.index_min == 0 and lease.is_lease_valid(state):
        _answer_read(state, waiting, state.commit)
        return
    if len(reads.waiting) + len(reads.joined) >= state.options.pending_reads_max:
        _refuse_reads(state, (waiting,), _make_full_error())
        return
    reads.waiting.append(waiting)
    begin_round(state)


def begin_round(state: State) -> None:
    """Starts a round for the waiting reads, unless one is running or nothing is committed in this term."""
    reads = state.leader_reads
    if reads.joined or not reads.waiting or state.commit < state.term_start:
        return
    reads.joined, reads.waiting = reads.waiting, []
    reads.round += 1
    reads.joined_round = reads.round
    reads.round_index = state.commit
    reads.round_ticks = 0
    if state.options.thrifty_reads:
        reads.askers = sorted({_get_confirming_replica(state, waiting) for waiting in reads.joined})
        send_heartbeats_to(state, thrift.choose_read_voters(state))
    else:
        reads.askers = [state.replica]
        send_heartbeats(state)
    finish_round_if_confirmed(state)


def _get_confirming_replica(state: State, waiting: WaitingRead) -> ReplicaId:
    """Returns the replica that already counts as confirming the leader for this read.

    This is normally the requester. A requester that may have lost the end of its log does not count
    (`unverified_tail`). The leader itself is then returned.
    """
    return state.replica if waiting.index_min else waiting.source


def broadcast_read_round(state: State) -> None:
    """Sends the open read round's heartbeat to all peers that have not replied.

    With `thrifty_reads`, the round first went only to a few voters, which may be slow or down.
    """
    reads = state.leader_reads
    if reads.joined and state.options.thrifty_reads:
        late = [peer for peer, progress in state.progress.items() if progress.acked_round < reads.joined_round]
        reads.quickest = [peer for peer in reads.quickest if peer not in late]
        send_heartbeats_to(state, late)


def finish_round_if_confirmed(state: State) -> None:
    """Answers the current round's reads once a majority has acknowledged it, and starts the next round."""
    reads = state.leader_reads
    answered = [peer for peer, progress in state.progress.items() if progress.acked_round >= reads.joined_round]
    if not reads.joined or not all(thrift.forms_quorum(state, asker, answered) for asker in reads.askers):
        return
    joined, reads.joined = reads.joined, []
    for waiting in joined:
        _answer_read(state, waiting, LogIndex(max(reads.round_index, waiting.index_min)))
    begin_round(state)


def _answer_read(state: State, waiting: WaitingRead, index: LogIndex) -> None:
    if waiting.source == state.replica:
        state.outbox.reads.append(ReadReady(read=waiting.read, index=index))
    else:
        _reply(state, waiting, index, refused=False)


def tick_leader(state: State) -> None:
    """Fails the waiting reads after several election timeouts.

    Failing them after a single timeout would discard every reply from a slow majority. A leader that has no majority
    steps down anyway.
    """
    reads = state.leader_reads
    if reads.joined or reads.waiting:
        reads.round_ticks += 1
        if reads.round_ticks > SLOW_LEADER_TIMEOUTS * state.options.election_ticks_min:
            refuse_leader_reads(state)


def refuse_leader_reads(state: State) -> None:
    """Refuses all waiting reads, because no majority replies or this replica is no longer leader."""
    reads = state.leader_reads
    error = Unavailable("raft.read_unconfirmed", "no majority confirmed the leader", hint="try again")
    _refuse_reads(state, (*reads.joined, *reads.waiting), error)
    reads.joined, reads.waiting, reads.round_ticks = [], [], 0


# Follower and learner.


def _forward_read(state: State, waiting: WaitingRead) -> None:
    reads = state.peer_reads
    if len(reads.waiting) + len(reads.joined) >= state.options.pending_reads_max:
        _refuse_reads(state, (waiting,), _make_full_error())
    else:
        reads.waiting.append(waiting)
        _start_upstream_request(state)


def _start_upstream_request(state: State) -> None:
    """Sends one request upstream for all waiting reads, unless a request is in flight.

    The request uses the ID of a local read, or a random ID if all reads came from learners. It must not use a learner's
    ID, because learners reuse their IDs on retry. If two requests had the same ID, a late reply to the first could
    answer newer reads with a stale index.
    """
    reads = state.peer_reads
    if reads.joined or not reads.waiting:
        return
    read = next((waiting.read for waiting in reads.waiting if waiting.source == state.replica), None)
    if read is None:
        if reads.asked_lately:
            return
        read = ReadId(state.rng.bits(unverified_tail.READ_ID_BITS) + 1)
    reads.joined, reads.waiting = reads.waiting, []
    reads.request, reads.request_ticks, reads.asked_lately = read, 0, True
    _send_request(state, read)


def _send_request(state: State, read: ReadId) -> None:
    state.send(ReadRequest(source=state.replica, target=state.feeder, term=state.term, read=read))


def receive_read_reply(state: State, reply: ReadReply) -> None:
    if reply.source not in {state.leader, state.feeder} and not state.is_relay_tree_learner:
        return
    if unverified_tail.receive_tail_confirmation(state, reply):
        return
    reads = state.peer_reads
    if reads.request != reply.read:
        return
    joined, reads.joined, reads.request = reads.joined, [], None
    if reply.refused:
        _refuse_reads(
            state, joined, Unavailable("raft.read_unconfirmed", "the leader could not confirm its leadership")
        )
    else:
        # The read index is committed, and this log matches the leader's up to `verified`, so commit now.
        state.commit_to(min(reply.index, state.verified))
        reads.told = reply.index
        for waiting in joined:
            _answer_read(state, waiting, reply.index)
    _start_upstream_request(state)


def tick_peer(state: State) -> None:
    """Resends the pending read request with the same ID, in case it was lost.

    The reads fail after an election timeout, or after several if the leader still sends heartbeats. Without that extra
    time, every reply from a slow leader would be discarded.
    """
    reads = state.peer_reads
    reads.asked_lately = False
    if reads.request is None:
        _start_upstream_request(state)
        return
    reads.request_ticks += 1
    timeout = state.options.election_ticks_min
    is_heard = state.timers.election < timeout
    if reads.request_ticks > timeout * (SLOW_LEADER_TIMEOUTS if is_heard else 1):
        fail_forwarded_reads(state)
    elif reads.request_ticks % state.options.heartbeat_ticks == 0:
        _send_request(state, reads.request)


def fail_forwarded_reads(state: State) -> None:
    """Refuses the reads that are waiting for a former or unresponsive leader."""
    reads = state.peer_reads
    if reads.joined or reads.waiting:
        error = Unavailable("raft.leader_changed", "the leader changed or is not responding", hint="try again")
        _refuse_reads(state, (*reads.joined, *reads.waiting), error)
        reads.joined, reads.waiting = [], []
    reads.request = None
