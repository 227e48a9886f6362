"""Takes pictures of the cluster, and has goals judged by them. It changes nothing.

It works while things are broken: what does not answer in time is left out, and the snapshot says so.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TypeVar

from dwd.base.ids import CONTROL_GROUP, GroupId, LayoutEpoch
from dwd.base.policy import Goal
from dwd.blocks.placement.goals import policy_of
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.survival.core.goals import BucketGoal, GoalChecker, GoalStatus
from dwd.cluster.survival.core.snapshot import BlockCounts, SurvivalSnapshot, block_counts_of
from dwd.meta.core import absences
from dwd.meta.core.command_versions import too_early
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import EVERY_BUCKET, GetCounts, GetHoldings, Holding
from dwd.runtime.concurrency import fan_out

K = TypeVar("K")
T = TypeVar("T")

ASK_SECONDS = 5.0
"""All shards together get this long."""
ASKED_AT_ONCE = 16


class Assessor:
    """Its calls raise Unavailable where this node has no local control state."""

    def __init__(self, survey: Survey) -> None:
        self.survey = survey
        self._meta, self._clock = survey.meta, survey.clock

    def require_version(self, what: str) -> None:
        """Raises Conflict while some node may run a daemon that would ignore `what`."""
        if self._meta.version(CONTROL_GROUP) < absences.VERSION:
            raise too_early(what, absences.VERSION)

    async def picture(self) -> SurvivalSnapshot:
        survey = self.survey
        groups, spaces, (stock, epochs) = await asyncio.gather(
            survey.settled_groups(), survey.fleet.spaces(), self._stored()
        )
        topology = self._meta.view.topology()
        named = (row.epoch for row in topology.layouts if row.epoch in epochs or (stock.silent and not row.retired))
        return SurvivalSnapshot(
            topology=topology,
            devices=tuple(survey.topology.devices().values()),
            layout=survey.layout(),
            in_use=tuple(layout for layout in map(survey.topology.layout_of, named) if layout is not None),
            groups=groups,
            spaces=spaces,
            stock=stock,
            now_ms=self._clock.unix_ms(),
        )

    async def verdicts(self, buckets: Sequence[BucketRow]) -> list[tuple[BucketGoal, GoalStatus]]:
        """Returns the goal status of each bucket that has a goal."""
        topology = self._meta.view.topology()
        policies = {row.name: policy for row in buckets if (policy := policy_of(row, topology)).goal is not Goal.NONE}
        if not policies:
            return []
        shards = {name: self._meta.holders(name) for name in policies}
        picture, told = await asyncio.gather(
            self.picture(), self._each([(name, group) for name in policies for group in shards[name]], self._holdings)
        )
        aims = []
        for name, policy in policies.items():
            held = (one for group in shards[name] for one in told.get((name, group), ()))
            stock = block_counts_of(held, (group for group in shards[name] if (name, group) not in told))
            aims.append(BucketGoal(bucket=name, policy=policy, shards=shards[name], stock=stock))
        return await self.survey.aside(partial(_judged, picture, aims))

    async def _stored(self) -> tuple[BlockCounts, frozenset[LayoutEpoch]]:
        async def ask(group: GroupId, deadline: float) -> tuple[Sequence[Holding], list[LayoutEpoch]]:
            counts = await self._meta.read_group(group, GetCounts(), deadline=deadline)
            held = await self._holdings((EVERY_BUCKET, group), deadline)
            if counts.blocks and not held:  # an earlier daemon knows only of single buckets
                raise too_early("counting all blocks", absences.VERSION)
            return held, [use.epoch for use in counts.epochs if use.blocks]

        shards = self._meta.shards()
        told = await self._each(shards, ask)
        stock = block_counts_of(
            (one for held, _ in told.values() for one in held), (g for g in shards if g not in told)
        )
        return stock, frozenset(epoch for _, epochs in told.values() for epoch in epochs)

    async def _holdings(self, of: tuple[str, GroupId], deadline: float) -> Sequence[Holding]:
        bucket, group = of
        return (await self._meta.read_group(group, GetHoldings(bucket=bucket), deadline=deadline)).holdings

    async def _each(self, things: Sequence[K], ask: Callable[[K, float], Awaitable[T]]) -> dict[K, T]:
        """Returns the answers that came in time."""
        deadline = self._clock.monotonic() + ASK_SECONDS
        return await fan_out(things, lambda thing: ask(thing, deadline), at_once=ASKED_AT_ONCE)


def _judged(picture: SurvivalSnapshot, aims: Sequence[BucketGoal]) -> list[tuple[BucketGoal, GoalStatus]]:
    judge = GoalChecker(picture)
    return [(aim, judge.judge(aim)) for aim in aims]
