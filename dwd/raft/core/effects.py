"""Describes the I/O that a Raft replica needs, such as writing entries and sending messages.

The Raft algorithm (the core) does no I/O itself. It returns `Effects` to the host, which runs all replicas of a node.
"""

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
    """Reports that `count` messages from the replica `source` were dropped.

    If there are too many senders to count separately, the rest are combined under `source` 0.
    """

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
    """The work that the host must do after one step. This docstring is the only specification of its order.

    1. Send `messages_now` at any time. They carry only terms that are already durable.
    2. Install `snapshot`, if there is one. Its file is the one reported to `Node.report_snapshot_fetched`. Installing
       empties the log up to the snapshot's position, and replaces the state machine. Then append `entries` and
       `hard_state`. An entry at an existing index replaces that entry and all later ones. Make all of this durable in
       one write.
    3. Once that write and those of all earlier effects are durable, call `Node.report_persisted(write)` and send
       `messages_durable`. Effects become durable in the order in which they were taken. Effects with nothing to persist
       are durable as soon as all earlier ones are. It is enough to report the last of several writes.
    4. After the install of step 2, apply `committed` in order, and then call `Node.applied(index)`. These entries are
       already durable on this node. The core hands out no more while `NodeOptions.apply_bytes_max` bytes of entries
       have not been reported as applied.
    5. Answer the callers that wait for `accepted`, `refused` and `reads_refused`. Answer each of `reads` once its
       `index` is applied on this node. Serve `fetches`, and publish `soft_state`.
       Download the snapshot in `offer` from its sender's node in the background. Once the whole file is verified, call
       `Node.report_snapshot_fetched(meta)`. If the download fails, call `Node.abandon_snapshot()`. A newer `offer`
       replaces one that is still being downloaded. A witness gets no `offer`, and its `snapshot` has no file.
    6. If `tail_confirmed` is set, record that the end of the log is verified (`unverified_tail.py`). Until then, the
       host must remember across restarts that the log may have lost entries.
    7. Count the messages in `dropped`, and log them periodically.

    Steps 2 and 3 of later effects may be queued behind those of earlier effects. Step 4 may run concurrently with them.

    Invariant: no message is sent before its term and vote are durable. This includes vote requests.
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
