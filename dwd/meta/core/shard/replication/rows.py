"""Defines the row types of buckets that are replicated between regions.

Each version in such a bucket has a replication entry (`SharedEntry`). The entries, in the order of their changes, form
the bucket's replication feed.
"""

from dataclasses import field

from dwd.base.crdt.register import Register
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import RegionId, Stamp
from dwd.base.versions import UNLOCKED, Lock
from dwd.meta.core.shard.rows import PlacedBlock

HERE = RegionId(0)
"""The `source` of an entry that was written in this region."""


@frozen
class Slot:
    """Identifies one version of a key.

    `name` is the version ID: NULL_VERSION, a timestamp, or the ID of a hidden version (`dwd.base.versions`).
    """

    key: str
    name: int


@frozen
class SharedEntry:
    """The replicated state of one version of a key, and its position in the replication feed."""

    slot: Slot
    register: Register
    size: int
    etag: str
    changed: Stamp
    since: Stamp
    source: RegionId


@frozen
class Reservation:
    """The deciding region's permission for a conditional write, while the key has no change after `base`."""

    dot: Stamp
    base: Stamp


@frozen
class ContentPart:
    """One part of a multipart object."""

    size: int
    checksum: str


@fast_dataclass
class Content:
    """The metadata of an object version, in the form that is sent to other regions."""

    size: int
    etag: str
    modified: Stamp
    headers: bytes = b""
    checksum: str = ""
    marker: bool = False
    lock: Lock = UNLOCKED
    parts: tuple[ContentPart, ...] = ()
    sealing: bytes = field(default=b"", repr=False)

    @property
    def list_sizes(self) -> tuple[int, ...]:
        """The size of each block list: one per part, or a single one if the object has no parts."""
        return tuple(part.size for part in self.parts) or (self.size,)


@frozen
class Parcel:
    """A replication entry with the requested metadata and data of its version, all read in one transaction."""

    entry: SharedEntry
    content: Content | None = None
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[PlacedBlock, ...] = ()
    left_out: bool = False
    """Whether the version matches none of the target region's replication rules.

    The entry is still offered, without content, in case that region has an earlier version of the key.
    """

    @property
    def size_bytes(self) -> int:
        """The total size of the key, the metadata edits, the headers and the inline data, in bytes."""
        notes = sum(len(note.name.encode()) + len(note.value.encode()) for note in self.entry.register.notes.kept)
        headers = 0 if self.content is None else len(self.content.headers)
        return len(self.entry.slot.key.encode()) + notes + headers + len(self.inline or b"")


@frozen
class Debt:
    """An item of a region's retry queue: a version that the replication feed has passed without delivering it."""

    slot: Slot
    changed: Stamp
    due_unix_ms: int = 0
    reason: str = ""
    parked: bool = False
    """Whether the target region refused the entry, which makes it a dead letter."""
    forced: bool = False
    """Whether an operator forced the delivery, although the region may have deleted the version long ago."""


@frozen
class Feed:
    """One region's progress in replicating a bucket.

    `small_due_unix_ms` is when the next delivery retry is due for a version that fits in one block. `large_due_unix_ms`
    is the same for larger versions. None means that no retry is queued.
    """

    region: RegionId
    cursor: Stamp
    small_due_unix_ms: int | None
    large_due_unix_ms: int | None
    filters: str = ""
    """The fingerprint of the region's replication filters."""


@frozen
class Share:
    """The replication state of a bucket in one shard."""

    bucket: str
    created: Stamp
    identity: int
    own: RegionId
    """This region's ID, or 0 while the bucket's replication state is being deleted."""
    head: Stamp
    adopting: bool
    """Whether some objects that predate the bucket's replication still lack replication entries."""
    collectable: Stamp
    """The feed position of the oldest tombstone that every region has acknowledged, or 0 if there is none."""
    feeds: tuple[Feed, ...]


@frozen
class Backlog:
    """Totals of a bucket's changes that a region has not received.

    `oldest` is the time of the oldest such change, and `parked` is the number of dead letters.
    """

    bucket: str
    region: RegionId
    operations: int
    bytes: int
    oldest: Stamp
    parked: int = 0
    newest: Stamp = Stamp(0)
    """The time of the newest change in the backlog, or 0 if it is unknown."""
    is_estimate: bool = False
    """Whether the backlog was too long to count. Its size and age are then upper bounds."""
