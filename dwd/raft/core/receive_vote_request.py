"""Handles a request for a vote or pre-vote.

A replica with a live leader ignores candidates, so removed or partitioned replicas cannot disrupt the group. Leadership
transfers are exempt (thesis 4.2.3). Candidates outside the local configuration are answered, because that configuration
may be outdated (thesis 4.1).

Source: Ongaro & Ousterhout 2014, figure 2 (RequestVote), 5.4.1; thesis 9.6 (pre-vote).
"""

from dwd.base.ids import Term
from dwd.raft.core import witness
from dwd.raft.core.elect import become_follower, reset_election_timer
from dwd.raft.core.messages import VoteReply, VoteRequest
from dwd.raft.core.state import State
from dwd.raft.core.types import NO_REPLICA, Role


def receive_vote_request(state: State, request: VoteRequest) -> None:
    if _may_have_live_leader(state) and not request.transfer:
        if request.pre:
            _send_vote_reply(state, request, state.term, granted=False)
        return
    if request.term < state.term:
        _send_vote_reply(state, request, state.term, granted=False)
        return
    up_to_date = state.log.is_up_to_date(request.last_index, request.last_term)
    if not up_to_date:
        witness.record_rejected_candidate(state, request.source)
    if request.pre:
        granted = request.term > state.term and up_to_date
        _send_vote_reply(state, request, request.term if granted else state.term, granted=granted)
        return
    if request.term > state.term:
        become_follower(state, request.term, NO_REPLICA)
    may_vote = state.vote in {NO_REPLICA, request.source} and state.leader == NO_REPLICA
    if not (may_vote and up_to_date):
        _send_vote_reply(state, request, state.term, granted=False)
        return
    if state.vote == NO_REPLICA:
        state.set_term(state.term, request.source)
        if state.doubt is not None:
            state.doubt.voted_term = state.term
    reset_election_timer(state)
    _send_vote_reply(state, request, state.term, granted=True)


def _may_have_live_leader(state: State) -> bool:
    """Returns whether this replica leads, or may have heard from a leader within the minimum election timeout.

    Check-quorum limits how long an isolated leader believes that it leads.
    """
    if state.role is Role.LEADER or state.timers.quiet > 0:
        return True
    return state.leader != NO_REPLICA and state.timers.election < state.options.election_ticks_min


def _send_vote_reply(state: State, request: VoteRequest, term: Term, *, granted: bool) -> None:
    reply = VoteReply(
        source=state.replica,
        target=request.source,
        term=term,
        pre=request.pre,
        granted=granted,
        doubtful=state.doubt is not None,
    )
    if granted and not request.pre:
        state.outbox.held.append(reply)
    else:
        state.send(reply)
