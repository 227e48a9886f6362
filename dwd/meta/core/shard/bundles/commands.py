"""Commands and queries for bundles."""

from __future__ import annotations

from dwd.base.blocks import UNNAMED, BundleMember, StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.rows import OwnedBlock

MEMBERS_MAX = 64
ERASURE_VERSION = 19
"""From this version on a shard knows `MoveMembers.source`, `NextDueBundle.bucket` and `FindNames`."""
BUNDLE_CLOSED = "meta.bundle_closed"
"""The error code for a put whose bundle was released, or whose shard has no bundles yet.

The object then needs a block of its own.
"""


@frozen
class MoveMembers:
    """Moves bundle members to the new block `stored`, whose fragments record `key` as their owner.

    Members that were deleted meanwhile are skipped. A member that fills the block becomes an ordinary block.
    Receipt.count is the number moved. Fails with NotFound meta.no_such_block if all were deleted, or with Conflict as
    for any new block.
    """

    bucket: str
    key: str
    bucket_epoch: int
    stored: StoredBlock
    members: tuple[BundleMember, ...]
    source: BlockId = UNNAMED
    """The bundle that they were read from. The move is refused unless all are still in it, or a slow rewrite could
    bring back the bytes that a disposal has just removed. It is set from ERASURE_VERSION on.
    """


@frozen
class OwnedMember:
    """A bundle member, the key that stored it, and the storage class that it is moving to, if any."""

    member: BundleMember
    key: str
    storage_class: str


@frozen
class BundleRow:
    """A bundle with its live members in offset order. `name` is the original ID of its block."""

    name: BlockId
    owned: OwnedBlock
    members: tuple[OwnedMember, ...]
    claimed: bool = False
    """Other shards use members, and find them by the key of `owned`."""


@frozen
class BundleAnswer:
    bundle: BundleRow | None
    searched_to: bytes = b""
    """Where a thorough search continues. It is empty at the end."""


@frozen
class FindBundle(ShardQuery[BundleAnswer]):
    """Asks for the bundle that is stored in this block."""

    block: BlockId


@frozen
class NextDueBundle(ShardQuery[BundleAnswer]):
    """Asks for the oldest bundle past `after` that is under half live, or has a member changing storage class."""

    after: BlockId
    bucket: str = ""
    """If set, finds a bundle of this bucket with any deleted bytes instead. Raises Busy while a split is trimmed."""
    thorough: bool = False
    """If set, finds a bundle that is at least 1/8 deleted instead. Lacking an index, it searches only the next page."""


@frozen
class NamesAnswer:
    names: tuple[BlockId, ...]


@frozen
class FindNames(ShardQuery[NamesAnswer]):
    """Asks which of these blocks and members exist here, and returns their names (original IDs).

    Each may be given by its current ID or by its name.

    A name stays when the bytes move to another block. Raises Busy while a split is being trimmed, and InvalidArgument
    meta.limit for more than QUERY_PAGE_MAX.
    """

    blocks: tuple[BlockId, ...]
