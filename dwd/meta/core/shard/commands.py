"""Defines the commands that change a metadata shard, and the queries that find work for its lifecycle commands.

The proposer is the node that sends a command. It chooses the IDs of uploads and block lists at random, to make them
unique. A command that succeeds returns a `Receipt`, whose fields each command uses in its own way.

`bucket_epoch` is the version of the bucket's settings that the proposer read from the control group, which is the Raft
group for cluster-wide state. A shard that knows a newer epoch raises Conflict meta.bucket_stale, and the proposer must
then read the bucket again and retry. While the bucket is being deleted, the shard raises Busy meta.bucket_sealed.
"""

from collections.abc import Mapping
from dataclasses import field, replace

from dwd.base import gates
from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import BlockId, JobId, LayoutEpoch, LogIndex, Stamp
from dwd.base.versions import CURRENT, UNLOCKED, Lock, Versioning
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.bundles.commands import MoveMembers
from dwd.meta.core.shard.changelog.commands import HistoryCommand
from dwd.meta.core.shard.outbox.commands import OutboxCommand
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.core.shard.replication.commands import SharedCommand, SharedKeyedCommand
from dwd.meta.core.shard.replication.rows import Reservation
from dwd.meta.core.shard.resharding.commands import ReshardingCommand
from dwd.meta.core.shard.restore.commands import PlacingCommand
from dwd.meta.core.shard.rows import ObjectRow, OwnedBlock, Room
from dwd.meta.core.shard.strong.commands import StrongCommand, StrongKeyedCommand
from dwd.meta.core.shard.trash.commands import DropTrash, TrashSource

INLINE_BLOCKS_MAX = 64
"""The most blocks in one command. A larger object first stages its blocks in a list."""
PARTS_MAX = 10_000
SEALING_BYTES_MAX = 512
SALT_BYTES_MAX = 32
PART_BYTES_MIN = 5 * 1024 * 1024
"""The minimum size of every part but the last."""
UNSEEN = LogIndex(0)
"""Stands for an unknown log index of a row's last change. Commands from earlier releases did not carry that index."""
DELETE_SEEN_VERSION = gates.DELETE_SEEN
"""The first shard version that supports DeleteSeen."""


@frozen
class Precondition:
    """The If-Match and If-None-Match conditions of a write. ETags have no quotes, and "*" matches any.

    Fails with Conflict objects.precondition_failed, or NotFound objects.no_such_key if If-Match finds no object.
    """

    if_match: tuple[str, ...] = ()
    if_none_match: tuple[str, ...] = ()

    def holds_for(self, etag: str | None) -> bool:
        """Returns whether an object with this ETag meets the conditions. None stands for no object."""
        names = set() if etag is None else {"*", etag}
        return (not self.if_match or not names.isdisjoint(self.if_match)) and names.isdisjoint(self.if_none_match)


@frozen
class Imported:
    """Marks a write as an imported version, which keeps its original timestamp instead of becoming the latest.

    It needs control group version `gates.VERSION_IMPORT`. The write can fail with InvalidArgument, Conflict
    objects.precondition_failed, PermissionDenied objects.locked or Unavailable meta.clock_behind.
    """

    stamp: Stamp
    is_null: bool = False
    replaces: int = 0
    """The timestamp of the S3 "null" version that the imported version replaces, or 0 if there is none."""
    marker_headers: bytes = b""


@fast_dataclass
class PutObject:
    """Writes an object, and releases the data that it replaces.

    The data is either `inline` (encrypted), up to INLINE_BLOCKS_MAX `blocks`, or a `staged` list followed by `blocks`.
    Its plaintext length must equal `size`. Receipt.existed says whether the key had an object, and Receipt.version_id
    is the new version ID.

    Fails as in Precondition, or with Conflict meta.block_exists, meta.block_too_old, or NotFound meta.no_such_list.
    """

    bucket: str
    key: str
    bucket_epoch: int
    size: int
    etag: str
    headers: bytes = b""
    checksum: str = ""
    """The object's checksum. The shard interprets neither this nor `headers`, which is limited to HEADERS_BYTES_MAX."""
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[StoredBlock, ...] = ()
    staged: int = 0
    precondition: Precondition = Precondition()
    part_count: int = 0
    sealing: bytes = field(default=b"", repr=False)
    """The envelope that holds the object's wrapped encryption key.

    The shard does not interpret it. Its size is at most SEALING_BYTES_MAX.
    """
    versioning: Versioning = Versioning.OFF
    lock: Lock = UNLOCKED
    storage_class: str = ""
    """The storage class of `blocks`. Empty means the standard class."""
    room: Room | None = None
    """The quota to enforce, or None. Exceeding it fails with PermissionDenied meta.quota_exceeded."""
    era: int = 0
    member: BundleMember | None = None
    bundle_key: str = ""
    """The object key recorded as the owner in the fragments of a bundle, a block that several small objects share.

    It applies if `member` is set, in which case `blocks` holds only that bundle. Such a put can fail with Conflict
    meta.bundle_closed.
    """
    imported: Imported | None = None
    reservation: Reservation | None = None


@frozen
class StageBlocks:
    """Records some blocks of a large upload in a temporary list, up to BLOCKS_PER_ROW_MAX at a time.

    A later PutObject or PutPart for the same key takes over the list.

    `position` is the number of blocks already staged, which enforces the order. An abandoned list is garbage collected.
    Receipt.count is the new total. Fails with Conflict, or with NotFound if the list has expired.
    """

    bucket: str
    key: str
    bucket_epoch: int
    staged: int
    position: int
    blocks: tuple[StoredBlock, ...]
    storage_class: str = ""
    """The storage class of `blocks`. Empty means the standard class."""


@frozen
class DropStaged:
    """Discards a list of staged blocks at once, for example after the client has disconnected.

    Receipt.existed says whether the list was found.
    """

    bucket: str
    key: str
    staged: int


@fast_dataclass
class DeleteObject:
    """Deletes an object, and leaves a tombstone in the change feed. Deleting a missing key succeeds.

    With versioning it adds a delete marker instead, whose version ID is Receipt.version_id. Receipt.existed says
    whether the key had an object.
    """

    bucket: str
    key: str
    bucket_epoch: int
    precondition: Precondition = Precondition()
    versioning: Versioning = Versioning.OFF
    era: int = 0
    imported: Imported | None = None
    marker_headers: bytes = b""
    """Headers that name the writer, for the delete marker and the trash. A shard ignores them before version 21."""
    reservation: Reservation | None = None


@frozen
class DeleteSeen:
    """Deletes an object only if it is unchanged since it was read. Fails with Conflict meta.object_changed."""

    bucket: str
    key: str
    bucket_epoch: int
    versioning: Versioning
    seen: LogIndex
    """The value of ObjectRow.changed that the proposer read."""
    marker_headers: bytes = b""
    reservation: Reservation | None = None


@frozen
class CopyInsideShard:
    """Copies an object within one bucket and shard, by sharing its blocks. Receipt.size is its size.

    If `headers` is None, the source's are kept. A copy onto the same key needs new headers. Fails with Conflict
    meta.source_changed if `source_etag` no longer matches, NotFound objects.no_such_key, or InvalidArgument.
    """

    bucket: str
    key: str
    bucket_epoch: int
    source_bucket: str
    source_key: str
    source_etag: str
    headers: bytes | None = None
    checksum: str | None = None
    precondition: Precondition = Precondition()
    sealing: bytes = field(default=b"", repr=False)
    """The source's encryption key envelope, rewrapped for the destination's object key."""
    source_sealing: bytes = field(default=b"", repr=False)
    """The source's encryption key envelope, as the proposer read it.

    If it has changed since, the copy fails, because the source's blocks are now encrypted with another key.
    """
    source_version: int = CURRENT
    versioning: Versioning = Versioning.OFF
    lock: Lock = UNLOCKED
    room: Room | None = None
    """The quota to enforce, or None, as in PutObject."""
    source_seen: LogIndex = UNSEEN
    """The log index of the source's last change (ObjectRow.changed), as the proposer read it.

    From version 11 on, the shard compares it with the current value, to detect a concurrent change of storage class.
    """
    era: int = 0
    trashed: TrashSource | None = None
    """The entry to restore. It replaces the fields that describe the source."""
    reservation: Reservation | None = None


@frozen
class CreateUpload:
    """Starts a multipart upload. Fails with AlreadyExists or Busy.

    `upload` is a random ID of UPLOAD_ID_CHARACTERS lowercase hex digits.
    """

    bucket: str
    key: str
    bucket_epoch: int
    upload: str
    headers: bytes = b""
    checksum: str = ""
    """The kind of checksum that the client requested. It is opaque here."""
    sealing: bytes = field(default=b"", repr=False)
    """The encryption key envelope of the resulting object."""


@frozen
class PutPart:
    """Stores or replaces a part of an upload. Fails with NotFound objects.no_such_upload.

    `staged` is always a random list ID. Any blocks staged in that list precede `blocks`.
    """

    bucket: str
    key: str
    bucket_epoch: int
    upload: str
    number: int
    size: int
    etag: str
    checksum: str = ""
    staged: int
    blocks: tuple[StoredBlock, ...] = ()
    salt: bytes = b""
    """The salt for deriving the part's encryption key from the upload's. It is opaque, at most SALT_BYTES_MAX long."""
    storage_class: str = ""
    """The storage class of `blocks`. Empty means the standard class."""


@frozen
class ChosenPart:
    """A part that CompleteUpload selects. Its `checksum` is verified unless it is empty."""

    number: int
    etag: str
    checksum: str = ""


@frozen
class CompleteUpload:
    """Creates the object from the chosen parts and the upload's headers. A retry with the same ETag succeeds again.

    The receipt has the `size`, whether an object `existed`, and the new version ID in `count`. Fails as in
    Precondition, or with NotFound objects.no_such_upload, or InvalidArgument objects.invalid_part,
    objects.invalid_part_order or objects.part_too_small.
    """

    bucket: str
    key: str
    bucket_epoch: int
    upload: str
    parts: tuple[ChosenPart, ...]
    etag: str
    checksum: str = ""
    precondition: Precondition = Precondition()
    versioning: Versioning = Versioning.OFF
    lock: Lock = UNLOCKED
    room: Room | None = None
    """The quota to enforce, or None, as in PutObject."""
    era: int = 0
    imported: Imported | None = None
    reservation: Reservation | None = None


@frozen
class AbortUpload:
    """Aborts a multipart upload. Fails with NotFound objects.no_such_upload."""

    bucket: str
    key: str
    upload: str


@frozen
class ExpireAbandoned:
    """Queues for deletion up to `limit` staged lists and uploads that have been idle since the given times.

    The receipt has their `count`, and says whether `more` may remain.
    """

    lists_before: Stamp
    uploads_before: Stamp
    limit: int


@frozen
class Drain:
    """Continues the deletions that were too large for one command, by freeing up to `limit` rows.

    The receipt has the `count` of rows handled, and says whether `more` remain.
    """

    limit: int


@frozen
class TrimTombstones:
    """Removes up to `limit` tombstones older than `before`. The receipt has `count` and `more`.

    Readers of the change feed with older cursors must start over.
    """

    before: Stamp
    limit: int


@frozen
class AdvanceBlocks:
    """Updates the blocks' metadata rows to refer to the layout (placement table) `layout_epoch`.

    No data moves, because that layout assigns the fragments to the devices where they already are. The command skips
    rows that have changed or await repair. Receipt.count is the number updated. Fails with Conflict meta.layout_fenced.
    """

    blocks: tuple[StoredBlock, ...]
    layout_epoch: LayoutEpoch


@frozen
class ReplaceBlock:
    """Replaces a block by compare-and-swap with a re-encoded copy that has its own ID. It is idempotent.

    References to `old` then resolve to `new`, and `old` is garbage collected. Fails with NotFound meta.no_such_block,
    or Conflict meta.block_changed, meta.block_exists or meta.block_too_old.
    """

    old: StoredBlock
    new: StoredBlock


@frozen
class FenceLayouts:
    """Forbids new references to layouts (placement tables) whose epoch is less than `below`.

    Commands that would add such a reference fail with meta.layout_fenced. The limit is never lowered.
    """

    below: LayoutEpoch


@frozen
class AckGc:
    """Confirms that these blocks' fragments are deleted everywhere. Receipt.count is the number of rows removed."""

    blocks: tuple[BlockId, ...]


@frozen
class SealBucket:
    """Rejects writes that carry `bucket_epoch` or an older epoch, so that the bucket can be deleted.

    The receipt reports what still prevents the deletion. `count` is the number of objects, and `size` the number of
    uploads. `more` means that some deletions have not reached another region. `existed` means that there are unresolved
    conflicts.
    """

    bucket: str
    bucket_epoch: int


@frozen
class UnsealBucket:
    """Makes the shard accept the bucket's writes that carry `bucket_epoch` or a newer epoch.

    It is sent after a canceled bucket deletion, and after any other change of the bucket that writers must know of.
    """

    bucket: str
    bucket_epoch: int


@frozen
class HoldFence:
    """A no-op that delivers a job's fencing token to the shard.

    The shard then rejects commands from nodes that ran the job earlier, because their tokens are older.
    """


@frozen
class SweepFences:
    """Makes the shard reject all further commands of finished jobs: those in `over`, and all IDs below `below`.

    Receipt.count is the number of fencing tokens removed.
    """

    over: tuple[JobId, ...]
    below: JobId


# Commands to one version of an object: delete it, lock it, change its metadata.


@frozen
class DeleteVersion:
    """Permanently deletes a version. If it was the latest, the previous one takes its place.

    The receipt says whether the version `existed`, has its ID in `count`, and sets `more` for a delete marker. Fails
    with PermissionDenied objects.locked, unless `bypass` overrides governance mode.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """The version ID: a timestamp or NULL_VERSION."""
    bypass: bool = False
    expected_stamp: int = 0
    """If nonzero, the timestamp that the version must have. A mismatch fails with Conflict meta.object_changed.

    Needs `gates.VERSION_IMPORT`.
    """
    marker_headers: bytes = b""
    """Headers that name the remover, for the trash."""


@frozen
class LockVersion:
    """Sets a version's retention and legal hold. None leaves either unchanged. Receipt.version_id is the version ID.

    Weakening a retention fails with PermissionDenied objects.locked, except in governance mode with `bypass`. It may
    also fail with NotFound objects.no_such_version or InvalidArgument meta.lock.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """The version ID: a timestamp, NULL_VERSION or LATEST."""
    retention: Lock | None = None
    """The new retention. Its `hold` field is ignored."""
    hold: bool | None = None
    bypass: bool = False
    replaces: Lock | None = None
    """The lock that the version must have now. A mismatch fails with Conflict meta.object_changed.

    It is set from control group version `gates.CONDITIONAL_LOCKS` on.
    """


@fast_dataclass
class DescribeObject:
    """Replaces an object's headers if it is unchanged since `seen`. Receipt.version_id is its version ID.

    Fails with NotFound objects.no_such_key or Conflict meta.object_changed.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """The ID of the version to change: a timestamp, or a constant of `dwd.base.versions`."""
    headers: bytes
    seen: LogIndex
    """The log index of the object's last change (ObjectRow.changed) when it was read to build the new headers."""


VersionCommand = DeleteVersion | LockVersion | DescribeObject


# The command that deletes many versions at once.

DELETE_VERSIONS_VERSION = gates.DELETE_VERSIONS
BATCH_MAX = 250
"""The most versions, or blocks, that one command deletes. That takes the shard's thread about ten milliseconds."""


@frozen
class NamedVersion:
    key: str
    version: int
    """The version ID: a timestamp, NULL_VERSION or CURRENT."""


@frozen
class DeleteVersions:
    """Permanently deletes up to BATCH_MAX versions, in the order given. Receipt.count is the number deleted.

    It skips versions that are locked or were written after `until`, and delete markers that still hide a version. If
    `marking` is not OFF, nothing is deleted permanently. Each current version gets a delete marker instead, as with a
    client's delete.
    """

    bucket: str
    bucket_epoch: int
    until: Stamp
    marking: Versioning
    versions: tuple[NamedVersion, ...]
    marker_headers: bytes = b""


REVERT_VERSION = gates.REVERT_KEYS


@fast_dataclass
class Reversion:
    """Gives a key a new version with the data of its version `source`, or a delete marker if `source` is 0."""

    key: str
    latest: Stamp
    """The timestamp that the key's latest version must still have."""
    headers: bytes
    source: int = 0
    source_seen: LogIndex = UNSEEN
    """The value of ObjectRow.changed that the source must still have."""
    lock: Lock = UNLOCKED
    trashed: TrashSource | None = None
    """The entry that has the source. If it returns in place, only `key` matters besides."""
    reservation: Reservation | None = None


@frozen
class RevertKeys:
    """Adds a version with the timestamp `stamp` to each of up to BATCH_MAX keys.

    Keys that have changed are skipped, and Receipt.count is the number of the others. Fails with Unavailable
    meta.clock_behind until the shard's time has passed `stamp`, or with Conflict geo.reservation_lost.
    """

    job: JobId
    bucket: str
    bucket_epoch: int
    stamp: Stamp
    reversions: tuple[Reversion, ...]
    unversioned: bool = False
    """Whether versioning is off. Objects are then replaced or deleted. Otherwise no version is removed."""

    def with_reservations(self, by_key: Mapping[str, Reservation]) -> RevertKeys:
        if not by_key:
            return self
        return replace(self, reversions=tuple(replace(due, reservation=by_key.get(due.key)) for due in self.reversions))


# Commands that reference data that is already stored.


@frozen
class SharePart:
    """Copies a byte range of an object in the same bucket into an upload's part, by sharing its blocks.

    `staged` is a random ID for the part's block list. Neither the source nor the upload may be encrypted. The range may
    consist of at most BLOCKS_PER_ROW_MAX extents (byte ranges of blocks). Fails with NotFound objects.no_such_upload,
    Conflict meta.source_changed, or InvalidArgument.
    """

    bucket: str
    key: str
    bucket_epoch: int
    upload: str
    number: int
    size: int
    etag: str
    staged: int
    source_key: str
    source_version: int
    source_seen: LogIndex
    """The log index of the source's last change (ObjectRow.changed), as the proposer read it."""
    offset: int


# Commands by which repair tells a shard where the fragments of its blocks are.

NEVER = Stamp(0)
UPDATE_BLOCKS_VERSION = gates.UPDATE_BLOCKS
"""The first shard version that supports UpdateBlocks."""


@frozen
class UpdateBlock:
    """Updates the locations of a block's fragments after a repair, by compare-and-swap.

    `made` is a time no later than the first write of a new fragment, or 0 if none was written. Fails with NotFound
    meta.no_such_block, or Conflict meta.block_changed, meta.repair_too_old or meta.layout_fenced.
    """

    old: StoredBlock
    new: StoredBlock
    made: Stamp = NEVER


@frozen
class UpdateBlocks:
    """Applies the updates in order, and stops at the first that fails. Receipt.count is the number applied."""

    updates: tuple[UpdateBlock, ...]


# Commands and queries for lifecycle rules, which scan a shard's versions by age.

NOW = Stamp(0)
EXPIRED_MAX = BATCH_MAX
"""The most versions in one ExpireVersions command."""


@fast_dataclass
class Expired:
    """A version to expire, provided that it has not changed since it was selected."""

    key: str
    version: int
    """The version ID: a timestamp, or NULL_VERSION, which unversioned buckets use too."""
    seen: LogIndex
    """The value of ObjectRow.changed that the proposer read."""
    newer: int
    """How many newer versions the key had. It is 0 for the latest."""


@frozen
class ExpireVersions:
    """Expires up to EXPIRED_MAX versions. Receipt.count is the number expired.

    A current version expires like a client's delete: with versioning, it gets a delete marker. Noncurrent versions and
    lone delete markers are deleted permanently. A version stays if it has changed or is locked. It also stays if the
    number of newer versions has dropped below `Expired.newer`.
    """

    bucket: str
    bucket_epoch: int
    versioning: Versioning
    versions: tuple[Expired, ...]
    marker_headers: bytes = b""


@frozen
class SetCursor:
    """Saves the position of a scan of the bucket, so that any node can resume it. An empty value deletes it.

    Receipt.existed says whether there was a cursor. Fails with Busy meta.bucket_sealed.
    """

    bucket: str
    name: str
    value: bytes


AgingCommand = ExpireVersions | SetCursor


@fast_dataclass
class AgedVersion:
    """An object version with the facts that lifecycle rules need.

    `noncurrent` is the time at which a newer version replaced it, or 0 for the latest version.

    `newer` is the number of newer versions of the key. `newer_objects` is the same count without the latest version and
    without delete markers. Both may be too low if there are more than 1,000.

    `alone` is true for a delete marker that is the key's only version.
    """

    object: ObjectRow
    noncurrent: Stamp = NOW
    newer: int = 0
    newer_objects: int = 0
    alone: bool = False


@frozen
class AgedAnswer:
    """A sorted page of versions. With `more`, the scan continues after (next_key, next_stamp)."""

    versions: tuple[AgedVersion, ...]
    scanned: int
    more: bool
    next_key: str = ""
    next_stamp: Stamp = NOW


@frozen
class AgedVersions(ShardQuery[AgedAnswer]):
    """Asks for the versions that are old enough for a lifecycle rule.

    A current version qualifies if it was written before the time `before`. A noncurrent version qualifies if it was
    superseded before that time.

    If `kept` is false, it scans objects that have no other versions. If `kept` is true, it scans all other versions,
    including delete markers. Each query examines a bounded number of rows, so a page may be empty.
    """

    bucket: str
    prefix: str
    before: Stamp
    kept: bool = False
    after_key: str = ""
    after_stamp: Stamp = NOW
    """With `kept`, the scan resumes after this version of `after_key`. A value of 0 skips the whole key."""
    limit: int = 500
    traces: tuple[bytes, ...] = ()
    """An optional filter: the result may omit versions whose headers contain none of these byte strings."""


@frozen
class CursorAnswer:
    """The saved cursor, which is empty if there is none."""

    value: bytes


@frozen
class GetCursor(ShardQuery[CursorAnswer]):
    bucket: str
    name: str


# Commands and queries for the storage classes that blocks are stored for.

MOVED_MAX = 64
"""The most versions in one MoveVersions command. It is small because the command carries their headers."""


@frozen
class Moved:
    """A version to move to another storage class, provided that it has not changed since it was selected."""

    key: str
    version: int
    """The version ID: a timestamp, or NULL_VERSION, which unversioned buckets use too."""
    seen: LogIndex
    """The value of ObjectRow.changed that the proposer read."""
    headers: bytes
    """The new headers, which include the storage class."""


@frozen
class MoveVersions:
    """Changes the storage class of up to MOVED_MAX versions, and marks their blocks for transition.

    It skips versions that have changed, and blocks that warmer objects share. Receipt.count is the number moved.
    Receipt.more tells that it skipped such blocks.
    """

    bucket: str
    bucket_epoch: int
    storage_class: str
    versions: tuple[Moved, ...]


@frozen
class SettleBlocks:
    """Marks the blocks' transitions to this class as done. Receipt.count is the number that were pending.

    Blocks whose class has changed again stay pending.
    """

    blocks: tuple[BlockId, ...]
    storage_class: str


ClassCommand = MoveVersions | SettleBlocks


@frozen
class DueBlocksAnswer:
    """A page of blocks in ID order. With `more`, pass the last ID as `after`."""

    blocks: tuple[OwnedBlock, ...]
    more: bool


@frozen
class DueBlocks(ShardQuery[DueBlocksAnswer]):
    """Asks for the blocks that await a transition to their storage class."""

    after: BlockId = FROM_THE_START
    limit: int = 256


# The commands and queries for blocks in remote tiers, and for temporary local copies of archived versions.


@frozen
class RestoreVersion:
    """Starts or ends the temporary restore of an archived version, by moving its blocks to `storage_class`.

    To start, pass the standard class and an expiry time, after which DueRestores lists the version. To end, pass the
    version's own class and a time of 0. A changed version is skipped. If `version.seen` is 0, only the restore's row is
    removed. Receipt.count is 1 if the version moved.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: Moved
    """The version to restore. Its key must equal the command's `key`."""
    storage_class: str
    until_unix_ms: int


@frozen
class Restored:
    """A restored archive version, whose temporary local copy expires at `until_unix_ms`.

    A negative time instead marks a storage class change that has to be repeated (see `deferred_moves`).
    """

    bucket: str
    key: str
    version: int
    until_unix_ms: int


@frozen
class RestoresAnswer:
    """The expired temporary copies, oldest first, and the time at which the next copy expires, or 0."""

    restored: tuple[Restored, ...]
    next_unix_ms: int


@frozen
class DueRestores(ShardQuery[RestoresAnswer]):
    """Asks for the versions whose temporary copies have expired."""

    before_unix_ms: int
    limit: int = 100


@frozen
class SchemeUse:
    """The number of a shard's blocks that use one redundancy scheme.

    `blocks` counts the live blocks, and `given_up` the blocks that await garbage collection.
    """

    blocks: int
    given_up: int


@frozen
class GetSchemeUse(ShardQuery[SchemeUse]):
    """Asks how many blocks use this redundancy scheme."""

    scheme: str


# The unions of all the above.

ConditionalCommand = PutObject | DeleteObject | DeleteSeen | CopyInsideShard | CompleteUpload
"""The writes that can have a `reservation`. With one, they can also fail with Conflict geo.reservation_lost."""
KeyedCommand = (
    PutObject
    | StageBlocks
    | DropStaged
    | DeleteObject
    | DeleteSeen
    | CopyInsideShard
    | CreateUpload
    | PutPart
    | SharePart
    | CompleteUpload
    | AbortUpload
    | RestoreVersion
    | VersionCommand
    | SharedKeyedCommand
    | StrongKeyedCommand
)
"""Commands that the router sends to the shard that owns their (bucket, key)."""
ShardCommand = (
    KeyedCommand
    | ExpireAbandoned
    | Drain
    | TrimTombstones
    | UpdateBlock
    | UpdateBlocks
    | AdvanceBlocks
    | FenceLayouts
    | ReplaceBlock
    | MoveMembers
    | AckGc
    | SealBucket
    | UnsealBucket
    | HoldFence
    | SweepFences
    | AgingCommand
    | DeleteVersions
    | RevertKeys
    | ClassCommand
    | SharedCommand
    | StrongCommand
    | HistoryCommand
    | PlacingCommand
    | ReshardingCommand
    | OutboxCommand
    | DropTrash
)
