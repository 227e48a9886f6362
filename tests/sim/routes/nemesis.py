"""Networks that half work. One shape follows another, with or without a sound network in between."""

import asyncio
from collections.abc import Iterable
from itertools import combinations, pairwise, permutations
from typing import TYPE_CHECKING

from dwd.base.ids import NodeId
from tests.sim.nemesis import Nemesis
from tests.sim.routes.network import Link
from tests.support.fakes.virtual_time import SeededRng

if TYPE_CHECKING:
    from tests.sim.routes.world import RouteWorld

SHAPES = dict.fromkeys(("one_link", "ring", "random_links", "random_one_way", "narrow", "isolated"), 1.0)
SHAPES |= {"line": 2.0, "one_way": 2.0}
QUIET_SECONDS = 1.5
"""Before the first shape, so that the nodes have heard each other steadily."""
HELD_SECONDS = (1.0, 2.0, 4.0, 9.0, 9.0, 9.0)
SOUND_SECONDS = (4.0, 10.0)
"""A detour may still be in use at the end."""


class LinkNemesis(Nemesis):
    """`shape` has been in force since `changed_at`. It `is_alone` if it met a sound network with direct routes."""

    def __init__(self, world: RouteWorld, rng: SeededRng) -> None:
        super().__init__(world, rng)
        self._network = world.network
        self.shape, self.changed_at = "sound", 0.0
        self.is_alone = False

    async def run(self) -> None:
        await asyncio.sleep(QUIET_SECONDS)
        while not self._healing:
            shape = self._draw(sorted(self._world.plan.faults))
            self._world.counts.update(("faults", f"fault {shape}"))
            self._take(shape)
            await asyncio.sleep(HELD_SECONDS[self._rng.below(len(HELD_SECONDS))] + self._rng.uniform(0, 1))
            if self._rng.below(2):
                self._take("sound")
                await asyncio.sleep(self._rng.uniform(*SOUND_SECONDS))

    async def heal(self) -> None:
        self._take("sound")
        await super().heal()

    def majority(self) -> set[NodeId]:
        """Returns the nodes that have a path to and from a majority."""
        nodes = [node.id for node in self._world.nodes]
        paths = {(a, b) for a in nodes for b in nodes} - self._network.barred
        for via in nodes:
            paths |= {(a, b) for a in nodes for b in nodes if (a, via) in paths and (via, b) in paths}
        return {a for a in nodes if 2 * sum((a, b) in paths and (b, a) in paths for b in nodes) > len(nodes)}

    def _take(self, shape: str) -> None:
        """The first of the nodes is mostly a leader."""
        rng, leader = self._rng, self._world.leader(self._group(4))
        nodes = sorted((node.id for node in self._world.nodes), key=lambda _: rng.bits(30))
        if leader is not None and rng.below(4):
            nodes.sort(key=lambda node: node != leader.id)
        turn = rng.below(len(nodes))
        every, star = set(permutations(nodes, 2)), _both_ways((nodes[0], other) for other in nodes[1:])
        self._network.narrow = star if shape == "narrow" else set()
        self._network.barred = {
            "one_link": _both_ways([(nodes[0], nodes[1])]),
            "ring": every - _both_ways(pairwise([*nodes, nodes[0]])),
            "line": every - _both_ways(pairwise(nodes[turn:] + nodes[:turn])),
            "random_links": _both_ways(link for link in combinations(nodes, 2) if rng.below(2)),
            "one_way": {(nodes[0], nodes[1]) if rng.below(2) else (nodes[1], nodes[0])},
            "random_one_way": {link for link in combinations(nodes[:: 1 if rng.below(2) else -1], 2) if rng.below(2)},
            "isolated": star,
        }.get(shape, set())
        self.is_alone = self.shape == "sound" and not any(one.detours() for one in self._network.routes.values())
        self.shape, self.changed_at = shape, self._world.loop.time()


def _both_ways(links: Iterable[Link]) -> set[Link]:
    return {link for a, b in links for link in ((a, b), (b, a))}
