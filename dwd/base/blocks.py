"""Defines the metadata of a block, the unit in which object data is split into fragments and stored.

Object metadata is divided into shards, each of which is a Raft group. A shard stores one table row for each of its
blocks. The block store uses that row to find the block's fragments.
"""

from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, LayoutEpoch

PLACEMENT_FIRST = 8
"""The offset in a block ID of the 16 random bits that decide which devices store the block.

They occupy bytes 8 and 9, big-endian.
"""
UNNAMED = BlockId(b"")
DEPOT_MARK = "depot-"
"""The prefix of `StoredBlock.profile` for blocks in a remote tier, which is storage outside the cluster.

See `dwd.blocks.placement.core.remote_tiers`.
"""


@frozen
class Handoff:
    """Records that fragment `index` is stored on `device`, instead of the device that the cluster's layout assigns."""

    index: int
    device: DeviceId


@frozen
class StoredBlock:
    """The metadata of a block, as its shard stores it. Without this record, the block does not exist.

    `profile` is the redundancy scheme actually used, such as "rs-4-2" for Reed-Solomon with 4 data and 2 parity
    fragments. `length` and `crc32c` describe the bytes encoded into fragments. `missing` lists the indexes of fragments
    not yet stored. If too few devices were up for the intended scheme, `wanted` names that scheme. Otherwise it is
    empty.
    """

    block: BlockId
    profile: str
    length: int
    crc32c: int
    layout_epoch: LayoutEpoch
    handoffs: tuple[Handoff, ...] = ()
    missing: tuple[int, ...] = ()
    plain: int = 0
    """The length before compression and encryption, or 0 if `packing` is 0."""
    packing: int = 0
    """How the object's bytes were compressed or encrypted (`dwd.objects.core.packing`). 0 means unchanged."""
    wanted: str = ""

    @property
    def plain_length(self) -> int:
        """The size of the block's data before compression and encryption."""
        return self.plain if self.packing else self.length

    @property
    def needs_repair(self) -> bool:
        """Whether any fragment is missing, or stored on a device other than its assigned one (`Handoff`)."""
        return bool(self.handoffs or self.missing)

    @property
    def lacks_target_redundancy(self) -> bool:
        """Whether the block needs repair or re-encoding to reach its intended redundancy."""
        return bool(self.handoffs or self.missing or self.wanted)


@frozen
class BundleMember:
    """The location of a small object in a bundle, which is a block that several objects share.

    `start` is the object's offset in the bundle. `block` is the object's own block ID, which is empty until its shard
    has recorded the object. The other fields mean what they do in `StoredBlock`.
    """

    block: BlockId = UNNAMED
    start: int
    length: int
    crc32c: int
    plain: int = 0
    packing: int = 0

    @property
    def plain_length(self) -> int:
        """The object's size before compression and encryption."""
        return self.plain if self.packing else self.length


def is_remote_tier_profile(profile: str) -> bool:
    """Returns whether blocks of this profile are in a remote tier, and so have no fragments on any device."""
    return profile.startswith(DEPOT_MARK)


def compute_scanned_share(last: BlockId) -> float:
    """Returns the share of the rows that a scan in placement order has passed at `last`. The bits are random."""
    return (get_placement_bits(last) + 1) / (1 << 16) if last else 0.0


def get_placement_bits(block: BlockId) -> int:
    """Returns the 16 bits of a block ID that decide which devices store the block."""
    return int.from_bytes(block[PLACEMENT_FIRST : PLACEMENT_FIRST + 2])


@frozen
class Owner:
    """The object that a block belongs to. It is stored with each fragment, so that the fragment names its object."""

    bucket: str
    key: str


UNKNOWN_OWNER = Owner(bucket="", key="")
"""The owner of a fragment whose header is unreadable. Its block may belong to any bucket, and so to any shard."""
