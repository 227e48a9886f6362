"""Stores the shard balancer's state in the control Raft group, so that it survives a change of leader.

The state consists of past decisions, the daily budget of moved keys, and each shard's daily and weekly load patterns.
"""

import math
from collections import deque
from collections.abc import Mapping

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.cluster.sharding.core.budget import ChangeBudget
from dwd.cluster.sharding.core.decisions import DecisionRow
from dwd.cluster.sharding.core.forecast import Seasons
from dwd.cluster.sharding.core.watch import Watch
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Records, zero_padded_name

DECISIONS_KEPT = 500
SAVE_SECONDS = 3_600.0
SAVES_AT_ONCE = 32
_LEDGER, _SEASONS, _ONE = "shard.ledger", "shard.seasons", "day"


class BalancerStore:
    """The balancer's persistent state, written only by the control leader. Methods raise what `Records` raises."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._decisions = Records("shard.decision", DecisionRow, meta=meta, clock=clock)
        self._ledgers = Records(_LEDGER, ChangeBudget, meta=meta, clock=clock)
        self._seasons = Records(_SEASONS, Seasons, meta=meta, clock=clock)
        self._saved: dict[GroupId, float] = {}

    async def record_decision(self, row: DecisionRow) -> None:
        """Stores a decision, keyed by the control group's log index so that a wrong clock cannot reorder decisions."""
        await self._decisions.put(zero_padded_name(self._meta.position(CONTROL_GROUP)), row)
        await self._decisions.trim(DECISIONS_KEPT)

    async def list_decisions(self, shard: int, limit: int) -> list[DecisionRow]:
        """Returns the latest decisions about a shard, or about all shards if `shard` is 0. The newest comes last."""
        rows = [record.value async for record in self._decisions.each() if shard in {0, record.value.shard}]
        return list(deque(rows, maxlen=limit))

    async def read_budget(self) -> tuple[ChangeBudget, int]:
        """Returns the change budget and its revision."""
        record = await self._ledgers.find(_ONE)
        return (record.value, record.revision) if record else (ChangeBudget(), ABSENT)

    async def save_budget(self, ledger: ChangeBudget, revision: int) -> None:
        """Saves the updated budget. Raises Conflict if another leader has changed it since `revision`."""
        await self._ledgers.put(_ONE, ledger, expected=revision)

    async def load_seasons(self) -> dict[GroupId, Seasons]:
        """Returns the daily and weekly load patterns that earlier control leaders saved."""
        seasons = {}
        if self._meta.view.has_records(_SEASONS):
            seasons = {GroupId(int(record.name)): record.value async for record in self._seasons.each()}
        self._saved = dict.fromkeys(seasons, self._clock.monotonic())
        return seasons

    async def save_seasons(self, watches: Mapping[GroupId, Watch]) -> None:
        """Saves the daily and weekly load patterns of a batch of shards, and removes the patterns of deleted shards.

        The shards whose patterns were saved longest ago come first.
        """
        now = self._clock.monotonic()
        shaped = (group for group, watch in watches.items() if watch.forecaster.seasons.has_daily_pattern)
        for saved, group in sorted((self._saved.get(group, -math.inf), group) for group in shaped)[:SAVES_AT_ONCE]:
            if now - saved >= SAVE_SECONDS:
                await self._seasons.put(zero_padded_name(group), watches[group].forecaster.seasons)
                self._saved[group] = now
        for group in sorted(self._saved.keys() - watches.keys())[:SAVES_AT_ONCE]:
            await self._seasons.remove(zero_padded_name(group))
            del self._saved[group]
