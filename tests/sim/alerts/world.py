"""Alerts come and go while the leader of control is harmed at chosen steps. Then the pager's incidents are checked.

Each condition that lasts must become exactly one incident, no short one may become any, and all must be resolved.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from functools import partial

from dwd.base.errors import DwError
from dwd.features.alerting.channels.core.notification import Action, Delivered, Outcome, Retry
from dwd.features.alerting.engine.core import states
from tests.support.fakes.alert_cluster import CHAT, NODE, PAGER, TEST_RULES, AlertCluster, AlertNode
from tests.support.fakes.virtual_time import run_mortally

PATIENCE_SECONDS = 900
STILL_SECONDS = 45
"""A leader stands still for so long: its successor can meanwhile send a trigger and the resolution."""


class Harm(Enum):
    KILL = "kill"
    PAUSE = "pause"
    DEPOSE = "depose"
    """Another node leads, and the old leader notices that late. Its writes still reach control."""
    CUT = "cut"
    """It reaches the vendors but no other node, and goes on believing that it leads."""


class World:
    """`choose` is given the number of each step of the leader, and says which harm is done at it."""

    def __init__(self, seed: int, choose: Callable[[World, int], Harm | None], *, flaky: float = 0.0) -> None:
        self.cluster = AlertCluster(PAGER, CHAT, nodes=5, seed=seed)
        self.rng, self.choose, self.steps = self.cluster.rng, choose, 0
        self.pager = self.cluster.receivers["pager"]
        self.harmed: set[AlertNode] = set()
        self.late_sends = 0
        """How often a leader was stopped with a message in its hands."""
        self.cluster.hook = self._at_step
        for receiver in self.cluster.receivers.values():
            receiver.outcome = partial(self._outcome, flaky)

    async def episode(self, name: str, *, after: float = 0, acknowledged: bool = False) -> None:
        """Lets a condition hold until the pager has heard of it."""
        await asyncio.sleep(after)
        self.cluster.hold(NODE, node=name)
        await self._until(f"{name} is sent", lambda: self._keys(name))
        if acknowledged:
            with suppress(DwError):
                await self.cluster.service.store.change_in_pieces(
                    lambda draft: states.acknowledge(draft, ["Node"], TEST_RULES, by="", comment="")
                )
        self.cluster.clear(NODE, node=name)

    async def blip(self, *, after: float = 0) -> None:
        await asyncio.sleep(after)
        self.cluster.hold(NODE, node=f"blip{after}")
        await asyncio.sleep(5)
        self.cluster.clear(NODE, node=f"blip{after}")

    async def check(self, episodes: list[str]) -> None:
        cluster = self.cluster
        await self._until("the alerts end", lambda: not cluster.records("alerts/open/"))
        cluster.hook = lambda _node, _moment: None
        await self._until("the harm is over", lambda: not self.harmed)
        await self._until("the outbox is empty", lambda: not cluster.records("alerts/open/"))
        assert cluster.failures == []
        assert cluster.records("alerts/message/") == ()
        assert {name: len(self._keys(name)) for name in episodes} == dict.fromkeys(episodes, 1)
        history = [alert async for alert in cluster.service.store.history() if alert.rule == NODE.name]
        assert sorted(dict(alert.labels)["node"] for alert in history) == sorted(episodes)
        kinds = Counter(event.kind for event in cluster.events() if "Node" in event.text)
        assert (kinds["alert.firing"], kinds["alert.resolved"]) == (len(episodes), len(episodes))
        for receiver in cluster.receivers.values():
            assert {state for _, state in receiver.incidents} == {"resolve"}, receiver.incidents
            own = [key for key, _ in receiver.incidents if NODE.name in key]
            assert len(own) - len(set(own)) <= self.late_sends, own
            assert set(own) == {key for name in episodes for key in self._keys(name)}

    def _keys(self, name: str) -> set[str]:
        triggers = (one for one in self.pager.messages if one.action is Action.TRIGGER)
        return {one.dedup_key for one in triggers if any(line.labels.get("node") == name for line in one.alerts)}

    def _outcome(self, flaky: float) -> Outcome:
        if self.rng.uniform(0, 1) >= flaky:
            return Delivered()
        return Retry(reason="busy", after_seconds=self.rng.below(2) * 5)

    async def _until(self, what: str, holds: Callable[[], object]) -> None:
        for _ in range(PATIENCE_SECONDS):
            if holds():
                return
            await asyncio.sleep(1)
        raise AssertionError(f"never: {what}")

    def _at_step(self, node: AlertNode, moment: str) -> None:
        cluster = self.cluster
        # The last node serves the operator, and is left in peace.
        others = [one for one in cluster.nodes[:-1] if one is not node and one not in self.harmed]
        if node is not cluster.leader or not others:
            return
        self.steps += 1
        if (harm := self.choose(self, self.steps)) is None:
            return
        self.harmed.add(node)
        seconds = STILL_SECONDS if harm is Harm.PAUSE else self.rng.uniform(1, 12)
        if harm is Harm.KILL:
            node.kill()
            cluster.later(seconds, node.start)
        elif harm is Harm.PAUSE:
            self.late_sends += 1
            cluster.loop.pause(node.life)
            cluster.later(seconds, partial(cluster.loop.resume, node.life))
        elif harm is Harm.CUT:
            node.copy = cluster.records("")
        cluster.elect(others[self.rng.below(len(others))], deluded=None if harm is Harm.KILL else node)
        cluster.later(seconds + 0.5, partial(self._notice, node))
        cluster.later(seconds + 5, partial(self.harmed.discard, node))

    def _notice(self, node: AlertNode) -> None:
        node.copy, node.believes_it_leads = None, False


def run_one_harm(harm: Harm | None, step: int) -> int:
    """Plays one alert from its beginning to its end, and returns how many steps the leaders took."""

    async def main() -> int:
        world = World(step, lambda _, now: harm if now == step else None)
        await asyncio.gather(world.episode("x", acknowledged=True), world.blip())
        await world.check(["x"])
        return world.steps

    return run_mortally(main())


def run_seed(seed: int) -> None:
    """Plays four alerts and some blips, with vendors that fail and harm at any step."""

    async def main() -> None:
        chance = (0.02, 0.1, 0.3)[seed % 3]
        world = World(
            seed, lambda w, _: list(Harm)[w.rng.below(4)] if w.rng.uniform(0, 1) < chance else None, flaky=0.2
        )
        rng, names = world.rng, ["w", "x", "y", "z"]
        episodes = [world.episode(name, after=rng.uniform(0, 60), acknowledged=not rng.below(3)) for name in names]
        await asyncio.gather(*episodes, *(world.blip(after=rng.uniform(0, 60)) for _ in range(3)))
        await world.check(names)

    run_mortally(main())
