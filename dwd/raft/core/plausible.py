"""Validates incoming messages. Those that no correct replica would send are dropped and counted.

An authenticated peer can still have faulty memory or a buggy release. Its messages must not cause unbounded allocation,
overflow the term, or trip this replica's invariants.
"""

from collections.abc import Callable
from enum import StrEnum
from typing import Any

from dwd.base.units import MIB
from dwd.raft.core.configuration_codec import MEMBERS_MAX
from dwd.raft.core.messages import (
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Message,
    ReadReply,
    SnapshotOffer,
    VoteRequest,
)

INDEX_MAX = 2**62
TERM_JUMP_MAX = 2**40
"""The largest accepted term increase. No replica can have missed this many elections."""
ENTRIES_MAX = 65_536
ENTRIES_BYTES_MAX = 64 * MIB


class Refusal(StrEnum):
    """Why a message was dropped."""

    MISDIRECTED = "misdirected"
    """The message is addressed to another replica, names this replica as its sender, or was relayed to a voter."""
    STALE = "stale"
    """It is from an earlier term."""
    STRANGER = "stranger"
    """Its sender is not a member."""
    IMPLAUSIBLE = "implausible"
    """No correct replica sends this."""


def is_plausible(message: Message, term: int) -> bool:
    """Returns whether the message's fields are valid, and its term is not too far ahead of the local `term`."""
    return 0 <= message.term <= term + TERM_JUMP_MAX and _CHECKS.get(type(message), _accept_any)(message)


def _accept_any(_: Message) -> bool:
    return True


def _is_valid_append(append: Append) -> bool:
    if not 0 <= append.previous_index < INDEX_MAX or not 0 <= append.previous_term <= append.term:
        return False
    entries = append.entries
    return not entries or (
        len(entries) <= ENTRIES_MAX
        and entries[0].index == append.previous_index + 1
        and entries[-1].index == append.previous_index + len(entries)
        and _are_terms_ordered(append)
        and sum([len(entry.payload) for entry in entries]) <= ENTRIES_BYTES_MAX
    )


def _are_terms_ordered(append: Append) -> bool:
    """Returns whether terms never decrease from `previous_term`, through the entries, to the sender's term."""
    term = append.previous_term
    first, last = append.entries[0].term, append.entries[-1].term
    if not term <= first <= last <= append.term:
        return False
    if first == last:
        return True
    for entry in append.entries:
        if entry.term < term:
            return False
        term = entry.term
    return True


_CHECKS: dict[type, Callable[[Any], bool]] = {
    Append: _is_valid_append,
    VoteRequest: lambda m: 0 <= m.last_index < INDEX_MAX and 0 <= m.last_term <= m.term,
    AppendReply: lambda m: 0 <= m.match < INDEX_MAX and 0 <= m.hint_index < INDEX_MAX,
    Heartbeat: lambda m: 0 <= m.commit < INDEX_MAX and m.round >= 0 and 0 <= m.fan_out <= MEMBERS_MAX,
    HeartbeatReply: lambda m: m.round >= 0 and len(m.below) <= MEMBERS_MAX,
    ReadReply: lambda m: 0 <= m.index < INDEX_MAX,
    SnapshotOffer: lambda m: 0 <= m.snapshot.index < INDEX_MAX and 0 <= m.snapshot.term <= m.term,
}
