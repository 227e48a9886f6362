"""The shard commands for buckets that are replicated between regions. Each is idempotent.

Each version in such a bucket has a replication entry, which is its CRDT state. The entries, in the order of their
changes, form the bucket's replication feed.

ShareBucket starts a bucket's replication. Before that, only SetWriteGate and ForgetBucket are accepted. The other
commands fail with Unavailable geo.not_shared.
"""

from dataclasses import field

from dwd.base import gates
from dwd.base.blocks import BundleMember, StoredBlock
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
DROP_COPIES_VERSION = gates.DROP_COPIES
RESERVATION_LOST = "geo.reservation_lost"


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
    """Starts recording the bucket's writes, and replicating them to exactly the regions in `peers`.

    Fails with Conflict geo.other_bucket until ForgetBucket has removed any earlier bucket of that name.
    """

    bucket: str
    created: Stamp
    identity: int
    own: RegionId
    peers: tuple[RegionId, ...]
    filters: tuple[str, ...] = ()
    """The replication filters of each region in `peers`, in that order, encoded by `Replication.encode_filters`."""
    stale: bool = False
    """Whether this region no longer hosts the bucket.

    A new peer then gets only the entries that this region has not sent anywhere yet. Other regions can supply the rest.
    """
    added: tuple[RegionId, ...] = ()
    """The peer regions that may be rejoining after they dropped their copies of the bucket.

    From DROP_COPIES_VERSION on, such a peer is also sent the versions that originally came from it.
    """


@frozen
class ForgetBucket:
    """Deletes a batch of a deleted bucket's replication entries and stored conflicts.

    Receipt.more is set if others remain.
    """

    bucket: str
    created: Stamp


@frozen
class AdoptVersions:
    """Creates entries for a batch of versions that predate replication. Receipt.more is set if others remain."""

    bucket: str


@frozen
class CollectTombstones:
    """Deletes a batch of the tombstones that are older than `before` and that all regions have acknowledged.

    Receipt.count is the number deleted.
    """

    bucket: str
    before: Stamp


@frozen
class Copy:
    """A version that `DropCopies` should remove from this region.

    `changed` is its position in the replication feed when the regions were compared. If the version has changed since,
    it is kept.
    """

    slot: Slot
    changed: Stamp
    withdrawn: bool = False
    """If set, the version is dropped even if another region lacks it. A locked version is still kept.

    The resulting tombstone loses to every write.
    """
    lost_to: Stamp = NO_DOT
    """The ID of the write that this version lost to. If set, a `withdrawn` version is kept as a conflict record."""


@frozen
class DropCopies:
    """Removes versions from this region only, together with their replication entries.

    Versions that have changed or still await a delivery retry are skipped. Receipt.count is the number removed.
    """

    bucket: str
    copies: tuple[Copy, ...]


@frozen
class AdvanceFeed:
    """Advances a region's cursor in the bucket's replication feed from `after` to `until`.

    The region has received all entries in (`after`, `until`] except those in `owed`, which join its retry queue.

    Fails with Conflict geo.cursor_moved if the cursor is not at `after`.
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
    """Merges another region's state of one object version into this shard.

    The version's data is in `inline`, is in one `block`, or was sent earlier with StageRemote. Receipt.existed means
    that `content` and `block` were not used. Receipt.more means that a conflict was recorded.

    The command can fail with:
    * Busy geo.content_needed;
    * Unavailable geo.clock_ahead or geo.settings_behind;
    * Conflict geo.maybe_deleted, geo.stamp_taken or meta.bundle_closed;
    * PermissionDenied objects.locked or meta.quota_exceeded;
    * InvalidArgument.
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
    """The latest time at which the source region had reason to believe that the version existed.

    Suppose that this region does not know the version, and has already garbage collected tombstones newer than this
    time. One of them may have deleted the version, so the version is refused.
    """
    content: Content | None = None
    inline: bytes | None = field(default=None, repr=False)
    block: StoredBlock | None = None
    storage_class: str = ""
    room: Room | None = None
    member: BundleMember | None = None
    """The version's range in `block`, if small objects share that block. It needs shard version 21."""
    bundle_key: str = ""
    """The object key that the fragments of a shared block record as their owner."""
    same_as: int = 0
    """The timestamp of this key's local version whose data is shared instead. It needs active version 21."""


@frozen
class ReserveKey:
    """Reserves a key for the conditional writes of the region `holder`. Receipt.count is the reservation's dot.

    A reservation that the holder already has is returned again, unless it is `settled`. Fails with Conflict
    geo.reservation_lost if another region has one that is not `settled`, or if the shard knows a federation config
    after `revision`.
    """

    bucket: str
    key: str
    bucket_epoch: int
    revision: int
    holder: RegionId
    base: Stamp
    settled: Stamp


SharedKeyedCommand = CloseConflict | MergeRemote | StageRemote | ReserveKey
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
