"""Defines the protocols through which the Raft host uses a group's state machine and the node's log.

The host is the component that runs all Raft groups of a node. Tests use fake implementations of both protocols.
"""

import asyncio
from collections.abc import Mapping, Sequence
from enum import Enum
from pathlib import Path
from typing import Any, Protocol, Self, runtime_checkable

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import GroupId, LogIndex, ReplicaId, Term
from dwd.raft.core.types import Entry, HardState, SnapshotMeta


@frozen
class StateHash:
    """The state machine's hash just before the entry at `index`. `definition` is the hash scheme's version."""

    index: LogIndex
    definition: int
    digest: bytes


@frozen
class Scan:
    """The progress of recomputing a state machine's hash from the rows of its database."""

    finished: bool
    rows: int
    """The number of rows read in this step."""
    found: str | None = None
    """After the last step, a description of any mismatch with the recorded hash."""


class StateMachine(Protocol):
    """One group's replicated state: a SQLite database that records which log entry it applied last.

    All methods block. The host calls them from one worker thread per group, never two at once. The exceptions are
    `position`, `copy_snapshot` and the methods marked as thread-safe, which any thread may call.

    `apply` must be deterministic. Its outcome may depend only on the entry, the database, and the command version that
    `version` returns.

    Hazard: programs outside dwd implement this protocol, and a new method or parameter would break them. Never add
    either (docs/upgrades.md#compatibility).
    """

    def position(self) -> SnapshotMeta:
        """Returns the log index, term, timestamp and configuration as of the last completed `apply`."""
        ...

    def apply(self, entries: Sequence[Entry]) -> Sequence[object]:
        """Applies the entries in one transaction. NOOP and CONFIGURATION entries also advance the position.

        Returns one result per entry, for its local proposer. A command's own error is returned as its result. Raises
        InvariantViolation or Corrupt, which stops the group on this node. After NoSpace or Busy, the next call starts
        at the same entry, and may have fewer or more entries.
        """
        ...

    def checkpoint(self) -> LogIndex | None:
        """Makes all applied entries durable in the main database file, and returns the durable index.

        Returns None if a long read prevented a full WAL checkpoint. The log must not be compacted then.
        """
        ...

    def copy_snapshot(self, target: Path) -> SnapshotMeta:
        """Writes a complete, consistent copy of the database to `target`, and returns the copy's log position.

        It runs unthrottled and concurrently with other calls. The copy need not be durable. Raises NoSpace,
        StorageFailed or Corrupt.
        """
        ...

    def install_snapshot(self, source: Path, expected: SnapshotMeta) -> None:
        """Verifies the integrity, identity and position of `source`, then durably makes it the live database.

        This consumes the file and ends any quarantine. Raises Corrupt, in which case the current database stays live.
        """
        ...

    def state_hash(self, index: LogIndex | None = None) -> StateHash | None:
        """Returns the hash recorded at `index`, by default the newest, or None if unknown. It is thread-safe."""
        ...

    def scan(self, rows_max: int) -> Scan:
        """Runs one step of recomputing the hash from the rows, for comparison with the recorded hash.

        After the last step, the next call starts over. Raises Corrupt.
        """
        ...

    def quarantine(self, reason: str) -> None:
        """Durably marks this state as untrusted, until a snapshot replaces it."""
        ...

    def version(self) -> int:
        """Returns the version of the command set that the group currently uses. It is thread-safe.

        Returns 0 if the replica has no state.
        """
        ...

    def quarantined(self) -> str | None:
        """Returns the reason for the quarantine, or None. It is thread-safe."""
        ...

    def rest(self) -> None:
        """Closes the machine's files and frees its memory while it is idle. The next call reopens the files."""
        ...

    def close(self) -> None: ...


@runtime_checkable
class CostlyEntries(Protocol):
    """An optional addition to `StateMachine`, with which a machine can turn off the batching delay.

    If a machine does not implement this protocol, the host may delay entries to apply them in larger batches.
    """

    def expects_costly_entries(self) -> bool:
        """Returns whether the next entries may be slow to apply, and should not be delayed. It is thread-safe."""
        ...


@fast_dataclass
class LogWrite:
    """One group's part of a durable write to the node's shared log.

    `reset` first empties the group's log, which then continues after that snapshot position. `tail_confirmed` clears
    Doubt.TAIL, which otherwise survives restarts and resets. `witness` on a replica's first write marks it permanently
    as a witness: a voter that keeps the log but has no state machine.
    """

    group: GroupId
    replica: ReplicaId
    hard_state: HardState | None = None
    entries: tuple[Entry, ...] = ()
    reset: SnapshotMeta | None = None
    tail_confirmed: bool = False
    witness: bool = False


class Doubt(Enum):
    """Whether a recovered log may be missing something this replica acknowledged."""

    NONE = "none"
    TAIL = "tail"
    """A damaged final batch was truncated.

    `dwd.raft.core.unverified_tail` describes how the replica is restricted until its log tail is verified.
    """
    CORRUPT = "corrupt"
    """A damaged batch is followed by valid ones. The replica must be rebuilt under a new ID."""


@frozen
class RecoveredLog:
    """One group's log as recovered from disk."""

    group: GroupId
    replica: ReplicaId
    hard_state: HardState
    compacted: SnapshotMeta
    entries: tuple[Entry, ...]
    doubt: Doubt
    witness: bool = False


class LogStore(Protocol):
    """The node's one log, shared by all groups."""

    def recovered(self) -> Mapping[GroupId, RecoveredLog]:
        """Returns the logs found at startup, with their entries after `compacted.index`.

        They are available until `release_recovered` is called.
        """
        ...

    def release_recovered(self) -> None:
        """Frees the recovered entries, once every group is running or known to be broken."""
        ...

    def write(self, writes: Sequence[LogWrite]) -> asyncio.Future[Any]:
        """Starts writing in order, and returns a future that completes once all is durable.

        Queued writes share one fdatasync. The call or the future raises NoSpace, Busy or StorageFailed. After a failed
        fdatasync the store refuses everything, and the node must stop.
        """
        ...

    async def read(self, group: GroupId, first: LogIndex, last: LogIndex, bytes_max: int) -> tuple[Entry, ...]:
        """Returns entries [first, last] up to `bytes_max`, but at least one. Raises NotFound if compacted."""
        ...

    async def compact(self, group: GroupId, position: SnapshotMeta) -> None:
        """Discards entries up to `position.index`, which must be durable elsewhere, and deletes unused segments.

        Returns once the compaction is durably recorded. If the log currently accepts no writes, the entries stay until
        the next compaction.
        """
        ...

    def bytes_held(self, group: GroupId) -> int:
        """Returns the size of the entries after the compacted position."""
        ...

    def pinning(self, unix_ms: int) -> tuple[GroupId, ...]:
        """Returns the groups with entries in segments that are too old at `unix_ms` or exceed the log's byte budget."""
        ...

    def last_pinned(self, group: GroupId) -> LogIndex:
        """Returns the index up to which the group must be compacted to release the expired or over-budget segments."""
        ...

    async def drop(self, group: GroupId) -> None:
        """Deletes the log of a removed replica."""
        ...

    async def close(self) -> None: ...


@runtime_checkable
class RetainingLog(Protocol):
    """An optional addition to `LogStore`, with which a log can exceed its byte budget while a follower catches up."""

    def can_exceed_budget(self, *, is_retry: bool = False) -> bool:
        """Returns whether the disk has room for the log to grow.

        `is_retry` means that the usual room was too little for a follower. The log may then take the spare space too.
        """
        ...

    async def compact_at_restart(self, group: GroupId, position: SnapshotMeta) -> None:
        """Records a compaction like `LogStore.compact`, but the entries stay readable while the log is open.

        A restart therefore does not load them into memory.
        """
        ...


class CommandBatch(bytes):
    """A payload that consists of several commands. Each gets an entry, and `Applied.result` lists their results."""

    commands: Sequence[bytes]

    def __new__(cls, payload: bytes, commands: Sequence[bytes]) -> Self:
        batch = super().__new__(cls, payload)
        batch.commands = commands
        return batch


@fast_dataclass
class Applied:
    """The outcome of a proposal that has been committed, and applied on this node."""

    index: LogIndex
    term: Term
    result: object
