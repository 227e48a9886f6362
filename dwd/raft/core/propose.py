"""Appends commands to the leader's log. Source: Ongaro & Ousterhout 2014, 5.3."""

from collections.abc import Sequence

from dwd.base.errors import Busy, DwError
from dwd.base.ids import LogIndex, Stamp, stamp_from_unix_ms
from dwd.base.units import format_bytes
from dwd.raft.core.effects import Accepted, Refused
from dwd.raft.core.options import APPEND_OVERHEAD_BYTES, TRANSFERRING, UNCOMMITTED_FULL
from dwd.raft.core.state import State
from dwd.raft.core.types import Entry, EntryKind, ProposalId, Role


def propose(state: State, items: Sequence[tuple[ProposalId, bytes]], *, unix_ms: int) -> None:
    """Appends each item as one log entry, or refuses it.

    An item that exceeds the limit on uncommitted bytes can still be accepted while no other entry is uncommitted.
    """
    if state.role is not Role.LEADER:
        refuse(state, [proposal for proposal, _ in items], state.make_not_leader_error())
        return
    obstacle = find_proposal_error(state)
    if obstacle is not None:
        refuse(state, [proposal for proposal, _ in items], obstacle)
        return
    log, term = state.log, state.term
    index, stamp = log.last_index, max(stamp_from_unix_ms(unix_ms) - 1, log.last_stamp)
    free_bytes = _compute_free_bytes(state)
    entries: list[Entry] = []
    accepted = state.outbox.accepted
    for position, (proposal, payload) in enumerate(items):
        size = len(payload) + APPEND_OVERHEAD_BYTES
        if size > free_bytes and (entries or state.uncommitted_bytes or free_bytes <= 0):
            refuse(state, [proposal for proposal, _ in items[position:]], _make_full_error(state))
            break
        free_bytes -= size
        index, stamp = LogIndex(index + 1), Stamp(stamp + 1)
        entries.append(Entry(index=index, term=term, kind=EntryKind.COMMAND, stamp=stamp, payload=payload))
        accepted.append(Accepted(proposal=proposal, index=index, term=term))
    append_as_leader(state, entries, _compute_free_bytes(state) - free_bytes)


def _compute_free_bytes(state: State) -> int:
    """Returns how many more bytes may be proposed. Both uncommitted and unapplied entries are limited."""
    options = state.options
    backlog = state.log.cache_bytes - 2 * options.cache_bytes_max - options.apply_bytes_max
    return options.uncommitted_bytes_max - max(state.uncommitted_bytes, backlog)


def append_as_leader(state: State, entries: Sequence[Entry], size: int) -> None:
    """Appends entries to the leader's log. The next effects write and replicate them."""
    if entries:
        state.append(entries)
        state.uncommitted_bytes += size
        state.feed = True


def refuse(state: State, proposals: Sequence[ProposalId], error: DwError) -> None:
    state.outbox.refused.extend(Refused(proposal=proposal, error=error) for proposal in proposals)


def find_proposal_error(state: State) -> Busy | None:
    """Returns the error with which the leader must refuse proposals now, or None.

    It refuses them during a leadership transfer (thesis 3.10), and if it is a witness, which has no state machine.
    """
    if state.transfer is None and not state.witness:
        return None
    return Busy(TRANSFERRING, "a leadership transfer is in progress", hint="try again", group=state.group)


def _make_full_error(state: State) -> Busy:
    return Busy(
        UNCOMMITTED_FULL,
        f"{format_bytes(state.uncommitted_bytes)} of commands are waiting to be committed",
        hint="try again; if this persists, check for a slow follower or disk",
        group=state.group,
    )
