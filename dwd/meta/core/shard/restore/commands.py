"""The commands and the query for restoring versions from a backup.

A restore job first sends OpenVigil. That opens a change tracker ("vigil" on the wire), which records what clients
change during the restore. StageSaved and PlaceVersions fail unless the job's tracker is open.
"""

from dataclasses import field

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import JobId, Stamp
from dwd.base.versions import Versioning
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.replication.commands import StageRemote
from dwd.meta.core.shard.replication.rows import Content, Reservation, Slot
from dwd.meta.core.shard.rows import PlacedBlock

NO_TRACKER = "meta.no_vigil"
PLACEMENTS_MAX = 256
"""The most versions that one command restores. It must never change, because inline data IDs derive from it."""


@frozen
class OpenVigil:
    """Starts recording which versions change while a restore runs. It is idempotent.

    The restore's own writes are not recorded.

    The tracker covers the keys under `prefix` in `bucket`. An empty `bucket` means all buckets.
    """

    job: JobId
    bucket: str
    prefix: str


@frozen
class CloseVigil:
    """Stops tracking changes for a restore job, and deletes a batch of the changes that closed trackers recorded.

    Receipt.more is set if more rows may remain.
    """

    job: JobId


@frozen
class StageSaved:
    """Stages one block of a large version that is being restored.

    `piece.dot` must come from `make_staging_id`. The command fails with the same errors as StageRemote.
    """

    job: JobId
    piece: StageRemote


@fast_dataclass
class VersionPlacement:
    """A version to restore under an unused version ID.

    Its data is in `inline`, is in one `block`, or was sent with StageSaved. With `member`, the block is a new bundle
    that it shares with other versions of the command, and belongs to the key of the first of them. That requires
    `gates.RESTORE_BUNDLES`.

    If `over` is set, the version instead supersedes the key's latest version, whose timestamp must still equal `over`.
    A versioned bucket then gets a new version, so nothing is lost.

    If `repairs` is set, only the data of an otherwise identical version is replaced, so no object lock is violated.
    Daemons before `gates.RESTORE_REPAIRS` ignore this flag.
    """

    slot: Slot
    content: Content
    inline: bytes | None = field(default=None, repr=False)
    block: StoredBlock | None = None
    storage_class: str = ""
    over: int = 0
    repairs: bool = False
    member: BundleMember | None = None
    reservation: Reservation | None = None


@frozen
class PlaceVersions:
    """Restores versions, skipping those that already exist or that clients changed meanwhile.

    The blocks of skipped versions are garbage collected. Receipt.count is the number restored. Fails with
    InvalidArgument, Conflict meta.no_vigil or geo.reservation_lost, Busy geo.content_needed or Unavailable
    restore.clock_behind.
    """

    job: JobId
    bucket: str
    bucket_epoch: int
    versioning: Versioning
    placements: tuple[VersionPlacement, ...]


@fast_dataclass
class SoughtVersion:
    """Identifies a version to look up. The version ID in `slot` may be LATEST.

    If no version has that ID, the lookup falls back to the key's version with the timestamp `modified`.
    """

    slot: Slot
    modified: int = 0


@fast_dataclass
class InspectedVersion:
    """The result of looking up one version."""

    touched: bool
    """Whether another writer changed the version during the restore. For LATEST, any version of the key counts."""
    content: Content | None = None
    name: int = 0
    earlier: bool = False
    """Whether the version was last changed before the restore began tracking changes."""
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[PlacedBlock, ...] = ()
    """The version's first few blocks."""


@frozen
class InspectionAnswer:
    """The results for as many of the requested versions as fit in a page.

    `watching` says whether the shard is tracking changes for the restore job.
    """

    found: tuple[InspectedVersion, ...]
    watching: bool
    noted: int = 0


@frozen
class InspectVersions(ShardQuery[InspectionAnswer]):
    """Asks for the current state of versions that a restore will write. `whole` adds inline data and blocks."""

    job: JobId
    bucket: str
    sought: tuple[SoughtVersion, ...]
    whole: bool = False
    count_up_to: int = 0
    """If positive, the answer's `noted` field counts the versions changed during the restore, up to this limit."""


PlacingCommand = OpenVigil | CloseVigil | StageSaved | PlaceVersions


def make_staging_id(job: JobId, *, over: bool) -> Stamp:
    """Returns the value that a restore job uses as `StageRemote.dot`.

    That field normally holds the ID of a replicated write, and the IDs of the temporary block lists are derived from
    it. This value is unique to the job, and is far below the ID of any real write.
    """
    return Stamp(job << 1 | over)
