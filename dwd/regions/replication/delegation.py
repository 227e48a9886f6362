"""Lets a metadata shard's leader delegate block transfers to other nodes, which use their own connections.

The blocks go to another region. The leader still limits the bytes in flight, and records all progress. If another node
fails to send a block, the leader sends that block itself.
"""

from collections.abc import Awaitable, Callable

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, InvariantViolation
from dwd.base.ids import NodeId, RegionId, hex_id
from dwd.meta.core.control.rows import Liveness, NodeStanding
from dwd.meta.view import ControlView
from dwd.regions.replication.messages import Acknowledgement, SendBlock

AVOID_SECONDS = 300.0
"""How long a node is skipped after it failed to send a block.

Retrying sooner is costly, because a node with no route to the remote region fails only after a timeout.
"""

CallNode = Callable[[NodeId, SendBlock], Awaitable[Acknowledgement]]

_log = structlog.get_logger("dwd.geo")


class Delegates:
    """Assigns block transfers to the nodes in round-robin order, including this node."""

    def __init__(self, *, node: NodeId, view: ControlView, call: CallNode, clock: Clock) -> None:
        self._node, self._view, self._call, self._clock = node, view, call, clock
        self._turns: dict[RegionId, int] = {}
        self._avoided_until: dict[tuple[NodeId, RegionId], float] = {}

    async def try_send(self, order: SendBlock) -> Acknowledgement | None:
        """Asks the next node in turn to send the block, and returns the remote region's answer.

        Returns None if this node has to send the block, because it is this node's turn or the other node failed.
        """
        if (node := self._choose_node(order.region)) == self._node:
            return None
        try:
            return await self._call(node, order)
        except InvariantViolation:
            raise
        except Busy:
            return None
        except DwError as error:
            _log.info("node failed to send a block to another region", node=hex_id(node), error=str(error))
            self._avoided_until[node, order.region] = self._clock.monotonic() + AVOID_SECONDS
            return None

    def forget_failures(self, region: RegionId) -> None:
        """Stops skipping failed nodes.

        Call it when this node cannot reach the region either, since the other nodes were then not at fault.
        """
        self._avoided_until = {key: until for key, until in self._avoided_until.items() if key[1] != region}

    def _choose_node(self, region: RegionId) -> NodeId:
        now = self._clock.monotonic()
        nodes = [
            row.node
            for row in self._view.topology().nodes
            if row.liveness is Liveness.UP
            and row.standing is NodeStanding.ACTIVE
            and self._avoided_until.get((row.node, region), now) <= now
        ]
        turn = self._turns[region] = self._turns.get(region, 0) + 1
        return nodes[turn % len(nodes)] if nodes else self._node
