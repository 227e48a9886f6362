"""Reads which keys of a local bucket have changed, from the change feeds of its shards.

Invariant: the shards that replace split or merged ones keep their rows' log indexes, and continue above them. So a new
shard is read from the lowest position of those that are gone. That may repeat keys, but skips none.

Hazard: a merged shard can drop an old deletion without meta.feed_truncated. So a reader must assume a gap if a shard is
gone, and its positions are older than TRUSTED_MS.
"""

from collections.abc import Mapping
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import SetCursor
from dwd.meta.core.shard.cursors import NO_BUCKET
from dwd.meta.core.shard.queries import ChangesPage
from dwd.meta.workers.upkeep import UpkeepOptions
from dwd.objects.s3client.core.features import is_probe

PAGE_CHANGES = 1_000
TRUNCATED = "meta.feed_truncated"
TRUSTED_MS = int(UpkeepOptions().tombstone_hours * 3_600_000 / 2)
"""Half the lifetime of a deletion in the feed. The rest is left for catching up."""
Positions = Mapping[int, int]
"""The log index up to which each shard's feed was read, by group."""


@frozen
class ChangedKeys:
    keys: frozenset[str]
    positions: Positions
    has_more: bool


class ChangeFeed(Protocol):
    """The changes under one prefix of a bucket."""

    async def find_end(self) -> Positions:
        """Returns positions that precede every later change."""
        ...

    async def read(self, positions: Positions) -> ChangedKeys:
        """Returns some keys that changed after the positions. Raises Conflict TRUNCATED if deletions have expired."""
        ...


class ShardFeeds:
    """The `ChangeFeed` of a bucket in this cluster. Its reads are linearizable."""

    def __init__(self, meta: MetaClient, clock: Clock, bucket: str, prefix: str) -> None:
        self._meta, self._clock, self._bucket, self._prefix = meta, clock, bucket, prefix

    async def find_end(self) -> Positions:
        async def find_indexes() -> Positions:
            nothing = SetCursor(bucket=NO_BUCKET, name="mirror", value=b"")  # only its log index matters
            return {
                group: (await self._meta.shard(group, nothing, deadline=self._new_deadline())).index
                for group in self._list_shards()
            }

        return await self._meta.retry_on_wrong_shard(find_indexes, deadline=self._new_deadline())

    async def read(self, positions: Positions) -> ChangedKeys:
        return await self._meta.retry_on_wrong_shard(lambda: self._read_pages(positions), deadline=self._new_deadline())

    async def _read_pages(self, positions: Positions) -> ChangedKeys:
        shards = self._list_shards()
        inherited = min([index for group, index in positions.items() if group not in shards] or positions.values())
        reached: dict[int, int] = {group: positions.get(group, inherited) for group in shards}
        keys: set[str] = set()
        has_more = False
        for group in shards:
            query = ChangesPage(after=LogIndex(reached[group]), limit=PAGE_CHANGES)
            page = await self._meta.read_group(group, query, deadline=self._new_deadline())
            keys.update(change.key for change in page.changes if change.bucket == self._bucket)
            reached[group], has_more = page.next_after, has_more or page.more
        wanted = frozenset(key for key in keys if key.startswith(self._prefix) and not is_probe(key))
        return ChangedKeys(keys=wanted, positions=reached, has_more=has_more)

    def _list_shards(self) -> tuple[GroupId, ...]:
        return tuple(dict.fromkeys(self._meta.shards_for_prefix(self._bucket, self._prefix, "")))

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
