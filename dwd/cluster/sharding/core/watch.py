"""The load history that the shard balancer keeps for one shard across measurement windows."""

import math

from dwd.cluster.sharding.core.decisions import Action, Hold
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.cluster.sharding.core.forecast import Forecaster, Seasons
from dwd.cluster.sharding.core.rules import Rules

COOLED = 0.8
"""The fraction of the split limit below which a shard's load must fall to reset its count of overloaded windows.

A load that hovers around the limit therefore does not reset the count.
"""


class Watch:
    """Counts the consecutive windows in which a shard was busy, large or cold. `rest` is its cooldown in windows."""

    def __init__(self, shard: ShardFacts, seasons: Seasons, rules: Rules) -> None:
        self.start = shard.start
        self.forecaster = Forecaster(seasons, rules.window_seconds)
        self.busy = self.large = self.foreseen = 0
        self.cold = 0
        """The number of windows for which the shard and its right neighbor together were below the merge limit."""
        self.rest = 0
        self.told: dict[Action, Hold] = {}
        """Why each action was last deferred, so that the same reason is not recorded twice."""
        self.refusal = ""
        """Why the last job was refused, so that the same reason is not recorded twice."""

    def observe(self, shard: ShardFacts, right: ShardFacts | None, rules: Rules, now_ms: int) -> None:
        self.rest = max(0, self.rest - 1)
        self.forecaster.observe(shard.load.operations, now_ms)
        criteria = rules.criteria
        if criteria is None:
            self.busy = self.large = self.foreseen = self.cold = 0
            return
        self.busy = 0 if rules.splits_only_by_size else _update_streak(self.busy, rules.load_pressure(shard).share)
        self.large = _update_streak(self.large, rules.size_pressure(shard).share)
        crosses = criteria.forecasts and self.forecaster.predict_windows_to_limit(rules.operations_limit) is not None
        self.foreseen = self.foreseen + 1 if crosses else 0
        together = (
            rules.compute_highest_pressure(shard, right).share * criteria.split_at
            if right and right.leader
            else math.inf
        )
        self.cold = self.cold + 1 if together < criteria.merge_below else 0
        if not (self.busy or self.large or self.foreseen):
            self.told.pop(Action.SPLIT, None)
        if not self.cold:
            self.told.pop(Action.MERGE, None)


def _update_streak(windows: int, share: float) -> int:
    return windows + 1 if share >= 1 else windows if share >= COOLED else 0
