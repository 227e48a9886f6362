"""The simulated network with the daemon's own table of routes on it. Only sockets and gRPC are modelled.

A connection keeps the path that it was opened on. It stalls while a link of that path is barred, or once a large
message has met a narrow link. It breaks and is opened again by the timeouts of `dwd.net.rpc.options`.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace
from typing import Any

from dwd.base.errors import DeadlineExceeded, Unavailable
from dwd.base.ids import GroupId, NodeId
from dwd.meta.rpc.peers import SILENT_SECONDS
from dwd.net.pki.credentials import Credential
from dwd.net.rpc import options
from dwd.net.rpc.exchange import links
from dwd.net.rpc.routes.table import DIRECT, Route, Routes
from dwd.pb.rpc.v1 import routes_pb2 as pb
from dwd.raft.core.messages import Append
from dwd.raft.rpc.silence import SilenceDetector
from dwd.raft.transport import Parcel
from dwd.runtime.pulse import get_pulse
from tests.sim.network import Endpoint, Network, unanswered
from tests.support.fakes.meta_group import CLUSTER
from tests.support.fakes.virtual_time import VirtualClock

Link = tuple[NodeId, NodeId]

PACKET_BYTES_MAX = 1_400
"""Of a narrow link. Proposals and appends with entries count as larger."""
LOOK_SECONDS = 0.1
HANDSHAKE_SECONDS = (0.005, 0.03)
"""For each link of a path."""


@dataclass(slots=True, eq=False)
class Way:
    """The route to `node`. It stands for an address, and for the tunnel that listens there."""

    node: NodeId
    route: Route = DIRECT
    is_closed: bool = False

    @property
    def address(self) -> Way:
        return self

    async def close(self) -> None:
        self.is_closed = True


class SimRoutes(Routes):
    """The real table of one node. It is also its own `Channels`."""

    def __init__(self, network: RoutedNetwork, endpoint: Endpoint) -> None:
        self.network, self.endpoint = network, endpoint
        direct = {node: Way(node) for node in network.endpoints}
        directory: Any = SimpleNamespace(address=direct.__getitem__)
        nobody = Credential(cluster_id=CLUSTER, authority=b"", certificate=b"", key=b"")
        super().__init__(endpoint.node, nobody, directory, members=direct.keys, clock=VirtualClock())
        self.channels: Any = self
        self.leads_to = self.address
        self.silence = SilenceDetector(partial(self.schedule_probe, suddenly=True))
        self._connections: dict[NodeId, Connection] = {}

    def to(self, node: NodeId) -> Connection:
        if node not in self._connections:
            self._connections[node] = Connection(self, self.address(node))
        return self._connections[node]

    def forget(self, node: NodeId, *, leave_seconds: float) -> None:
        if (connection := self._connections.pop(node, None)) is not None:
            self.network.loop.call_later(leave_seconds, connection.close)

    def expect_loss(self, *_: Way) -> None:
        """The model loses no packets at random."""

    def path(self, way: Way) -> list[Way]:
        """Returns the ways that a new connection takes, the nearest first."""
        return [way] if way.route.via is None else [*self.path(self.address(way.route.via)), way]

    def passes(self, path: Sequence[Way], *, large: bool) -> bool:
        for way in path:
            link = (way.route.via or self.endpoint.node, way.node)
            too_narrow = large and link in self.network.narrow and not way.route.small_packets
            if way.is_closed or too_narrow or link in self.network.barred:
                return False
        return True

    @asynccontextmanager
    async def once(self, way: Way, node: NodeId) -> AsyncIterator[Any]:
        """Yields a channel on which only Echo can be called."""
        self.network.tests[self.endpoint.node, node].append(self.network.loop.time())
        echo = partial(self._echo, self.path(way))
        yield SimpleNamespace(unary_unary=lambda *_, **__: echo, stream_stream=lambda *_, **__: None)

    async def _echo(self, path: list[Way], request: pb.Padding, *, timeout: float, **_: object) -> None:  # noqa: ASYNC109 - gRPC's
        try:
            async with asyncio.timeout(timeout):
                await asyncio.sleep(len(path) * self.network.rng.uniform(*HANDSHAKE_SECONDS))
                while not self.passes(path, large=len(request.padding) > PACKET_BYTES_MAX):  # noqa: ASYNC110 - TCP
                    await asyncio.sleep(LOOK_SECONDS)
        except TimeoutError:
            raise DeadlineExceeded("sim.deadline", "no echo") from None
        if request.suspected:
            self.network.routes[path[-1].node].schedule_probe(self.endpoint.node, suddenly=True, tells=False)

    async def _still_answers(self, node: NodeId, *_: object) -> bool:
        return self.passes(self.path(self.address(node)), large=True)

    def _tunnel(self, node: NodeId, route: Route) -> Any:
        return None if route == DIRECT else Way(node, route)


class Connection:
    """A channel of gRPC. Once it has broken, whatever is sent fails at once until it is open again."""

    def __init__(self, routes: SimRoutes, way: Way) -> None:
        self._routes, self._way, self._path = routes, way, routes.path(way)
        self._holds_large = False
        self.is_broken = False
        self._task = routes.network.loop.create_task(self._keep())

    def carries(self, *, large: bool = False) -> bool:
        """Sends a message, and returns whether it arrives. One that is too large holds up all that follow."""
        if self.is_broken:
            return False
        large = large or self._holds_large
        passes = self._routes.passes(self._path, large=large)
        self._holds_large = large and not passes
        return passes

    async def cross(self, *, large: bool, mutation: bool) -> None:
        """Waits until a request or its answer is through. Suspects the peer and gives up as `GrpcPeers` does."""
        loop = self._routes.network.loop
        began = loop.time()
        while not self.carries(large=large):
            if loop.time() - began >= links.LOOK_SECONDS * links.SILENT_LOOKS:
                self._routes.schedule_probe(self._way.node, suddenly=False)
            if self.is_broken or loop.time() - began >= SILENT_SECONDS:
                raise unanswered(mutation, "the connection stalled")
            await asyncio.sleep(LOOK_SECONDS)

    def close(self) -> None:
        self.is_broken = True
        self._task.cancel()

    async def _keep(self) -> None:
        while True:
            if await self._answers(options.CONNECT_MS):
                self.is_broken = False
                while await self._answers(options.PING_MS + options.PING_TIMEOUT_MS):  # noqa: ASYNC110 - pings
                    await asyncio.sleep(LOOK_SECONDS)
            self.is_broken, self._holds_large = True, False
            await asyncio.sleep(options.BACKOFF_MAX_MS / 1000)
            self._path = self._routes.path(self._way)

    async def _answers(self, within_ms: int) -> bool:
        for _ in range(int(within_ms / 1000 / LOOK_SECONDS)):
            if self._routes.passes(self._path, large=self._holds_large):
                return True
            if any(way.is_closed for way in self._path):
                break
            await asyncio.sleep(LOOK_SECONDS)
        return False


@dataclass
class RoutedNetwork(Network):
    """`cut` stays empty, since a broken link need not part two nodes."""

    barred: set[Link] = field(default_factory=set)
    """A firewall drops the connections that the first node opens to the second."""
    narrow: set[Link] = field(default_factory=set)
    routes: dict[NodeId, SimRoutes] = field(default_factory=dict)
    tests: dict[Link, list[float]] = field(default_factory=lambda: defaultdict(list))
    """When one node has asked another for an echo."""

    def send(self, source: Endpoint, target: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        routes = self.routes[source.node]
        connection = routes.to(target)
        if connection.carries(large=any(isinstance(one, Append) and one.entries for one in parcels)):
            super().send(source, target, group, parcels)
        elif connection.is_broken:
            routes.schedule_probe(target, suddenly=False)
            self.loop.call_soon(source.listening().broken, target)

    def _deliver(self, endpoint: Endpoint, source: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        silence = self.routes[endpoint.node].silence
        silence.pulse = get_pulse(endpoint.handler)
        silence.heard.add(source)
        super()._deliver(endpoint, source, group, parcels)

    def connected(self, one: NodeId, other: NodeId) -> bool:
        return one == other or self.routes[one].to(other).carries(large=True)

    async def call[A](
        self, source: Endpoint, target: NodeId, work: Callable[[Endpoint], Awaitable[A]], **how: Any
    ) -> A:
        if source.node == target:
            return await super().call(source, target, work, **how)
        connection, mutation = self.routes[source.node].to(target), how.get("mutation", True)
        if connection.is_broken:
            self.routes[source.node].schedule_probe(target, suddenly=False)
            await asyncio.sleep(self.delay())
            raise Unavailable("sim.unreachable", "there is no connection")

        async def carried(there: Endpoint) -> A:
            await connection.cross(large=mutation, mutation=mutation)
            answer = await work(there)
            await connection.cross(large=False, mutation=mutation)
            return answer

        return await super().call(source, target, carried, **how)
