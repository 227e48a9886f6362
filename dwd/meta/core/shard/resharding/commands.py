"""Commands and questions of splits and merges. A resharding is named by the group id of its first child."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, NodeId
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.rows import PlacedBlock

NAMES_MAX = 1_000
"""One command or query carries at most so many names."""
KEY_ELSEWHERE = "meta.key_elsewhere"
"""The code of the Conflict for a command whose second key went to another shard since it was made."""


@frozen
class CloseShard:
    """Closes the shard for good: it answers all that follows with WrongShard, and no row changes any more.

    The first parent decides, and is given the `voters` that it must have. The second one is given none, and cannot
    refuse. Refused: Conflict meta.called_off; Busy meta.voters_differ, meta.shard_trimming.
    """

    resharding: int
    voters: tuple[NodeId, ...] = ()


@frozen
class CallOff:
    """Has the first parent refuse CloseShard for this resharding, however late that comes."""

    resharding: int


@frozen
class TrimShard:
    """Takes about `limit` rows of the sibling away. Receipt.count, .more."""

    limit: int


@frozen
class EndClaims:
    """No other shard uses these names any more. Receipt.count: claims ended. Refused: Busy meta.shard_trimming."""

    names: tuple[BlockId, ...]


@frozen
class ForgetNames:
    """Forgets unused foreign names. Their claims have ended, or are some other shard's to end."""

    names: tuple[BlockId, ...]


ReshardingCommand = CloseShard | CallOff | TrimShard | EndClaims | ForgetNames


@frozen
class ShardStanding:
    """How far a shard is with splits and merges. `trimmed` counts rows while it trims.

    `configuration` is encoded. That of a closed shard is the one that its children begin with. `closed_for`
    names the resharding that has closed it, and is 0 while it is open.
    """

    configuration: bytes
    version: int
    closed_for: int = 0
    trimming: bool = False
    trimmed: int = 0


@frozen
class GetShardStanding(ShardQuery[ShardStanding]):
    """The one question that a closed shard answers."""


@frozen
class MedianAnswer:
    """`key` is the shard key of the middle one among `keys`; it is empty unless there are two."""

    keys: int
    key: bytes = b""


@frozen
class FindMedian(ShardQuery[MedianAnswer]):
    """Asks where the keys that have objects are cut in halves. It goes over all of them."""


@frozen
class ClaimedAnswer:
    blocks: tuple[PlacedBlock, ...]


@frozen
class FindClaimed(ShardQuery[ClaimedAnswer]):
    """Asks where the bytes of these names lie, in their order. Raises NotFound meta.no_such_manifest."""

    names: tuple[BlockId, ...]


@frozen
class ForeignName:
    """The shard of (bucket, key) has the row."""

    name: BlockId
    bucket: str
    key: str


@frozen
class ForeignNames:
    names: tuple[ForeignName, ...]


@frozen
class ListUnusedNames(ShardQuery[ForeignNames]):
    """Asks for a page of the foreign names that nothing here uses any more. A shard that trims tells none."""

    after: BlockId


@frozen
class FindUsedNames(ShardQuery[ForeignNames]):
    """Asks which of these are foreign names in use here. Raises Busy meta.shard_trimming."""

    names: tuple[BlockId, ...]


ReshardingQuery = GetShardStanding | FindMedian | FindClaimed | ListUnusedNames | FindUsedNames
