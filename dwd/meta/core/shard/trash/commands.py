"""Defines the command and the queries of a shard's trash.

`created` is always `BucketRow.created`. It tells apart the buckets that have had one name.
"""

from enum import IntEnum

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import Stamp, hex_id
from dwd.base.writers import Writer
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.queries import BlocksAnswer
from dwd.meta.core.shard.rows import ObjectRow

DROPPED_MAX = 500
"""Roughly the most entries and block references that one command drops."""
END_OF_TIME = Stamp(1 << 62)


class Cause(IntEnum):
    DELETE = 0
    OVERWRITE = 1
    LIFECYCLE = 2


@frozen
class TrashId:
    """Identifies an entry among those of its key, by the timestamps of the version's write and of its removal."""

    modified: Stamp
    removed: Stamp


@fast_dataclass
class TrashEntry:
    """A removed version. `object.version` is NULL_VERSION in a bucket without versioning."""

    object: ObjectRow
    removed: Stamp
    cause: Cause
    user: str
    access_key: str
    restored: bool
    """Whether it has been restored. It stays until it expires, as a part of the key's history."""
    thinned: int = 0
    """The time of removal of the key's previous state, if that was dropped as surplus."""

    @property
    def id(self) -> TrashId:
        return TrashId(modified=self.object.modified, removed=self.removed)

    @property
    def cursor(self) -> TrashCursor:
        return TrashCursor(key=self.object.key, entry=self.id)

    @property
    def removed_by(self) -> Writer:
        """Who removed the version. It is UNKNOWN for a deletion that another region accepted."""
        return Writer(self.user, self.access_key)


@frozen
class TrashSource:
    """Makes CopyInsideShard restore an entry of its key. A missing entry fails with NotFound trash.no_such_entry."""

    created: Stamp
    entry: TrashId
    in_place: bool = False
    """Whether the version gets its former ID and time, instead of becoming the latest. That ID must be unused."""


@frozen
class TrashCursor:
    key: str
    entry: TrashId


@frozen
class TrashPage:
    """A page, which may be empty. The listing continues after `next`, unless that is None."""

    entries: tuple[TrashEntry, ...]
    next: TrashCursor | None = None


@frozen
class ListTrash(ShardQuery[TrashPage]):
    """Asks for the entries removed at or after `since`, by key, and in a key the last written first."""

    bucket: str
    created: Stamp
    prefix: str = ""
    exact: bool = False
    """Whether `prefix` is a whole key."""
    since: int = 0
    after_key: str = ""
    after: TrashCursor | None = None
    by_time: bool = False
    """Sorts by the time of removal instead, newest first. It then reads no entry before `since`."""
    limit: int = 1_000


@frozen
class TrashTotal:
    """The sums of one bucket's entries, and the time at which the oldest was removed."""

    bucket: str
    created: Stamp
    entries: int
    size: int
    block_bytes: int
    """An estimate of the bytes on devices, before redundancy, that only the trash references."""
    meta_bytes: int
    oldest: Stamp

    @property
    def position(self) -> str:
        return format_position(self.bucket, self.created)


@frozen
class TrashTotals:
    buckets: tuple[TrashTotal, ...]
    more: bool = False
    complete_since: int = 0
    """For one bucket: every later removal is in the trash, except for the surplus states of often rewritten keys."""


@frozen
class GetTrashTotals(ShardQuery[TrashTotals]):
    """Asks for a page of the totals of all buckets, or of those with one name. `after` is a name or a position."""

    bucket: str = ""
    after: str = ""


@frozen
class LocateTrashed(ShardQuery[BlocksAnswer]):
    """Asks for the first page of an entry's blocks, which GetBlocks continues. A missing entry has none."""

    bucket: str
    key: str
    created: int
    entry: TrashId


@frozen
class DropTrash:
    """Permanently drops entries that were removed at or before `through`, until `limit` or `bytes_max` is reached.

    Without a prefix, the oldest go first. An empty `bucket` or a `created` of 0 matches all. The receipt has the
    entries' `count`, their block bytes in `size`, and says whether `more` match.
    """

    through: Stamp = END_OF_TIME
    bucket: str = ""
    created: int = 0
    prefix: str = ""
    exact: bool = False
    entry: TrashId | None = None
    """Selects one entry of the key `prefix`."""
    limit: int = DROPPED_MAX
    bytes_max: int = 0


TrashQuery = ListTrash | GetTrashTotals


def format_position(bucket: str, created: int) -> str:
    """Returns a text that sorts like the totals: by name, and then by creation."""
    return f"{bucket} {hex_id(created)}"
