"""Tells the other nodes where this one is, and finds them where they are now.

While this node has no control group leader, or its address is not committed yet, it tries every address that it
knows, the seeds of its settings, and whatever those who answer have heard. Nodes that all moved find each other through
any one that did not, or through a seed. With a leader only places are asked about that contradict each other.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import NodeId, hex_id
from dwd.net.discovery.core.hints import Candidate, Hint, places, turn
from dwd.net.discovery.ports import Gossip, GossipReply
from dwd.net.discovery.table import AddressTable
from dwd.runtime.worker import UNTIL_CHANGE, Progress

TELL_SECONDS = 2.0
IDLE_SECONDS = 5.0
LOST_SECONDS = (0.2, 0.3, 0.5, 0.8, 1.2, 2.0, 3.0, 5.0)
"""The pauses between rounds while there is no leader. The last one repeats, and any news restarts them."""
_log = structlog.get_logger("dwd.addresses")


class Finder:
    """Runs rounds of discovery, as a worker or on request."""

    name = "node.addresses"

    def __init__(
        self,
        whereabouts: AddressTable,
        telling: Gossip,
        *,
        seeds: Iterable[str],
        has_leader: Callable[[], bool],
    ) -> None:
        """`has_leader`: whether this node hears of a control group leader."""
        self._table = whereabouts
        self._gossip = telling
        self._seeds = tuple(seeds)
        self._has_leader = has_leader
        self._rounds = 0
        self._fruitless = 0
        self._lost = False
        self._known: tuple[Hint, ...] = ()

    @property
    def idle_seconds(self) -> float:
        return LOST_SECONDS[min(self._fruitless, len(LOST_SECONDS) - 1)] if self._lost else IDLE_SECONDS

    @property
    def quiet_seconds(self) -> float:
        return 0.0 if self._lost or self._table.hints.disputed() or self.moved() else UNTIL_CHANGE

    async def work(self) -> Progress:
        here, hints = self._table, self._table.hints
        if here.own is None:
            return Progress.IDLE
        announced = hints.committed(here.node) == here.own.address
        lost = not self._has_leader()
        if lost and not self._lost:
            self._fruitless = 0
        self._lost = lost
        if lost or not announced:
            await self.round()
        else:
            await self._ask(turn(places(hints, hints.disputed(), ()), self._rounds))
        known = hints.heard()
        self._fruitless = self._fruitless + 1 if known == self._known else 0
        self._known = known
        await here.keep()
        return Progress.IDLE

    def moved(self) -> tuple[Hint, ...]:
        """Returns the nodes whose address differs from the one in the control group."""
        return self._table.hints.uncommitted()

    async def round(self, also: Sequence[str] = ()) -> frozenset[NodeId]:
        """Announces this node at all known addresses and at `also`, then at those that the replies name. Returns the
        nodes that answered, each verified by its certificate.
        """
        hints = self._table.hints
        first = turn(places(hints, hints.nodes(), (*also, *self._seeds)), self._rounds)
        self._rounds += 1
        found = await self._ask(first)
        heard = [place for place in places(hints, hints.disputed(), ()) if place not in first]
        return found | await self._ask(turn(heard, self._rounds))

    async def _ask(self, asked: Sequence[Candidate]) -> frozenset[NodeId]:
        """Tries each address once, concurrently, and returns the nodes that answered."""
        here = self._table
        here.hints.drop_leads()
        own = here.own
        if own is None:
            return frozenset()
        visits = (self._visit(own, place) for place in asked if place.address != own.address)
        return frozenset(node for node in await asyncio.gather(*visits) if node is not None)

    async def _visit(self, own: Hint, place: Candidate) -> NodeId | None:
        """Returns the cluster's node at the address, if there is one."""
        here, node = self._table, place.node
        told = await self._tell(own, node, place.address)
        if told is not None and node is None and told.answered is not None:
            node = told.answered.node
            if node == here.node:
                return None
            here.hints.suspect(node, told.answered.address)
            told = await self._tell(own, node, place.address)  # only a call by name verifies the node
        if told is None:
            return None
        if told.answered is not None:
            here.learn(told.answered)
        for heard in told.heard:
            here.hear(heard)
        return node

    async def _tell(self, own: Hint, node: NodeId | None, address: str) -> GossipReply | None:
        try:
            return await self._gossip.tell(own, node, address, seconds=TELL_SECONDS)
        except DwError as error:
            who = "anybody" if node is None else hex_id(node)
            _log.debug("no response to an address query", peer=who, address=address, error=error.message)
            return None
