"""What operators ask for, through whichever node. The jobs are planned and started as the admin API does it."""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

from dwd.base.errors import DwError
from dwd.base.ids import GroupId, JobId, NodeId
from dwd.meta.core.control.job_rows import JobWish
from dwd.meta.core.control.rows import shard_key
from tests.sim.clients import BUCKET

if TYPE_CHECKING:
    from tests.sim.shards.node import ShardNode
    from tests.sim.shards.world import ShardWorld

ASK_SECONDS = 5.0
SHARDS_MAX = 3
"""Operators merge rather than split from here on."""


class Operators:
    """Each call raises what the node answers, and CancelledError where that dies."""

    def __init__(self, world: ShardWorld) -> None:
        self._world, self._rng = world, world.workload_rng

    async def split(self, shard: GroupId, key: str = "") -> JobId:
        at = {"at": shard_key(BUCKET, key).hex()} if key else {}
        return await self._start("shard.split", {"shard": str(shard), **at})

    async def merge(self, left: GroupId) -> JobId:
        return await self._start("shard.merge", {"shard": str(left)})

    async def move(self, shard: GroupId, source: NodeId, target: NodeId) -> JobId:
        return await self._start("shard.move", {"shard": str(shard), "from": f"n{source}", "to": f"n{target}"})

    async def ask(self, job: JobId, wish: JobWish) -> None:
        node = self._node()
        await node.run(lambda _: node.book.ask(job, wish, deadline=self._world.loop.time() + ASK_SECONDS))

    async def anything(self) -> None:
        """Asks for one thing by chance. Most of it is refused, because another operator was faster."""
        world, rng = self._world, self._rng
        shards, shard, chance = world.shards(), world.any_shard(), rng.below(100)
        live = [job.id for job in world.chronicle.jobs.values() if job.end is None]
        with suppress(DwError):
            if chance < 4 and live:
                await self.ask(live[rng.below(len(live))], JobWish.CANCEL)
            elif chance < 20:
                await self.move(shard, world.any_node().id, world.any_node().id)
            elif rng.below(SHARDS_MAX) < len(shards) - 1:
                await self.merge(shard)
            else:
                await self.split(shard, f"k{rng.below(world.plan.keys):02}" if rng.below(2) else "")

    async def _start(self, kind: str, arguments: dict[str, str]) -> JobId:
        node, deadline = self._node(), self._world.loop.time() + 3 * ASK_SECONDS
        job: JobId
        job, _ = await node.run(
            lambda _: node.book.start(kind, arguments, agreed="", force=True, asked_by="sim", deadline=deadline)
        )
        return job

    def _node(self) -> ShardNode:
        nodes = [node for node in self._world.nodes if node.ready]
        if not nodes:
            raise asyncio.CancelledError
        return nodes[self._rng.below(len(nodes))]
