"""The faults of `tests.sim.nemesis`, with operators who split, merge and move, and with faults aimed at their jobs."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from dwd.cluster.sharding.resharder import Resharder
from dwd.meta.core.control.job_rows import JobWish
from tests.sim.nemesis import Nemesis
from tests.sim.shards.chronicle import Job, Moment
from tests.sim.shards.node import JOBS, ShardNode
from tests.support.fakes.virtual_time import SeededRng

if TYPE_CHECKING:
    from tests.sim.shards.world import ShardWorld

OPERATOR_SECONDS = 0.3
"""Between two wishes of operators, on average."""
PAST_THE_LEASE_SECONDS = 2 * JOBS.lease
STRAGGLE_SECONDS = 4.0
FOUNDING_STEPS = 400
"""About so many changes to its disk take a voter from a closed shard to its children."""


class ShardNemesis(Nemesis):
    _world: ShardWorld

    def __init__(self, world: ShardWorld, rng: SeededRng) -> None:
        super().__init__(world, rng)
        self._lost_in: set[int] = set()
        self._faults["stale_map"] = lambda: self._stale_map(world.any_node())
        self.ambushes: dict[str, Callable[[Job], None]] = {
            "kill_runner": lambda job: self._kill(world.node(job.runner), power=True, seconds=PAST_THE_LEASE_SECONDS),
            "pause_runner": lambda job: self._stand_still(world.node(job.runner), PAST_THE_LEASE_SECONDS),
            "cancel": lambda job: self._later(0, partial(world.operators.ask, job.id, JobWish.CANCEL)),
            "blackout": lambda _: self._blackout(),
            "kill_voter": lambda job: self._kill(self._voter(job), power=True),
            "voter_dies_in_write": lambda job: self._voter(job).disk.die_after(self._rng.below(FOUNDING_STEPS)),
            "voter_full": lambda job: self._fill(self._voter(job)),
            "voter_lost": lambda job: self._lose(self._voter(job)),
            "voter_stale": lambda job: self._stale_map(self._voter(job)),
        }
        world.chronicle.listeners.append(self._ambush)

    async def run(self) -> None:
        if self._world.plan.script is None:
            await asyncio.gather(super().run(), self._operate())

    async def heal(self) -> None:
        await super().heal()
        for node in self._world.nodes:
            node.hears_control = True

    async def _operate(self) -> None:
        while not self._healing:
            self._later(0, self._world.operators.anything)
            await asyncio.sleep(self._rng.uniform(0, 2 * OPERATOR_SECONDS))

    def _ambush(self, moment: Moment, job: Job) -> None:
        plan = self._world.plan
        if moment is Moment.CLOSED and plan.ambushes and not self._healing and not self._rng.below(3):
            self._straggle(self._voter(job))
        if not self._healing and self._rng.uniform(0, 1) < plan.ambushes:
            name = sorted(self.ambushes)[self._rng.below(len(self.ambushes))]
            self._world.counts[f"fault {name}"] += 1
            self._world.counts["faults"] += 1
            self.ambushes[name](job)

    def _stale_map(self, node: ShardNode) -> None:
        node.hears_control = False
        self._after(self._seconds(1.0, 8.0), lambda: setattr(node, "hears_control", True))

    def _straggle(self, node: ShardNode) -> None:
        """The closed shard lives on for a voter that founds no children, and that voter's old map still names it."""
        if node.host is not None:
            self._stale_map(node)
            node.workers.pause(Resharder.name)
            self._after(STRAGGLE_SECONDS, partial(node.workers.resume, Resharder.name))

    def _voter(self, job: Job) -> ShardNode:
        voters = job.began.voters if job.began else (job.runner,)
        return self._world.nodes[voters[self._rng.below(len(voters))] - 1]

    def _may_harm(self) -> bool:
        """A resharding loses one disk at most. Its parent may be whole again while its children still lack that one."""
        under_way = {one.id for one in self._world.chronicle.topology.shard_map.reshardings}
        if under_way & self._lost_in or not super()._may_harm():
            return False
        self._lost_in = under_way
        return True
