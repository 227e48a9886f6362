"""The interfaces through which the daemon writes and reads the audit log. The tests have an in-memory fake of both."""

from typing import Protocol

from dwd.base.formats.audit.events import AuditEvent
from dwd.base.formats.audit.records import Record
from dwd.base.formats.audit.roots import Root
from dwd.features.audit.recording.core.queries import FormerKey, Head, Page, Query


class AuditLog(Protocol):
    """Accepts audit events, on the event loop. An event may be passed already encoded."""

    def note(self, event: AuditEvent | bytes) -> None:
        """Queues an event without waiting or raising.

        The event soon reaches the log. If the log is unavailable, the event waits on this node's disk (the spool).
        """
        ...

    async def record(self, event: AuditEvent | bytes) -> None:
        """Appends an event, and waits until a quorum has it.

        Raises Unavailable ("audit.unavailable") within a few seconds otherwise. The event may still reach the log.
        """
        ...

    def available(self) -> bool:
        """Returns whether `record` is likely to succeed, without I/O."""
        ...


class AuditReader(Protocol):
    """Reads the audit log from any node, and checks the hashes of what it returns.

    Every method raises Unavailable if no replica answers, and Corrupt ("audit.chain_broken") if all replicas that
    answer are damaged.

    Ordinary reads need no quorum, and let the log's Raft group stay idle. `head(fresh=True)`, `root_now`, `rotate_key`
    and `trim` need its quorum.
    """

    async def head(self, *, fresh: bool = False) -> Head:
        """Returns the range of records in the log. Later reads on this node see at least these records.

        With `fresh`, the range includes every event recorded before the call, and every event queued on this node. A
        second replica confirms the result only if `fresh` is set.
        """
        ...

    async def read(self, first: int, limit: int) -> tuple[Record, ...]:
        """Returns up to `limit` consecutive records from `first` on. The result is empty only past the end.

        Raises NotFound ("audit.trimmed") if `trim` has deleted the record `first`.
        """
        ...

    async def query(self, query: Query, *, cursor: int = 0, limit: int = 1000) -> Page:
        """Returns the matching records in log order, or in reverse if the query asks for the newest first.

        `cursor` is the sequence number at which to begin.
        """
        ...

    async def roots(self, first: int, limit: int) -> tuple[Root, ...]:
        """Returns signed roots from the number `first` on. Roots are never trimmed."""
        ...

    async def root_of(self, sequence: int) -> Root | None:
        """Returns the signed root that covers a record, if there is one yet."""
        ...

    async def root_now(self) -> Root | None:
        """Signs Merkle roots for all records that have none yet.

        Returns the newest root, or None if the log is empty.
        """
        ...

    async def public_key(self) -> bytes:
        """Returns the 32 raw bytes of the Ed25519 key that signs the roots."""
        ...

    def former_keys(self) -> tuple[FormerKey, ...]:
        """Returns the retired keys, oldest first. Roots are always returned with the current key's signature."""
        ...

    def tag_secret(self) -> bytes:
        """Returns the secret that authenticates the names of archive objects. Key rotations do not change it."""
        ...

    async def rotate_key(self) -> None:
        """Replaces the signing key, and discards the old private key.

        Both the audit log's Raft group and the control Raft group need a quorum.
        """
        ...

    async def sign(self, message: bytes) -> bytes:
        """Signs with the current key. The message must begin with a unique prefix that identifies its type."""
        ...

    async def trim(self, root: int) -> None:
        """Deletes the records covered by the signed roots up to number `root`. The caller must have archived them."""
        ...

    def leads(self) -> bool:
        """Returns whether this node leads the audit group, without I/O. Use it for work that one node should do."""
        ...
