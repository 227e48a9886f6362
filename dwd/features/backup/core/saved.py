"""Defines the object versions and changes that a backup stores.

They reference no device, shard or cluster key, so a cluster of any topology can restore them.
"""

from dataclasses import dataclass, field

from dwd.base.errors import DwError
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import Stamp
from dwd.meta.core.shard.replication.rows import Content

UNSAVED_NAMES_MAX = 3
"""The maximum number of versions that a message names as backed up without data. The log lists all of them."""


@frozen
class Scope:
    """The whole cluster, one bucket, or the keys of a bucket that begin with a prefix."""

    bucket: str = ""
    prefix: str = ""

    def covers(self, bucket: str, key: str) -> bool:
        return self.bucket in {"", bucket} and key.startswith(self.prefix)


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class VersionName:
    """Identifies an object version.

    `version` is NULL_VERSION, the version's timestamp, or a number that identifies the record of a conflict between
    regions. `dwd.base.versions` defines these values.
    """

    bucket: str
    key: str
    version: int

    def __str__(self) -> str:
        return f"{self.bucket}/{self.key[:100]!r}"


@frozen
class Span:
    """A range of a backup's versions. It begins at `first`, and ends where the next span begins."""

    first: VersionName
    versions: int
    object_bytes: int


@fast_dataclass
class SavedBlock:
    """A block as stored: compressed and encrypted. The fields match those of `StoredBlock` and `PlacedBlock`.

    `blob` is the name of the block's bytes in the repository. It is derived from the block's ID and the byte range
    used. A backup can therefore tell whether the repository already has the bytes without reading the block.
    """

    blob: bytes
    length: int
    crc32c: int
    plain: int = 0
    packing: int = 0
    within: int = 0
    salt: bytes = b""
    place: bytes = field(default=b"", compare=False, repr=False)
    """Where the repository stored the blob, if the backup says so. Only the repository's readers use it."""


@fast_dataclass
class SavedVersion:
    """An object version or delete marker. `versioned` says that its key had a version history.

    The cluster's encryption is removed from `inline` and from the data key in `content`, as for replication
    (`dwd.regions.replication.payload_codec`).
    """

    name: VersionName
    content: Content
    versioned: bool = False
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[SavedBlock, ...] = ()
    damage: DwError | None = field(default=None, compare=False, repr=False)
    """Why the repository cannot supply the inline data that was saved. Only readers set it."""
    may_be_outdated: bool = field(default=False, compare=False, repr=False)
    """Whether a damaged file may have replaced or removed the version. Only readers set it."""

    @property
    def lacks_data(self) -> bool:
        """Whether only the version's metadata is there: the cluster could not read its data, or `damage` is set."""
        return self.content.size > 0 and self.inline is None and not self.blocks


@fast_dataclass
class SavedChange:
    """A version's state after a committed command. `after` is None if the command removed the version."""

    stamp: Stamp
    name: VersionName
    after: SavedVersion | None
