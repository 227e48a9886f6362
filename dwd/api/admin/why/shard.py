"""Explains a shard's key range, its resharding jobs, and why it is not split despite high load."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.snapshot import ClusterSnapshot, GroupSnapshot
from dwd.api.admin.why import group, job
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.cluster.sharding.busy import jobs_by_shard
from dwd.cluster.sharding.core.decisions import Action, DecisionRow
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.cluster.sharding.core.keys import Median, Spread, find_load_median, key_text
from dwd.cluster.sharding.core.rules import Rules, read_sharding_rules
from dwd.cluster.sharding.core.split_policy import describe_load_spread

NAMED_MAX = 8
"""The most hot shards listed for a bucket or the cluster."""


async def explain(context: AdminContext, snapshot: ClusterSnapshot, found: GroupSnapshot) -> Explanation:
    """Explains a shard. Raises NotFound if it has just been removed from the shard map."""
    number, survey = GroupId(found.group), context.shards.survey
    shard, rules = await survey.shard(number), read_sharding_rules(context.meta.view.topology())
    waiting = describe_resharding_waits(context, {number}) or job.list_affecting_jobs(
        context, {str(number)}, arguments={"group"}
    )
    if not waiting and rules.compute_highest_pressure(shard).share >= 1:
        median = find_load_median(
            await survey.read_key_load(shard), shard.start, shard.end, trickle=rules.idle_threshold
        )
        last = None
        if snapshot.has_leader(CONTROL_GROUP):
            with suppress(DwError):  # the rest of the answer is still worth having
                last = next(iter(await context.shards.store.list_decisions(number, 1)), None)
        waiting = (explain_unsplit_shard(shard, rules, median, last),)
    result = group.explain(snapshot, found, waiting)
    keys = f"keys from {key_text(shard.start) or 'the first'} to {key_text(shard.end) or 'the last'}"
    return replace(
        result,
        standing="; ".join(
            (result.standing, keys, *([str(rules.compute_highest_pressure(shard))] if shard.leader else []))
        ),
    )


def explain_unsplit_shard(shard: ShardFacts, rules: Rules, median: Median, last: DecisionRow | None) -> Reason:
    """Explains why a shard is not split although it exceeds its size or load limit.

    `last` is the latest decision of automatic sharding about this shard.
    """
    about, number = f"shard {shard.group}, which is over its limit,", shard.group
    if rules.size_pressure(shard).share < 1 and median.spread in {Spread.SINGLE_KEY, Spread.MOVING}:
        return Reason(
            about=about, waits_for=f"less load: {describe_load_spread(median)}", next=f"dwctl shard hot {number}"
        )
    if rules.criteria is None or (rules.splits_only_by_size and rules.size_pressure(shard).share < 1):
        what = f"an operator, because the mode is {rules.mode}"
        return Reason(about=about, waits_for=what, next=f"dwctl shard split {number}")
    if rules.paused:
        return Reason(about=about, waits_for="an operator to resume the sharding mode", next="dwctl shard mode resume")
    if last is not None and last.held and last.action == Action.SPLIT:
        what = "; ".join((f"a split that was postponed ({last.held})", *last.considered[-1:]))
        return Reason(about=about, waits_for=what, next=f"dwctl shard history {number}")
    mode = rules.chosen if rules.splits_only_by_size else rules.mode
    what = f"the {mode} mode to split it after {rules.criteria.hot_windows} windows over the limit"
    return Reason(about=about, waits_for=what)


def describe_resharding_waits(context: AdminContext, shards: Collection[int]) -> tuple[Reason, ...]:
    """Finds the splits, merges and moves that change or create these shards, and describes what each is waiting for."""
    view = context.meta.view
    jobs = {row.job for number, row in jobs_by_shard(view).items() if number in shards}
    for resharding in view.topology().shard_map.reshardings:
        if any(child.group in shards for child in resharding.children):
            jobs.add(resharding.job)
    return tuple(job.describe_job_wait(row) for row in view.live_jobs() if row.job in jobs)


async def list_shard_reasons(context: AdminContext, shards: Collection[int]) -> tuple[Reason, ...]:
    """Describes what these shards are waiting for.

    It lists their unfinished splits, merges and moves, and then the most overloaded shards that have no such job.
    """
    view = context.meta.view
    busy = jobs_by_shard(view)
    without_job = [
        shard
        for shard in await context.shards.survey.fetch_shards()
        if shard.group in shards and shard.group not in busy
    ]
    return (
        *describe_resharding_waits(context, shards),
        *explain_hottest_shards(without_job, read_sharding_rules(view.topology())),
    )


def explain_hottest_shards(shards: Collection[ShardFacts], rules: Rules) -> Iterator[Reason]:
    for shard in sorted(shards, key=lambda facts: -rules.compute_highest_pressure(facts).share)[:NAMED_MAX]:
        if (pressure := rules.compute_highest_pressure(shard)).share >= 1:
            what = f"a split, or less load: it has {pressure}"
            yield Reason(about=f"shard {shard.group}", waits_for=what, next=f"dwctl why shard/{shard.group}")
