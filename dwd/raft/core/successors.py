"""Finds the voters that could take over from this leader.

Unless the caller names a target, a leadership transfer chooses one with `iter_successors`. A leader transfers when it
shuts down, has a slow disk, is no longer a voter, or leads only temporarily (`witness.py`). It also transfers to a
voter of higher priority.
"""

from collections.abc import Iterator

from dwd.raft.core.progress import Progress
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import Member, MemberRole


def may_lead(state: State, member: Member) -> bool:
    """Returns whether the member may lead.

    It must be a voter that has a state machine and a priority above 0. In a joint configuration, it must be among the
    new voters.
    """
    return member.role is MemberRole.VOTER and member.priority > 0 and member.replica in state.configurations.halves[0]


def iter_successors(state: State, *, reluctant: bool = False) -> Iterator[tuple[Member, Progress]]:
    """Yields the voters that may lead, are responsive, and need no snapshot to catch up.

    Voters that currently prefer not to lead are included only if `reluctant` is true.
    """
    for member in state.configuration.members:
        progress = state.progress.get(member.replica)
        if (
            progress is not None
            and may_lead(state, member)
            and progress.is_responsive(state.options)
            and (reluctant or not progress.reluctant)
            and progress.state is not ProgressState.SNAPSHOT
        ):
            yield member, progress


def pick_best_successor(found: Iterator[tuple[Member, Progress]]) -> Member | None:
    """Returns the member that can take over soonest: the one with the longest log, then the highest priority."""
    return max(found, key=lambda pair: (pair[1].match, pair[0].priority, pair[0].replica), default=(None, None))[0]
