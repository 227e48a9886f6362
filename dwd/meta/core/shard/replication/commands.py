"""The commands for replicated buckets. Each is idempotent.

All but SetWriteGate, ShareBucket and ForgetBucket fail with Unavailable geo.not_shared before ShareBucket.
"""

from __future__ import annotations

from dataclasses import field

from dwd.base.blocks import StoredBlock
from dwd.base.crdt.register import NO_DOT, Register
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.base.strong_buckets import Pact
from dwd.base.versions import Versioning
from dwd.meta.core.shard.replication.conflict_commands import CloseConflict
from dwd.meta.core.shard.replication.rows import Content, Debt, Slot
from dwd.meta.core.shard.rows import Room

STEP_ROWS = 400
"""The most entries that one command processes."""
DROP_COPIES_VERSION = 19


@frozen
class SetWriteGate:
    """Makes the shard refuse this region's writes with the message `refusal`. An empty message allows writes again.

    The command has no effect if the shard has already seen a later `revision` of the federation config.
    """

    revision: int
    refusal: str
    pacts: tuple[Pact, ...] = ()
    """The configs of the strong (linearizable) buckets. Writes to these buckets must go through Paxos."""


@frozen
class ShareBucket:
    """Starts to record the bucket's writes, and to replicate them to exactly `peers`. Refused: Conflict
    geo.other_bucket until an earlier bucket of that name has been removed by ForgetBucket.
    """

    bucket: str
    created: Stamp
    identity: int
    own: RegionId
    peers: tuple[RegionId, ...]
    filters: tuple[str, ...] = ()
    """`Replication.encode_filters` of each peer, in their order."""
    stale: bool = False
    """Whether this region no longer hosts the bucket.

    A new peer then gets only the entries that this region has not sent anywhere yet. Other regions can supply the rest.
    """
    added: tuple[RegionId, ...] = ()
    """The peer regions that may have left earlier and dropped their copies.

    From DROP_COPIES_VERSION on, such a peer's new feed also includes the entries that originally came from that peer.
    """


@frozen
class ForgetBucket:
    """Deletes a batch of a deleted bucket's entries and conflict records. Receipt.more is set if others remain."""

    bucket: str
    created: Stamp


@frozen
class AdoptVersions:
    """Creates entries for a batch of versions that predate replication. Receipt.more is set if others remain."""

    bucket: str


@frozen
class CollectTombstones:
    """Deletes a batch of tombstones older than `before` that all regions acknowledged. The receipt has the `count`."""

    bucket: str
    before: Stamp


@frozen
class Copy:
    """A local version to drop. `changed` is its feed position at the time when the regions were compared."""

    slot: Slot
    changed: Stamp
    withdrawn: bool = False
    """If set, the version is dropped even if another region lacks it. A locked version is still kept.

    The resulting tombstone loses to every write.
    """
    lost_to: Stamp = NO_DOT
    """If set, a withdrawn object is kept as a conflict record that lost to this write."""


@frozen
class DropCopies:
    """Removes local versions and their entries, unless they changed or await a retry. The receipt has the `count`."""

    bucket: str
    copies: tuple[Copy, ...]


@frozen
class AdvanceFeed:
    """Records that the region has all entries in (`after`, `until`], except `owed`, which join its retry queue.

    Fails with Conflict geo.cursor_moved.
    """

    bucket: str
    region: RegionId
    after: Stamp
    until: Stamp
    owed: tuple[Debt, ...] = ()


@frozen
class SettleDebts:
    """Updates a region's retry queue: the region has received `paid`, and still lacks `owed`."""

    bucket: str
    region: RegionId
    paid: tuple[Debt, ...] = ()
    owed: tuple[Debt, ...] = ()


@frozen
class StageRemote:
    """Stages one block of a version that is arriving from another region.

    The block is appended to the block list of part `part`, at byte offset `within`. Fails with Busy geo.piece_misplaced
    if the list does not end at that offset.
    """

    bucket: str
    key: str
    bucket_epoch: int
    slot: int
    dot: Stamp
    part: int
    within: int
    block: StoredBlock
    salt: bytes = b""
    storage_class: str = ""


@frozen
class MergeRemote:
    """Merges another region's state of one version. The data is `inline`, one `block`, or was staged.

    Receipt.existed means that the content and `block` went unused. Receipt.more means that a conflict was recorded.
    Refused: Busy geo.content_needed; Unavailable geo.clock_ahead, geo.settings_behind; Conflict geo.maybe_deleted,
    geo.stamp_taken; PermissionDenied objects.locked, meta.quota_exceeded; InvalidArgument.
    """

    bucket: str
    key: str
    bucket_epoch: int
    created: Stamp
    versioning: Versioning
    slot: int
    register: Register
    source: RegionId
    vouched: Stamp
    """When the source last had reason to believe that the version exists."""
    content: Content | None = None
    inline: bytes | None = field(default=None, repr=False)
    block: StoredBlock | None = None
    storage_class: str = ""
    room: Room | None = None


SharedKeyedCommand = CloseConflict | MergeRemote | StageRemote
SharedCommand = (
    SharedKeyedCommand
    | SetWriteGate
    | ShareBucket
    | ForgetBucket
    | AdoptVersions
    | CollectTombstones
    | DropCopies
    | AdvanceFeed
    | SettleDebts
)
