"""The row that makes a block exist: shared by metadata, which stores it, and the block store, which reads and writes
the fragments it speaks of.
"""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, LayoutEpoch

PLACEMENT_FIRST = 8
"""Bytes [8, 10) of a block id are its 16 placement bits, big-endian."""
UNNAMED = BlockId(b"")
DEPOT_MARK = "depot-"
"""How the schemes of blocks begin that lie on other S3 servers (dwd.blocks.placement.core.remote_tiers)."""


@frozen
class Handoff:
    """Fragment `index` lives on `device` instead of where the layout puts it."""

    index: int
    device: DeviceId


@frozen
class StoredBlock:
    """The row that makes a block exist. `profile` is the scheme really used ("rs-4-2", "replica-3"); `length` and
    `crc32c` are of the bytes that were coded into fragments; `missing` lists fragment indexes that are nowhere yet;
    `wanted` is the scheme it should have been stored as, where too few devices were up for that (empty: it is what it
    should be).
    """

    block: BlockId
    profile: str
    length: int
    crc32c: int
    layout_epoch: LayoutEpoch
    handoffs: tuple[Handoff, ...] = ()
    missing: tuple[int, ...] = ()
    plain: int = 0
    """Bytes of the object that these are, where `packing` made them another number; else 0."""
    packing: int = 0
    """How the object's bytes became the block's: opaque here (dwd.objects.core.packing), 0 for as they are."""
    wanted: str = ""

    @property
    def plain_length(self) -> int:
        """Bytes of the object in this block."""
        return self.plain if self.packing else self.length

    @property
    def needs_repair(self) -> bool:
        """Fragments are away or on loan."""
        return bool(self.handoffs or self.missing)

    @property
    def not_as_wanted(self) -> bool:
        """Something is to be done before it survives what was promised."""
        return bool(self.handoffs or self.missing or self.wanted)


@frozen
class BundleMember:
    """The bytes of one small object in a bundle, the block that it shares with others. They begin at `start`.

    The other fields mean what they do in `StoredBlock`. `block` is its name, and empty until its shard has taken it in.
    """

    block: BlockId = UNNAMED
    start: int
    length: int
    crc32c: int
    plain: int = 0
    packing: int = 0

    @property
    def plain_length(self) -> int:
        """Returns how many bytes of the object it holds."""
        return self.plain if self.packing else self.length


def lies_in_depot(profile: str) -> bool:
    """Whether a block of that profile lies on another S3 server: no device has anything of it, whatever its layout."""
    return profile.startswith(DEPOT_MARK)


def placement_of(block: BlockId) -> int:
    """The 16 placement bits of a block id."""
    return int.from_bytes(block[PLACEMENT_FIRST : PLACEMENT_FIRST + 2])


@frozen
class Owner:
    """Whose data a block is; written beside every fragment so that the volumes alone can tell."""

    bucket: str
    key: str
