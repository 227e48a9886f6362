"""The commands and queries of the group `audit`. Wire names call the audit log "trail" and an event "act"."""

from __future__ import annotations

from dwd.base.formats.audit.roots import Root
from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex, NodeId, Stamp
from dwd.meta.core.query import StaleQuery

VERSION = 17
"""The group begins at this version, once the control group has it."""
RENEWAL_VERSION = 19
"""From this version of the control group on, every node follows a new key, a restart, and a new folder of segments."""
FOUNDED_KIND = "trail-group"
"""The control group has such a record once the group exists. Until then it accepts no members or records."""


@frozen
class AppendActs:
    """Appends encoded audit events. A stream sends one batch at a time, with increasing numbers. A repeated batch
    changes nothing, and its receipt has `existed` set. Refused: InvalidArgument audit.malformed.
    """

    node: NodeId
    stream: int
    number: int
    acts: tuple[bytes, ...]


@frozen
class CutRoot:
    """Makes an unsigned root of all records that have none, unless the record `through` has one."""

    through: int


@frozen
class SignRoot:
    """Signs the oldest unsigned root. It changes nothing of a signed one. Refused: Conflict audit.other_root."""

    number: int
    digest: bytes
    signature: bytes


@frozen
class TrimTrail:
    """Deletes some of the records up to the end of a signed root. The receipt says whether there are `more`.
    Refused: InvalidArgument audit.no_such_root.
    """

    root: int


TrailCommand = AppendActs | CutRoot | SignRoot | TrimTrail


@frozen
class TrailHead:
    """The row of the table `trail`, as of the log index `index`."""

    index: LogIndex
    holders: tuple[NodeId, ...]
    """The nodes that vote and have the rows."""
    first: int
    last: int
    hash: bytes
    stamp: Stamp
    roots: int
    signed: int
    cut: int
    rooted: int
    """The last record that a signed root covers."""


@frozen
class GetTrailHead(StaleQuery[TrailHead]):
    """Raises Corrupt unless the newest records lead to the head's hash."""


@frozen
class Selection:
    """`records` are packed as `dwd.meta.core.audit.chunks` says. `cursor` is where to go on, or 0."""

    records: bytes
    digest: bytes
    cursor: int


@frozen
class SelectRecords(StaleQuery[Selection]):
    """Asks for the records from `first` to `last` that match. All replicas that have them give the same answer.

    Raises NotFound audit.trimmed, and Corrupt where a row does not fit the chain.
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
    """Asks for the roots with the numbers from `first` to `last`, or for the one of them that covers a record."""

    first: int
    last: int
    covering: int = 0
