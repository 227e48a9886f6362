"""The highest-priority voter that is reachable and caught up leads: any other leader hands over to it.

Only time and comfort depend on it, never safety. A handover that comes to nothing is not tried again for a while, and
one that has just begun to lead does not hand over at once, so a voter that can be reached but cannot lead costs little.

Source: Ongaro's thesis 3.10.
"""

from __future__ import annotations

from dwd.raft.core import transfer
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.successors import successors


def hand_over(state: State) -> None:
    """Begin a transfer, on the leader, if a better voter is ready."""
    settled = state.configurations.index <= state.commit and not state.configuration.is_joint
    if state.transfer is not None or state.transfer_rest > 0 or not settled or state.commit < state.term_start:
        return
    own = state.configuration.find(state.replica)
    better = [
        member
        for member, progress in successors(state)
        if (own is None or member.priority > own.priority)
        and progress.state is ProgressState.REPLICATE
        and progress.match >= state.commit
    ]
    if better:
        transfer.begin(state, max(better, key=lambda member: (member.priority, -member.replica)).replica)
