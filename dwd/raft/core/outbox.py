"""Buffers a Raft replica's outgoing messages and other output until they are collected as `Effects`.

It also tracks the log writes that are not yet durable.

A replica writes its vote to disk twice, in separate log batches, before it sends a vote or a vote request. After a
crash, recovery may truncate the last batch without knowing whether it was synced. If that batch held the only record of
a sent vote, the replica could vote twice in one term. Entries need no second write, because the leader can send them
again (`unverified_tail`).
"""

from collections import deque
from dataclasses import dataclass, field

from dwd.base.ids import LogIndex, ReplicaId, Term
from dwd.raft.core.effects import Accepted, Fetch, ReadReady, ReadRefused, Refused, SoftState
from dwd.raft.core.messages import Message, SnapshotOffer
from dwd.raft.core.plausible import Refusal
from dwd.raft.core.types import NO_REPLICA, ZERO_INDEX, ZERO_TERM, ZERO_WRITE, SnapshotMeta, WriteId

DROPPED_MAX = 64


@dataclass(slots=True, kw_only=True)
class PendingWrite:
    """A write that the host has not yet reported durable. `last` is its last log index, which truncation lowers."""

    write: WriteId
    term: Term
    last: LogIndex
    held: list[Message]


@dataclass(slots=True)
class Outbox:
    hard_state_changed: bool = False
    now: list[Message] = field(default_factory=list)
    durable: list[Message] = field(default_factory=list)
    held: list[Message] = field(default_factory=list)
    """Votes and vote requests that wait for their first write. Each vote is written twice before it is sent."""
    accepted: list[Accepted] = field(default_factory=list)
    refused: list[Refused] = field(default_factory=list)
    reads: list[ReadReady] = field(default_factory=list)
    reads_refused: list[ReadRefused] = field(default_factory=list)
    fetches: list[Fetch] = field(default_factory=list)
    snapshot: SnapshotMeta | None = None
    offer: SnapshotOffer | None = None
    tail_confirmed: bool = False
    dropped: dict[tuple[Refusal, ReplicaId], int] = field(default_factory=dict)
    soft_state: SoftState | None = None
    """The role, leader and term that were last reported to the host."""
    writes: deque[PendingWrite] = field(default_factory=deque)
    last_write: WriteId = ZERO_WRITE
    durable_term: Term = ZERO_TERM
    written_commit: LogIndex = ZERO_INDEX

    def is_empty(self) -> bool:
        return not (
            self.now
            or self.durable
            or self.held
            or self.hard_state_changed
            or self.accepted
            or self.refused
            or self.reads
            or self.reads_refused
            or self.fetches
            or self.snapshot
            or self.offer
            or self.tail_confirmed
            or self.dropped
        )

    def count_dropped(self, refusal: Refusal, source: ReplicaId) -> None:
        """Counts a dropped message. Senders beyond DROPPED_MAX share one counter."""
        key = (refusal, source)
        if key not in self.dropped and len(self.dropped) >= DROPPED_MAX:
            key = (refusal, NO_REPLICA)
        self.dropped[key] = self.dropped.get(key, 0) + 1

    def clip_writes(self, last: int) -> None:
        """Caps pending writes at `last` after a truncation, so they cannot mark later indexes as durable."""
        for pending in self.writes:
            pending.last = LogIndex(min(pending.last, last))
