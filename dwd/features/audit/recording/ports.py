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
        """Never waits and never raises. The act is in the trail soon, or waits in this node's spool."""
        ...

    async def record(self, event: AuditEvent | bytes) -> None:
        """Returns once a quorum holds the act. Raises Unavailable ("audit.unavailable") within a few seconds
        otherwise. The act may still reach the trail then.
        """
        ...

    def available(self) -> bool:
        """Tells from memory whether `record` is likely to succeed."""
        ...


class AuditReader(Protocol):
    """Reads the audit log from any node, and checks the hashes of what it returns.

    Every method raises Unavailable when no replica answers, and Corrupt ("audit.chain_broken") when none that answers
    is intact. Only `head(fresh=True)`, `root_now` and `trim` wake the group or need its quorum.
    """

    async def head(self, *, fresh: bool = False) -> Head:
        """A fresh head includes all that was recorded before the call, and all that this node had noted. Only a
        fresh head is confirmed by a second replica. Later reads on this node reach at least as far as either.
        """
        ...

    async def read(self, first: int, limit: int) -> tuple[Record, ...]:
        """Returns consecutive records from `first` on. They may be fewer than `limit`, and are none only past the
        end. Raises NotFound ("audit.trimmed") for a record that is trimmed.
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
        """Has all records covered by signed roots, and returns the newest. An empty trail has none."""
        ...

    async def public_key(self) -> bytes:
        """Returns the 32 raw bytes of the Ed25519 key that signs the roots."""
        ...

    def former_keys(self) -> tuple[FormerKey, ...]:
        """Returns the keys before that one, oldest first. Every root that is read bears the present key's signature."""
        ...

    def tag_secret(self) -> bytes:
        """Returns a secret of this trail that no rotation changes."""
        ...

    async def rotate_key(self) -> None:
        """Replaces the key, and forgets its private half. It needs the quorums of the trail and of control."""
        ...

    async def sign(self, message: bytes) -> bytes:
        """Signs with that key. The message has to begin with a prefix of its own, which says what it is."""
        ...

    async def trim(self, root: int) -> None:
        """Deletes the records that the signed roots up to this number cover. The caller keeps them elsewhere."""
        ...

    def leads(self) -> bool:
        """Tells from memory whether this node leads the group. Work that one node should do may go by it."""
        ...
