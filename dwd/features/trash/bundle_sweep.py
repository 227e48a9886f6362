"""Rewrites the bundles from which evictions took small objects. Until then, their space does not return."""

import math
from collections.abc import Mapping

from dwd.base.errors import DwError, NoSpace
from dwd.base.ids import BlockId, GroupId, stamp_from_unix_ms
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.store import ErasureBlockStore
from dwd.features.context import FeatureContext
from dwd.features.trash.survey import Place
from dwd.meta.core.shard.bundles.commands import NextDueBundle
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.trash.buckets import is_block_of_deleted_bucket

SLICE_SECONDS = 1.0
STALLED_SECONDS = 20.0
"""How long eviction waits for a sweep that makes no progress. The bundles that it rewrote are collected sooner."""
YOUNG_MS = 2_000
"""A younger bundle may look sparse only because its objects are not committed yet."""


class BundleSweep:
    """Rewrites the bundles that are an eighth dead. If that is not enough, it goes on to all that lost a member."""

    def __init__(self, context: FeatureContext) -> None:
        self._meta, self._clock = context.meta, context.clock
        store = context.get(ErasureBlockStore)
        self._rewriter = BundleRewriter(meta=self._meta, store=store, clock=self._clock, purpose=Purpose.REPAIR)
        self._cursors: dict[tuple[GroupId, str], BlockId] = {}
        """The searches by shard and bucket. An empty bucket stands for the search for sparse bundles."""
        self._owed, self._has_more = 0, False
        self._added_at = self.rewritten_at = -math.inf

    @property
    def is_busy(self) -> bool:
        """Whether space that was dropped may still lie in bundles."""
        return self._has_more and self._clock.monotonic() < max(self._added_at, self.rewritten_at) + STALLED_SECONDS

    def add(self, lost: Mapping[Place, int]) -> None:
        for place in lost:
            self._cursors.setdefault((place.group, ""), FROM_THE_START)
            self._cursors[place.group, place.bucket] = FROM_THE_START
        self._owed, self._added_at = sum(lost.values()), self._clock.monotonic()

    async def advance(self, *, is_needy: bool) -> bool:
        """Works for a moment. Returns whether it could go on at once."""
        shards, view = set(self._meta.shards()), self._meta.view
        self._cursors = {
            (group, bucket): after
            for (group, bucket), after in self._cursors.items()
            if group in shards and (not bucket or view.has_bucket(bucket))
        }
        until, self._has_more = self._clock.monotonic() + SLICE_SECONDS, True
        for search in sorted(self._cursors, key=lambda search: search[1]):
            while search in self._cursors and (is_needy or (self._owed > 0 and not search[1])):
                try:
                    await self._rewrite_next(*search)
                except DwError:
                    return False
                if self._clock.monotonic() >= until:
                    return True
        self._has_more = False
        return False

    async def _rewrite_next(self, group: GroupId, name: str) -> None:
        query = NextDueBundle(after=self._cursors[group, name], bucket=name, thorough=not name)
        answer = await self._meta.read_group(group, query, deadline=self._clock.monotonic() + CALL_SECONDS)
        bundle, view = answer.bundle, self._meta.view
        reached = bundle.name if bundle else BlockId(answer.searched_to)
        if not reached or int.from_bytes(reached[:8]) > stamp_from_unix_ms(self._clock.unix_ms() - YOUNG_MS):
            del self._cursors[group, name]
            return
        bucket = bundle and view.bucket(bundle.owned.bucket)
        if bundle and bucket and not is_block_of_deleted_bucket(view, bucket.name, bundle.name):
            try:
                await self._rewriter.rewrite(group, bucket, bundle)
            except NoSpace:
                raise
            except DwError:
                self._cursors[group, name] = reached  # one unreadable bundle must not hold up the others
                raise
            self._owed -= bundle.owned.stored.length - sum(owned.member.length for owned in bundle.members)
            self.rewritten_at = self._clock.monotonic()
        self._cursors[group, name] = reached
