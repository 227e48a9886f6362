"""Checks a Raft replica's invariants after every step, cheaply enough for production.

Three Raft properties are checked elsewhere, in the code that could violate them: log matching, leader append-only, and
one leader per term. See `receive_append`, `State.truncate_after`, `LogView.append` and `step`.
"""

from dwd.base.errors import InvariantViolation
from dwd.raft.core.state import State
from dwd.raft.core.types import MemberRole


def check(state: State) -> None:
    """Raises InvariantViolation if the state is inconsistent. The group must then stop serving on this node."""
    ordered = state.applied <= state.handed <= state.commit <= state.log.last_index
    if not ordered or state.commit < state.checked_commit or state.term < state.checked_term:
        raise InvariantViolation(
            "applied <= handed out <= committed <= last is violated, or an index decreased",
            group=state.group,
            applied=state.applied,
            handed=state.handed,
            commit=state.commit,
            last=state.log.last_index,
            term=state.term,
            earlier_commit=state.checked_commit,
            earlier_term=state.checked_term,
        )
    if state.configurations.index != state.checked_configuration:
        _check_witness_role(state)
    state.checked_commit, state.checked_term = state.commit, state.term


def _check_witness_role(state: State) -> None:
    """Raises InvariantViolation if the configuration and this replica disagree on whether it is a witness.

    A witness is a voter that has no state machine.
    """
    state.checked_configuration = state.configurations.index
    member = state.configuration.find(state.replica)
    if member is not None and (member.role is MemberRole.WITNESS) != state.witness:
        raise InvariantViolation(
            "a replica's role does not match the role it was created with", group=state.group, role=member.role.name
        )
