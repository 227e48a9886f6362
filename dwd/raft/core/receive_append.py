"""Handles an Append on a follower or learner.

If the logs conflict, the reply names the last earlier position where they could match. That is the last entry up to
`previous_index` whose term is at most `previous_term`. The leader can thus skip a whole term at a time.

Source: Ongaro & Ousterhout 2014, figure 2 (AppendEntries), 5.3.
"""

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex
from dwd.raft.core import unverified_tail
from dwd.raft.core.messages import Append, AppendReply
from dwd.raft.core.state import State
from dwd.raft.core.types import Entry


def receive_append(state: State, append: Append) -> None:
    state.timers.election = 0
    log, entries = state.log, append.entries
    if append.previous_index < state.commit:
        # Stale or resent: what is committed here equals what any leader has (5.4), so acknowledge that.
        unverified_tail.acknowledge(state, state.commit)
        return
    if log.term_of(append.previous_index) != append.previous_term:
        hint_index, hint_term = log.find_last_at_or_below(append.previous_index, append.previous_term)
        state.send(
            AppendReply(
                source=state.replica,
                target=append.source,
                term=state.term,
                accepted=False,
                match=LogIndex(0),
                hint_index=hint_index,
                hint_term=hint_term,
            )
        )
        return
    last = LogIndex(append.previous_index + len(entries))
    if entries:
        _merge_entries(state, entries)
    unverified_tail.acknowledge(state, last)
    state.commit_to(min(max(append.commit, state.peer_reads.told), last))


def _merge_entries(state: State, entries: tuple[Entry, ...]) -> None:
    """Truncates any conflicting entries, then appends the new ones (figure 2, AppendEntries 3 and 4)."""
    log = state.log
    overlap = min(log.last_index - entries[0].index + 1, len(entries))
    for offset in range(overlap):
        entry = entries[offset]
        if log.term_of(entry.index) != entry.term:
            state.truncate_after(entry.index - 1)
            state.append(entries[offset:])
            return
        if not log.is_consistent_with_cache(entry):
            raise InvariantViolation("two entries of one term at one index (log matching)", index=entry.index)
    state.append(entries[overlap:] if overlap else entries)
