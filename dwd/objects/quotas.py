"""Enforces bucket and user quotas by computing how much a write may still store.

The metadata shard that takes the write knows its own usage of the bucket exactly (dwd.meta.core.shard.quotas). Usage in
other shards and in the owner's other buckets is cached here. Concurrent writes to several shards or buckets can
therefore exceed a quota until the cache is refreshed.

The parts of a multipart upload count toward the quota only once the upload is completed. Otherwise an upload could not
replace an object of the same size in a full bucket. Incomplete uploads have an additional allowance, equal to the
quota.

A quota can also span a federation, which is a set of clusters (regions) that replicate to each other. It then counts
each object once, wherever it is stored. It limits client writes but never replication. Two regions may fill the quota
concurrently, and must still be able to exchange their objects.

When two regions write the same key concurrently, a conflict record keeps the version that lost. These records count
toward the quota of a client's write. They do not count for replication, or for the write that resolves the conflict and
frees them.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from dwd.base.clock import Clock
from dwd.base.errors import DwError, PermissionDenied
from dwd.base.ids import GroupId
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import NO_QUOTA, Holder, Quota
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard.rows import Room, Usage
from dwd.meta.core.tx import INTEGER_MAX
from dwd.meta.usage import conflict_bytes_in, group_buckets_by_shard, list_user_buckets, usage_in

FRESH_SECONDS = 1.0
LOOK_SECONDS = 5.0
"""The timeout of a usage refresh. A write waits for the refresh, which can hang while a shard has no leader."""
OLD_SECONDS = 60.0
"""How long past its expiry a cached usage value may be served while it is being refreshed."""
REST_SHARE = 10.0
"""The minimum time that a usage value is cached, as a multiple of the time that its lookup took."""
KNOWN_MAX = 10_000
"""The number of cached buckets and users at which the usage cache is cleared."""
BLOCKS_SHARE = 2
"""The limit on a bucket's or user's block bytes, as a multiple of its quota.

It is 2 because objects and incomplete uploads may each use the full quota.
"""


@dataclass(slots=True)
class _CachedUsage:
    """The cached usage of a bucket or user, by shard and bucket. It expires at the monotonic time `until`."""

    held: dict[GroupId, dict[str, Usage]] = field(default_factory=dict)
    bytes: int = 0
    objects: int = 0
    packed: int = 0
    """Bytes stored in blocks, including those of incomplete uploads."""
    conflict_bytes: int = 0
    abroad: dict[str, Usage] = field(default_factory=dict)
    """For each partially replicated bucket, the usage beyond what this region stores."""
    until: float = -math.inf
    looking: asyncio.Lock = field(default_factory=asyncio.Lock)


class Quotas:
    """Checks writes against quotas. Each node has one instance, which caches usage."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._limited = meta.view.prepare({Part.QUOTAS, Part.ACCOUNTS}, self._has_quota)
        self._usage_cache: dict[tuple[Holder, str], _CachedUsage] = {}
        self._conflicts: dict[GroupId, tuple[float, dict[str, int]]] = {}
        """For each shard, a cache expiry time and the bytes of conflict records by bucket."""
        self._map_epoch = 0
        """The shard map epoch for which the caches are valid. They are keyed by shard, so a new epoch clears them."""
        self.abroad: Callable[[Sequence[str], float], Awaitable[dict[str, Usage | None]]] | None = None
        """Fetches usage in other regions.

        Set later to `dwd.regions.replication.remote_usage.RemoteUsage.read_remote_usage`.
        """

    def is_limited(self, row: BucketRow) -> bool:
        """Returns whether the bucket or its owner has any quota. If not, `compute_shard_limit` returns None."""
        return self._limited[row.name, row.owner]

    async def compute_shard_limit(
        self, row: BucketRow, key: str, *, replica: bool = False, resolving: bool = False, deadline: float
    ) -> Room | None:
        """Returns how much the bucket may store in the key's shard, or None if no quota applies.

        The limit is the quota minus the usage in other shards and buckets.
        """
        view, budgets = self._meta.view, list[Room]()
        federal = not replica and view.federation() is not None
        with_conflicts = federal and not resolving
        for holder, name in ((Holder.BUCKET, row.name), (Holder.USER, row.owner)):
            own, shared = view.quota(holder, name), view.federal_quota(holder, name) if federal else NO_QUOTA
            if own is shared is NO_QUOTA:
                continue
            is_single_shard = holder is Holder.BUCKET and shared is NO_QUOTA and len(self._meta.holders(name)) == 1
            cached = (
                _CachedUsage()
                if is_single_shard and not with_conflicts
                else await self._load_usage(holder, name, deadline)
            )
            if with_conflicts and cached.conflict_bytes:
                cached = replace(cached, bytes=cached.bytes + cached.conflict_bytes)
            location = (view.group_of(row.name, key), row.name)
            budgets += (
                _compute_remaining(own, cached, *location),
                _compute_remaining(shared, _add_remote_usage(cached), *location),
            )
        if not budgets:
            return None
        return Room(bytes=min(budget.bytes for budget in budgets), objects=min(budget.objects for budget in budgets))

    def annotate_error(self, error: PermissionDenied, row: BucketRow) -> PermissionDenied:
        """Adds the size of conflict records to a quota error, because no listing shows them.

        The size goes into the message, which is all that S3 clients see.
        """
        view, size = self._meta.view, 0
        for holder in ((Holder.BUCKET, row.name), (Holder.USER, row.owner)):
            if holder in self._usage_cache and (view.quota(*holder).bytes or view.federal_quota(*holder).bytes):
                size = max(size, self._usage_cache[holder].conflict_bytes)
        if error.code != "meta.quota_exceeded" or not size:
            return error
        explanation = f"conflict records use {size} bytes, which an operator can free with `dwctl geo conflict resolve`"
        return PermissionDenied(error.code, f"{error.message}; {explanation}", hint=error.hint)

    async def require_room_for_part(self, row: BucketRow, size: int, *, deadline: float) -> None:
        """Raises PermissionDenied meta.quota_exceeded if unfinished uploads leave no space for `size` more bytes."""
        for holder, name in ((Holder.BUCKET, row.name), (Holder.USER, row.owner)):
            limits = (self._meta.view.quota(holder, name).bytes, self._meta.view.federal_quota(holder, name).bytes)
            bytes_max = BLOCKS_SHARE * min(filter(None, limits), default=0)
            if bytes_max and (await self._load_usage(holder, name, deadline)).packed + size > bytes_max:
                raise PermissionDenied(
                    "meta.quota_exceeded",
                    (
                        f"incomplete uploads use all the space that the quota of {holder.name.lower()} {name} "
                        "allows for them"
                    ),
                    hint="complete or abort uploads, or ask an operator for a larger quota",
                )

    def _has_quota(self, names: tuple[str, str]) -> bool:
        view, holders = self._meta.view, zip((Holder.BUCKET, Holder.USER), names, strict=True)
        return not all(view.quota(*holder) is view.federal_quota(*holder) is NO_QUOTA for holder in holders)

    async def _load_usage(self, holder: Holder, name: str, deadline: float) -> _CachedUsage:
        """Returns the usage of a bucket or user, refreshing the cache if it has expired.

        While one writer refreshes, other writers use the cached value. If that value is too old, they wait for the
        refresh until their own deadlines.
        """
        epoch = self._meta.view.topology().shard_map.epoch
        if len(self._usage_cache) >= KNOWN_MAX or epoch != self._map_epoch:
            self._usage_cache.clear()
            self._conflicts.clear()
            self._map_epoch = epoch
        cached = self._usage_cache.setdefault((holder, name), _CachedUsage())
        now = self._clock.monotonic()
        if cached.looking.locked() and now < cached.until + OLD_SECONDS:
            return cached
        with suppress(TimeoutError):  # the write itself then fails, because its deadline has passed
            async with asyncio.timeout(deadline - now) as waiting, cached.looking:
                waiting.reschedule(None)
                began = self._clock.monotonic()
                if began >= cached.until:
                    await self._refresh_usage(cached, holder, name, min(deadline, began + LOOK_SECONDS))
                    now = self._clock.monotonic()
                    cached.until = now + max(FRESH_SECONDS, REST_SHARE * (now - began))
        return cached

    async def _refresh_usage(self, cached: _CachedUsage, holder: Holder, name: str, deadline: float) -> None:
        """Updates `cached` by querying the shards concurrently. If a shard fails, its previous usage is kept."""

        async def read_shard_usage(group: GroupId, names: Sequence[str]) -> dict[str, Usage]:
            try:
                return {usage.bucket: usage for usage in await usage_in(self._meta, group, names, deadline=deadline)}
            except DwError:
                return cached.held.get(group, {})

        buckets = [name] if holder is Holder.BUCKET else await list_user_buckets(self._meta, name)
        buckets_by_shard = group_buckets_by_shard(self._meta, buckets)
        answers, conflicts = await asyncio.gather(
            asyncio.gather(*(read_shard_usage(group, names) for group, names in buckets_by_shard.items())),
            asyncio.gather(
                *(self._count_conflict_bytes(group, names, deadline) for group, names in buckets_by_shard.items())
            ),
        )
        cached.conflict_bytes = sum(conflicts)
        cached.held = dict(zip(buckets_by_shard, answers, strict=True))
        cached.bytes = sum(usage.bytes for answer in answers for usage in answer.values())
        cached.objects = sum(usage.objects for answer in answers for usage in answer.values())
        cached.packed = sum(usage.packed for answer in answers for usage in answer.values())
        if self.abroad is not None and self._meta.view.federal_quota(holder, name) is not NO_QUOTA:
            with suppress(DwError):
                remote = (await self.abroad(buckets, deadline)).items()
                cached.abroad = {
                    bucket: last for bucket, usage in remote if (last := usage or cached.abroad.get(bucket))
                }

    async def _count_conflict_bytes(self, group: GroupId, buckets: Sequence[str], deadline: float) -> int:
        """Returns the size of the buckets' conflict records in one shard.

        All quotas share the shard's cached count, which is kept if the shard does not respond.
        """
        until, sizes = self._conflicts.get(group, (-math.inf, {}))
        began = self._clock.monotonic()
        if began >= until:
            if began < until + OLD_SECONDS:  # meanwhile the other holders use the last count
                self._conflicts[group] = (deadline, sizes)
            with suppress(DwError):
                sizes = await conflict_bytes_in(self._meta, group, deadline=deadline)
                now = self._clock.monotonic()
                self._conflicts[group] = (now + max(FRESH_SECONDS, REST_SHARE * (now - began)), sizes)
        return sum(sizes.get(bucket, 0) for bucket in buckets) if sizes else 0


def _add_remote_usage(cached: _CachedUsage) -> _CachedUsage:
    if not (remote := cached.abroad.values()):
        return cached
    size, objects = sum(usage.bytes for usage in remote), sum(usage.objects for usage in remote)
    return replace(cached, bytes=max(0, cached.bytes + size), objects=max(0, cached.objects + objects))


def _compute_remaining(quota: Quota, cached: _CachedUsage, group: GroupId, bucket: str) -> Room:
    """Returns the quota minus the usage in other shards and buckets."""
    local = cached.held.get(group, {}).get(bucket, Usage(bucket=bucket, objects=0, bytes=0, uploads=0))
    return Room(
        bytes=max(0, quota.bytes - cached.bytes + local.bytes) if quota.bytes else INTEGER_MAX,
        objects=max(0, quota.objects - cached.objects + local.objects) if quota.objects else INTEGER_MAX,
    )
