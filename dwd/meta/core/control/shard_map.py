"""Defines the shard map, which assigns ranges of object keys to metadata shards.

The map also lists the shard splits and merges that are in progress.
"""

from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, GroupId, JobId, NodeId, ShardEpoch
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.shard.ranges import LAST

SHARDS_MAX = 100_000


@frozen
class Resharding:
    """A split of one parent shard, or a merge of two parent shards.

    It covers the shard keys [start, end). `cut` is the boundary between the two halves of that range.

    Each node in `voters` has a replica of every parent. `ready` lists the nodes that are ready for the parents to
    close. `born` lists the nodes that have created the child shards. `published` means that the shard map contains the
    children.
    """

    id: int
    job: JobId
    parents: tuple[GroupId, ...]
    start: bytes
    cut: bytes
    end: bytes
    voters: tuple[NodeId, ...]
    ready: tuple[NodeId, ...] = ()
    born: tuple[NodeId, ...] = ()
    published: bool = False

    @property
    def children(self) -> tuple[ShardRange, ...]:
        starts = (self.start, self.cut) if len(self.parents) == 1 else (self.start,)
        return tuple(ShardRange(start=start, group=GroupId(self.id + offset)) for offset, start in enumerate(starts))

    def has_child(self, group: GroupId) -> bool:
        """Returns whether the group is one of the children."""
        return any(child.group == group for child in self.children)


@frozen
class ShardMap:
    """Maps key ranges to shards.

    `ranges` are sorted, and the first starts at b"". `last_group` is the last group ID allocated by a resharding.
    `unplaced` are the shards that a recovery from quorum loss could not fit into the map. Their replicas are kept.
    """

    epoch: ShardEpoch
    ranges: tuple[ShardRange, ...]
    reshardings: tuple[Resharding, ...] = ()
    last_group: int = 0
    unplaced: tuple[GroupId, ...] = ()

    def find_key_range(self, group: GroupId) -> tuple[bytes, bytes] | None:
        """Returns a shard's key range [start, end), or None if it is not in the map. The last range ends at LAST."""
        ends = [*(shard.start for shard in self.ranges[1:]), LAST]
        return next(
            ((shard.start, end) for shard, end in zip(self.ranges, ends, strict=False) if shard.group == group), None
        )

    def require(self, group: GroupId) -> tuple[bytes, bytes]:
        """Returns a shard's key range [start, end). Raises NotFound, whose message says if the shard was replaced."""
        span = self.find_key_range(group)
        if span is None:
            message = f"shard {group} was split or merged" if self.has_replaced(group) else f"there is no shard {group}"
            raise NotFound("shard.unknown", message, hint="see `dwctl shard list`")
        return span

    def resharding_of(self, group: GroupId) -> Resharding | None:
        """Returns the resharding that the group is a parent or a child of."""
        return next((change for change in self.reshardings if group in change.parents or change.has_child(group)), None)

    def has_replaced(self, group: GroupId) -> bool:
        """Returns whether the group is a former shard that a split or merge has replaced."""
        if (
            group == AUDIT_GROUP
            or group in self.unplaced
            or not 0 < group <= self.last_group
            or any(shard.group == group for shard in self.ranges)
        ):
            return False
        return not any(resharding.has_child(group) for resharding in self.reshardings)
