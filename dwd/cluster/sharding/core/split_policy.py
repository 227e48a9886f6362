"""Decides whether and where a shard is split: for its load, for its size, or for the load that is forecast."""

from dataclasses import replace

from dwd.base.units import format_duration
from dwd.cluster.sharding.core.criteria import Criteria
from dwd.cluster.sharding.core.decisions import Action, Decision, Hold
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.cluster.sharding.core.forecast import CHECKS_MIN, ERROR_MAX, HORIZON
from dwd.cluster.sharding.core.keys import KeyLoad, Median, Spread, find_load_median, key_text
from dwd.cluster.sharding.core.rules import Rules
from dwd.cluster.sharding.core.watch import Watch

OBJECTS_MIN = 2
"""The fewest objects that a shard needs to be split by size. A single object, however large, has no median key."""


def needs_split(shard: ShardFacts, watch: Watch, criteria: Criteria) -> bool:
    large = watch.large if shard.objects >= OBJECTS_MIN else 0
    return max(watch.busy, large, watch.foreseen) >= criteria.hot_windows


def plan_shard_split(shard: ShardFacts, watch: Watch, keys: KeyLoad, rules: Rules, criteria: Criteria) -> Decision:
    """Chooses where to split a shard. If the load gives no split key, a large shard is split at its median key."""
    is_large = watch.large >= criteria.hot_windows
    split = Decision(
        shard=shard.group,
        action=Action.SPLIT,
        seen="",
        arguments={"shard": str(shard.group)},
        aim="split",
        keeps_gap=rules.is_gap_explicit or not is_large,
        is_for_size=is_large,
    )
    median = find_load_median(keys, shard.start, shard.end, trickle=rules.idle_threshold)
    if watch.busy >= criteria.hot_windows:
        pressure = rules.load_pressure(shard)
        split = _split_by_load(
            replace(split, seen=f"{pressure}; busy for {watch.busy} windows"), median, pressure.share
        )
    elif watch.foreseen >= criteria.hot_windows:
        split = _split_by_forecast(split, watch, median, rules)
    if is_large and (split.held or not split.seen):
        return _split_at_key_median(replace(split, seen=str(rules.size_pressure(shard)), held=None))
    return split


def describe_load_spread(median: Median) -> str:
    """Describes how the load is distributed over the keys, and what that means for a split."""
    match median.spread:
        case Spread.IDLE:
            return "too few requests for specific keys to find a load median"
        case Spread.SHARED:
            return f"the load median is {key_text(median.key)}, with {median.left_share:.0%} of the load before it"
        case Spread.SINGLE_KEY:
            key, share = key_text(median.hottest), median.hottest_share
            return f"the single key {key} has {share:.0%} of the load, and a key cannot be split"
        case Spread.MOVING:
            return "the load moves through the key range, so a split would leave all of it on one side"


def _split_by_load(split: Decision, median: Median, share: float) -> Decision:
    """Returns the decision with the load median as its split key, or deferred if such a split would not help.

    `share` is the current or forecast load relative to the limit.
    """
    holds = {Spread.IDLE: Hold.NO_KEYS, Spread.SINGLE_KEY: Hold.SINGLE_KEY, Spread.MOVING: Hold.MOVING_LOAD}
    if median.spread is Spread.SINGLE_KEY and median.key and share * (1 - median.hottest_share) >= 1:
        split = split.with_remark(f"the other keys are above the limit even without {key_text(median.hottest)}")
    else:
        split = split.with_remark(describe_load_spread(median), holds.get(median.spread))
    if split.held:
        return split
    return replace(split, arguments={**split.arguments, "at": median.key.hex()}, aim=f"split at {key_text(median.key)}")


def _split_by_forecast(split: Decision, watch: Watch, median: Median, rules: Rules) -> Decision:
    forecaster, limit = watch.forecaster, rules.operations_limit
    when = format_duration((forecaster.predict_windows_to_limit(limit) or HORIZON) * rules.window_seconds)
    seen = f"{forecaster.load:,.0f} operations/s; the forecast reaches the limit of {limit:,.0f} in {when}"
    split, error = replace(split, seen=seen), forecaster.error
    if error is None:
        return split.with_remark(f"fewer than {CHECKS_MIN} forecasts have been validated so far", Hold.FORECAST_ERROR)
    remark = f"past forecasts were off by {error:.0%}; the limit is {ERROR_MAX:.0%}"
    if not forecaster.is_accurate:
        return split.with_remark(remark, Hold.FORECAST_ERROR)
    if median.spread is Spread.IDLE:
        return _split_at_key_median(split.with_remark(remark).with_remark(describe_load_spread(median)))
    return _split_by_load(split.with_remark(remark), median, forecaster.forecast(HORIZON) / limit)


def _split_at_key_median(split: Decision) -> Decision:
    return replace(split, aim="split at the key median")
