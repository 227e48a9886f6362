"""The rebuilders of a `MemoryCluster`, joined by memory."""

import asyncio
from collections.abc import Awaitable, Callable

from dwd.base.errors import DeadlineExceeded, Unavailable
from dwd.base.ids import NodeId
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.healing.rebuild import Rebuilder
from dwd.blocks.healing.rebuild_messages import RebuildOrder, RebuildReport
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology


class MemoryRebuilds:
    """Implements `Rebuilds`. What is in `before` and `after` for a node is awaited around its orders, and may raise."""

    def __init__(self, cluster: MemoryCluster) -> None:
        self._cluster = cluster
        self._rebuilders: dict[NodeId, Rebuilder] = {}
        self.orders: list[tuple[NodeId, RebuildOrder]] = []
        self.before: dict[NodeId, Callable[[], Awaitable[object]]] = {}
        self.after: dict[NodeId, Callable[[], Awaitable[object]]] = {}

    def of(self, node: NodeId) -> Rebuilder:
        if node not in self._rebuilders:
            cluster = self._cluster
            store = cluster.stores.get(node) or cluster.stores[NodeId(1)]  # nodes that were added have none
            self._rebuilders[node] = Rebuilder(
                topology=NodeTopology(cluster.topology, node),
                fragments=cluster.router(node),
                readers={purpose: store.create_repair_reader(purpose) for purpose in (Purpose.REPAIR, Purpose.URGENT)},
                memory=store.background,
                clock=cluster.clock,
            )
        return self._rebuilders[node]

    async def rebuild(self, node: NodeId, order: RebuildOrder, *, deadline: float) -> RebuildReport:
        self.orders.append((node, order))
        if node in self._cluster.wire.dead:
            raise Unavailable("rpc.unavailable", f"node {node} is dead")
        try:
            async with asyncio.timeout(deadline - self._cluster.clock.monotonic()):
                if node in self.before:
                    await self.before[node]()
                report = await self.of(node).rebuild(order, deadline=deadline)
                if node in self.after:
                    await self.after[node]()
        except TimeoutError as error:
            raise DeadlineExceeded("rpc.deadline", "the call timed out") from error
        return report
