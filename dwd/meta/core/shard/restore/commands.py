"""The commands and the query of a restore. All but CloseVigil and InspectVersions need the job's change tracker."""

from __future__ import annotations

from dataclasses import field

from dwd.base.blocks import StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, Stamp
from dwd.base.versions import Versioning
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.replication.commands import StageRemote
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.rows import PlacedBlock

NO_TRACKER = "meta.no_vigil"
REPAIR_VERSION = 19
PLACEMENTS_MAX = 256
"""The most versions that one command restores. It must never change, because inline data IDs derive from it."""


@frozen
class OpenVigil:
    """Starts tracking the versions that change during a restore, except through the restore itself. It is idempotent.

    It covers the keys under `prefix` in `bucket`. An empty `bucket` means all buckets.
    """

    job: JobId
    bucket: str
    prefix: str


@frozen
class CloseVigil:
    """Closes a change tracker, and deletes a batch of closed trackers' rows. Receipt.more is set if some may remain."""

    job: JobId


@frozen
class StageSaved:
    """Appends a block to a large restored version. `piece.dot` comes from `staging_dot`. Fails like StageRemote."""

    job: JobId
    piece: StageRemote


@frozen
class VersionPlacement:
    """A version to restore under an unused version ID. Its data is `inline`, one `block`, or was staged.

    If `over` is set, the version instead supersedes the key's latest version, whose stamp must still equal `over`. A
    versioned bucket then gets a new version, so nothing is lost.

    If `repairs` is set, only the data of an otherwise identical version is replaced, so no lock is broken. Daemons
    before REPAIR_VERSION ignore this flag.
    """

    slot: Slot
    content: Content
    inline: bytes | None = field(default=None, repr=False)
    block: StoredBlock | None = None
    storage_class: str = ""
    over: int = 0
    repairs: bool = False


@frozen
class PlaceVersions:
    """Restores versions, skipping those that already exist or that clients changed meanwhile.

    The blocks of skipped versions are garbage collected. Receipt.count is the number restored.

    Refused: InvalidArgument; Conflict meta.no_vigil; Busy geo.content_needed; Unavailable restore.clock_behind.
    """

    job: JobId
    bucket: str
    bucket_epoch: int
    versioning: Versioning
    placements: tuple[VersionPlacement, ...]


@frozen
class SoughtVersion:
    """A version to look up, or LATEST. If it is missing, the key's version with the stamp `modified` is used."""

    slot: Slot
    modified: int = 0


@frozen
class InspectedVersion:
    """The result of looking up one version."""

    touched: bool
    """Whether anyone else changed the version during the restore. For LATEST, any version of the key counts."""
    content: Content | None = None
    name: int = 0
    earlier: bool = False
    """Whether the version was last changed before the restore began tracking changes."""
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[PlacedBlock, ...] = ()
    """The version's first few blocks."""


@frozen
class InspectionAnswer:
    """Results for as many of the requested versions as fit in a page. `watching` means that the job has a tracker."""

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
    """If positive, asks for the number of changed versions (`noted`), counted up to this limit."""


PlacingCommand = OpenVigil | CloseVigil | StageSaved | PlaceVersions


def staging_dot(job: JobId, *, over: bool) -> Stamp:
    """Returns a substitute for a write's ID (dot), from which a restore derives unique IDs for its block lists.

    The value is far below the ID of any real write.
    """
    return Stamp(job << 1 | over)
