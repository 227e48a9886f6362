"""The interfaces through which the daemon writes and reads the audit log. The tests have an in-memory fake of both."""

from __future__ import annotations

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

    Every method raises Unavailable when no replica answers, and Corrupt ("audit.chain_broken") when none that answers
    is intact. Only `head(fresh=True)`, `root_now` and `trim` wake the group or need its quorum.
    """

    async def head(self, *, fresh: bool = False) -> Head:
        """Returns the extent of the log. Later reads on this node reach at least as far.

        A fresh head includes every event recorded before the call, and every event queued on this node. Only a fresh
        head is confirmed by a second replica.
        """
        ...

    async def read(self, first: int, limit: int) -> tuple[Record, ...]:
        """Returns up to `limit` consecutive records from `first` on. The result is empty only past the end.

        Raises NotFound ("audit.trimmed") for a trimmed record.
        """
        ...

    async def query(self, query: Query, *, cursor: int = 0, limit: int = 1000) -> Page:
        """Returns records in the order of the chain. A cursor is the sequence number at which to begin."""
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
        """Replaces the key, and discards the old private key. The audit and control groups both need a quorum."""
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
