"""The commands of a shard, and the queries that find work for its lifecycle commands.

Ids that must be unique (uploads, block lists) are chosen at random by the proposer.

`bucket_epoch` is the bucket's epoch as the proposer read it in the control group: a shard that was told of a
newer one refuses (Conflict meta.bucket_stale, retryable after a fresh look), a sealed one with Busy meta.bucket_sealed.
"""

from __future__ import annotations

from dataclasses import field

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, JobId, LayoutEpoch, LogIndex, Stamp
from dwd.base.versions import CURRENT, UNLOCKED, Lock, Versioning
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.bundles.commands import MoveMembers
from dwd.meta.core.shard.changelog.commands import HistoryCommand
from dwd.meta.core.shard.outbox.commands import OutboxCommand
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.core.shard.replication.commands import SharedCommand, SharedKeyedCommand
from dwd.meta.core.shard.resharding.commands import ReshardingCommand
from dwd.meta.core.shard.restore.commands import PlacingCommand
from dwd.meta.core.shard.rows import ObjectRow, OwnedBlock, Room
from dwd.meta.core.shard.strong.commands import StrongCommand, StrongKeyedCommand

INLINE_BLOCKS_MAX = 64
"""Blocks a command may carry; an object of more stages them in a list first."""
PARTS_MAX = 10_000
SEALING_BYTES_MAX = 512
SALT_BYTES_MAX = 32
PART_BYTES_MIN = 5 * 1024 * 1024
"""Of every part but the last."""
UNSEEN = LogIndex(0)
"""The proposer does not say what it saw: it runs an earlier release."""
IMPORT_VERSION = 19
DELETE_SEEN_VERSION = 9
"""The version of a shard from which on it knows DeleteSeen."""


@frozen
class Precondition:
    """Etags without quotes; "*" = any. Refused: Conflict objects.precondition_failed, NotFound objects.no_such_key
    (If-Match where there is no object).
    """

    if_match: tuple[str, ...] = ()
    if_none_match: tuple[str, ...] = ()


@frozen
class Imported:
    """Makes a write the version with this stamp, instead of the latest. Needs control group version IMPORT_VERSION.

    Refused: InvalidArgument; Conflict objects.precondition_failed; PermissionDenied objects.locked; Unavailable
    meta.clock_behind.
    """

    stamp: Stamp
    is_null: bool = False
    replaces: int = 0
    """The stamp of the null version that this one replaces, or 0 if there is none."""
    marker_headers: bytes = b""


@frozen
class PutObject:
    """Make (bucket, key) this object; what it was before goes to the collector. Exactly one source of bytes:
    `inline` (encrypted; `size` is of the plain bytes), `blocks` (<= INLINE_BLOCKS_MAX) or `staged` (a list filled by
    StageBlocks) followed by `blocks`. Lengths must add up to `size`. Receipt.existed: there was one; .count: the name
    of the new version.
    Refused: precondition; Conflict meta.block_exists, meta.block_too_old; NotFound meta.no_such_list.
    """

    bucket: str
    key: str
    bucket_epoch: int
    size: int
    etag: str
    headers: bytes = b""
    checksum: str = ""
    """Both are opaque here. The headers take at most HEADERS_BYTES_MAX."""
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[StoredBlock, ...] = ()
    staged: int = 0
    precondition: Precondition = Precondition()
    part_count: int = 0
    sealing: bytes = field(default=b"", repr=False)
    """The key envelope, with the wrapped key. It is opaque here, and has at most SEALING_BYTES_MAX."""
    versioning: Versioning = Versioning.OFF
    lock: Lock = UNLOCKED
    storage_class: str = ""
    """For which `blocks` are stored; empty: the standard one."""
    room: Room | None = None
    """Refused: PermissionDenied meta.quota_exceeded. None: no quota holds."""
    era: int = 0
    member: BundleMember | None = None
    bundle_key: str = ""
    """With `member`, the one block is a bundle whose fragments name this key. Refused: Conflict meta.bundle_closed."""
    imported: Imported | None = None


@frozen
class StageBlocks:
    """Append blocks to a list that a later PutObject or PutPart (same bucket and key) takes over. `position` is the
    number of blocks staged before: it makes order certain. A list not touched for the abandonment time is collected.
    At most BLOCKS_PER_ROW_MAX blocks. Receipt.count: blocks staged now. Refused: Conflict, NotFound (expired).
    """

    bucket: str
    key: str
    bucket_epoch: int
    staged: int
    position: int
    blocks: tuple[StoredBlock, ...]
    storage_class: str = ""
    """As in PutObject."""


@frozen
class DropStaged:
    """Give up a staged list now (the client vanished). Receipt.existed."""

    bucket: str
    key: str
    staged: int


@frozen
class DeleteObject:
    """Receipt.existed: there was one (deleting nothing succeeds). Leaves a tombstone in the change feed. Where versions
    are kept it leaves a delete marker, whose name is Receipt.count, and no version goes.
    """

    bucket: str
    key: str
    bucket_epoch: int
    precondition: Precondition = Precondition()
    versioning: Versioning = Versioning.OFF
    era: int = 0
    imported: Imported | None = None


@frozen
class DeleteSeen:
    """As DeleteObject, if the object still is what the proposer saw. Refused: Conflict meta.object_changed."""

    bucket: str
    key: str
    bucket_epoch: int
    versioning: Versioning
    seen: LogIndex
    """ObjectRow.changed."""


@frozen
class CopyInsideShard:
    """A new object sharing the source's blocks: of the same bucket, in this shard. `headers` None keeps the source's.
    `source_etag` is what the proposer saw: Conflict meta.source_changed otherwise. Source and target may be the same
    key only with new headers. Receipt.size. Refused: NotFound objects.no_such_key, InvalidArgument.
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
    """The source's key envelope, rewrapped for this key."""
    source_sealing: bytes = field(default=b"", repr=False)
    """What the proposer saw: with another one the blocks have another key."""
    source_version: int = CURRENT
    versioning: Versioning = Versioning.OFF
    lock: Lock = UNLOCKED
    room: Room | None = None
    """As in PutObject."""
    source_seen: LogIndex = UNSEEN
    """ObjectRow.changed of the source as the proposer saw it: since then its blocks may have got another class. Shards
    go by it from version 11 on.
    """
    era: int = 0


@frozen
class CreateUpload:
    """`upload` is a random id of UPLOAD_ID_CHARACTERS lower-case hex digits. Refused: AlreadyExists, Busy."""

    bucket: str
    key: str
    bucket_epoch: int
    upload: str
    headers: bytes = b""
    checksum: str = ""
    """Opaque: what the client wants computed."""
    sealing: bytes = field(default=b"", repr=False)
    """Of the object it becomes."""


@frozen
class PutPart:
    """Replaces the part of that number. `staged` is a random list id, always: blocks in it from StageBlocks come
    first, then `blocks`. Refused: NotFound objects.no_such_upload.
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
    """What makes the part's key out of the upload's; opaque here, at most SALT_BYTES_MAX."""
    storage_class: str = ""
    """As in PutObject."""


@frozen
class ChosenPart:
    """`checksum` is compared when not empty."""

    number: int
    etag: str
    checksum: str = ""


@frozen
class CompleteUpload:
    """Flip the object to the chosen parts; headers come from the upload. Receipt.size, .existed (there was one), .count
    (the name of the new version). An upload that was completed with this etag answers as it did then.
    Refused: precondition; NotFound objects.no_such_upload; InvalidArgument objects.invalid_part,
    objects.invalid_part_order, objects.part_too_small.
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
    """As in PutObject."""
    era: int = 0
    imported: Imported | None = None


@frozen
class AbortUpload:
    """Refused: NotFound objects.no_such_upload."""

    bucket: str
    key: str
    upload: str


@frozen
class ExpireAbandoned:
    """Up to `limit` lists untouched since `lists_before` and uploads since `uploads_before` go to the drain.
    Receipt.count, .more.
    """

    lists_before: Stamp
    uploads_before: Stamp
    limit: int


@frozen
class Drain:
    """Take up to `limit` rows off what was deleted but was too large for one command. Receipt.count, .more."""

    limit: int


@frozen
class TrimTombstones:
    """Forget deletions stamped before `before`, at most `limit`: cursors older than that must start over.
    Receipt.count, .more.
    """

    before: Stamp
    limit: int


@frozen
class AdvanceBlocks:
    """These rows name `layout_epoch` from now on: it puts their fragments where they are already. Rows that changed
    meanwhile, or await repair, stay as they are. Receipt.count: rows changed. Refused: Conflict meta.layout_fenced.
    """

    blocks: tuple[StoredBlock, ...]
    layout_epoch: LayoutEpoch


@frozen
class ReplaceBlock:
    """Compare-and-swap of a block for another of the same bytes, stored under another profile and so under an id of its
    own: whoever named `old` gets `new` from now on, and `old` goes to the collector. Repeatable. Refused: NotFound
    meta.no_such_block (deleted meanwhile), Conflict meta.block_changed, meta.block_exists, meta.block_too_old.
    """

    old: StoredBlock
    new: StoredBlock


@frozen
class FenceLayouts:
    """From now on no block row may begin to name a layout below `below`: Conflict meta.layout_fenced. Never lowered."""

    below: LayoutEpoch


@frozen
class AckGc:
    """The fragments of these blocks are gone from every device. Receipt.count: rows removed."""

    blocks: tuple[BlockId, ...]


@frozen
class SealBucket:
    """Refuse writes under `bucket_epoch` or older. Receipt.count: objects and uploads that stand in the way;
    .more: another region has not heard of all deletions yet; .existed: conflicts are open.
    """

    bucket: str
    bucket_epoch: int


@frozen
class UnsealBucket:
    """Accept writes of `bucket_epoch` or newer: after a deletion that was undone, and after any other change of the
    bucket that writers must know of.
    """

    bucket: str
    bucket_epoch: int


@frozen
class HoldFence:
    """Changes nothing: sent under a job's lease, it shuts out the job's earlier runners from here on."""


@frozen
class SweepFences:
    """Refuses whatever runners of jobs in `over`, or below `below`, still send. Receipt.count: fences forgotten."""

    over: tuple[JobId, ...]
    below: JobId


# Commands to one version of an object: delete it, lock it, change what is said of it.

REPLACES_VERSION = 19


@frozen
class DeleteVersion:
    """Delete this version for good; the one before becomes the latest. Receipt.existed, .count: its name, .more: it was
    a delete marker. Refused: PermissionDenied objects.locked, unless `bypass` lets it pass governance.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """A stamp or NULL_VERSION."""
    bypass: bool = False
    expected_stamp: int = 0
    """Unless 0, a version with another stamp gets Conflict meta.object_changed. Needs IMPORT_VERSION."""


@frozen
class LockVersion:
    """Lock a version until a time, or change that (`retention`), and hold it or not (`hold`); None leaves what is.
    Receipt.count: its name. Refused: NotFound objects.no_such_version; PermissionDenied objects.locked where the lock
    would become weaker: never in compliance, in governance only with `bypass`; InvalidArgument meta.lock.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """A stamp, NULL_VERSION or LATEST."""
    retention: Lock | None = None
    """Its `hold` does not count."""
    hold: bool | None = None
    bypass: bool = False
    replaces: Lock | None = None
    """The expected lock, or else Conflict meta.object_changed. Set from control group version REPLACES_VERSION on."""


@frozen
class DescribeObject:
    """Take these headers for those that the object had when it was `seen`. Receipt.count: its version. Refused:
    NotFound objects.no_such_key; Conflict meta.object_changed.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: int
    """As in HeadObject."""
    headers: bytes
    seen: LogIndex
    """ObjectRow.changed, of the row that the headers were made from."""


VersionCommand = DeleteVersion | LockVersion | DescribeObject


# The command that deletes many versions at once.

DELETE_VERSIONS_VERSION = 15
BATCH_MAX = 250
"""The versions that one command takes, and the blocks that it gives up: some ten milliseconds of the shard's thread."""


@frozen
class NamedVersion:
    key: str
    version: int
    """A stamp, NULL_VERSION or CURRENT."""


@frozen
class DeleteVersions:
    """Deletes up to BATCH_MAX versions for good, in the order given. Receipt.count says how many went.

    A version stays if it is locked or was written after `until`. So does a delete marker that still hides a version.
    Unless `marking` is OFF, nothing is deleted: each current version gets a delete marker, as a client would give it.
    """

    bucket: str
    bucket_epoch: int
    until: Stamp
    marking: Versioning
    versions: tuple[NamedVersion, ...]


# Commands that name bytes which are stored already.


@frozen
class SharePart:
    """Replaces the part of that number with `size` bytes from `offset` on of an object of the same bucket.

    `staged` is a random list id. Neither the source nor the upload may be encrypted, and the range has at most
    BLOCKS_PER_ROW_MAX extents. Refused: NotFound objects.no_such_upload; Conflict meta.source_changed; InvalidArgument.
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
    """When the source's row had changed last, as the caller read it."""
    offset: int


# Commands by which repair tells a shard where the fragments of its blocks are.

NEVER = Stamp(0)
UPDATE_BLOCKS_VERSION = 14
"""The version of a shard from which on it knows UpdateBlocks."""


@frozen
class UpdateBlock:
    """Compare-and-swap of a block's place: repair says where its fragments are now. `made`: not later than when it
    began to write fragments that only the new row names; 0: it wrote none. Refused: NotFound meta.no_such_block
    (deleted meanwhile), Conflict meta.block_changed, meta.repair_too_old, meta.layout_fenced.
    """

    old: StoredBlock
    new: StoredBlock
    made: Stamp = NEVER


@frozen
class UpdateBlocks:
    """Makes the swaps in order, and stops before the first one that is refused. Receipt.count: swaps made."""

    updates: tuple[UpdateBlock, ...]


# Commands and questions of those who walk over a shard's versions by their age: lifecycle rules.

NOW = Stamp(0)
EXPIRED_MAX = BATCH_MAX
"""Versions that one command takes."""


@frozen
class Expired:
    """A version that is to go, if it still is what it was when that was decided."""

    key: str
    version: int
    """Its name: a stamp, or NULL_VERSION, also in a bucket that never kept versions."""
    seen: LogIndex
    """ObjectRow.changed."""
    newer: int
    """Versions of the key that were newer. 0: it is the latest."""


@frozen
class ExpireVersions:
    """The latest version of a key goes as a client's deletion would make it go: behind a delete marker where versions
    are kept. Others, and a delete marker that is all its key has, are deleted for good. What changed meanwhile, has
    fewer newer versions than it had, or is locked stays. At most EXPIRED_MAX. Receipt.count: how many went.
    """

    bucket: str
    bucket_epoch: int
    versioning: Versioning
    versions: tuple[Expired, ...]


@frozen
class SetCursor:
    """Note where a walk over the bucket's rows of this shard stands, for whoever goes on with it; empty: forget it.
    Receipt.existed. Refused: Busy meta.bucket_sealed.
    """

    bucket: str
    name: str
    value: bytes


AgingCommand = ExpireVersions | SetCursor


@frozen
class AgedVersion:
    """`noncurrent`: when another version took its place; 0: it is the latest. `newer`: versions of the key that are
    newer, `newer_objects` those of them that are neither the latest nor delete markers; of both some may be left out
    past a thousand. `alone`: it is a delete marker, and all its key has.
    """

    object: ObjectRow
    noncurrent: Stamp = NOW
    newer: int = 0
    newer_objects: int = 0
    alone: bool = False


@frozen
class AgedAnswer:
    """In order. `more`: go on behind (next_key, next_stamp)."""

    versions: tuple[AgedVersion, ...]
    scanned: int
    more: bool
    next_key: str = ""
    next_stamp: Stamp = NOW


@frozen
class AgedVersions(ShardQuery[AgedAnswer]):
    """Versions that are what they are since before `before`: the latest since they were written, others since another
    one took their place. `kept` False: objects that have no other versions; True: the others, and delete markers. An
    answer comes after so many rows were looked at, whether or not there was any such version among them.
    """

    bucket: str
    prefix: str
    before: Stamp
    kept: bool = False
    after_key: str = ""
    after_stamp: Stamp = NOW
    """With `kept`: the version of `after_key` behind which to go on; 0: all of that key is done."""
    limit: int = 500
    traces: tuple[bytes, ...] = ()
    """If there are any, the answer may leave out versions whose headers hold none of them."""


@frozen
class CursorAnswer:
    """Empty: there is none."""

    value: bytes


@frozen
class GetCursor(ShardQuery[CursorAnswer]):
    bucket: str
    name: str


# Commands and questions about the storage classes that blocks are stored for.

MOVED_MAX = 64
"""Versions that one command takes: it carries their headers."""


@frozen
class Moved:
    """A version that gets another class, if it still is what it was when that was decided."""

    key: str
    version: int
    """Its name: a stamp, or NULL_VERSION, also in a bucket that never kept versions."""
    seen: LogIndex
    """ObjectRow.changed."""
    headers: bytes
    """What is said of it from now on: the class among the rest."""


@frozen
class MoveVersions:
    """These versions are of another storage class from now on, and their blocks are due to be stored as it means; those
    that other objects share stay as they are. What changed meanwhile is left alone. At most MOVED_MAX. Receipt.count:
    how many moved.
    """

    bucket: str
    bucket_epoch: int
    storage_class: str
    versions: tuple[Moved, ...]


@frozen
class SettleBlocks:
    """These blocks are stored as this class wants it. Receipt.count: how many were due; those that got another class
    meanwhile stay it.
    """

    blocks: tuple[BlockId, ...]
    storage_class: str


ClassCommand = MoveVersions | SettleBlocks


@frozen
class DueBlocksAnswer:
    """By id. `more`: pass the last id as `after`."""

    blocks: tuple[OwnedBlock, ...]
    more: bool


@frozen
class DueBlocks(ShardQuery[DueBlocksAnswer]):
    """Blocks whose objects changed their class since they were stored."""

    after: BlockId = FROM_THE_START
    limit: int = 256


# The commands and queries for blocks in remote tiers, and for temporary local copies of archived versions.


@frozen
class RestoreVersion:
    """Keep the version's blocks for `storage_class` from now on: for the standard one until the time given, when
    DueRestores names the version, or for its own again, with a time of 0. What changed meanwhile is left alone; `seen`
    0: the version has no such copy any more, and is only named no longer. Receipt.count: 1 where it was done.
    """

    bucket: str
    key: str
    bucket_epoch: int
    version: Moved
    """A version of the same key."""
    storage_class: str
    until_unix_ms: int


@frozen
class Restored:
    """A version that has a copy here until then, or below 0 a deferred move. `version` is its name."""

    bucket: str
    key: str
    version: int
    until_unix_ms: int


@frozen
class RestoresAnswer:
    """The copies that expired first, and when the next one expires (0 if there is none)."""

    restored: tuple[Restored, ...]
    next_unix_ms: int


@frozen
class DueRestores(ShardQuery[RestoresAnswer]):
    """Asks for the versions whose temporary copies have expired."""

    before_unix_ms: int
    limit: int = 100


@frozen
class SchemeUse:
    """Rows of the shard: `blocks` that objects have, and those `given_up` that are yet to be deleted."""

    blocks: int
    given_up: int


@frozen
class GetSchemeUse(ShardQuery[SchemeUse]):
    """How many blocks are stored under the scheme."""

    scheme: str


# The unions of all the above.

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
"""Commands that the router sends to the owner of their (bucket, key)."""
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
    | ClassCommand
    | SharedCommand
    | StrongCommand
    | HistoryCommand
    | PlacingCommand
    | ReshardingCommand
    | OutboxCommand
)
