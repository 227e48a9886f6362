"""Immutable types for the rows of a shard's tables."""

from dataclasses import field

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import BlockId, LayoutEpoch, LogIndex, Stamp
from dwd.base.versions import CURRENT, UNLOCKED, Lock


@frozen
class OwnedBlock:
    """A block with its owner, the bucket and key that are recorded in its fragments.

    The owner is the object that first stored the block. Copying the object does not change it.
    """

    stored: StoredBlock
    bucket: str
    key: str
    storage_class: str = ""
    """The block's storage class, if the query provides it. Empty means the standard class."""
    original: BlockId | None = None
    """The ID under which the data was first stored, if it has been encoded again and the query provides it."""


@fast_dataclass
class ObjectRow:
    """An object's metadata, without its data."""

    bucket: str
    key: str
    size: int
    etag: str
    modified: Stamp
    changed: LogIndex
    headers: bytes
    checksum: str
    part_count: int
    manifest: int
    """The ID of a large or multipart object's manifest, which lists its parts.

    It is 0 if the data is inline, or if the object's row lists the blocks itself.
    """
    inline_bytes: int
    """Length of the encrypted inline bytes; -1 when there are none."""
    sealing: bytes = field(default=b"", repr=False)
    """The envelope that holds the object's wrapped encryption key. The shard does not interpret it."""
    version: int = CURRENT
    """The version ID: a timestamp or NULL_VERSION. It is CURRENT if the query asked for no version."""
    marker: bool = False
    """Whether this version is a delete marker, which has no data."""
    latest: bool = False
    """In a version listing, whether this is the key's newest version."""
    lock: Lock = UNLOCKED


@frozen
class UploadRow:
    bucket: str
    key: str
    upload: str
    initiated: Stamp
    headers: bytes
    checksum: str
    sealing: bytes = field(default=b"", repr=False)
    """The envelope that holds the wrapped encryption key of the object that the upload will create."""


@frozen
class CompletedRow:
    """An upload that was completed, and the object it became."""

    upload: str
    bucket: str
    key: str
    etag: str
    checksum: str
    size: int
    version: int
    stamp: Stamp


@frozen
class PartRow:
    number: int
    size: int
    etag: str
    checksum: str
    modified: Stamp


@fast_dataclass
class GcRow:
    """An unreferenced block that awaits garbage collection, with the last known locations of its fragments."""

    stored: StoredBlock
    since: Stamp


@frozen
class PlacedBlock:
    """An extent (a byte range of a block) that holds the bytes [offset, end) of an object.

    `within` is the extent's offset in its part, or in the object if there are no parts. `salt` is that part's
    encryption salt.
    """

    offset: int
    owned: OwnedBlock
    within: int = 0
    salt: bytes = b""
    start: int = 0
    """Where the extent begins among the plain bytes of its block."""
    length: int = 0
    """The extent's plaintext length. A value of 0 means the whole block."""
    member: BundleMember | None = None
    """The location of the object's bytes inside `owned`, if that block is shared by several small objects."""
    foreign: bool = False
    """Whether another shard owns the block. If so, `owned` has only the block's ID, owner key and length.

    `MetaClient` never returns such extents.
    """

    @property
    def content(self) -> StoredBlock | BundleMember:
        """The object's own part of a shared block, or else the whole block.

        Read the length, checksum and packing from this property, not from `owned`.
        """
        return self.member or self.owned.stored

    @property
    def end(self) -> int:
        """The extent's exclusive end offset in the object."""
        return self.offset + (self.length or self.content.plain_length)


@frozen
class Change:
    """One item of the change feed: the state that a key or version reached at log index `changed`.

    `stamp` is the time of the write. Editing the metadata does not update it. For a delete marker, both `deleted` and
    `version` are set.
    """

    changed: LogIndex
    stamp: Stamp
    bucket: str
    key: str
    deleted: bool
    version: int = CURRENT
    size: int = 0
    etag: str = ""
    part_count: int = 0


@frozen
class Usage:
    """Exact counts of one bucket in this shard. `objects` and `bytes` include all versions and delete markers."""

    bucket: str
    objects: int
    bytes: int
    uploads: int
    packed: int = 0
    """The plaintext bytes stored in blocks, counting shared blocks once."""
    stored: int = 0
    """The size of the blocks after compression and encryption, but before erasure coding or replication."""
    noncurrent: int = 0
    noncurrent_bytes: int = 0
    markers: int = 0
    upload_bytes: int = 0
    """The size of the parts of unfinished uploads, if the query asked for it."""

    @property
    def current(self) -> int:
        """The number of current objects."""
        return self.objects - self.noncurrent - self.markers


@frozen
class Room:
    """A bucket's quota in this shard: the most that it may hold after the write, counting all versions."""

    bytes: int
    objects: int


@frozen
class EpochUse:
    """The number of blocks that still refer to a layout (placement table).

    It includes the blocks that await garbage collection.
    """

    epoch: LayoutEpoch
    blocks: int


@frozen
class ShardCounts:
    objects: int
    bytes: int
    blocks: int
    not_fully_redundant: int
    gc_waiting: int
    drains_waiting: int
    epochs: tuple[EpochUse, ...] = field(default=())
    old_versions: int = 0
    """How many of `objects` are noncurrent versions or delete markers."""
