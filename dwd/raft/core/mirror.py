"""Makes a group's only voter wait for its learners, so that they have every acknowledged entry.

Such a learner is a *mirror*. While a mirror keeps up, an entry is committed only once the mirror has stored it. The
voter stops waiting when the mirror lacks an entry for `NodeOptions.mirror_wait_ticks`, or when the connection breaks.
It waits again once the mirror has caught up.

Invariant: this module only delays commits. Any slow disk may do the same, so Raft stays safe.
"""

from dwd.base.ids import LogIndex
from dwd.raft.core.progress import Progress
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState


def has_mirrors(state: State) -> bool:
    """Returns whether this leader is the only voter, and should wait for its learners."""
    return len(state.configurations.voters) == 1 and state.options.mirror_wait_ticks > 0 and state.tree is None


def limit_commit(state: State, agreed: LogIndex) -> LogIndex:
    """Returns the last index up to `agreed` that every awaited mirror has stored."""
    if not has_mirrors(state):
        return agreed
    return min([agreed, *(peer.match for peer in state.progress.values() if _is_awaited(peer))])


def is_in_sync(state: State, progress: Progress) -> bool:
    """Returns whether the peer is a mirror that has every committed entry, and that the next commit will wait for."""
    has_all = progress.is_responsive(state.options) and progress.match >= max(state.commit, state.term_start)
    return has_mirrors(state) and _is_awaited(progress) and has_all


def await_all(state: State) -> None:
    """Makes a new leader wait for every learner, because it cannot know yet which of them keep up."""
    for progress in state.progress.values():
        progress.awaited, progress.due = True, state.term_start


def record_ack(state: State, progress: Progress) -> None:
    """Starts to wait for a peer that has every committed entry."""
    if not progress.awaited and progress.match >= state.commit:
        progress.awaited, progress.due, progress.overdue_ticks = True, state.log.last_index, 0


def tick(state: State) -> None:
    """Stops waiting for the mirrors that are late, and starts to wait for those that lag by at most a tick.

    Under steady load, a mirror that is not awaited may never have every committed entry, so `record_ack` is not enough.
    """
    for progress in state.progress.values():
        if progress.match >= progress.due:
            is_prompt = progress.overdue_ticks == 0 and progress.state is ProgressState.REPLICATE
            progress.awaited = progress.awaited or is_prompt
            progress.due, progress.overdue_ticks = state.log.last_index, 0
        else:
            progress.overdue_ticks += 1
            if progress.overdue_ticks >= state.options.mirror_wait_ticks:
                progress.awaited = False


def _is_awaited(progress: Progress) -> bool:
    """Returns whether commits wait for the peer. Silence does not end that, since the voter itself may have paused."""
    return progress.awaited and progress.state is not ProgressState.SNAPSHOT
