"""The simulated cluster of `tests.sim.world` on a network that half works. All its checkers stay, and these are added:

* liveness: a node with a path to a majority completes reads and writes again in time;
* loops: no route leads through its own target;
* probing: tests of a link are bounded, and end once all is healed;
* return: all routes are direct again soon after that.
"""

import asyncio
from collections.abc import Coroutine
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from tests.linearizability.events import Op
from tests.sim.clients import Client
from tests.sim.plan import Plan, plan_of
from tests.sim.process import SimNode
from tests.sim.routes.nemesis import SHAPES, LinkNemesis
from tests.sim.routes.network import RoutedNetwork, SimRoutes
from tests.sim.world import World
from tests.support.fakes.virtual_time import SeededRng, VirtualLoop

PAUSE_SECONDS = 0.25
AIM_SECONDS, AIMED_AT = 3.0, ("one_link", "one_way", "ring", "narrow")
"""The longest gap when one of these shapes meets a sound network."""
GAP_SECONDS_MAX = 8.0
"""After any other change, which may take several hops and an election."""
TESTS_MAX, TESTS_SECONDS = 60, 10.0
"""One node asks another for at most so many echoes in so many seconds."""
RETURN_SECONDS_MAX = 12.0
CALM_SECONDS = 3.0


def route_plan(seed: int, *, seconds: float) -> Plan:
    """Returns the plan of that seed, with broken links as its only faults."""
    plan = plan_of(seed, seconds=seconds)
    return replace(plan, faults=SHAPES, reconciled=True, operations_per_second=4.0)


class Resident(Client):
    """Writes and reads in turn at one node. `served_at` says when each of the two last succeeded."""

    def __init__(self, world: World, node: SimNode) -> None:
        super().__init__(world, world.plan.clients + node.id)
        self.node, self.served_at = node, dict.fromkeys((Op.PUT, Op.GET), world.loop.time())

    async def run(self) -> None:
        while self._world.busy:
            await self._put(self.node, f"k{self.node.id:02}")
            await self.get(self.node, f"k{self.node.id:02}")
            await asyncio.sleep(PAUSE_SECONDS)

    def _note(self, op: Op, *what: Any, result: Any) -> None:
        self.served_at[op] = self._world.loop.time()
        super()._note(op, *what, result=result)


class RouteWorld(World):
    network_kind = RoutedNetwork
    network: RoutedNetwork
    nemesis: LinkNemesis

    def __init__(self, plan: Plan, loop: VirtualLoop, root: Path) -> None:
        super().__init__(plan, loop, root)
        self.nemesis = LinkNemesis(self, SeededRng(self.rng.bits(60)))

    async def run(self) -> None:
        await super().run()
        if not self.watch.violations:
            await self._look_at_the_calm()
            self.ended = self.loop.time()

    async def _until(self, condition: Any) -> None:
        """The nodes have just been started, and have sent nothing yet."""
        for node, endpoint in self.network.endpoints.items():
            routes = self.network.routes[node] = SimRoutes(self.network, endpoint)
            routes.watch(partial(self._look_for_loops, routes))
            _ = self.loop.create_task(routes.silence.run())
        await super()._until(condition)

    def _load(self) -> list[Coroutine[Any, Any, None]]:
        residents = [Resident(self, node) for node in self.nodes]
        return [*super()._load(), *(one.run() for one in residents), self._look_at_service(residents)]

    async def _look_at_service(self, residents: list[Resident]) -> None:
        nemesis = self.nemesis
        while self.busy:
            await asyncio.sleep(PAUSE_SECONDS)
            now, majority = self.loop.time(), nemesis.majority()
            bound = AIM_SECONDS if nemesis.is_alone and nemesis.shape in AIMED_AT else GAP_SECONDS_MAX
            for one in residents:
                gap = now - max(min(one.served_at.values()), nemesis.changed_at)
                if one.node.id in majority and gap > bound:
                    self.watch.report("liveness", f"{nemesis.shape}: node {one.node.id} has stalled for {gap:.1f} s")
            for (node, peer), times in self.network.tests.items():
                if len(times) > TESTS_MAX and now - times[-TESTS_MAX - 1] < TESTS_SECONDS:
                    self.watch.report("probing", f"node {node} tests its route to {peer} without a pause")

    def _look_for_loops(self, routes: SimRoutes) -> None:
        self.counts["routes changed"] += 1
        vias = {node: route.via for node, route in routes.detours().items()}
        for node in vias:
            hop = node
            for _ in self.nodes:
                hop = vias.get(hop)
            if hop is not None:
                self.watch.report("loops", f"the routes of node {routes.endpoint.node} form a loop: {vias}")
                vars(routes)["_peers"].clear()  # the table would follow the loop for ever

    async def _look_at_the_calm(self) -> None:
        await asyncio.sleep(self.nemesis.changed_at + RETURN_SECONDS_MAX - self.loop.time())
        self.network.tests.clear()
        await asyncio.sleep(CALM_SECONDS)
        for node, routes in self.network.routes.items():
            if detours := routes.detours():
                self.watch.report("return", f"all is healed, and node {node} still takes detours: {detours}")
        if self.network.tests:
            self.watch.report("probing", f"all is healed, and these links are still tested: {[*self.network.tests]}")
