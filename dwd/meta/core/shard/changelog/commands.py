"""The commands and queries for the changelog ("history" on the wire), and for the holds that retain it.

A hold keeps changes for a backup, like a replication slot.

Timestamps (stamps) increase with every entry of a shard's log. So the stamp in any command's receipt can serve as a
watermark: all later commands of that shard get higher stamps.
"""

from dataclasses import field

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import Stamp
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.core.shard.rows import PlacedBlock

HISTORY_LOST = "meta.history_lost"
"""The error code for a request for changes that the changelog no longer has.

The hold that should retain them does not exist, has exceeded its size limit, or was trimmed.
"""


@frozen
class SetHold:
    """Creates a hold, which retains the changes under a bucket and prefix like a replication slot.

    An empty `bucket` means all buckets. If the hold exists, only its size limit is updated. Fails with Conflict
    HISTORY_LOST if the existing hold has lost changes, or covers another bucket or prefix. Fails with InvalidArgument.
    """

    hold: str
    bucket: str = ""
    prefix: str = ""
    bytes_max: int


@frozen
class TrimHistory:
    """Deletes a hold's changes up to and including the timestamp `through`.

    If Receipt.more is set, send the command again.
    """

    hold: str
    through: Stamp


@frozen
class ReleaseHold:
    """Stops retaining changes for a hold, and deletes the hold with its changelog.

    If Receipt.more is set, send the command again.
    """

    hold: str


HistoryCommand = SetHold | TrimHistory | ReleaseHold


@fast_dataclass
class VersionImage:
    """A snapshot of one object version, for backups.

    Its data is in `inline`, in `blocks`, or in the block list `manifest`, which GetBlocks reads.

    In a changelog, `stamp` is the timestamp of the command that made the change, and `content` is None for a deletion.
    """

    bucket: str
    key: str
    version: int
    stamp: Stamp
    content: Content | None = None
    versioned: bool = False
    """Whether the version is stored in the table `versions`."""
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[PlacedBlock, ...] = ()
    manifest: int = 0


@frozen
class ImagesAnswer:
    images: tuple[VersionImage, ...]
    more: bool
    last_number: int = 0
    """The `after_number` with which to request the next page.

    It is the position of this page's last change among the changes that the same command made.
    """


@frozen
class ScanVersions(ShardQuery[ImagesAnswer]):
    """Asks for a page of a bucket's versions, delete markers and conflict records, by key and then version ID."""

    bucket: str
    prefix: str = ""
    after_key: str = ""
    after_version: int = 0
    limit: int = 1_000


@frozen
class HistoryPage(ShardQuery[ImagesAnswer]):
    """Asks for a page of the changes with stamps in (after, through], oldest first.

    One command can make several changes with the same stamp. To resume within the changes whose stamp equals `after`,
    pass the previous page's `last_number` as `after_number`. Raises Conflict HISTORY_LOST.
    """

    hold: str
    after: Stamp
    through: Stamp
    after_number: int | None = None
    limit: int = 1_000


@frozen
class HoldRow:
    """The state of a changelog hold, which retains every change after `since` unless it is `broken`.

    `oldest` and `newest` are the stamps of the first and last retained changes, or 0 if there are none.
    """

    hold: str
    bucket: str
    prefix: str
    bytes_max: int
    bytes_held: int
    since: Stamp
    broken: bool
    oldest: Stamp
    newest: Stamp
    row_bytes: int = 0
    """An estimate of the part of `bytes_held` that is in the shard's database. It is 0 unless it was asked for."""


@frozen
class HoldsAnswer:
    """The holds of a shard, and the stamp of the last entry that it has applied."""

    holds: tuple[HoldRow, ...]
    stamp: Stamp


@frozen
class GetHolds(ShardQuery[HoldsAnswer]):
    """Asks for all holds."""

    with_row_bytes: bool = False


HistoryQuery = ScanVersions | HistoryPage | GetHolds
