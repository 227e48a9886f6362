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
"""Ids of inline bytes are computed from this, so it never changes."""


@frozen
class OpenVigil:
    """Starts to track the versions that others change under a bucket's prefix, or in all buckets. Idempotent."""

    job: JobId
    bucket: str
    prefix: str


@frozen
class CloseVigil:
    """Ends a tracker, and forgets some notes of trackers that have ended. Receipt.more: others are left."""

    job: JobId


@frozen
class StageSaved:
    """Appends a block to a large version. The piece's dot comes from `staging_dot`. Refused as StageRemote is."""

    job: JobId
    piece: StageRemote


@frozen
class VersionPlacement:
    """A version for an empty slot. Its bytes are `inline`, one `block`, or were staged.

    With `over` it goes over the key's latest version instead, if that still has this stamp. Where the bucket keeps
    versions it then becomes a new one, and nothing is lost.

    With `repairs` it gives its bytes to the version in the slot, if that is the same in all else. So it breaks no lock.
    Only daemons that know REPAIR_VERSION heed this.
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
    """Places versions, but none that is there already or that others changed meanwhile. The blocks of those go
    to the collector. Receipt.count: how many were placed.

    Refused: InvalidArgument; Conflict meta.no_vigil; Busy geo.content_needed; Unavailable restore.clock_behind.
    """

    job: JobId
    bucket: str
    bucket_epoch: int
    versioning: Versioning
    placements: tuple[VersionPlacement, ...]


@frozen
class SoughtVersion:
    """A slot, or LATEST. Where the slot is empty, a version of the key with the stamp `modified` stands in for it."""

    slot: Slot
    modified: int = 0


@frozen
class InspectedVersion:
    """What a shard has where a version was sought."""

    touched: bool
    """Others changed the version since the tracker opened. For LATEST: they changed any version of the key."""
    content: Content | None = None
    name: int = 0
    earlier: bool = False
    """It was there before the tracker opened."""
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[PlacedBlock, ...] = ()
    """The first few."""


@frozen
class InspectionAnswer:
    """Answers for as many of the first sought versions as fit a page. `watching`: the job has a tracker."""

    found: tuple[InspectedVersion, ...]
    watching: bool
    noted: int = 0


@frozen
class InspectVersions(ShardQuery[InspectionAnswer]):
    """With `whole`, inline bytes and blocks come too."""

    job: JobId
    bucket: str
    sought: tuple[SoughtVersion, ...]
    whole: bool = False
    count_up_to: int = 0
    """Asks for `noted`, the number of versions that the tracker has noted."""


PlacingCommand = OpenVigil | CloseVigil | StageSaved | PlaceVersions


def staging_dot(job: JobId, *, over: bool) -> Stamp:
    """Returns what sets a job's staged lists apart. It lies far below every dot of a region."""
    return Stamp(job << 1 | over)
