"""Commands and queries for splitting and merging shards, together called resharding.

The old shards are the parents, and the new shards are the children. The two children of a split are siblings. A
resharding's ID is the Raft group ID of its first child.
"""

from dwd.base import gates
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, NodeId, Stamp
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.rows import PlacedBlock

NAMES_MAX = 1_000
"""The most block IDs in one command or query."""
KEY_ELSEWHERE = "meta.key_elsewhere"
"""The Conflict code for a command with two keys, if a split has since moved one to another shard."""
RESTORE_BLOCKS_VERSION = gates.RESTORE_BLOCKS
"""The first version that has RestoreBlocks and ListForeignBlocks."""
REPAIR_VERSION = gates.SHARD_MAP_REPAIR
"""The first version that has ReopenShard and RepairShardMap."""


@frozen
class CloseShard:
    """Closes the shard. It answers all later requests but ReopenShard with WrongShard, and no row changes any more.

    Closing the first parent shard commits the split or merge. That shard must have exactly these `voters`. The second
    parent of a merge gets this command with empty `voters`, and cannot refuse it.

    Fails with Conflict meta.called_off, or Busy meta.voters_differ or meta.shard_trimming.
    """

    resharding: int
    voters: tuple[NodeId, ...] = ()


@frozen
class CallOff:
    """Cancels a split or merge. The first parent shard then rejects the matching CloseShard, even a delayed one."""

    resharding: int


@frozen
class ReopenShard:
    """Cancels the splits and merges with IDs up to `up_to`, even if the shard has closed for one of them.

    With `close_for`, the shard closes for that split in the same step, or fails with Busy meta.shard_trimming.

    Only a recovery from quorum loss sends this command. It needs no client session, because a closed shard registers
    none. Repeating it changes nothing.
    """

    up_to: int
    close_for: int = 0


@frozen
class TrimShard:
    """Deletes about `limit` of the sibling's rows that a split left here.

    Receipt.count is the number of rows processed. Receipt.more is set if others may remain.
    """

    limit: int


@frozen
class EndClaims:
    """Releases the references held for other shards, which no longer use these blocks.

    Receipt.count is the number released. Fails with Busy meta.shard_trimming.
    """

    names: tuple[BlockId, ...]


@frozen
class ForgetNames:
    """Deletes this shard's unused references to blocks that other shards own.

    The command follows EndClaims. For a block that yet another shard uses, there is no EndClaims: the last shard to
    stop using the block sends it.
    """

    names: tuple[BlockId, ...]


@frozen
class RestoreBlocks:
    """Moves these blocks to the standard storage class, because another shard restored an object that shares them.

    Blocks that no longer exist are skipped. The others stay in that class after the restore ends, because this shard
    cannot tell which objects of other shards still need them there.
    """

    names: tuple[BlockId, ...]


ReshardingCommand = CloseShard | CallOff | ReopenShard | TrimShard | EndClaims | ForgetNames | RestoreBlocks


@frozen
class ShardStanding:
    """A shard's progress in a split or merge.

    `configuration` is the encoded Raft membership. For a closed shard, it is the initial membership of the children.
    `closed_for` is the ID of the split or merge that closed the shard, or 0 while it is open. `trimmed` counts the
    sibling's rows deleted so far, while that cleanup is running.

    [start, end) is the key range of a shard that a split or merge created. An initial shard reports all keys, and a
    release before 1.4 reports none.
    """

    configuration: bytes
    version: int
    closed_for: int = 0
    trimming: bool = False
    trimmed: int = 0
    start: bytes = b""
    end: bytes = b""


@frozen
class GetShardStanding(ShardQuery[ShardStanding]):
    """Asks for the shard's resharding status. It is the only query that a closed shard answers."""


@frozen
class MedianAnswer:
    """The number of keys and the median shard key, which is empty if there are fewer than two."""

    keys: int
    key: bytes = b""


@frozen
class FindMedian(ShardQuery[MedianAnswer]):
    """Asks for the median object key, as a split point. In a large shard, it is estimated from a sample."""


@frozen
class ClaimedAnswer:
    blocks: tuple[PlacedBlock, ...]


@frozen
class FindClaimed(ShardQuery[ClaimedAnswer]):
    """Asks for the locations of these blocks, in order. An unknown block raises NotFound meta.no_such_manifest."""

    names: tuple[BlockId, ...]


@frozen
class ForeignName:
    """A reference to a block whose row is in another shard, the one that owns (bucket, key)."""

    name: BlockId
    bucket: str
    key: str


@frozen
class ForeignNames:
    names: tuple[ForeignName, ...]


@frozen
class ListUnusedNames(ShardQuery[ForeignNames]):
    """Asks for a page of this shard's unused references to blocks that other shards own.

    The answer is empty while the shard is still deleting its sibling's rows after a split.
    """

    after: BlockId


@frozen
class FindUsedNames(ShardQuery[ForeignNames]):
    """Asks which of the given blocks, all owned by other shards, are still referenced by this shard.

    Raises Busy meta.shard_trimming.
    """

    names: tuple[BlockId, ...]


@frozen
class ForeignBlocksAnswer:
    """One page of an object's foreign blocks, which may be empty. `next_offset` is 0 on the last page."""

    names: tuple[ForeignName, ...] = ()
    next_offset: int = 0


@frozen
class ListForeignBlocks(ShardQuery[ForeignBlocksAnswer]):
    """Asks which of a version's blocks belong to other shards, starting at byte `offset` of the object.

    `modified` is the version's timestamp. The answer is empty if the version has since been overwritten or deleted.
    """

    bucket: str
    key: str
    version: int
    modified: Stamp
    offset: int = 0


ReshardingQuery = GetShardStanding | FindMedian | FindClaimed | ListUnusedNames | FindUsedNames | ListForeignBlocks
