"""Collects a Raft replica's pending I/O into an `Effects` object, and handles reports that writes are durable."""

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex, Term
from dwd.raft.core.apply import has_entries_to_apply, take_entries_to_apply
from dwd.raft.core.commit import advance_commit
from dwd.raft.core.effects import Dropped, Effects, SoftState
from dwd.raft.core.messages import Message, VoteReply
from dwd.raft.core.outbox import Outbox, PendingWrite
from dwd.raft.core.receive_vote_reply import receive_vote_reply
from dwd.raft.core.replicate import replicate_to_peers
from dwd.raft.core.state import State
from dwd.raft.core.types import HardState, WriteId

COMMIT_LAG_MAX = 1024
"""Once the commit index on disk lags by this many entries, the current one is saved with the next new entries.

The lag is safe, because the saved commit index only speeds up restarts.
"""


def has_effects(state: State) -> bool:
    return (
        state.feed
        or state.log.unwritten <= state.log.last_index
        or not state.outbox.is_empty()
        or has_entries_to_apply(state)
        or _get_changed_soft_state(state) is not None
    )


def _get_changed_soft_state(state: State) -> SoftState | None:
    """Returns the role, leader and term if any of them has changed since they were last reported."""
    last = state.outbox.soft_state
    if last and last.role is state.role and last.leader == state.leader and last.term == state.term:
        return None
    return SoftState(role=state.role, leader=state.leader, term=state.term)


def take_effects(state: State) -> Effects:
    if state.feed:
        replicate_to_peers(state)
    outbox = state.outbox
    outbox.last_write = WriteId(outbox.last_write + 1)
    soft_state = _get_changed_soft_state(state)
    outbox.soft_state = soft_state or outbox.soft_state
    entries = state.log.take_unwritten()
    effects = Effects(
        write=outbox.last_write,
        hard_state=_take_hard_state(state, has_entries=bool(entries)),
        entries=entries,
        snapshot=outbox.snapshot,
        messages_now=_drain(outbox.now),
        messages_durable=_drain(outbox.durable),
        committed=take_entries_to_apply(state),
        accepted=_drain(outbox.accepted),
        refused=_drain(outbox.refused),
        reads=_drain(outbox.reads),
        reads_refused=_drain(outbox.reads_refused),
        fetches=_drain(outbox.fetches),
        offer=outbox.offer,
        soft_state=soft_state,
        tail_confirmed=outbox.tail_confirmed,
        dropped=_drain_dropped(outbox),
    )
    outbox.snapshot, outbox.offer, outbox.tail_confirmed = None, None, False
    if effects.must_persist():
        outbox.writes.append(
            PendingWrite(write=effects.write, term=state.term, last=state.log.last_index, held=outbox.held)
        )
        outbox.held = []
    return effects


def _drain[T](items: list[T]) -> tuple[T, ...]:
    if not items:
        return ()
    drained = tuple(items)
    items.clear()
    return drained


def _drain_dropped(outbox: Outbox) -> tuple[Dropped, ...]:
    if not outbox.dropped:
        return ()
    dropped = tuple(Dropped(refusal=refusal, source=source, count=n) for (refusal, source), n in outbox.dropped.items())
    outbox.dropped.clear()
    return dropped


def _take_hard_state(state: State, *, has_entries: bool) -> HardState | None:
    outbox = state.outbox
    lagging = has_entries and state.commit >= outbox.written_commit + COMMIT_LAG_MAX
    if not (outbox.hard_state_changed or outbox.held or lagging):
        return None
    outbox.hard_state_changed = False
    outbox.written_commit = state.commit
    return state.hard_state()


def record_persisted(state: State, write: WriteId) -> None:
    """Marks all effects up to `write` as durable.

    Votes and vote requests are sent only after the term and vote have been written twice (`outbox.py` explains why). If
    these effects included the first write, this function schedules the second.
    """
    outbox = state.outbox
    if write > outbox.last_write:
        raise InvariantViolation(
            "a write was reported durable before it was issued", write=write, taken=outbox.last_write
        )
    held: list[Message] = []
    while outbox.writes and outbox.writes[0].write <= write:
        pending = outbox.writes.popleft()
        outbox.durable_term = Term(max(outbox.durable_term, pending.term))
        state.log.stable = LogIndex(max(state.log.stable, pending.last))
        held += pending.held
        state.feed = state.feed or state.has_given_up_vote  # it sends only what is durable
    if held:
        _release_held_votes(state, held)
    advance_commit(state)


def _release_held_votes(state: State, held: list[Message]) -> None:
    """Queues the votes and vote requests in `held`, after the first write of their hard state is durable.

    Messages to peers are sent after a second write of the hard state. The replica's own vote counts immediately,
    because no peer relies on it. Messages from an earlier term are dropped.
    """
    own_vote: VoteReply | None = None
    for message in held:
        if message.term < state.term:
            continue
        if isinstance(message, VoteReply) and message.source == message.target:
            own_vote = message
            continue
        state.outbox.hard_state_changed = True
        state.outbox.durable.append(message)
    if own_vote is not None:
        receive_vote_reply(state, own_vote)
