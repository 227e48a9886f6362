"""Announces this node's address to the other nodes, and discovers their current addresses.

Addresses are normally stored in the control group, which is the Raft group for cluster-wide state. A node searches
actively while it knows no leader of that group, or while the group has not stored its address yet.

It then tries all known addresses, including the configured seeds and the addresses that peers report. So nodes whose
addresses changed find each other through a seed, or through any node that kept its address.

At other times, it probes only the nodes for which it knows more than one address.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import NodeId, hex_id
from dwd.net.discovery.core.hints import Candidate, Hint, list_address_candidates, select_round_candidates
from dwd.net.discovery.ports import Gossip, GossipReply
from dwd.net.discovery.table import AddressTable
from dwd.runtime.worker import UNTIL_CHANGE, Progress

TELL_SECONDS = 2.0
IDLE_SECONDS = 5.0
LOST_SECONDS = (0.2, 0.3, 0.5, 0.8, 1.2, 2.0, 3.0, 5.0)
"""The successive pauses between discovery rounds while there is no leader.

The last pause repeats. The sequence restarts when an announced address changes.
"""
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
        on_excluded: Callable[[str], None] = lambda _address: None,
    ) -> None:
        """`has_leader` returns whether this node knows a control group leader.

        `on_excluded` must stop this daemon. It gets the address of the twin that the cluster has chosen instead.
        """
        whereabouts.has_leader, self._on_excluded = has_leader, on_excluded
        self._table = whereabouts
        self._gossip = telling
        self._seeds = tuple(seeds)
        self._has_leader = has_leader
        self._rounds = 0
        self._unchanged_rounds = 0
        self._leaderless = False
        self._known: tuple[Hint, ...] = ()

    @property
    def idle_seconds(self) -> float:
        return LOST_SECONDS[min(self._unchanged_rounds, len(LOST_SECONDS) - 1)] if self._leaderless else IDLE_SECONDS

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the node is idle. 0 keeps it polling."""
        return 0.0 if self._leaderless or self._table.hints.list_ambiguous_nodes() or self.moved() else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Runs a discovery round if there is no leader or this node moved. Otherwise probes ambiguous addresses."""
        table, hints = self._table, self._table.hints
        if table.own is None:
            return Progress.IDLE
        lost = not self._has_leader()
        if lost and not self._leaderless:
            self._unchanged_rounds = 0
        self._leaderless = lost
        if lost or not table.is_committed:
            await self.round()
        else:
            await self._probe_candidates(
                select_round_candidates(list_address_candidates(hints, hints.list_ambiguous_nodes(), ()), self._rounds)
            )
        known = hints.list_hints()
        self._unchanged_rounds = self._unchanged_rounds + 1 if known == self._known else 0
        self._known = known
        await table.save_changes()
        return Progress.IDLE

    def moved(self) -> tuple[Hint, ...]:
        """Returns the addresses announced by other nodes that differ from those stored in the control group."""
        return self._table.hints.list_uncommitted()

    def list_twins(self) -> list[NodeId]:
        """Returns the nodes that this node has recently seen running twice."""
        return self._table.twins.list_recent()

    async def round(self, also: Sequence[str] = ()) -> frozenset[NodeId]:
        """Runs one discovery round, and returns the nodes that answered, each verified by its certificate.

        This node announces itself at all known addresses and those in `also`, and then at the addresses that the
        replies report.
        """
        hints = self._table.hints
        first = select_round_candidates(
            list_address_candidates(hints, hints.list_other_nodes(), (*also, *self._seeds)), self._rounds
        )
        self._rounds += 1
        responders = await self._probe_candidates(first)
        reported = [
            candidate
            for candidate in list_address_candidates(hints, hints.list_ambiguous_nodes(), ())
            if candidate not in first
        ]
        return responders | await self._probe_candidates(select_round_candidates(reported, self._rounds))

    async def _probe_candidates(self, asked: Sequence[Candidate]) -> frozenset[NodeId]:
        """Tries each address once, concurrently, and returns the nodes that answered."""
        table = self._table
        table.hints.clear_reported_addresses()
        own = table.own
        if own is None:
            return frozenset()
        probes = (self._probe(own, candidate) for candidate in asked if candidate.address != own.address)
        return frozenset(node for node in await asyncio.gather(*probes) if node is not None)

    async def _probe(self, own: Hint, candidate: Candidate) -> NodeId | None:
        """Exchanges addresses with the candidate. Returns the ID of the cluster node that answered, or None."""
        table, node = self._table, candidate.node
        reply = await self._announce(own, node, candidate.address)
        if reply is not None and node is None and reply.answered is not None:
            node = reply.answered.node
            if node == table.node:
                return None
            table.hints.add_reported_address(node, reply.answered.address)
            reply = await self._announce(own, node, candidate.address)  # only a call by name verifies the node
        if reply is None:
            return None
        # A daemon that the leader talks to is the chosen one. The peer's control state is then behind.
        if reply.excluded_by and not (table.is_committed and self._has_leader()):
            self._on_excluded(reply.excluded_by)
        if reply.answered is not None:
            table.record_announcement(reply.answered)
        for heard in reply.heard:
            table.record_gossip(heard)
        return node

    async def _announce(self, own: Hint, node: NodeId | None, address: str) -> GossipReply | None:
        try:
            return await self._gossip.tell(own, node, address, seconds=TELL_SECONDS)
        except DwError as error:
            who = "anybody" if node is None else hex_id(node)
            _log.debug("no response to an address query", peer=who, address=address, error=error.message)
            return None
