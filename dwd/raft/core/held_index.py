"""Computes how much of the log a witness may discard.

A witness is a voter that keeps the log but has no state machine (`witness.py`). Suppose that a group tolerates f
failures. An entry that f + 1 voters other than witnesses have stored then survives any f failures, so the witness need
not keep it.
"""

from dwd.base.ids import LogIndex
from dwd.raft.core.quorum import Half, majority
from dwd.raft.core.state import State


def compute_discardable_index(state: State) -> LogIndex:
    """Returns the highest index stored on f + 1 voters that are not witnesses.

    f is the number of failures that the group tolerates. Only the leader can compute this index.
    """
    return min(_compute_held_index(state, half) for half in state.configurations.halves)


def _compute_held_index(state: State, half: Half) -> LogIndex:
    matches = sorted(
        (
            state.log.stable if replica == state.replica else state.progress[replica].match
            for replica in half
            if replica not in state.configurations.witnesses
        ),
        reverse=True,
    )
    losses = len(half) - majority(len(half))
    return matches[min(losses, len(matches) - 1)] if matches else LogIndex(0)
