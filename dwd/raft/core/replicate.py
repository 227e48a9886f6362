"""Sends entries, commit index updates and heartbeats to peers, within the flow control limits.

A message may be sent only once its term is durable. A leader's term always is, so its messages are sent immediately. A
learner that relays the log to other learners (`relay.py`) follows the same rules.

Source: Ongaro & Ousterhout 2014, 5.3; thesis 10.2.1 (Appends are pipelined, and sent in parallel with the leader's own
write).
"""

from collections.abc import Iterable, Sequence

from dwd.base.ids import LogIndex, ReplicaId, Term
from dwd.raft.core import lease, relay, thrift
from dwd.raft.core.effects import Fetch
from dwd.raft.core.held_index import compute_discardable_index
from dwd.raft.core.log_view import limit_to_bytes
from dwd.raft.core.messages import Append, Heartbeat
from dwd.raft.core.progress import Progress
from dwd.raft.core.snapshot import offer_snapshot
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import ZERO_INDEX, Entry, Role


def replicate_to_peers(state: State) -> None:
    """Sends each peer the entries that it lacks. It runs once per `take_effects`, so proposals are batched."""
    state.feed = False
    for replica, progress in state.progress.items():
        if not thrift.may_delay_append(state, progress):
            _replicate_to(state, replica, progress)


def _replicate_to(state: State, replica: ReplicaId, progress: Progress) -> None:
    log, options, end = state.log, state.options, state.last_sendable_index
    while progress.may_send(options):
        if progress.next > end:
            _send_empty_append(state, replica, progress)
            return
        previous_term = log.term_of(progress.next - 1)
        if previous_term is None:
            progress.pause_for_snapshot()
            offer_snapshot(state, replica)
            return
        if progress.next < log.cache_first:
            last = min(log.cache_first - 1, progress.next + options.append_entries_max - 1)
            progress.fetching = True
            state.outbox.fetches.append(
                Fetch(target=replica, first=progress.next, last=LogIndex(last), bytes_max=options.append_bytes_max)
            )
            return
        entries, size = log.slice(
            progress.next, end, count_max=options.append_entries_max, bytes_max=options.append_bytes_max
        )
        _send(state, replica, progress, previous_term, entries, size)


def _send_empty_append(state: State, replica: ReplicaId, progress: Progress) -> None:
    """Sends an empty Append if one is needed to probe the peer, or to tell an idle peer the new commit index."""
    commit = min(state.commit, progress.match)
    if progress.state is ProgressState.PROBE or (progress.commit_sent < commit and not progress.inflight):
        previous_term = state.log.term_of(progress.next - 1)
        if previous_term is not None:
            _send(state, replica, progress, previous_term, (), 0)


def _send(
    state: State, replica: ReplicaId, progress: Progress, previous_term: Term, entries: tuple[Entry, ...], size: int
) -> None:
    progress.commit_sent = state.commit
    state.send(
        Append(
            source=state.replica,
            target=replica,
            term=state.term,
            previous_index=LogIndex(progress.next - 1),
            previous_term=previous_term,
            entries=entries,
            commit=state.commit,
            leader=state.relayed_leader,
        )
    )
    if entries:
        progress.record_sent(entries[-1].index, size)
    elif progress.state is ProgressState.PROBE:
        progress.paused = True


def send_fetched_entries(state: State, target: ReplicaId, entries: Sequence[Entry]) -> None:
    """Sends entries that were read back from the log store, unless the peer's next index has changed."""
    progress = state.progress.get(target)
    if progress is None or not progress.fetching:
        return
    progress.fetching = False
    state.feed = True
    if not entries:
        progress.pause_for_snapshot()
        offer_snapshot(state, target)
        return
    first = entries[0].index
    previous_term = state.log.term_of(first - 1)
    if first != progress.next or previous_term is None:
        return
    chosen, size = limit_to_bytes(entries[: state.options.append_entries_max], state.options.append_bytes_max)
    _send(state, target, progress, previous_term, chosen, size)


def send_heartbeats(state: State) -> None:
    """Sends the periodic heartbeats. The order of the replies shows which peers are fastest."""
    state.timers.heartbeat = 0
    state.leader_reads.quickest.clear()
    roll_call = relay.start_reports_if_due(state)
    send_heartbeats_to(state, relay.list_heartbeat_targets(state), roll_call=roll_call)


def send_heartbeats_to(state: State, peers: Iterable[ReplicaId], *, roll_call: bool = False) -> None:
    """Sends a heartbeat to each of `peers`, with the commit index capped at the peer's match index."""
    lease.record_round_sent(state)
    held = _get_discardable_index(state)
    fan_out = 0 if state.tree is None else state.tree.fan_out
    for replica in peers:
        progress = state.progress[replica]
        state.send(
            Heartbeat(
                source=state.replica,
                target=replica,
                term=state.term,
                commit=LogIndex(min(state.commit, progress.match)),
                round=state.leader_reads.round,
                held=held if replica in state.configurations.witnesses else ZERO_INDEX,
                leader=state.relayed_leader,
                fan_out=fan_out,
                roll_call=roll_call,
            )
        )


def _get_discardable_index(state: State) -> LogIndex:
    """Returns the index up to which witnesses (voters without a state machine) may compact their logs."""
    return (
        compute_discardable_index(state) if state.configurations.witnesses and state.role is Role.LEADER else ZERO_INDEX
    )
