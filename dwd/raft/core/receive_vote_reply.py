"""Handles a reply to a request for a vote or pre-vote.

If the reply has a later term, the `step` module has already adopted that term where Raft requires it.

Source: Ongaro & Ousterhout 2014, 5.2.
"""

from dwd.raft.core.elect import count_votes
from dwd.raft.core.messages import VoteReply
from dwd.raft.core.state import State
from dwd.raft.core.types import Role


def receive_vote_reply(state: State, reply: VoteReply) -> None:
    """Counts a vote if it belongs to the current campaign. A granted pre-vote carries the proposed term."""
    if reply.pre:
        expected = state.term + 1 if reply.granted else state.term
        if state.role is not Role.PRE_CANDIDATE or reply.term != expected:
            return
    elif state.role is not Role.CANDIDATE or reply.term != state.term:
        return
    previous = state.votes.get(reply.source)
    if previous is None or not previous.granted:
        state.votes[reply.source] = reply
        count_votes(state)
