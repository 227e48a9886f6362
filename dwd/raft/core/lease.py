"""Leader leases, which serve reads without a heartbeat round while no other leader can exist. They are off by default.

A voter that answers a heartbeat promises not to vote for another candidate within the minimum election timeout
(`HeartbeatReply.lease`). Once a majority answers heartbeats sent at time t, no candidate can win before t plus that
timeout. The lease is two ticks shorter, because a follower's first tick may come immediately. DRIFT_PERCENT is also
subtracted for clock drift.

Three rules protect the promises:

* A newly started replica neither campaigns nor votes for one timeout, since it may have promised before its restart.
* A follower keeps its promise even if its stream to the leader breaks. A dead leader is therefore replaced only after
  the timeout.
* A leader that has sent TimeoutNow has no lease for the rest of its term, because voters ignore their promises in a
  leadership transfer.

Replicas that have leases disabled promise nothing, so a group with mixed settings falls back to heartbeat rounds.

Source: Ongaro's thesis, 6.4.1.
Hazard: leases trust clocks. A read may be stale if a follower's clock runs more than DRIFT_PERCENT faster than the
leader's. The same holds if the leader's monotonic clock stops (a paused or migrated virtual machine, a suspended
laptop). Prefer ReadIndex, which needs no clock.
"""

from dwd.raft.core.quorum import compute_quorum_index
from dwd.raft.core.state import State

DRIFT_PERCENT = 10
MARGIN_TICKS = 2
SENT_MAX = 64
"""The number of heartbeat rounds whose send time is remembered."""


def record_round_sent(state: State) -> None:
    """Numbers the next heartbeat round and records its send time, from which the lease is measured."""
    if state.clock is None or not state.options.lease_reads:
        return
    reads = state.leader_reads
    reads.round += 1
    reads.sent.append((reads.round, state.clock.monotonic()))
    if len(reads.sent) > SENT_MAX:
        reads.sent.popleft()


def is_lease_valid(state: State) -> bool:
    """Returns whether the lease is valid, so the leader may serve a read at its commit index."""
    if state.clock is None or not state.options.lease_reads or state.lease_barred or state.commit < state.term_start:
        return False
    sent = state.leader_reads.sent
    progress, own = state.progress, state.replica
    promised = compute_quorum_index(
        state.configurations.halves,
        lambda voter: state.leader_reads.round if voter == own else progress[voter].promised_round,
    )
    while len(sent) > 1 and sent[1][0] <= promised:
        sent.popleft()
    if not sent or sent[0][0] > promised:
        return False
    return state.clock.monotonic() < sent[0][1] + _lease_seconds(state)


def _lease_seconds(state: State) -> float:
    options = state.options
    ticks = max(0, options.election_ticks_min - MARGIN_TICKS)
    return ticks * options.tick_ms / 1000 * (100 - DRIFT_PERCENT) / 100


def grants_lease(state: State) -> bool:
    """Returns whether this follower's heartbeat replies grant a lease."""
    return state.options.lease_reads and state.doubt is None
