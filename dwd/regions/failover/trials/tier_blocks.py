"""Finds a block that a bucket has in a remote tier, without any request to the tier.

Block rows are in random order and have no index by bucket. A common kind of block is thus on the first page, and the
search for a rare one may take several rounds.
"""

import secrets

from dwd.base.clock import Clock
from dwd.base.ids import BlockId, GroupId
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import FROM_THE_START, QUERY_PAGE_MAX, BucketBlocks
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.regions.failover.trials.survey import Survey


class NotTriedError(Exception):
    """A trial has neither succeeded nor failed, so the last result stays."""


class TierBlockFinder:
    """Each search begins at the page where this node's last one ended, whether that found a block or not."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._cursors: dict[tuple[str, str], tuple[GroupId, BlockId]] = {}

    def forget_deleted(self, survey: Survey) -> None:
        self._cursors = {key: cursor for key, cursor in self._cursors.items() if key[0] in survey.buckets}

    async def find(self, survey: Survey, bucket: str, scheme: str, deadline: float) -> OwnedBlock:
        """Searches for half of the remaining time. Raises NotTriedError, and the errors of `MetaClient`."""
        groups = sorted(group for group, names in survey.tiers[scheme].items() if bucket in names)
        group, after = self._cursors.get((bucket, scheme), (groups[0], FROM_THE_START))
        if group not in groups:
            group, after = groups[0], FROM_THE_START
        give_up_at, shards_ended = (self._clock.monotonic() + deadline) / 2, 0
        while True:
            query = BucketBlocks(bucket=bucket, after=after, scan=QUERY_PAGE_MAX)
            page = await self._meta.read_group(group, query, deadline=deadline)
            if blocks := [block for block in page.blocks if block.stored.profile == scheme]:
                return secrets.choice(blocks)
            after = page.next_after
            if not page.more:
                group, after = groups[(groups.index(group) + 1) % len(groups)], FROM_THE_START
                shards_ended += 1
            self._cursors[bucket, scheme] = group, after
            if shards_ended > len(groups) or self._clock.monotonic() >= give_up_at:
                raise NotTriedError
