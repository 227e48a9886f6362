"""Commands and queries for bundles. A bundle is a block that several small objects, its members, share."""

from dwd.base.blocks import UNNAMED, BundleMember, StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.rows import OwnedBlock

MEMBERS_MAX = 64
BUNDLE_CLOSED = "meta.bundle_closed"
"""The error code for a put that cannot join its bundle.

For example, the bundle was already released, or the shard does not support bundles yet.

The object then needs a block of its own.
"""


@frozen
class MoveMembers:
    """Moves small objects (`members`) out of their bundles into the new block `stored`.

    The new block's fragments record `key` as their owner. Members that were deleted meanwhile are skipped. If a single
    member fills the block, the block becomes an ordinary block instead of a bundle.

    Receipt.count is the number moved. Fails with NotFound meta.no_such_block if all were deleted, or with Conflict as
    for any new block.
    """

    bucket: str
    key: str
    bucket_epoch: int
    stored: StoredBlock
    members: tuple[BundleMember, ...]
    source: BlockId = UNNAMED
    """The bundle that the members were read from. It is set from `gates.BUNDLE_ERASURE` on.

    The move is refused unless all members are still in that bundle. Otherwise a slow rewrite could bring back bytes
    that a disposal (a certified deletion) has just removed.
    """


@frozen
class OwnedMember:
    """A small object in a bundle, with its object key and the storage class that it is moving to, if any."""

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
    """Whether other shards reference any of the members. Those shards locate them by the object key in `owned`."""


@frozen
class BundleAnswer:
    bundle: BundleRow | None
    searched_to: bytes = b""
    """The `after` value for the next page of a `NextDueBundle.thorough` search. It is empty at the end."""


@frozen
class FindBundle(ShardQuery[BundleAnswer]):
    """Asks for the bundle that is stored in this block."""

    block: BlockId


@frozen
class NextDueBundle(ShardQuery[BundleAnswer]):
    """Asks for the oldest bundle after `after` that needs rewriting.

    A bundle qualifies if more than half of its bytes are deleted, or if a member is changing its storage class.
    """

    after: BlockId
    bucket: str = ""
    """If set, the query instead finds a bundle of this bucket that contains any deleted bytes.

    Such a query raises Busy after a split, until the shard has removed the rows that now belong to the other shard.
    """
    thorough: bool = False
    """If set, the query instead finds a bundle with at least 1/8 of its bytes deleted.

    No index covers this condition, so each query searches only one page of bundles.
    """


@frozen
class NamesAnswer:
    names: tuple[BlockId, ...]


@frozen
class FindNames(ShardQuery[NamesAnswer]):
    """Asks which of these blocks and bundle members exist in this shard, and returns their original IDs.

    A block keeps its original ID (its "name") when its bytes move to another block. The query accepts both current and
    original IDs.

    Raises Busy while the shard is still removing its sibling's rows after a split. Raises InvalidArgument meta.limit
    for more than QUERY_PAGE_MAX IDs.
    """

    blocks: tuple[BlockId, ...]
