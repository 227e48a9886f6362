"""Stops the voter cleanly again and again, and causes a fault at a drawn step of its handover."""

import asyncio
from contextvars import copy_context
from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.meta.vote_handover import hand_over_votes
from tests.sim.process import SimNode
from tests.sim.watching import Checker
from tests.support.raft.handover_steps import STEPS, find_step

FAULTS = (
    "voter crashes",
    "voter loses power",
    "mirror crashes",
    "mirror loses power",
    "both lose power",
    "link is cut",
    "link to the mirror is cut",
    "link to the voter is cut",
)
HAND_OVER_SECONDS = 1.0


class HandingNode(SimNode):
    async def _prepare_stop(self, host, client):
        await host.drain_leaderships()
        await hand_over_votes(host, client.view, self.clock, seconds=HAND_OVER_SECONDS)


class Handovers(Checker):
    """Watches the replicas only to time its faults."""

    def __init__(self, world, rng):
        super().__init__(world.watch)
        self._world, self._rng = world, rng
        self._planned = None

    async def run(self):
        world, self._context = self._world, copy_context()
        while not world.nemesis.is_healing:
            await asyncio.sleep(self._rng.uniform(0.2, 1.5))
            voter = world.leader(CONTROL_GROUP)
            if voter is None or world.nemesis.is_healing:
                continue
            step, fault = STEPS[self._rng.below(len(STEPS))], FAULTS[self._rng.below(len(FAULTS))]
            self._planned = (step, fault, voter) if self._rng.below(4) else None
            await self.restart(voter)
            self._planned = None

    async def restart(self, node):
        """Stops the node cleanly, and starts it again. Returns whether the other node led every group meanwhile."""
        world = self._world
        stopping = world.loop.create_task(node.stop())
        await asyncio.wait([stopping])  # it is canceled if the node is killed
        has_moved = all(world.leader(group) not in {None, node} for group in world.groups())
        world.counts["handovers" if has_moved else "stops without a handover"] += 1
        await asyncio.sleep(0.2)
        if not node.up:
            node.start()
        return has_moved

    def effects(self, state, effects):
        del effects
        if self._planned is None or self._world.nemesis.is_healing or find_step(state) != self._planned[0]:
            return
        (step, fault, voter), self._planned = self._planned, None
        self._world.counts[f"fault at: {step}"] += 1
        delay = self._rng.uniform(0, 0.006) if self._rng.below(2) else 0
        self._world.loop.call_later(delay, partial(self._cause, fault, voter), context=self._context)

    def _cause(self, fault, voter):
        nemesis = self._world.nemesis
        (mirror,) = (node for node in self._world.nodes if node is not voter)
        if nemesis.is_healing:
            return
        for node, name in ((voter, "voter"), (mirror, "mirror")):
            if fault.startswith((name, "both")):
                nemesis.fell(node, power="power" in fault)
        links = {"link to the mirror is cut": (voter.id, mirror.id), "link to the voter is cut": (mirror.id, voter.id)}
        if fault.startswith("link"):
            nemesis.cut({link for name, link in links.items() if fault in {name, "link is cut"}})
