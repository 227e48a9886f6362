"""Drops the oldest entries of the trash across shards, and measures how much of its reach that costs.

The caller says how much may stay, not how much must go. Nodes that run short together thus free the space only once.
"""

from __future__ import annotations

import math
from collections.abc import Collection

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import GroupId, stamp_from_unix_ms, stamp_ms
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS
from dwd.features.context import FeatureContext
from dwd.features.trash.core.headroom import RecentPeak
from dwd.features.trash.signals import EVICTED
from dwd.features.trash.survey import get_survey
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.trash.commands import DROPPED_MAX, DropTrash, TrashTotal
from dwd.meta.trash.settings import trash_seconds

COMMANDS_MAX = 16
COMMAND_SECONDS = 3.0
SKIP_SECONDS = 10.0
"""How long a shard that failed a command is left out. Younger entries of other shards go instead."""
AGE_SHARE = 0.05
"""One command drops entries whose age is within this share of the oldest. The order across shards is that exact."""
SPAN_MS_MIN = 250

_log = structlog.get_logger("dwd.meta")


class Evictor:
    def __init__(self, context: FeatureContext) -> None:
        self._meta, self._clock, self._survey = context.meta, context.clock, get_survey(context)
        self._failed_at: dict[GroupId, float] = {}
        self._usual_reach = RecentPeak(2 * DAY_SECONDS)
        self._reach_lost, self.evicted_at = 0.0, -math.inf

    def get_reach_lost(self) -> float:
        """Returns the share of its recent reach that the trash lost, if it gave way within the last hour."""
        return self._reach_lost if self._clock.monotonic() < self.evicted_at + HOUR_SECONDS else 0.0

    async def shrink(
        self, groups: Collection[GroupId], *, block_bytes: float = math.inf, meta_bytes: float = math.inf
    ) -> bool:
        """Drops entries until these shards together keep at most the given bytes. Returns whether more must go.

        Entries that arrive meanwhile take no new space, so they do not add to what must go.
        """
        now = self._clock.monotonic()
        self._failed_at = {group: at for group, at in self._failed_at.items() if now < at + SKIP_SECONDS}
        block_excess = meta_excess = math.inf
        for _ in range(COMMANDS_MAX):
            shards = self._survey.shards
            totals = [(group, total) for group in groups if group in shards for total in shards[group].trash]
            block_excess = min(block_excess, sum(total.block_bytes for _, total in totals) - block_bytes)
            meta_excess = min(meta_excess, sum(total.meta_bytes for _, total in totals) - meta_bytes)
            candidates = [(group, total) for group, total in totals if group not in self._failed_at]
            if not candidates or max(block_excess, meta_excess) <= 0:
                return False
            group, oldest = min(candidates, key=lambda candidate: candidate[1].oldest)
            try:
                receipt = await self._drop(group, oldest, block_excess, meta_excess)
            except DwError as error:
                _log.warning("the trash of a shard cannot give way", shard=group, error=str(error))
                self._failed_at[group] = self._clock.monotonic()
            else:
                block_excess -= receipt.size
                meta_excess -= receipt.count * oldest.meta_bytes / max(1, oldest.entries)
        return True

    async def _drop(self, group: GroupId, oldest: TrashTotal, block_excess: float, meta_excess: float) -> Receipt:
        age_ms = max(0, self._clock.unix_ms() - stamp_ms(oldest.oldest))
        through = stamp_from_unix_ms(stamp_ms(oldest.oldest) + max(SPAN_MS_MIN, int(AGE_SHARE * age_ms)))
        if meta_excess > 0:
            entries = math.ceil(meta_excess * oldest.entries / max(1, oldest.meta_bytes))
            command = DropTrash(through=through, limit=min(entries, DROPPED_MAX))
        else:
            command = DropTrash(through=through, bytes_max=math.ceil(block_excess))
        receipt = await self._meta.shard(group, command, deadline=self._clock.monotonic() + COMMAND_SECONDS)
        if receipt.count:
            EVICTED.add(receipt.count)
            self._record_reach(age_ms / 1000, trash_seconds(self._meta.view.topology(), oldest.bucket))
        await self._survey.read_shard(group, linearizable=True)
        return receipt

    def _record_reach(self, age_seconds: float, period_seconds: int) -> None:
        """Measures the reach as a share of the period. Before the trash first gives way, that share is 1."""
        self.evicted_at = self._clock.monotonic()
        reach = age_seconds / period_seconds if age_seconds < period_seconds else 1.0
        usual = self._usual_reach.add(reach, self.evicted_at, initial=1.0)
        self._reach_lost = 1 - reach / usual if usual else 0.0
