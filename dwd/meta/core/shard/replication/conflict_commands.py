"""The queries for write conflicts between regions, and the command that resolves a conflict.

When two regions write a key concurrently, one write wins. The losing write is kept as a hidden version, called a
conflict record, until the conflict is resolved.
"""

from dataclasses import field
from enum import IntEnum

from dwd.base import gates
from dwd.base.blocks import StoredBlock
from dwd.base.crdt.register import NO_DOT, Register
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.base.versions import NULL_VERSION, UNLOCKED, Lock, Versioning
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.rows import ObjectRow, Room

RECORDS_PAGE_MAX = 100
DECISIONS_MAX = 500
"""The most resolved conflicts that a shard keeps in each bucket's history."""
LOSER_DELETED_VERSION = gates.CONFLICT_DELETIONS
REPLACEMENTS_VERSION = gates.CONFLICT_REPLACEMENTS
"""The first shard version in which a closed conflict record names the write that preserves its content.

Resolving a conflict may store the losing content as a new write. Another region keeps its own copy of the conflict
record until that new write has arrived there.
"""
KEEP_EDITS_VERSION = gates.CONFLICT_EDITS
"""From this shard version on, tag and ACL edits survive a concurrent automatic conflict resolution."""


class Keep(IntEnum):
    """Selects what is kept when a conflict is resolved."""

    CURRENT = 0
    LOSER = 1
    BOTH = 2
    MERGED = 3


@frozen
class ConflictRecord:
    """A version that lost a conflict, and its key's current version. `current_row` is None if the key has none."""

    loser: Register
    loser_row: ObjectRow
    current: Register | None
    current_row: ObjectRow | None
    recorded: Stamp
    """When the record last changed in this region."""
    is_early: bool
    """Whether the conflict record reached this region before the winning write did."""
    is_overtaken: bool
    """Whether a client wrote or deleted the key after seeing one of the conflicting writes."""
    is_current_overtaken: bool
    """Whether the current version has content that a client has already overwritten or deleted.

    This happens if an automatic resolution restored a losing write, but a client had replaced that write. The client's
    change is not visible because it lost a conflict too.
    """
    is_loser_deleted: bool = False
    """Whether a client deleted the key in a region that had the losing version. Set from LOSER_DELETED_VERSION on."""

    @property
    def key(self) -> str:
        """The object key of both conflicting writes."""
        return self.loser_row.key

    @property
    def current_stamp(self) -> Stamp:
        """A value that changes whenever the key's current version is written, edited or deleted."""
        return NO_DOT if self.current is None else self.current.newest

    @property
    def current_object(self) -> ObjectRow | None:
        """The object that a client would read, or None if the key is deleted."""
        return None if self.current_row is None or self.current_row.marker else self.current_row

    @property
    def has_later_version(self) -> bool:
        """Whether a newer version was added to the key after the conflicting writes.

        Writes conflict only in the S3 "null" version of a key. So a current version with any other version ID is newer.
        """
        return self.current_row is not None and self.current_row.version != NULL_VERSION


@frozen
class ConflictDecision:
    """Who resolved a conflict, and how."""

    key: str
    dot: Stamp
    keep: Keep
    who: str
    decided: Stamp
    suffix: str
    loser_region: RegionId
    current_region: RegionId
    """The region that wrote the key's current version or deletion. It is 0 for a deletion whose tombstone is gone."""


@frozen
class MergedObject:
    """The object that a merge hook produced from the two conflicting versions.

    If `block` is None, the object's bytes are in `CloseConflict.inline`.
    """

    size: int
    etag: str
    headers: bytes
    block: StoredBlock | None


@frozen
class CloseConflict:
    """Atomically closes a conflict record and writes the chosen result. `dot` identifies the losing write.

    The command can fail with:
    * NotFound geo.no_such_conflict;
    * Conflict geo.conflict_changed or geo.conflict_key_taken;
    * Busy geo.winner_under_way;
    * PermissionDenied meta.quota_exceeded;
    * InvalidArgument.
    """

    bucket: str
    key: str
    bucket_epoch: int
    versioning: Versioning
    dot: Stamp
    seen: Stamp
    """`ConflictRecord.current_stamp` at the time of the decision. It must still match, except with Keep.BOTH."""
    keep: Keep
    who: str
    automatic: bool = False
    """Whether the bucket's conflict strategy made the decision, rather than a person.

    With Keep.LOSER and Keep.MERGED, an automatic result is not ordered as a new write. It takes the rank of the winning
    write that it replaces, so later client writes still beat it (see `dwd.base.crdt.resolutions`).
    """
    suffix: str = ""
    """With Keep.BOTH, the suffix of the losing version's new key. That key must belong to this shard."""
    merged: MergedObject | None = None
    inline: bytes | None = field(default=None, repr=False)
    sealing: bytes = field(default=b"", repr=False)
    """The wrapped encryption key of the object that the command writes.

    Encryption is bound to an object's name. With Keep.BOTH and Keep.MERGED, this field and `inline` must therefore be
    encrypted for the name of the new object, which is `key + suffix`.
    """
    lock: Lock = UNLOCKED
    room: Room | None = None


@frozen
class ConflictsAnswer:
    records: tuple[ConflictRecord, ...]
    more: bool


@frozen
class ConflictsPage(ShardQuery[ConflictsAnswer]):
    """Lists conflict records by key and then newest first, starting after (after_key, after_dot)."""

    bucket: str
    prefix: str = ""
    after_key: str = ""
    after_dot: int = 0
    limit: int = RECORDS_PAGE_MAX


@frozen
class ConflictCount:
    bucket: str
    records: int
    bytes: int


@frozen
class ConflictCountsAnswer:
    buckets: tuple[ConflictCount, ...]


@frozen
class CountConflicts(ShardQuery[ConflictCountsAnswer]):
    """Asks for the number of unresolved conflicts in each bucket."""


@frozen
class DecisionsAnswer:
    decisions: tuple[ConflictDecision, ...]


@frozen
class GetDecisions(ShardQuery[DecisionsAnswer]):
    """Asks for the shard's retained history of a bucket's resolved conflicts."""

    bucket: str


ConflictQuery = ConflictsPage | CountConflicts | GetDecisions
