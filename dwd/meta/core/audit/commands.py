"""Defines the commands and queries of the Raft group `audit`, which stores the audit log.

Names on the wire call the audit log a "trail", and an audit event an "act".
"""

from dwd.base import gates
from dwd.base.formats.audit.roots import Root
from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex, NodeId, Stamp
from dwd.meta.core.query import StaleQuery

VERSION = gates.AUDIT_LOG
"""The version that the control Raft group must have reached before the audit group can be created."""
FOUNDED_KIND = "trail-group"
"""The kind of the record, stored in the control Raft group, that marks the audit group as created.

Until that record exists, the audit group accepts no members or audit events.
"""


@frozen
class AppendActs:
    """Appends a batch of encoded audit events. Fails with InvalidArgument audit.malformed.

    `stream` identifies the sender, which sends one batch at a time and gives each a higher `number`. A repeated batch
    changes nothing, and its receipt has `existed` set.
    """

    node: NodeId
    stream: int
    number: int
    acts: tuple[bytes, ...]


@frozen
class CutRoot:
    """Creates an unsigned Merkle root over all records that no root covers yet.

    Does nothing if a root already covers the record numbered `through`.
    """

    through: int


@frozen
class SignRoot:
    """Stores the signature of the oldest unsigned Merkle root. Does nothing if the root is already signed.

    Fails with Conflict audit.other_root.
    """

    number: int
    digest: bytes
    signature: bytes


@frozen
class TrimTrail:
    """Deletes a batch of the oldest records, but none beyond the end of the given signed Merkle root.

    The receipt has `more` set if further records remain to be deleted. Fails with InvalidArgument audit.no_such_root.
    """

    root: int


TrailCommand = AppendActs | CutRoot | SignRoot | TrimTrail


@frozen
class TrailHead:
    """The head of the audit log (the row of the table `trail`), as of the Raft log index `index`."""

    index: LogIndex
    holders: tuple[NodeId, ...]
    """The nodes that have a voting replica of the audit log."""
    first: int
    last: int
    hash: bytes
    stamp: Stamp
    roots: int
    signed: int
    cut: int
    rooted: int
    """The sequence number of the last record that a signed Merkle root covers."""


@frozen
class GetTrailHead(StaleQuery[TrailHead]):
    """Reads the head of the audit log. Raises Corrupt if the newest records do not match the head's hash."""


@frozen
class Selection:
    """A page of records, packed as in `dwd.meta.core.audit.chunks`.

    `cursor` is the sequence number at which the next page starts, or 0 on the last page.
    """

    records: bytes
    digest: bytes
    cursor: int


@frozen
class SelectRecords(StaleQuery[Selection]):
    """Asks for the records numbered `first` to `last` that match the filters below.

    All replicas that have those records give the same answer. Raises NotFound audit.trimmed if record `first` has been
    deleted, and Corrupt if the hash chain is broken.
    """

    first: int
    last: int
    limit: int
    since_ms: int = 0
    until_ms: int = 0
    texts: tuple[str, ...] = ()
    """The required values of an event's `TEXT_FIELDS`, in that order. An empty value matches all."""
    target_prefix: str = ""
    newest_first: bool = False
    digest_only: bool = False


@frozen
class RootsAnswer:
    roots: tuple[Root, ...]


@frozen
class ListRoots(StaleQuery[RootsAnswer]):
    """Asks for the Merkle roots numbered `first` to `last`.

    If `covering` is set, it is a record's sequence number. The answer then holds only the root that covers this record,
    provided that the root is in the range.
    """

    first: int
    last: int
    covering: int = 0
