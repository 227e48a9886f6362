"""The map of shards, with the splits and merges that are under way."""

from __future__ import annotations

from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, GroupId, JobId, NodeId, ShardEpoch
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.shard.ranges import LAST

SHARDS_MAX = 100_000


@frozen
class Resharding:
    """A split of one parent, or a merge of two, over the shard keys [start, end). Its halves meet at `cut`.

    Its `voters` hold all parents. They say when they are `ready` for those to close, and when the children are `born`
    there. Once it is `published` the map has the children.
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
        return tuple(ShardRange(start=start, group=GroupId(self.id + at)) for at, start in enumerate(starts))

    def bears(self, group: GroupId) -> bool:
        """Returns whether the group is one of the children."""
        return any(one.group == group for one in self.children)


@frozen
class ShardMap:
    """Ranges in order of start; the first starts at b"". `last_group` is the last id that a resharding was given."""

    epoch: ShardEpoch
    ranges: tuple[ShardRange, ...]
    reshardings: tuple[Resharding, ...] = ()
    last_group: int = 0

    def span_of(self, group: GroupId) -> tuple[bytes, bytes] | None:
        """Returns the shard keys [start, end) of a shard of this map. The last one ends at LAST."""
        ends = [*(one.start for one in self.ranges[1:]), LAST]
        return next(((one.start, end) for one, end in zip(self.ranges, ends, strict=False) if one.group == group), None)

    def require(self, group: GroupId) -> tuple[bytes, bytes]:
        """Returns the shard keys [start, end) of a shard. Raises NotFound, which says so if the shard was replaced."""
        span = self.span_of(group)
        if span is None:
            told = f"shard {group} was split or merged" if self.has_replaced(group) else f"there is no shard {group}"
            raise NotFound("shard.unknown", told, hint="see `dwctl shard list`")
        return span

    def resharding_of(self, group: GroupId) -> Resharding | None:
        """Returns the resharding that the group is a parent or a child of."""
        return next((one for one in self.reshardings if group in one.parents or one.bears(group)), None)

    def has_replaced(self, group: GroupId) -> bool:
        """Returns whether the group was a shard, and its keys are others' now."""
        if group == AUDIT_GROUP or not 0 < group <= self.last_group or any(one.group == group for one in self.ranges):
            return False
        return not any(one.bears(group) for one in self.reshardings)
