"""Selects the committed log entries to apply to the state machine, and frees their memory once they are applied."""

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex
from dwd.raft.core.state import State
from dwd.raft.core.types import Entry

APPLY_ENTRIES_MAX = 4096
"""The most entries in one batch for the state machine."""


def has_entries_to_apply(state: State) -> bool:
    """Returns whether committed, locally durable entries are waiting to be applied.

    Returns False while the state machine's backlog is at least `apply_bytes_max`.
    """
    ready = min(state.commit, state.log.stable)
    return state.handed < ready and state.handed_bytes < state.options.apply_bytes_max


def take_entries_to_apply(state: State) -> tuple[Entry, ...]:
    """Returns the next committed entries to apply. Only locally durable entries are ever applied."""
    if not has_entries_to_apply(state):
        return ()
    ready = min(state.commit, state.log.stable)
    entries, size = state.log.slice(
        state.handed + 1,
        ready,
        count_max=APPLY_ENTRIES_MAX,
        bytes_max=state.options.apply_bytes_max - state.handed_bytes,
    )
    state.handed = entries[-1].index
    state.handed_bytes += size
    state.handed_sizes.append((state.handed, size))
    return entries


def record_applied(state: State, index: LogIndex) -> None:
    """Records that the state machine has applied up to `index`, and lets the log evict those entries from memory."""
    if index > state.handed:
        raise InvariantViolation("applied an entry that was never handed out", index=index, handed=state.handed)
    if index <= state.applied:
        return
    state.applied = index
    done = 0
    for upto, size in state.handed_sizes:
        if upto > index:
            break
        state.handed_bytes -= size
        done += 1
    del state.handed_sizes[:done]
    state.configurations.discard_superseded(min(index, state.commit))
    state.log.evict(index, state.options.cache_bytes_max)
