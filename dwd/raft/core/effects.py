"""The I/O that the Raft core asks its host to perform."""

from __future__ import annotations

from dwd.base.errors import DwError
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import LogIndex, ReplicaId, Term
from dwd.raft.core.messages import Message, SnapshotOffer
from dwd.raft.core.plausible import Refusal
from dwd.raft.core.types import Entry, HardState, ProposalId, ReadId, Role, SnapshotMeta, WriteId


@fast_dataclass
class ReadReady:
    """Tells the host that it may answer the read once this replica has applied `index`."""

    read: ReadId
    index: LogIndex


@frozen
class ReadRefused:
    read: ReadId
    error: DwError


@fast_dataclass
class Accepted:
    """The proposal was appended at `index` in `term`. It either commits at that position or never commits."""

    proposal: ProposalId
    index: LogIndex
    term: Term


@frozen
class Refused:
    """The proposal was not appended, due to NotLeader, Busy, or Conflict (a configuration change is in flight)."""

    proposal: ProposalId
    error: DwError


@frozen
class Fetch:
    """Asks the host to read entries that `target` needs but the cache has evicted.

    The host passes the entries to `Node.supply_entries`.
    """

    target: ReplicaId
    first: LogIndex
    last: LogIndex
    bytes_max: int


@frozen
class Dropped:
    """Reports that `count` messages from `source` were dropped. Source 0 stands for several senders."""

    refusal: Refusal
    source: ReplicaId
    count: int


@frozen
class SoftState:
    """A replica's volatile state, used for status, routing and timers. It is never persisted."""

    role: Role
    leader: ReplicaId
    term: Term


@fast_dataclass
class Effects:
    """The work that the host must do after one step. Only this docstring specifies the order:

    1. Send `messages_now` at any time: they carry only terms that are already durable.
    2. Install `snapshot` if there is one (the file fetched for `Node.report_snapshot_fetched`: the log is emptied to
       its position, the state machine replaced), then append `entries` (an index at or below an earlier one replaces it
       and all after it) and `hard_state`, and make all of it durable in one write.
    3. When that and everything of earlier effects is durable, call `Node.report_persisted(write)` and send
       `messages_durable`. Effects are made durable in the order they were taken; those without anything to persist
       count as durable as soon as all earlier ones are. One call for the last of several is enough.
    4. Apply `committed` in order, after the install of step 2; then `Node.applied(index)`. They are always durable
       here already, and bounded: no more come while `NodeOptions.apply_bytes_max` are not reported as applied.
    5. Answer `accepted`, `refused`, `reads` (once `index` is applied here), `reads_refused`; serve `fetches`; publish
       `soft_state`; fetch `offer` from its source's node in the background, holding up nothing, and call
       `Node.report_snapshot_fetched(meta)` once the whole file is here and verified, or `Node.abandon_snapshot()`.
       A newer `offer` replaces one that is still under way. A witness gets no `offer`, only a `snapshot` that is a
       position without a file.
    6. `tail_confirmed`: the unverified log tail that the node was started with is now verified; until the host sees
       this it must keep the tail unverified across restarts.
    7. Count `dropped`, and log them periodically.

    Steps 2-3 of later effects may be queued behind earlier ones; 4 may run beside them.
    Invariant: no message is sent before its term and vote are durable, vote requests included.
    """

    write: WriteId
    """The sequence number of these effects, to pass to `Node.report_persisted`. It starts at 1 and has no gaps.

    A (term, index) pair would not identify a write. While a log tail is being written, a second leader can replace it,
    and a third leader can restore it.
    """
    hard_state: HardState | None = None
    entries: tuple[Entry, ...] = ()
    snapshot: SnapshotMeta | None = None
    messages_now: tuple[Message, ...] = ()
    messages_durable: tuple[Message, ...] = ()
    committed: tuple[Entry, ...] = ()
    accepted: tuple[Accepted, ...] = ()
    refused: tuple[Refused, ...] = ()
    reads: tuple[ReadReady, ...] = ()
    reads_refused: tuple[ReadRefused, ...] = ()
    fetches: tuple[Fetch, ...] = ()
    offer: SnapshotOffer | None = None
    soft_state: SoftState | None = None
    tail_confirmed: bool = False
    dropped: tuple[Dropped, ...] = ()

    def must_persist(self) -> bool:
        return self.hard_state is not None or bool(self.entries) or self.snapshot is not None
