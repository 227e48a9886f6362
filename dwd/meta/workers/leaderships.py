"""Balances Raft leaderships across nodes. This spreads the load, because shard leaders order writes and repair blocks.

The balancing runs on the leader of the control group, which is the Raft group for cluster-wide state. That node asks
each node which groups it leads. It then transfers a few leaderships at a time, as planned by
`dwd.meta.core.leaderships`.

Newly started nodes and recently moved groups are skipped, so that flapping nodes do not move leaderships back and
forth.
"""

import asyncio
import math
from collections.abc import Callable, Mapping

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, hex_id, stamp_ms
from dwd.meta.client import MetaClient
from dwd.meta.core.absences import FAILOVER_JOBS, find_nodes_barred_from_leading
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding
from dwd.meta.core.leaderships import Leading, Move, plan_moves
from dwd.meta.leaderships import Leaderships
from dwd.runtime.concurrency import fan_out
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import UNTIL_CHANGE, Progress

SETTLE_SECONDS = 10.0
"""How long a new control group leader waits before it transfers any leadership.

A node must also be up for this long before it receives a leadership.
"""
REST_SECONDS = 60.0
"""How long a group's leadership is left alone after a transfer, whether or not the transfer succeeded."""
MOVES_AT_ONCE = 8
ASKED_AT_ONCE = 16
ASK_SECONDS = 2.0
HAND_OVER_SECONDS = 5.0
IDLE_SECONDS = 5.0
IDLE_SECONDS_PER_NODE = 0.05

_MOVED = metrics.counter(
    "dwd.meta.leaderships_moved",
    "Leadership transfers made to balance leaders across nodes",
    "{group}",
    needed_by=Audience.DEVELOPERS,
)
_log = structlog.get_logger("dwd.meta")


class LeadershipWorker:
    name = "meta.leaderships"

    def __init__(
        self,
        *,
        client: MetaClient,
        leaderships: Leaderships,
        clock: Clock,
        loads: Callable[[], Mapping[GroupId, float]] = dict,
    ) -> None:
        """Creates the worker. `loads` returns the operations per second of each busy shard."""
        self._loads = loads
        self._client, self._leaderships, self._clock = client, leaderships, clock
        self._leading_since: float | None = None
        self._cooldowns: dict[GroupId, float] = {}
        """When each group's cooldown ends. It has at most one entry per group."""
        self._is_even = False

    @property
    def idle_seconds(self) -> float:
        topology = self._client.view.topology_or_none()
        return max(IDLE_SECONDS, IDLE_SECONDS_PER_NODE * (0 if topology is None else len(topology.nodes)))

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep in an idle cluster. It is 0 while leaderships may still need to move."""
        return (
            0.0
            if self._leading_since is not None and (self._cooldowns or not self._is_even or self._loads())
            else UNTIL_CHANGE
        )

    async def work(self) -> Progress:
        """On the control group's leader, plans and performs one round of leadership transfers."""
        now = self._clock.monotonic()
        if not self._client.leads(CONTROL_GROUP):
            self._leading_since = None
            return Progress.IDLE
        if self._leading_since is None:
            self._leading_since = now
        if now - self._leading_since < SETTLE_SECONDS:
            return Progress.IDLE
        if any(job.kind.startswith(FAILOVER_JOBS) for job in self._client.view.live_jobs()):
            return Progress.IDLE  # that job moves leaderships itself, and measures each move
        self._cooldowns = {group: until for group, until in self._cooldowns.items() if until > now}
        led = await self._query_leaderships()
        counts = [len(led[row.node].groups) if row.node in led else math.inf for row in self._list_stable_nodes()]
        self._is_even = bool(counts) and max(counts) - min(counts) <= 1
        moves = plan_moves(
            led,
            takers=self._find_eligible_nodes(),
            resting=self._cooldowns,
            loads=self._loads(),
            moves_max=MOVES_AT_ONCE,
        )
        await asyncio.gather(*(self._transfer_leadership(move) for move in moves))
        return Progress.BUSY if moves else Progress.IDLE

    def _find_eligible_nodes(self) -> frozenset[NodeId]:
        active = frozenset(row.node for row in self._list_stable_nodes() if row.standing is NodeStanding.ACTIVE)
        return active - find_nodes_barred_from_leading(self._client.view.topology(), self._clock.unix_ms())

    def _list_stable_nodes(self) -> list[NodeRow]:
        """Returns the nodes that have been up for SETTLE_SECONDS. Other nodes neither gain nor lose leaderships."""
        since = self._clock.unix_ms() - int(SETTLE_SECONDS * 1000)
        rows = self._client.view.topology().nodes
        return [row for row in rows if row.liveness is Liveness.UP and stamp_ms(row.liveness_since) <= since]

    async def _query_leaderships(self) -> Mapping[NodeId, Leading]:
        """Asks the stable nodes which groups they lead. Nodes that do not respond are left out of balancing."""

        async def query_node(node: NodeId) -> Leading:
            try:
                return await self._leaderships.tell(node, seconds=ASK_SECONDS)
            except DwError as error:
                _log.debug("node did not report the groups it leads", member_node=hex_id(node), error=str(error))
                raise

        return await fan_out([row.node for row in self._list_stable_nodes()], query_node, at_once=ASKED_AT_ONCE)

    async def _transfer_leadership(self, move: Move) -> None:
        self._cooldowns[move.group] = self._clock.monotonic() + REST_SECONDS
        try:
            await self._leaderships.hand_over(move.source, move.group, move.target, seconds=HAND_OVER_SECONDS)
        except DwError as error:
            _log.info("leadership transfer failed", group=move.group, to=hex_id(move.target), error=str(error))
            return
        _MOVED.add(1)
        _log.info(
            "leadership transferred to a node with fewer or less busy groups",
            group=move.group,
            source=hex_id(move.source),
            to=hex_id(move.target),
        )
