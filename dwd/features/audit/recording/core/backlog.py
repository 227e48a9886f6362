"""Queues a node's audit events in batches, oldest first, until they are committed to the audit log.

Invariants:
* only the newest batch is open for more events, and a closed batch never changes;
* when the backlog is full, new events are dropped and counted. One event that reports the number of lost events is
  queued in their place.
"""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.formats.audit.events import CRASH_ACTION, AuditEvent, Kind, Outcome, encode_event
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP
from dwd.base.units import KIB, MIB

BATCH_BYTES = 256 * KIB
"""A batch closes when it reaches this size."""
HELD_BYTES_MAX = 8 * MIB
BACKLOG_BYTES_MAX = 256 * MIB
"""The most bytes of queued events, in memory and on disk together. HELD_BYTES_MAX limits those in memory."""
LOST_ACTION = "audit:ActsLost"


@dataclass(slots=True, kw_only=True, eq=False)
class Batch:
    """Events that are appended together, identified by `stream` and `number`. Each daemon start is a new stream."""

    stream: int
    number: int
    since_ms: int
    acts: list[bytes] = field(default_factory=list)
    """The encoded events. The list is empty while the batch is only on disk."""
    count: int = 0
    size: int = 0
    closed: bool = False
    lost: int = 0
    """If nonzero, the batch's only event reports this many lost events."""
    saved: bool = False
    """Whether the batch's current content is on disk."""


class Backlog:
    def __init__(self, stream: int, clock: Clock, *, bytes_max: int = BACKLOG_BYTES_MAX) -> None:
        self._stream, self._clock, self._bytes_max = stream, clock, bytes_max
        self.batches = deque[Batch]()
        self.count = 0
        self._number = self._size = self._held = 0

    def adopt(self, batches: Iterable[Batch]) -> None:
        """Adds the batches that earlier runs left on disk. Call this before adding any events."""
        for batch in batches:
            self.batches.append(batch)
            self.count += batch.count
            self._size += batch.size

    def add(self, event: bytes) -> Batch | None:
        """Adds an event and returns its batch, or None if the backlog is full."""
        if self._size >= self._bytes_max or self._held >= HELD_BYTES_MAX:
            return None
        batch = self._ensure_open_batch(for_losses=False)
        self._append(batch, event)
        batch.closed = batch.size >= BATCH_BYTES
        return batch

    def count_lost_event(self) -> None:
        """Counts an event that was lost because the backlog is full."""
        batch = self._ensure_open_batch(for_losses=True)
        batch.lost += 1
        self._subtract_from_totals(batch)
        batch.acts, batch.count, batch.size = [], 0, 0
        self._append(batch, encode_loss_event(batch.lost, batch.since_ms, "the node's spool was full"))

    def free_memory(self, batch: Batch) -> None:
        """Frees the memory of a batch that is closed and saved."""
        if batch.acts and batch.closed and batch.saved:
            self._held -= batch.size
            batch.acts = []

    def pop(self) -> None:
        """Forgets the oldest batch."""
        self._subtract_from_totals(self.batches.popleft())

    def _ensure_open_batch(self, *, for_losses: bool) -> Batch:
        if self.batches:
            newest = self.batches[-1]
            if not newest.closed and bool(newest.lost) == for_losses:
                return newest
            newest.closed = True
        self._number += 1
        self.batches.append(Batch(stream=self._stream, number=self._number, since_ms=self._clock.unix_ms()))
        return self.batches[-1]

    def _append(self, batch: Batch, event: bytes) -> None:
        batch.acts.append(event)
        batch.saved = False
        batch.count += 1
        batch.size += len(event)
        self.count += 1
        self._size += len(event)
        self._held += len(event)

    def _subtract_from_totals(self, batch: Batch) -> None:
        self.count -= batch.count
        self._size -= batch.size
        self._held -= batch.size if batch.acts else 0


def encode_loss_event(count: int, since_ms: int, why: str) -> bytes:
    """Returns the audit event that reports lost events. A count of zero means that the number is unknown."""
    detail = f"{count or 'an unknown number of'} events were lost: {why}"
    return encode_event(
        AuditEvent(at_ms=since_ms, kind=Kind.SYSTEM, outcome=Outcome.FAILED, action=LOST_ACTION, detail=detail)
    )


def make_crash_event(now_ms: int) -> AuditEvent:
    """Returns the event that a daemon records first after a crash."""
    detail = (
        "the daemon on this node did not shut down cleanly: events from about its last second, running "
        "queries, and counts of rejected requests from its last minute may be missing"
    )
    return AuditEvent(at_ms=now_ms, kind=Kind.SYSTEM, outcome=Outcome.FAILED, action=CRASH_ACTION, detail=detail)


def make_worker_crash_event(now_ms: int, number: int) -> AuditEvent:
    detail = (
        f"gateway worker {number} on this node did not shut down cleanly: its last rejected requests may be missing"
    )
    return AuditEvent(at_ms=now_ms, kind=Kind.SYSTEM, outcome=Outcome.FAILED, action=CRASH_ACTION, detail=detail)


@frozen
class RecorderStatus:
    exists: bool = True
    """Whether the cluster has an audit log. It has none until its Raft group is created."""
    stalled: bool = False
    """Whether the audit log exists, but has not accepted this node's next batch for some seconds."""
    waiting: int = 0
    behind_seconds: float = 0.0
    """The age of the oldest event that is queued on this node. `waiting` is the number of queued events."""
    lost: int = 0
    """The number of events lost since the daemon started."""


def unavailable_error(why: str = "its Raft group is not responding", *, exists: bool = True) -> Unavailable:
    if not exists:
        return Unavailable(
            "audit.unavailable",
            "the audit log is still being created",
            hint="try again in a moment; see `dwctl raft status`",
        )
    hint = f"start the missing nodes; `dwctl raft status {AUDIT_GROUP}` lists them"
    return Unavailable("audit.unavailable", f"the audit log is unavailable: {why}", hint=hint)
