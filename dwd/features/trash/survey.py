"""Reads the usage and the trash of every shard, without waking idle shards."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection, Iterable
from typing import NamedTuple

from dwd.base.blocks import is_remote_tier_profile
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, stamp_ms
from dwd.features.context import FeatureContext, per_node
from dwd.features.trash.core.fairness import BucketId
from dwd.features.trash.core.headroom import SPARE_BYTES_MIN
from dwd.meta.core.shard.queries import GetCounts, GetUsage
from dwd.meta.core.shard.rows import Usage
from dwd.meta.core.shard.trash.commands import GetTrashTotals, TrashTotal

READ_SECONDS = 2.0
READS_AT_ONCE = 16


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
    is_collecting: bool
    """Whether deleted blocks are still on their way to the devices' free space."""


class Survey:
    """Holds the last known figures of the shards."""

    def __init__(self, context: FeatureContext, *, with_parts: bool = False) -> None:
        self._meta, self._clock, self._with_parts = context.meta, context.clock, with_parts
        self._reading = asyncio.Semaphore(READS_AT_ONCE)
        self.shards: dict[GroupId, ShardSurvey] = {}
        self.dropped_bytes = 0
        """A counter that estimates the bytes in blocks that have left the trash. New deletions do not hide them."""

    def list_totals(self) -> list[TrashTotal]:
        return [total for shard in self.shards.values() for total in shard.trash]

    def map_totals(self) -> dict[Place, TrashTotal]:
        shards = self.shards.items()
        return {Place(group, total.bucket, total.created): total for group, shard in shards for total in shard.trash}

    def weigh_local_rows(self) -> dict[Place, int]:
        """Returns the bytes that the trash takes in this node's databases."""
        totals = self.map_totals().items()
        return {place: total.meta_bytes for place, total in totals if self.shards[place.group].position}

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

    async def refresh(self, *, remote_seconds: float) -> Collection[GroupId]:
        """Reads the local replicas that have changed, and other shards once their figures are `remote_seconds` old.

        Returns the shards that could not be read.
        """
        groups, now = self._meta.shards(), self._clock.monotonic()
        self.shards = {group: self.shards[group] for group in groups if group in self.shards}
        unread: set[GroupId] = set()

        def is_current(group: GroupId) -> bool:
            known, position = self.shards.get(group), self._meta.position(group)
            if known is None:
                return False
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
        position, now = self._meta.position(group), self._clock.monotonic()
        usage: list[Usage] = []
        trash: list[TrashTotal] = []
        more = True
        while more:
            wanted = GetUsage(after=usage[-1].bucket if usage else "", with_parts=self._with_parts)
            page = await read(group, wanted, deadline=self._deadline())
            usage += page.buckets
            more = page.more
        more = True
        while more:
            query = GetTrashTotals(after=trash[-1].bucket if trash else "")
            totals = await read(group, query, deadline=self._deadline())
            trash += totals.buckets
            more = totals.more
        counts = await read(group, GetCounts(), deadline=self._deadline())
        if group in self._meta.shards() and (group not in self.shards or self.shards[group].read_at <= now):
            if group in self.shards:
                self.dropped_bytes += estimate_dropped_bytes(self.shards[group].trash, trash, self._clock.unix_ms())
            self.shards[group] = ShardSurvey(
                position=position,
                read_at=now,
                usage=tuple(usage),
                trash=tuple(total for total in trash if total.entries),
                is_collecting=bool(counts.gc_waiting or counts.drains_waiting),
            )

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
