"""Takes read-only snapshots of the cluster, and checks the buckets' survival goals against them.

A survival goal names the kind of failure domain, such as a zone, whose loss a bucket must survive. The assessor also
works during an outage. The snapshot then omits the nodes and shards that time out, and records that they are missing.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace
from functools import partial

from dwd.base.ids import GroupId, LayoutEpoch, NodeId
from dwd.base.policy import Goal
from dwd.blocks.placement.goals import policy_of
from dwd.cluster.decommission.core.node_reports import NodeReports
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.survival.core.goals import BucketGoal, GoalChecker, GoalStatus
from dwd.cluster.survival.core.snapshot import BlockCounts, SurvivalSnapshot, sum_block_counts
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import EVERY_BUCKET, GetCounts, GetHoldings, Holding
from dwd.runtime.concurrency import fan_out

ASK_SECONDS = 5.0
"""The timeout for querying all shards."""
ASKED_AT_ONCE = 16
AGAIN_SECONDS = 2.0


class Assessor:
    """Assesses the cluster's fault tolerance. Methods raise Unavailable if this node has no copy of the topology."""

    def __init__(self, survey: Survey) -> None:
        self.survey = survey
        self._meta, self._clock = survey.meta, survey.clock

    async def picture(self) -> SurvivalSnapshot:
        """Takes a snapshot of the groups, devices, layouts and block counts. It waits briefly for elections."""
        survey = self.survey
        groups, reports, (stock, epochs) = await asyncio.gather(
            survey.read_stable_groups(), survey.fleet.reports(), self._read_block_counts()
        )
        return self.build_snapshot(replace(reports, groups=groups, epochs=epochs), stock)

    async def picture_with_retry(self, without: Collection[NodeId] = ()) -> SurvivalSnapshot:
        """Takes a second snapshot if a device outside `without` is silent: a busy disk can miss a short deadline."""
        picture = await self.picture()
        if not picture.describe_silent_devices(without):
            return picture
        await asyncio.sleep(AGAIN_SECONDS)
        return await self.picture()

    def build_snapshot(self, reports: NodeReports, stock: BlockCounts | None = None) -> SurvivalSnapshot:
        """Combines the nodes' reports with this node's copy of the topology and the buckets.

        `stock` replaces the block counts of the reports.
        """
        survey, topology = self.survey, self._meta.view.topology()
        stock = stock or sum_block_counts(reports.holdings, reports.silent_shards)
        named = (
            row.epoch for row in topology.layouts if row.epoch in reports.epochs or (stock.silent and not row.retired)
        )
        devices, layout = survey.topology.devices(), survey.layout()
        return SurvivalSnapshot(
            topology=topology,
            devices=tuple(devices.values()),
            layout=layout,
            in_use=tuple(filter(None, map(survey.topology.layout_of, named))),
            groups=reports.groups,
            spaces=reports.spaces,
            stock=stock,
            now_ms=self._clock.unix_ms(),
            nodes=reports.nodes,
            policies=survey.list_buckets_by_policy(),
            scanned=reports.scanned,
            suspect_devices=reports.list_suspects(devices.values()),
            lacks_layouts=max(reports.epochs, default=0) > (layout.epoch if layout else 0),
        )

    async def check_goals(
        self, buckets: Sequence[BucketRow], picture: SurvivalSnapshot | None = None
    ) -> list[tuple[BucketGoal, GoalStatus]]:
        """Returns the goal status of each bucket that has a goal, in `picture` or else in a new snapshot."""
        topology = self._meta.view.topology()
        policies = {row.name: policy for row in buckets if (policy := policy_of(row, topology)).goal is not Goal.NONE}
        if not policies:
            return []
        shards = {name: self._meta.holders(name) for name in policies}
        snapshot, replies = await asyncio.gather(
            self.picture() if picture is None else asyncio.sleep(0, result=picture),
            self._query_all([(name, group) for name in policies for group in shards[name]], self._read_holdings),
        )
        goals = []
        for name, policy in policies.items():
            held = (holding for group in shards[name] for holding in replies.get((name, group), ()))
            stock = sum_block_counts(held, (group for group in shards[name] if (name, group) not in replies))
            goals.append(BucketGoal(bucket=name, policy=policy, shards=shards[name], stock=stock))
        return await self.survey.aside(partial(_check_goals, snapshot, goals))

    async def _read_block_counts(self) -> tuple[BlockCounts, frozenset[LayoutEpoch]]:
        async def read_counts(group: GroupId, deadline: float) -> tuple[Sequence[Holding], list[LayoutEpoch]]:
            counts = await self._meta.read_group(group, GetCounts(), deadline=deadline)
            held = await self._read_holdings((EVERY_BUCKET, group), deadline)
            return held, [use.epoch for use in counts.epochs if use.blocks]

        shards = self._meta.shards()
        replies = await self._query_all(shards, read_counts)
        stock = sum_block_counts(
            (holding for held, _ in replies.values() for holding in held), (g for g in shards if g not in replies)
        )
        return stock, frozenset(epoch for _, epochs in replies.values() for epoch in epochs)

    async def _read_holdings(self, bucket_shard: tuple[str, GroupId], deadline: float) -> Sequence[Holding]:
        bucket, group = bucket_shard
        return (await self._meta.read_group(group, GetHoldings(bucket=bucket), deadline=deadline)).holdings

    async def _query_all[K, T](self, things: Sequence[K], ask: Callable[[K, float], Awaitable[T]]) -> dict[K, T]:
        """Calls `ask` for all items concurrently, and returns the results that arrive before the timeout."""
        deadline = self._clock.monotonic() + ASK_SECONDS
        return await fan_out(things, lambda thing: ask(thing, deadline), at_once=ASKED_AT_ONCE)


def _check_goals(snapshot: SurvivalSnapshot, goals: Sequence[BucketGoal]) -> list[tuple[BucketGoal, GoalStatus]]:
    checker = GoalChecker(snapshot)
    return [(goal, checker.check_goal(goal)) for goal in goals]
