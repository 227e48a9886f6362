"""Handles TimeoutNow, with which the leader tells this replica to start an election without a pre-vote.

Source: Ongaro's thesis, 3.10.
"""

from dwd.raft.core.elect import may_campaign, start_election
from dwd.raft.core.messages import TimeoutNow
from dwd.raft.core.state import State


def receive_timeout_now(state: State, message: TimeoutNow) -> None:
    """Starts an election immediately.

    A replica ignores the message if it may not campaign, cannot write to disk, or may have lost the end of its log. The
    leadership transfer then times out.
    """
    del message
    if may_campaign(state) and not state.hindered and state.doubt is None:
        start_election(state, transfer=True)
