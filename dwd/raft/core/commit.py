"""Decides when an entry is committed.

The leader counts replicas only for entries of its own term. Committing such an entry also commits all earlier ones. The
leader counts itself only for entries that are durable on its own disk. A sole voter also waits for the learners that
keep up (`mirror.py`).

Source: Ongaro & Ousterhout 2014, 5.3, 5.4.2 and figure 8; thesis 10.2.1.
"""

from dwd.raft.core import configure, mirror, read, thrift, transfer
from dwd.raft.core.log_view import total_bytes
from dwd.raft.core.quorum import compute_quorum_index
from dwd.raft.core.state import State
from dwd.raft.core.types import Role


def advance_commit(state: State) -> None:
    """Advances the leader's commit index to the last entry that a quorum has stored."""
    if state.commit == state.log.last_index or state.role is not Role.LEADER:
        return
    progress, own = state.progress, state.replica
    agreed = compute_quorum_index(
        state.configurations.halves, lambda voter: state.log.stable if voter == own else progress[voter].match
    )
    agreed = mirror.limit_commit(state, agreed)
    if agreed <= state.commit or state.log.term_of(agreed) != state.term:
        return
    previous_commit, first_commit_in_term = state.commit, state.commit < state.term_start
    state.commit_to(agreed)
    newly_committed = state.log.cached_from(previous_commit + 1)[: agreed - previous_commit]
    state.uncommitted_bytes -= total_bytes(newly_committed)
    state.feed = True
    thrift.mark_delayed_voters(state)
    if first_commit_in_term:
        read.begin_round(state)
    if state.configurations.index <= agreed:
        _handle_committed_configuration(state)


def _handle_committed_configuration(state: State) -> None:
    """Leaves a joint configuration once it is committed.

    A leader that is no longer a voter announces its commit index and steps down (thesis 4.2.2).
    """
    if state.configuration.is_joint and not state.witness:
        configure.leave_joint(state)
    elif state.replica not in state.configurations.voters:
        transfer.resign(state)
