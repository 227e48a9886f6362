"""Drops entries before their time, the oldest of a bucket first."""

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

import structlog

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, Stamp, stamp_from_unix_ms, stamp_ms
from dwd.features.context import FeatureContext
from dwd.features.trash.core.fairness import BucketId, Claim, choose_claim
from dwd.features.trash.losses import LossReporter
from dwd.features.trash.survey import FOLDED, Place, get_survey
from dwd.meta.core.control.commands import Holder
from dwd.meta.core.shard.trash.commands import DROPPED_MAX, END_OF_TIME, DropTrash, TrashTotal
from dwd.meta.core.shard.trash.state import Loss
from dwd.meta.trash.buckets import exists, find_record
from dwd.meta.trash.client import BUCKETS_AT_ONCE, Trash
from dwd.runtime.concurrency import for_each_concurrent

COMMANDS_MAX = 16
COMMAND_SECONDS = 3.0
OUTAGE_SECONDS = 15.0
"""How long a full disk waits for the shards of the chosen bucket, before other buckets give way instead."""
DOUBT_SECONDS = 60.0
"""How long a failure is remembered, and a drop that got no answer may still be seen to commit."""
PORTIONS = 4
"""The bucket that gives way is chosen at least this often in a step."""
AGE_SHARE, SPAN_MS_MIN = 0.05, 250
"""The order of a bucket's entries across shards is exact to this share of their age."""
FOLDED_MAX = 20_000
"""The most folded buckets that give way in place of one command."""

type Weights = Mapping[Place, int]

_log = structlog.get_logger("dwd.meta")


@frozen
class _Doubt:
    """A drop that got no answer. `block_weight` is what it would take off the devices."""

    before: TrashTotal
    block_weight: int
    sent_at: float


@frozen
class _Portion:
    """The `weight` that a place is to lose `of` what it has. `unit` is that of an entry, or 0 if its blocks count."""

    weight: int
    of: int
    unit: float

    def weigh(self, entries: int, block_bytes: int) -> int:
        return math.ceil(entries * self.unit) if self.unit else block_bytes


class Evictor:
    def __init__(self, context: FeatureContext, losses: LossReporter) -> None:
        self._losses = losses
        self._meta, self._clock, self._survey = context.meta, context.clock, get_survey(context)
        self._outages: dict[GroupId, tuple[float, float]] = {}
        """The first and the last of a shard's failures in a row."""
        self._doubts: dict[Place, _Doubt] = {}

    async def evict(
        self, weigh: Callable[[], Weights], excess: int, spared: Collection[BucketId], *, of_blocks: bool, is_full: bool
    ) -> Counter[Place]:
        """Drops entries that weigh about `excess`, and returns the weight that each place lost.

        What other nodes drop meanwhile counts too, because they see the same shortage.
        """
        goal = sum(weigh().values()) - excess
        now, lost, failed = self._clock.monotonic(), Counter[Place](), set[GroupId]()
        self._outages = {group: times for group, times in self._outages.items() if now < times[1] + DOUBT_SECONDS}
        for _ in range(COMMANDS_MAX):
            gone = {group for group in failed if is_full and now >= self._outages[group][0] + OUTAGE_SECONDS}
            weights = {place: weight for place, weight in weigh().items() if place.bucket_id not in spared}
            weights = {place: weight for place, weight in weights.items() if place.group not in gone}
            if not any(weights.values()) or lost.total() >= excess or sum(weigh().values()) <= goal:
                break
            totals = self._survey.map_totals()
            claim = choose_claim(self._list_claims(weights, totals))
            places = [place for place in weights if place.bucket_id == (claim.bucket, claim.created)]
            reachable = [place for place in places if place.group not in failed]
            if not any(weights[place] for place in reachable):
                break
            place, *later = sorted(reachable, key=lambda place: totals[place].oldest)
            # Each portion of folded buckets costs a reading of their shard, so a large sum takes a whole step.
            whole = max(excess, weights[place]) if place.bucket.startswith(FOLDED) else excess
            total, portion = totals[place], min(excess - lost.total(), math.ceil(whole / PORTIONS))
            entry_weight = claim.weight / sum(totals[place].entries for place in places)
            is_weighed = of_blocks and 2 * sum(totals[place].block_bytes for place in places) >= claim.weight
            command = DropTrash(
                bucket=place.bucket,
                created=place.created,
                through=max(totals[later[0]].oldest, self._add_tolerance(total.oldest)) if later else END_OF_TIME,
                limit=DROPPED_MAX if is_weighed else min(DROPPED_MAX, math.ceil(portion / entry_weight)),
                bytes_max=portion if of_blocks else 0,
            )
            unit = 0.0 if is_weighed else entry_weight
            try:
                await self._drop(place, total, command, _Portion(weight=portion, of=weights[place], unit=unit), lost)
                await self._survey.read_after_drop(place)
                self._outages.pop(place.group, None)
            except DwError as error:
                _log.warning(
                    "the trash of a shard cannot give way",
                    shard=place.group,
                    error=str(error),
                    hint="see `dwctl raft status`",
                )
                failed.add(place.group)
                self._outages[place.group] = (self._outages.get(place.group, (now, now))[0], now)
        return lost

    async def report_late_drops(self) -> Counter[Place]:
        """Reports the drops that committed without an answer, and returns the weight that they took off devices."""
        now, lost = self._clock.monotonic(), Counter[Place]()
        self._doubts = {place: doubt for place, doubt in self._doubts.items() if now < doubt.sent_at + DOUBT_SECONDS}
        totals, readable = self._survey.map_totals() if self._doubts else {}, set(self._survey.shards)
        for place, doubt in list(self._doubts.items()):
            if place.group not in readable:
                continue
            try:  # the survey also lacks a bucket that it has folded
                before, after = doubt.before, totals.get(place) or await self._survey.read_total(place)
            except DwError:
                readable.remove(place.group)
                continue
            if after is None or after.oldest > before.oldest:
                del self._doubts[place]
                self._outages.pop(place.group, None)
                lost[place] = doubt.block_weight
                self._report(before, max(1, before.entries - (after.entries if after else 0)))
        return +lost

    async def _drop(
        self, place: Place, total: TrashTotal, command: DropTrash, portion: _Portion, lost: Counter[Place]
    ) -> None:
        """Runs the command for the place's bucket, or for the oldest of its folded ones, and adds to `lost`."""
        buckets = [total]
        if place.bucket.startswith(FOLDED):
            through = self._add_tolerance(total.oldest, max(AGE_SHARE, portion.weight / max(1, portion.of)))
            buckets, command = await self._choose_folded(place, through, portion), replace(command, through=through)

        async def drop(bucket: TrashTotal) -> None:
            own, block_weight = Place(place.group, bucket.bucket, bucket.created), min(command.bytes_max, portion.of)
            self._doubts[own] = _Doubt(
                before=bucket, block_weight=block_weight // len(buckets), sent_at=self._clock.monotonic()
            )
            addressed = replace(command, bucket=bucket.bucket, created=bucket.created)
            receipt = await self._meta.shard(place.group, addressed, deadline=self._deadline())
            del self._doubts[own]
            if receipt.count:
                lost[place] += portion.weigh(receipt.count, receipt.size)
                self._report(bucket, receipt.count)
            if not command.bytes_max and (deleted := find_record(self._meta.view, *own.bucket_id)):
                await Trash(self._meta, self._clock).forget_if_empty(deleted)  # its records are a part of the gain

        await for_each_concurrent(buckets, drop, at_once=BUCKETS_AT_ONCE)
        if len(self._losses.unrecorded) >= FOLDED_MAX:  # further portions would overfill that queue
            await self._losses.record_events()

    async def _choose_folded(self, place: Place, through: Stamp, portion: _Portion) -> list[TrashTotal]:
        chosen, weight = list[TrashTotal](), 0
        async for total in self._survey.iter_folded(place, through):
            chosen.append(total)
            weight += portion.weigh(total.entries, total.block_bytes)
            if weight >= portion.weight or len(chosen) == FOLDED_MAX:
                break
        return chosen

    def _list_claims(self, weights: Weights, totals: Mapping[Place, TrashTotal]) -> list[Claim]:
        view, places = self._meta.view, defaultdict[BucketId, list[Place]](list)
        for place in weights:
            places[place.bucket_id].append(place)
        return [
            Claim(
                bucket=bucket,
                created=created,
                owner=(owner := self._survey.find_owner(bucket, created)),
                weight=weight,
                size=sum(totals[place].size for place in own),
                bucket_quota=view.quota(Holder.BUCKET, bucket).bytes if exists(view, bucket, created) else 0,
                owner_quota=view.quota(Holder.USER, owner).bytes,
            )
            for (bucket, created), own in places.items()
            if (weight := sum(weights[place] for place in own))
        ]

    def _add_tolerance(self, oldest: Stamp, share: float = AGE_SHARE) -> Stamp:
        age_ms = self._clock.unix_ms() - stamp_ms(oldest)
        return stamp_from_unix_ms(stamp_ms(oldest) + max(SPAN_MS_MIN, int(share * age_ms)))

    def _report(self, total: TrashTotal, entries: int) -> None:
        age_seconds = max(0, self._clock.unix_ms() - stamp_ms(total.oldest)) / 1000
        self._losses.report(total.bucket, Loss.EVICTED, entries, age_seconds)

    def _deadline(self) -> float:
        return self._clock.monotonic() + COMMAND_SECONDS
