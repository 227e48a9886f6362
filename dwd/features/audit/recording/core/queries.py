"""Defines audit log queries and their results."""

from dwd.base.formats.audit.events import AuditEvent
from dwd.base.formats.audit.records import GENESIS, Record
from dwd.base.frozen import frozen

MATCHED = ("user", "bucket", "action", "outcome", "address", "request_id", "kind", "credential")
"""The fields that a query compares with those of an event."""


@frozen
class Head:
    """The range of records in the audit log, and how far signed Merkle roots cover them."""

    first: int = 1
    """The sequence number of the oldest record that has not been trimmed (deleted after archiving).

    It is `last + 1` if no record remains.
    """
    last: int = 0
    hash: bytes = GENESIS
    """The hash of the record `last`."""
    roots: int = 0
    """The number of the newest signed root."""
    rooted: int = 0
    """The last record that a signed root covers."""


@frozen
class FormerKey:
    """A retired key that once signed the audit log."""

    public: bytes
    retired_ms: int
    last_root: int | None = None
    """The last root that this key may have signed. Its signature on a later root is a forgery.

    It is briefly None during a rotation.
    """


@frozen
class Query:
    """Selects the records whose events match all of its nonempty fields."""

    since_ms: int = 0
    until_ms: int = 0
    """The exclusive end of the time range that starts at `since_ms`, in Unix milliseconds. Zero means no end."""
    user: str = ""
    bucket: str = ""
    action: str = ""
    outcome: str = ""
    address: str = ""
    request_id: str = ""
    kind: str = ""
    credential: str = ""
    target_prefix: str = ""
    newest_first: bool = False
    aliases: frozenset[str] = frozenset()
    """Other callers that count as `user`. Only `FullLog` searches for them."""

    def matches(self, event: AuditEvent) -> bool:
        if event.at_ms < self.since_ms or 0 < self.until_ms <= event.at_ms:
            return False
        names = set(MATCHED) - {"user"} if event.user in self.aliases else MATCHED
        same = all(getattr(self, name) in ("", getattr(event, name)) for name in names)
        return same and event.target.startswith(self.target_prefix)


@frozen
class Page:
    records: tuple[Record, ...]
    cursor: int
    """The position where the next page begins, or 0 if this is the last page.

    A short or even empty page is not necessarily the last.
    """
