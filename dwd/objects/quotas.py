"""Computes how much the quotas still allow a write to store.

The shard that takes the write knows to the byte what it holds of the bucket (dwd.meta.core.shard.quotas). What lies
elsewhere, in other shards and in other buckets of the same owner, is looked up here and may be a moment old: so much
may a quota be passed by writes that go to several shards or buckets at once.

Parts count once their upload is completed, so that an object can be replaced by an upload of its size. Until then they
may take as much space again as the quota gives.

A quota over all regions counts each object once, wherever it lies. It limits the writes of clients, and never a copy
that comes from another region: two regions that have filled it at once must still converge.

The bytes of conflict records are looked up here too. They count only against clients: neither a copy from another
region nor the decision that frees them may wait for them.
"""

from __future__ import annotations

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
from dwd.meta.core.shard.rows import Room, Usage
from dwd.meta.core.tx import INTEGER_MAX
from dwd.meta.usage import buckets_of, by_shard, conflict_bytes_in, usage_in

FRESH_SECONDS = 1.0
LOOK_SECONDS = 5.0
"""A shard without a leader holds up writes to others for so long, and then only the one write that looks."""
OLD_SECONDS = 60.0
"""A cached value is served this much longer while it is refreshed."""
REST_SHARE = 10.0
"""What took long to look up is believed that much longer."""
KNOWN_MAX = 10_000
"""Holders whose usage is remembered; past it all are looked up again."""
BLOCKS_SHARE = 2
"""So many times its quota a bucket or user may hold in blocks: once in objects, once in parts of unfinished uploads."""


@dataclass(slots=True)
class _Known:
    """What a bucket or a user stores, by shard and bucket; good until `until` on the monotonic clock."""

    held: dict[GroupId, dict[str, Usage]] = field(default_factory=dict)
    bytes: int = 0
    objects: int = 0
    packed: int = 0
    """Bytes that lie in blocks, those of unfinished uploads among them."""
    conflict_bytes: int = 0
    abroad: dict[str, Usage] = field(default_factory=dict)
    """By how much the buckets that are not all here are larger than what this region has of them."""
    until: float = -math.inf
    looking: asyncio.Lock = field(default_factory=asyncio.Lock)


class Quotas:
    """One a node."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._known: dict[tuple[Holder, str], _Known] = {}
        self._conflicts: dict[GroupId, tuple[float, dict[str, int]]] = {}
        """Until when each shard's count of conflict records is good, and their bytes by bucket."""
        self._map_epoch = 0
        """What is known is known by shard, and so only under one map."""
        self.abroad: Callable[[Sequence[str], float], Awaitable[dict[str, Usage | None]]] | None = None
        """Is `dwd.regions.replication.remote_usage.RemoteUsage.abroad`, which is built after this."""

    async def room_for(
        self, row: BucketRow, key: str, *, replica: bool = False, resolving: bool = False, deadline: float
    ) -> Room | None:
        """Returns what the bucket may grow to in the shard of the key; None where no quota holds."""
        view, budgets = self._meta.view, list[Room]()
        federal = not replica and view.federation() is not None
        with_conflicts = federal and not resolving
        for holder, name in ((Holder.BUCKET, row.name), (Holder.USER, row.owner)):
            own, shared = view.quota(holder, name), view.federal_quota(holder, name) if federal else NO_QUOTA
            if own is shared is NO_QUOTA:
                continue
            alone = holder is Holder.BUCKET and shared is NO_QUOTA and len(self._meta.holders(name)) == 1
            known = _Known() if alone and not with_conflicts else await self._usage(holder, name, deadline)
            if with_conflicts and known.conflict_bytes:
                known = replace(known, bytes=known.bytes + known.conflict_bytes)
            here = (view.group_of(row.name, key), row.name)
            budgets += (_left(own, known, *here), _left(shared, _with_abroad(known), *here))
        if not budgets:
            return None
        return Room(bytes=min(one.bytes for one in budgets), objects=min(one.objects for one in budgets))

    def explain(self, error: PermissionDenied, row: BucketRow) -> PermissionDenied:
        """Names conflict records in a quota's refusal, since no listing shows them. S3 clients see only the message."""
        view, size = self._meta.view, 0
        for holder in ((Holder.BUCKET, row.name), (Holder.USER, row.owner)):
            if holder in self._known and (view.quota(*holder).bytes or view.federal_quota(*holder).bytes):
                size = max(size, self._known[holder].conflict_bytes)
        if error.code != "meta.quota_exceeded" or not size:
            return error
        more = f"conflict records use {size} bytes, which an operator can free with `dwctl geo conflict resolve`"
        return PermissionDenied(error.code, f"{error.message}; {more}", hint=error.hint)

    async def admit_part(self, row: BucketRow, size: int, *, deadline: float) -> None:
        """Raises PermissionDenied meta.quota_exceeded where unfinished uploads leave no space for a part."""
        for holder, name in ((Holder.BUCKET, row.name), (Holder.USER, row.owner)):
            limits = (self._meta.view.quota(holder, name).bytes, self._meta.view.federal_quota(holder, name).bytes)
            most = BLOCKS_SHARE * min(filter(None, limits), default=0)
            if most and (await self._usage(holder, name, deadline)).packed + size > most:
                raise PermissionDenied(
                    "meta.quota_exceeded",
                    (
                        f"incomplete uploads use all the space that the quota of {holder.name.lower()} {name} "
                        "allows for them"
                    ),
                    hint="complete or abort uploads, or ask an operator for a larger quota",
                )

    async def _usage(self, holder: Holder, name: str, deadline: float) -> _Known:
        """Returns recent usage. While one writer refreshes it, the others use the cached value. If that is too old,
        they wait until their own deadline.
        """
        epoch = self._meta.view.topology().shard_map.epoch
        if len(self._known) >= KNOWN_MAX or epoch != self._map_epoch:
            self._known.clear()
            self._conflicts.clear()
            self._map_epoch = epoch
        known = self._known.setdefault((holder, name), _Known())
        now = self._clock.monotonic()
        if known.looking.locked() and now < known.until + OLD_SECONDS:
            return known
        with suppress(TimeoutError):  # the write itself fails then, for its deadline is over
            async with asyncio.timeout(deadline - now) as waiting, known.looking:
                waiting.reschedule(None)
                began = self._clock.monotonic()
                if began >= known.until:
                    await self._look(known, holder, name, min(deadline, began + LOOK_SECONDS))
                    now = self._clock.monotonic()
                    known.until = now + max(FRESH_SECONDS, REST_SHARE * (now - began))
        return known

    async def _look(self, known: _Known, holder: Holder, name: str, deadline: float) -> None:
        """Ask all shards at once. Those that do not answer count with what they said last."""

        async def ask(group: GroupId, names: Sequence[str]) -> dict[str, Usage]:
            try:
                return {one.bucket: one for one in await usage_in(self._meta, group, names, deadline=deadline)}
            except DwError:
                return known.held.get(group, {})

        buckets = [name] if holder is Holder.BUCKET else await buckets_of(self._meta, name)
        asked = by_shard(self._meta, buckets)
        answers, conflicts = await asyncio.gather(
            asyncio.gather(*(ask(group, names) for group, names in asked.items())),
            asyncio.gather(*(self._conflict_bytes(group, names, deadline) for group, names in asked.items())),
        )
        known.conflict_bytes = sum(conflicts)
        known.held = dict(zip(asked, answers, strict=True))
        known.bytes = sum(one.bytes for answer in answers for one in answer.values())
        known.objects = sum(one.objects for answer in answers for one in answer.values())
        known.packed = sum(one.packed for answer in answers for one in answer.values())
        if self.abroad is not None and self._meta.view.federal_quota(holder, name) is not NO_QUOTA:
            with suppress(DwError):
                told = (await self.abroad(buckets, deadline)).items()
                known.abroad = {bucket: last for bucket, one in told if (last := one or known.abroad.get(bucket))}

    async def _conflict_bytes(self, group: GroupId, buckets: Sequence[str], deadline: float) -> int:
        """One count of a shard serves all holders. A shard that does not answer counts with what it said last."""
        until, sizes = self._conflicts.get(group, (-math.inf, {}))
        began = self._clock.monotonic()
        if began >= until:
            if began < until + OLD_SECONDS:  # meanwhile the other holders go by the last count
                self._conflicts[group] = (deadline, sizes)
            with suppress(DwError):
                sizes = await conflict_bytes_in(self._meta, group, deadline=deadline)
                now = self._clock.monotonic()
                self._conflicts[group] = (now + max(FRESH_SECONDS, REST_SHARE * (now - began)), sizes)
        return sum(sizes.get(bucket, 0) for bucket in buckets) if sizes else 0


def _with_abroad(known: _Known) -> _Known:
    if not (more := known.abroad.values()):
        return known
    size, objects = sum(one.bytes for one in more), sum(one.objects for one in more)
    return replace(known, bytes=max(0, known.bytes + size), objects=max(0, known.objects + objects))


def _left(quota: Quota, known: _Known, group: GroupId, bucket: str) -> Room:
    """Of the quota, after what lies elsewhere."""
    here = known.held.get(group, {}).get(bucket, Usage(bucket=bucket, objects=0, bytes=0, uploads=0))
    return Room(
        bytes=max(0, quota.bytes - known.bytes + here.bytes) if quota.bytes else INTEGER_MAX,
        objects=max(0, quota.objects - known.objects + here.objects) if quota.objects else INTEGER_MAX,
    )
