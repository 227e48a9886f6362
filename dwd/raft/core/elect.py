"""Runs elections and the transitions between follower, candidate and leader.

Source: Ongaro & Ousterhout 2014, 5.2 and figure 2; thesis 9.6 (pre-vote), 6.2 (a leader without a quorum steps down).
Priority affects only when candidates start; safety never depends on it.
"""

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex, ReplicaId, Stamp, Term
from dwd.raft.core import mirror, read, relay, thrift, unverified_tail
from dwd.raft.core.log_view import entry_bytes, total_bytes
from dwd.raft.core.messages import VoteReply, VoteRequest
from dwd.raft.core.options import STAGGER_MS
from dwd.raft.core.quorum import Half, majority
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import NO_REPLICA, ZERO_INDEX, Entry, EntryKind, MemberRole, Role
from dwd.raft.core.waiting_reads import LeaderReads


def may_campaign(state: State) -> bool:
    """Returns whether this replica may campaign.

    No replica campaigns while `allow_leading` has forbidden it to lead. Otherwise, voters with a positive priority may
    campaign. Voters with priority 0 and witnesses (voters without a state machine) campaign only as a last resort. They
    do so when their log holds entries that a candidate lacks (`witness.py`).
    """
    if not state.may_lead:
        return False
    member = state.configurations.find_candidate(state.replica, state.commit)
    if member is None or state.timers.quiet > 0:
        return False
    return state.needed if state.witness or member.role is MemberRole.WITNESS or member.priority == 0 else True


def campaign_delay_ticks(state: State) -> int:
    """Returns how many ticks this replica delays its campaign, so that preferred candidates go first.

    Voters are ranked by priority, then by ID, and their delays are spread over STAGGER_MS.
    """
    voters = [
        m
        for m in state.configuration.voters()
        if m.priority > 0 and m.role is MemberRole.VOTER and m.replica != state.timers.gone
    ]
    ranked = sorted(voters, key=lambda m: (-m.priority, m.replica))
    rank = next((place for place, m in enumerate(ranked) if m.replica == state.replica), len(ranked))
    return -(-rank * STAGGER_MS // (max(1, len(ranked)) * state.options.tick_ms))


def reset_election_timer(state: State) -> None:
    """Restarts the election timer. The timeout is random so that candidates rarely collide (5.2).

    The timeout is short while the group is known to have no leader.
    """
    timers, options = state.timers, state.options
    timers.election = 0
    if state.role is Role.CANDIDATE and state.configurations.voters == (state.replica,):
        timers.patience = options.election_ticks_max  # it waits only for its disk, and a new term would start that over
        return
    if timers.hurry > 0:
        timers.patience = 1 + campaign_delay_ticks(state) + state.rng.below(3)
        return
    if state.configurations.voters == (state.replica,):
        timers.patience = 1
        return
    span = options.election_ticks_max - options.election_ticks_min + 1
    timers.patience = options.election_ticks_min + state.rng.below(span) + campaign_delay_ticks(state)


def become_follower(state: State, term: Term, leader: ReplicaId) -> None:
    """Becomes a follower in `term`. `leader` is NO_REPLICA if unknown."""
    if state.role is Role.LEADER:
        read.refuse_leader_reads(state)
        state.progress, state.tree = {}, None
        state.feed = False
        state.uncommitted_bytes = 0
        state.transfer = None
    if term != state.term:
        state.set_term(term, NO_REPLICA)
        state.verified = state.commit
        state.held = ZERO_INDEX
        unverified_tail.reset_confirmation(state)
    state.role = Role.FOLLOWER
    state.votes = {}
    if leader != NO_REPLICA:
        state.timers.hurry = 0
        state.needed = False
    if leader != state.leader:
        read.fail_forwarded_reads(state)
    state.leader = leader
    reset_election_timer(state)


def report_unreachable(state: State, replica: ReplicaId) -> None:
    """Handles a broken stream to or from a peer.

    Messages in flight to the peer may be lost. If the peer was the leader, it has probably failed.
    """
    progress = state.progress.get(replica)
    if progress is not None and progress.state is not ProgressState.SNAPSHOT:
        progress.awaited = False
        progress.start_probing(progress.match + 1)
    if state.role is Role.LEADER:
        if replica in state.leader_reads.quickest:
            state.leader_reads.quickest.remove(replica)
            thrift.stop_delaying(state)
            read.broadcast_read_round(state)
    elif replica == state.leader and not state.options.lease_reads:
        _handle_lost_leader(state)


def _handle_lost_leader(state: State) -> None:
    """Forgets a dead or partitioned leader, so this replica can campaign and vote before the election timeout."""
    state.timers.gone = state.leader
    state.leader = NO_REPLICA
    read.fail_forwarded_reads(state)
    campaign_early(state)


def campaign_early(state: State) -> None:
    """Campaigns without waiting for the election timeout, because the group is known to have no leader."""
    state.timers.hurry = state.options.election_ticks_min
    state.timers.election = 0
    state.timers.patience = campaign_delay_ticks(state)
    if state.timers.patience == 0 and may_campaign(state):
        campaign(state)


def allow_leading(state: State, *, allowed: bool) -> None:
    """Sets whether this replica may lead.

    A candidate that may no longer lead becomes a follower. To make a leader step down, also call `transfer.resign`.
    """
    state.may_lead = allowed
    if not allowed and state.role in {Role.PRE_CANDIDATE, Role.CANDIDATE}:
        become_follower(state, state.term, NO_REPLICA)


def forget_leader(state: State) -> None:
    """Forgets a leader that has been silent for too long. Only a replica that may not campaign calls this."""
    state.leader = NO_REPLICA
    read.fail_forwarded_reads(state)
    reset_election_timer(state)


def campaign(state: State) -> None:
    """Starts a pre-vote, which tests for support without changing any replica's term (thesis 9.6)."""
    state.role = Role.PRE_CANDIDATE
    if state.leader != NO_REPLICA:
        state.leader = NO_REPLICA
        read.fail_forwarded_reads(state)
    reset_election_timer(state)
    _request_votes(state, Term(state.term + 1), pre=True)
    count_votes(state)


def start_election(state: State, *, transfer: bool = False) -> None:
    """Starts an election in a new term (5.2). `transfer` means that the leader requested it.

    The candidate's own vote counts once it is durable (`gather.record_persisted`).
    """
    if state.leader != NO_REPLICA:
        state.leader = NO_REPLICA
        read.fail_forwarded_reads(state)
    state.set_term(Term(state.term + 1), state.replica)
    state.verified = state.commit
    unverified_tail.reset_confirmation(state)
    state.role = Role.CANDIDATE
    reset_election_timer(state)
    _request_votes(state, state.term, pre=False, transfer=transfer)


def _request_votes(state: State, term: Term, *, pre: bool, transfer: bool = False) -> None:
    own_vote = VoteReply(
        source=state.replica, target=state.replica, term=term, pre=pre, granted=True, doubtful=state.doubt is not None
    )
    state.votes = {state.replica: own_vote} if pre else {}
    if not pre:
        state.outbox.held.append(own_vote)
    for voter in state.configurations.voters:
        if voter != state.replica:
            request = VoteRequest(
                source=state.replica,
                target=voter,
                term=term,
                pre=pre,
                last_index=state.log.last_index,
                last_term=state.log.last_term,
                transfer=transfer,
            )
            if pre:
                state.send(request)
            else:
                state.outbox.held.append(request)


def count_votes(state: State) -> None:
    """Counts the votes, and changes role once the election is won or lost.

    A joint configuration needs a majority of both the old and the new voters (thesis 4.3).
    """
    halves = state.configurations.halves
    if all(_is_election_won(state, half) for half in halves):
        if state.role is Role.PRE_CANDIDATE:
            start_election(state)
        else:
            become_leader(state)
    elif any(_is_election_lost(state, half) for half in halves):
        state.role = Role.FOLLOWER
        state.votes = {}
        reset_election_timer(state)


def _is_election_won(state: State, half: Half) -> bool:
    """Returns whether the candidate has won among `half`, one of the voter sets that each need a majority.

    It needs either every vote, or a majority made up of voters whose logs are known to be complete. After a crash, a
    voter may have lost the end of its log (`unverified_tail`).
    """
    granted = [vote for vote in state.votes.values() if vote.granted and vote.source in half]
    trusted = sum(1 for vote in granted if not vote.doubtful)
    return bool(half) and (trusted >= majority(len(half)) or len(granted) == len(half))


def _is_election_lost(state: State, half: Half) -> bool:
    refused = sum(1 for vote in state.votes.values() if not vote.granted and vote.source in half)
    return refused > len(half) - majority(len(half))


def become_leader(state: State) -> None:
    """Becomes leader, sets every peer's next index to the end of the log, and appends a no-op.

    The no-op is needed because a leader counts replicas only for entries of its own term (5.4.2). Reads also wait until
    such an entry is committed (thesis 6.4).
    """
    if state.role is not Role.CANDIDATE or state.vote != state.replica:
        raise InvariantViolation("only a candidate that voted for itself can win", term=state.term)
    state.sworn = frozenset(vote.source for vote in state.votes.values() if vote.granted and vote.doubtful)
    state.role, state.leader, state.votes = Role.LEADER, state.replica, {}
    state.timers.hurry = state.timers.election = state.timers.heartbeat = 0
    read.fail_forwarded_reads(state)
    unverified_tail.mark_verified(state)
    next_index = LogIndex(state.log.last_index + 1)
    relay.update_targets(state)
    state.leader_reads = LeaderReads()
    state.transfer_rest = state.options.election_ticks_min
    state.needed = False
    state.lease_barred = False
    state.uncommitted_bytes = total_bytes(state.log.cached_from(state.commit + 1))
    state.term_start = state.raced_after = state.owed = next_index
    noop = Entry(
        index=next_index, term=state.term, kind=EntryKind.NOOP, stamp=Stamp(state.log.last_stamp + 1), payload=b""
    )
    state.append((noop,))
    mirror.await_all(state)
    state.uncommitted_bytes += entry_bytes(noop)
    state.feed = True
