"""Reads the usage and the trash of every shard, without waking idle shards.

No count limits the deleted buckets. So only the largest of a shard are kept by name. The others are folded: those of
one owner become one total, which gives way like a single bucket.
"""

import asyncio
import heapq
from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple

from dwd.base.blocks import is_remote_tier_profile
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, Stamp, stamp_ms
from dwd.features.context import FeatureContext, per_node
from dwd.features.trash.core.fairness import BucketId
from dwd.features.trash.core.headroom import SPARE_BYTES_MIN
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, GetCounts, GetUsage
from dwd.meta.core.shard.rows import Usage
from dwd.meta.core.shard.trash.commands import GetTrashTotals, TrashTotal, format_position
from dwd.meta.trash.buckets import exists, find_owner, find_record
from dwd.meta.trash.client import Trash, add_totals, iter_totals
from dwd.meta.view import ControlView

READ_SECONDS = 2.0
READS_AT_ONCE = 16
NAMED_MAX = 500
"""The deleted buckets of a shard that are not folded."""
FOLDED = "/"
"""The name of a folded total is this and the owner. No bucket has such a name."""


class Place(NamedTuple):
    """The trash of one bucket in one shard."""

    group: GroupId
    bucket: str
    created: int

    @property
    def bucket_id(self) -> BucketId:
        return self.bucket, self.created


@frozen
class ShardSurvey:
    """The figures of one shard. `position` is 0 if this node has no replica."""

    position: LogIndex
    read_at: float
    usage: tuple[Usage, ...]
    trash: tuple[TrashTotal, ...]
    record_bytes: Mapping[BucketId, int]
    """What the deleted buckets among `trash` take in the control group."""
    unnamed: int
    """The number of rows that were read, but folded or empty."""
    unnamed_stored: int
    """The stored bytes that `usage` lacks for that reason."""
    is_collecting: bool
    """Whether deleted blocks are still on their way to the devices' free space."""


class _Tally:
    """Collects the totals of one shard in bounded memory."""

    def __init__(self, view: ControlView) -> None:
        self._view = view
        self._totals: dict[BucketId, TrashTotal] = {}
        self._largest: list[tuple[int, BucketId, str]] = []
        """A heap of the deleted buckets that are not folded, with their bytes and owners."""
        self.record_bytes, self.folded = Counter[BucketId](), 0

    def list_totals(self) -> list[TrashTotal]:
        return list(self._totals.values())

    def add(self, total: TrashTotal) -> None:
        bucket = total.bucket, total.created
        self._totals[bucket] = total
        if exists(self._view, *bucket):
            return
        deleted = find_record(self._view, *bucket)
        self.record_bytes[bucket] = deleted.record_bytes if deleted else 0
        size = total.block_bytes + total.meta_bytes + self.record_bytes[bucket]
        heapq.heappush(self._largest, (size, bucket, deleted.owner if deleted else ""))
        if len(self._largest) > NAMED_MAX:
            _, smallest, owner = heapq.heappop(self._largest)
            name, small = FOLDED + owner, self._totals.pop(smallest)
            known = self._totals.get((name, 0))
            self._totals[name, 0] = add_totals(known, small) if known else replace(small, bucket=name, created=Stamp(0))
            self.record_bytes[name, 0] += self.record_bytes.pop(smallest)
            self.folded += 1


class Survey:
    """Holds the last known figures of the shards."""

    def __init__(self, context: FeatureContext, *, with_parts: bool = False) -> None:
        self._meta, self._clock, self._with_parts = context.meta, context.clock, with_parts
        self._reading = asyncio.Semaphore(READS_AT_ONCE)
        self.shards: dict[GroupId, ShardSurvey] = {}
        self._groups: tuple[GroupId, ...] = ()
        self.dropped_bytes = 0
        """A counter that estimates the bytes in blocks that have left the trash. New deletions do not hide them."""

    def list_totals(self) -> list[TrashTotal]:
        return [total for shard in self.shards.values() for total in shard.trash]

    def map_totals(self) -> dict[Place, TrashTotal]:
        shards = self.shards.items()
        return {Place(group, total.bucket, total.created): total for group, shard in shards for total in shard.trash}

    def count_unnamed(self) -> int:
        """Returns how many rows a pass reads besides those that it keeps."""
        return sum(shard.unnamed for shard in self.shards.values())

    def sum_stored(self) -> int:
        unnamed = sum(shard.unnamed_stored for shard in self.shards.values())
        return unnamed + sum(usage.stored for usage in self.list_usage())

    def find_owner(self, bucket: str, created: int) -> str:
        return (
            bucket.removeprefix(FOLDED) if bucket.startswith(FOLDED) else find_owner(self._meta.view, bucket, created)
        )

    async def iter_folded(self, place: Place, through: Stamp) -> AsyncIterator[TrashTotal]:
        """Yields the buckets of a folded total that have entries as old as `through`."""
        named, owner = self.map_totals(), self.find_owner(*place.bucket_id)
        async for total in Trash(self._meta, self._clock).iter_shard_totals(place.group):
            bucket = total.bucket, total.created
            is_due = total.oldest <= through and Place(place.group, *bucket) not in named
            if is_due and not exists(self._meta.view, *bucket) and self.find_owner(*bucket) == owner:
                yield total

    def weigh_local_rows(self) -> dict[Place, int]:
        """Returns the bytes that the trash takes in this node's databases. Every node has the control group's."""
        weights: dict[Place, int] = {}
        for place, total in self.map_totals().items():
            shard = self.shards[place.group]
            if weight := shard.record_bytes.get(place.bucket_id, 0) + (total.meta_bytes if shard.position else 0):
                weights[place] = weight
        return weights

    def weigh_blocks(self) -> dict[Place, int]:
        """Returns the bytes in blocks that only the trash keeps, before redundancy.

        An entry weighs nothing if another shard shares its data. But whatever a bucket stores beyond the size of its
        objects is trash too, unless it has uploads or may lie in a remote tier.
        """
        totals, unowned, stored, packed = self.map_totals(), Counter[str](), Counter[str](), Counter[str]()
        for usage in self.list_usage():
            unowned[usage.bucket] += usage.packed - usage.bytes
            packed[usage.bucket] += usage.packed
            stored[usage.bucket] += usage.stored
        inexact, sizes, weighed = self._find_inexact_buckets(), Counter[str](), Counter[str]()
        for total in totals.values():
            sizes[total.bucket] += max(0, total.size - total.meta_bytes)
            weighed[total.bucket] += total.block_bytes

        def weigh(total: TrashTotal) -> int:
            name = total.bucket
            if name in inexact or not packed[name] or not sizes[name]:
                return total.block_bytes
            missed = max(0, min(unowned[name], sizes[name]) * stored[name] // packed[name] - weighed[name])
            return total.block_bytes + missed * max(0, total.size - total.meta_bytes) // sizes[name]

        return {place: weigh(total) for place, total in totals.items()}

    def guess_blocks(self) -> dict[Place, int]:
        """Like `weigh_blocks`, but a trash that only seems to weigh nothing counts with its size outside rows."""
        weights, inexact = self.weigh_blocks(), self._find_inexact_buckets()
        for place, total in self.map_totals().items():
            if place.bucket in inexact and weights[place] < SPARE_BYTES_MIN:
                weights[place] = max(weights[place], total.size - total.meta_bytes)
        return weights

    async def refresh(self, *, remote_seconds: float, seconds_per_page: float = 0.0) -> Collection[GroupId]:
        """Reads the local replicas that have changed, and other shards once their figures are `remote_seconds` old.

        Any shard is left alone for `seconds_per_page` for each page of its unnamed rows.
        Returns the shards that could not be read.
        """
        groups, now = self._meta.shards(), self._clock.monotonic()
        self.shards = {group: self.shards[group] for group in groups if group in self.shards}
        if groups != self._groups:  # old figures would count twice what a split has moved, or lack a merged shard's
            self._groups, seconds_per_page = groups, 0.0
        unread: set[GroupId] = set()

        def is_current(group: GroupId) -> bool:
            known, position = self.shards.get(group), self._meta.position(group)
            if known is None:
                return False
            if now < known.read_at + seconds_per_page * (known.unnamed // QUERY_PAGE_MAX):
                return True
            return known.position == position if position else now < known.read_at + remote_seconds

        async def read(group: GroupId) -> None:
            try:
                async with self._reading:
                    await self.read_shard(group)
            except DwError:
                unread.add(group)

        await asyncio.gather(*(read(group) for group in groups if not is_current(group)))
        return unread

    async def read_shard(self, group: GroupId, *, linearizable: bool = False) -> None:
        """Reads one shard. Raises whatever a query raises."""
        read = self._meta.read_group if linearizable else self._meta.read_nearby
        position, now, tally = self._meta.position(group), self._clock.monotonic(), _Tally(self._meta.view)
        async for total in iter_totals(lambda at: read(group, GetTrashTotals(after=at), deadline=self._deadline())):
            if total.entries:
                tally.add(total)
        trash, usage = tally.list_totals(), list[Usage]()
        named, unnamed, unnamed_stored = {total.bucket for total in trash}, tally.folded, 0
        after, more = "", True
        while more:
            page = await read(group, GetUsage(after=after, with_parts=self._with_parts), deadline=self._deadline())
            for row in page.buckets:
                if row.objects or row.uploads or row.bucket in named or (row.stored and not tally.folded):
                    usage.append(row)
                else:
                    unnamed, unnamed_stored = unnamed + 1, unnamed_stored + row.stored
                after = row.bucket
            more = page.more
        counts = await read(group, GetCounts(), deadline=self._deadline())
        shard = ShardSurvey(
            position=position,
            read_at=now,
            usage=tuple(usage),
            trash=tuple(trash),
            record_bytes=tally.record_bytes,
            unnamed=unnamed,
            unnamed_stored=unnamed_stored,
            is_collecting=bool(counts.gc_waiting or counts.drains_waiting),
        )
        self._store(group, shard)

    async def read_after_drop(self, place: Place) -> None:
        """Reads the shard again, or only this bucket if most of the shard would be read in vain."""
        group, known = place.group, self.shards.get(place.group)
        if known is None or known.unnamed < QUERY_PAGE_MAX or place.bucket.startswith(FOLDED):
            await self.read_shard(group, linearizable=True)
            return
        left = await self.read_total(place)
        own = await self._meta.read_group(group, GetUsage(bucket=place.bucket), deadline=self._deadline())
        trash = [total for total in known.trash if (total.bucket, total.created) != place.bucket_id]
        trash += [left] if left else []
        usage = [row for row in known.usage if row.bucket != place.bucket]
        self._store(group, replace(known, trash=tuple(trash), usage=(*usage, *own.buckets), is_collecting=True))

    async def read_total(self, place: Place) -> TrashTotal | None:
        """Reads what one bucket has in the shard now, even if it is folded."""
        query = GetTrashTotals(bucket=place.bucket, after=format_position(place.bucket, place.created - 1))
        totals = await self._meta.read_group(place.group, query, deadline=self._deadline())
        return next((total for total in totals.buckets if total.created == place.created and total.entries), None)

    def _store(self, group: GroupId, shard: ShardSurvey) -> None:
        known = self.shards.get(group)
        if group in self._meta.shards() and (known is None or known.read_at <= shard.read_at):
            if known is not None:
                self.dropped_bytes += estimate_dropped_bytes(known.trash, shard.trash, self._clock.unix_ms())
            self.shards[group] = shard

    def list_usage(self) -> list[Usage]:
        return [usage for shard in self.shards.values() for usage in shard.usage]

    def _find_inexact_buckets(self) -> set[str]:
        """Returns the buckets whose stored bytes do not tell how much of them is trash."""
        has_tiers = any(is_remote_tier_profile(row.name) for row in self._meta.view.topology().settings)
        return {usage.bucket for usage in self.list_usage() if has_tiers or usage.uploads}

    def _deadline(self) -> float:
        return self._clock.monotonic() + READ_SECONDS


get_survey = per_node(Survey)


def estimate_dropped_bytes(before: Iterable[TrashTotal], after: Iterable[TrashTotal], now_ms: int) -> int:
    """Tells by the age of each bucket's oldest entry what it has lost, as if its entries had come at an even rate."""
    oldest = {(total.bucket, total.created): stamp_ms(total.oldest) for total in after if total.entries}
    dropped = 0
    for total in before:
        age_ms = max(1, now_ms - stamp_ms(total.oldest))
        lost_ms = oldest.get((total.bucket, total.created), now_ms) - stamp_ms(total.oldest)
        dropped += total.block_bytes * min(max(0, lost_ms), age_ms) // age_ms
    return dropped


def compute_reach_seconds(totals: Iterable[TrashTotal], now_ms: int) -> float:
    """Returns the age of the oldest entry, or 0 for an empty trash."""
    return max(0, now_ms - min((stamp_ms(total.oldest) for total in totals), default=now_ms)) / 1000
