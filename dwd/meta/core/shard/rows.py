"""Rows of a shard as values."""

from __future__ import annotations

from dataclasses import field

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import LayoutEpoch, LogIndex, Stamp
from dwd.base.versions import CURRENT, UNLOCKED, Lock


@frozen
class OwnedBlock:
    """A block and the (bucket, key) written beside its fragments: the key that first stored it, also after a copy."""

    stored: StoredBlock
    bucket: str
    key: str
    storage_class: str = ""
    """For which it is stored, where the question was about that; empty: the standard one."""


@frozen
class ObjectRow:
    """An object without its bytes. `data` is what reads pass back to fetch them."""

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
    """The id of the block lists of a large or multipart object; 0 when inline or its blocks come with the row."""
    inline_bytes: int
    """Length of the encrypted inline bytes; -1 when there are none."""
    sealing: bytes = field(default=b"", repr=False)
    """The key envelope, with the wrapped key. It is opaque here."""
    version: int = CURRENT
    """Its name: a stamp or NULL_VERSION; CURRENT where no versions were asked for."""
    marker: bool = False
    """It is a delete marker, and has no bytes."""
    latest: bool = False
    """Of the versions in a listing: none of its key is newer."""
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
    """Of the object it becomes."""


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


@frozen
class GcRow:
    """A block nobody refers to any more. Its fragments lie where its last row said."""

    stored: StoredBlock
    since: Stamp


@frozen
class PlacedBlock:
    """An extent at its place: it covers [offset, end) of the object, the bytes from `within` of what was written as
    one: the object, or a part, whose salt comes along.
    """

    offset: int
    owned: OwnedBlock
    within: int = 0
    salt: bytes = b""
    start: int = 0
    """Where the extent begins among the plain bytes of its block."""
    length: int = 0
    """How many of them it has; 0 stands for the whole block."""
    member: BundleMember | None = None
    """Where `owned` is a bundle: the part of it that counts as the extent's block. The rest belongs to others."""
    foreign: bool = False
    """Another shard has the row, and `owned` only says its name, owner and length. `MetaClient` hands out none such."""

    @property
    def content(self) -> StoredBlock | BundleMember:
        """Returns the member, or else the block. Take the length, checksum and packing from this, not from `owned`."""
        return self.member or self.owned.stored

    @property
    def end(self) -> int:
        """Returns the first byte of the object behind the extent."""
        return self.offset + (self.length or self.content.plain_length)


@frozen
class Change:
    """One item of the change feed: (bucket, key), or a version of it, took this state at `changed`. `stamp` is when it
    was written: a later change of metadata keeps it. A delete marker is `deleted` and has a `version`.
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
    """Exact counts of one bucket in this shard."""

    bucket: str
    objects: int
    bytes: int
    uploads: int
    packed: int = 0
    """Bytes of objects that lie in blocks, each block once."""
    stored: int = 0
    """What compression and encryption made of them, before they were coded into fragments."""


@frozen
class Room:
    """The most that the bucket may hold in this shard after the command, all versions counted."""

    bytes: int
    objects: int


@frozen
class EpochUse:
    """How many blocks, live or waiting for collection, still name a layout."""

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
