"""Chooses the network route to each node. It sends no probes while all nodes respond.

A route is either direct or a detour. A detour goes through a third node (a relay), or uses small packets.

An unresponsive node is probed on a new connection. The probe spans many packets in both directions, because a small
ping can cross a link that loses all other traffic. If the probe stalls, other routes are probed in parallel. The route
changes only if another route works while the current one still fails. A slow or newly started node therefore keeps its
route.

A node with a merely lossy link also keeps its route. Changing the route would end every call, and new connections
suffer most from packet loss.

Invariant: routes have no cycles. If node A is reached through node B, then B is never reached through A.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field

import grpc
import structlog

from dwd.base import backoff
from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, DwError, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id
from dwd.base.units import KIB
from dwd.net.pki.credentials import Credential
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import ChannelKind, Channels, Directory
from dwd.net.rpc.routes.tunnel import Tunnel, log_failure, open_relayed_pipe, open_tcp_pipe
from dwd.pb.rpc.v1 import routes_pb2 as pb
from dwd.pb.rpc.v1 import routes_pb2_grpc as wire
from dwd.runtime.tasks import Tasks

PADDING = bytes(20 * KIB)
"""The payload of a probe, which is larger than two jumbo frames."""
TEST_SECONDS = 2.0
HEAD_START_SECONDS = 0.25
"""How long the current route is probed alone before alternatives are tried.

Once an alternative works, the current route also gets at least this long to succeed.
"""
LOOK_SECONDS = 0.05
"""How often the search for a route checks whether the route to a relay node has changed."""
INTERMEDIARIES_AT_ONCE = 3
LOSSY_TESTS = 3
"""The number of extra new connections to try before abandoning a route whose existing connection still works."""
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 1.0, 16.0
"""The pause between probes of an unresponsive node. It doubles while no route is found."""
OVERLOADED_SECONDS = 30.0
"""The timeout for probing the existing connection while either node is overloaded.

No new connection is tried until that probe fails, because new handshakes would starve the existing connection. If the
link is really broken, keepalive pings fail long before this timeout.
"""
RETURN_SECONDS, RETURN_TESTS = 2.0, 3
"""How often the direct route is probed while a detour is in use, and how many successes in a row restore it."""
POOR_PEERS, POOR_SECONDS = 3, 10.0
"""The thresholds at which a node concludes that its own network links are at fault.

It counts the peers for which a detour was faster than the current route within the last POOR_SECONDS. The links are at
fault if that count reaches POOR_PEERS, or a majority of the peers.
"""

_log = structlog.get_logger("dwd.rpc")


@frozen
class Route:
    """How a node is reached: directly (the default), through the relay node `via`, or with small packets."""

    via: NodeId | None = None
    small_packets: bool = False
    """Whether to connect directly with small packets, because the path's MTU is below the two nodes' MTU."""

    @property
    def kind(self) -> str:
        return "indirect" if self.via is not None else "small-packets" if self.small_packets else "direct"


DIRECT = Route()


@dataclass(slots=True, kw_only=True)
class _Peer:
    route: Route = DIRECT
    tunnel: Tunnel | None = None
    failures: int = 0
    """The number of consecutive searches that found no working route."""
    tested_at: float = float("-inf")
    poor_at: float = float("-inf")
    """When a detour was last faster than the current route."""
    is_suspected: bool = False
    is_urgent: bool = False
    tells: bool = False
    """Whether the next probe asks the peer to probe the reverse route."""
    woken: asyncio.Event = field(default_factory=asyncio.Event)
    testing: asyncio.Lock = field(default_factory=asyncio.Lock)
    task: asyncio.Task[None] | None = None


class Routes:
    """The table of routes to other nodes.

    `channels` looks up its addresses here, and gets a local tunnel's address for a node that needs a detour. `direct`
    supplies the nodes' real addresses.
    """

    def __init__(
        self,
        own: NodeId,
        credential: Credential,
        direct: Directory,
        *,
        members: Callable[[], Iterable[NodeId]],
        clock: Clock,
    ) -> None:
        self._own, self._direct, self._members, self._clock = own, direct, members, clock
        self._peers: dict[NodeId, _Peer] = {}
        self._watchers: list[Callable[[], None]] = []
        self._tasks = Tasks("rpc.routes", log_failure)
        self.channels = Channels(credential, self, on_silence=self.schedule_probe)
        self.is_overloaded: Callable[[NodeId], bool] = lambda _: False
        self.on_unreachable: Callable[[NodeId], object] | None = None
        """Called once per outage, when neither a new connection nor the open one reaches a node."""

    def address(self, node_id: NodeId) -> str:
        direct, peer = self._direct.address(node_id), self._peers.get(node_id)
        return direct if peer is None or peer.tunnel is None else peer.tunnel.address

    def detours(self) -> dict[NodeId, Route]:
        """Returns the routes that are not direct."""
        return {node: peer.route for node, peer in self._peers.items() if peer.route != DIRECT}

    def has_poor_links(self) -> bool:
        """Returns whether this node's own links are probably faulty.

        That is assumed if detours to many peers were recently faster than the current routes.
        """
        since, others = self._clock.monotonic() - POOR_SECONDS, sum(node != self._own for node in self._members())
        return sum(peer.poor_at >= since for peer in self._peers.values()) >= min(POOR_PEERS, others // 2 + 1)

    def watch(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Calls `changed` whenever a route changes or proves slower than a detour.

        Returns a function that unsubscribes.
        """
        self._watchers.append(changed)
        return lambda: self._watchers.remove(changed)

    def schedule_probe(self, node: NodeId, suddenly: bool, *, tells: bool = True) -> None:
        """Schedules a probe of the route to a node. `suddenly` shortens the backoff since the last probe."""
        if node != self._own and self.channels.leads_to(node) is not None:
            peer = self._ensure_watched(node)
            peer.is_suspected, peer.is_urgent, peer.tells = True, peer.is_urgent or suddenly, peer.tells or tells
            peer.woken.set()

    async def probe_node(self, node: NodeId) -> Route | None:
        """Probes the route to a node now, switching if needed. Returns the working route or None. Raises NotFound."""
        _ = self._direct.address(node)
        peer = self._ensure_watched(node)
        await self._update_route(node, peer, suspected=False)
        return None if peer.failures else peer.route

    async def close(self) -> None:
        """Stops probing, and closes all channels and tunnels."""
        await self._tasks.close()
        await self.channels.close()
        for peer in self._peers.values():
            if peer.tunnel is not None:
                await peer.tunnel.close()

    def _ensure_watched(self, node: NodeId) -> _Peer:
        peer = self._peers.get(node) or self._peers.setdefault(node, _Peer())
        if peer.task is None or peer.task.done():
            with suppress(Unavailable):  # this node is stopping
                peer.task = self._tasks.spawn(self._monitor_peer(node, peer), name=hex_id(node))
        return peer

    async def _monitor_peer(self, node: NodeId, peer: _Peer) -> None:
        while self.channels.leads_to(node) is not None:
            peer.woken.clear()
            pause = backoff.exponential(peer.failures, PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX)
            left = peer.tested_at + (HEAD_START_SECONDS if peer.is_urgent else pause) - self._clock.monotonic()
            if peer.is_suspected and left <= 0:
                probes_reverse, peer.is_urgent, peer.tells = peer.tells, False, False
                with suppress(NotFound):  # this node is not yet in its own directory
                    self.channels.expect_loss(self._direct.address(node), self._direct.address(self._own))
                if self.is_overloaded(node) and await self._still_answers(node, ChannelKind.URGENT, OVERLOADED_SECONDS):
                    peer.failures, peer.tested_at = 0, self._clock.monotonic()
                else:
                    await self._update_route(node, peer, suspected=probes_reverse)
                peer.is_suspected = peer.is_urgent
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(left if peer.is_suspected else None):
                    await peer.woken.wait()
        self._switch_route(node, peer, DIRECT)
        del self._peers[node]

    async def _restore_direct_route(self, node: NodeId, peer: _Peer, tunnel: Tunnel) -> None:
        """Probes the direct route while `tunnel` is in use, switches back once it works, and closes the tunnel."""
        successes = 0
        try:
            while peer.tunnel is tunnel and successes < RETURN_TESTS and self.channels.leads_to(node) is not None:
                await asyncio.sleep(RETURN_SECONDS)
                successes = successes + 1 if await self._probe_route(node, DIRECT) else 0
            if peer.tunnel is tunnel:
                self._switch_route(node, peer, DIRECT, leave_seconds=TEST_SECONDS)
                await asyncio.sleep(TEST_SECONDS)
        finally:
            await tunnel.close()

    async def _update_route(self, node: NodeId, peer: _Peer, *, suspected: bool) -> None:
        async with peer.testing:
            route = await self._find_route(node, peer, suspected=suspected)
            if route is not None and node in self._list_relay_nodes(route):
                route = None
            is_new_route = route is not None and (peer.failures or route != peer.route)
            peer.failures, peer.tested_at = 0 if route else peer.failures + 1, self._clock.monotonic()
            self._switch_route(node, peer, route or DIRECT)
            if peer.failures == 1:
                with suppress(Unavailable):  # this node is stopping
                    _ = self._tasks.spawn(self._report_if_unreachable(node, peer), name=hex_id(node))
            if is_new_route:  # this node may lead to those that no route has reached
                for unreachable in (candidate for candidate in self._peers.values() if candidate.failures):
                    unreachable.is_urgent = True
                    unreachable.woken.set()

    async def _report_if_unreachable(self, node: NodeId, peer: _Peer) -> None:
        report = self.on_unreachable
        if report and not await self._still_answers(node, ChannelKind.URGENT, TEST_SECONDS) and peer.failures:
            report(node)

    async def _find_route(self, node: NodeId, peer: _Peer, *, suspected: bool) -> Route | None:
        current = peer.route
        async with Tasks("rpc.routes.test", log_failure) as tasks:

            def start_test(route: Route) -> asyncio.Task[bool]:
                return tasks.spawn(self._probe_route(node, route, suspected=suspected), name="test")

            first = start_test(current)
            tests, paths = {first: (current, self._clock.monotonic())}, {self._expand_route(current)}
            if await _wait_for_success([first], HEAD_START_SECONDS):
                return current
            still_open = tasks.spawn(self._still_answers(node, ChannelKind.BULK, TEST_SECONDS), name="test")
            detour_works = tasks.spawn(self._is_working_detour(node, current), name="test")
            routes, winner = (current, *self._list_alternatives(node, current, peer.failures)), None
            while winner is None:
                for route in routes:  # a route is retried once its intermediary is reached in another way
                    if (path := self._expand_route(route)) not in paths:
                        paths.add(path)
                        tests[start_test(route)] = route, self._clock.monotonic()
                winner = await _wait_for_success(tests, LOOK_SECONDS)
                if winner is None and all(task.done() and not task.result() for task in tests):
                    return current if await detour_works else None
            route, began = tests[winner]
            grace = max(HEAD_START_SECONDS, 2 * (self._clock.monotonic() - began))
            is_far = (
                len(self._expand_route(route)) > len(self._expand_route(current)) + 1
            )  # a long detour does not win by chance
            if route == current or (not is_far and await _wait_for_success([first, start_test(current)], grace)):
                return current
            worked = {route for task, (route, _) in tests.items() if task.done() and task.result()}
            best = next(route for route in routes if route in worked)
            if best != DIRECT:
                peer.poor_at = self._clock.monotonic()
                self._notify_watchers()
            is_lossy = still_open.done() and still_open.result()
            if is_lossy and await _wait_for_success([first, *map(start_test, [current] * LOSSY_TESTS)], TEST_SECONDS):
                return current
            return best

    def _list_alternatives(self, node: NodeId, present: Route, failures: int) -> list[Route]:
        """Returns the alternative routes to a node, best first.

        Each failed search moves on to other relay nodes, because a relay may be unable to reach the node too.
        """
        troubled = {member for member, peer in self._peers.items() if peer.failures or peer.route != DIRECT}
        usable = [
            via for via in self._members() if via != self._own and node not in self._list_relay_nodes(Route(via=via))
        ]
        usable.sort(key=lambda via: (via in troubled, via ^ node ^ self._own))  # each pair has an order of its own
        first = failures * INTERMEDIARIES_AT_ONCE % max(len(usable), 1)
        chosen = (Route(via=via) for via in (usable[first:] + usable[:first])[:INTERMEDIARIES_AT_ONCE])
        return [route for route in (DIRECT, Route(small_packets=True), *chosen) if route != present]

    def _expand_route(self, route: Route) -> tuple[Route, ...]:
        """Returns the route, followed by the current route to each of its relay nodes."""
        return route, *(
            self._peers[hop].route if hop in self._peers else DIRECT for hop in self._list_relay_nodes(route)
        )

    def _list_relay_nodes(self, route: Route) -> Iterator[NodeId]:
        while route.via is not None:
            yield route.via
            route = self._peers[route.via].route if route.via in self._peers else DIRECT

    async def _probe_route(self, node: NodeId, route: Route, *, suspected: bool = False) -> bool:
        try:
            async with AsyncExitStack() as stack:
                if (tunnel := self._tunnel(node, route)) is not None:
                    stack.push_async_callback(tunnel.close)
                address = self._direct.address(node) if tunnel is None else tunnel.address
                channel = await stack.enter_async_context(self.channels.once(address, node))
                await _echo(channel, TEST_SECONDS, suspected=suspected)
        except DwError, OSError:
            return False
        return True

    async def _still_answers(self, node: NodeId, lane: ChannelKind, seconds: float) -> bool:
        """Returns whether the node answers a probe on the existing connection."""
        try:
            await _echo(self.channels.to(node, lane), seconds)
        except DwError:
            return False
        return True

    async def _is_working_detour(self, node: NodeId, route: Route) -> bool:
        """Returns whether the route is a detour whose open connection works.

        Under load, the handshakes of all new connections may time out. That alone must not send traffic back to the
        broken direct link.
        """
        return route != DIRECT and await self._still_answers(node, ChannelKind.URGENT, TEST_SECONDS)

    def _tunnel(self, node: NodeId, route: Route) -> Tunnel | None:
        """Opens a tunnel for the route, or returns None for the direct route."""
        if (via := route.via) is not None:
            return Tunnel(lambda: open_relayed_pipe(self.channels, via, node))
        if route.small_packets:
            return Tunnel(lambda: open_tcp_pipe(self._direct.address(node), small_packets=True))
        return None

    def _switch_route(self, node: NodeId, peer: _Peer, route: Route, *, leave_seconds: float = 0) -> None:
        """Switches to `route`.

        Calls on the old route, including those relayed to other nodes, end after `leave_seconds`. Their callers retry.
        """
        if route == peer.route:
            return
        try:
            peer.tunnel, peer.route = self._tunnel(node, route), route
        except OSError as error:
            _log.warning("cannot open a tunnel", peer=hex_id(node), error=str(error), hint="see `dwctl node links`")
            return
        via = "" if route.via is None else hex_id(route.via)
        _log.warning(
            "the route to a node changed",
            peer=hex_id(node),
            via=via,
            small_packets=route.small_packets,
            hint="see `dwctl node links`",
        )
        for moved in (
            node,
            *(member for member, state in self._peers.items() if node in self._list_relay_nodes(state.route)),
        ):
            self.channels.forget(moved, leave_seconds=leave_seconds)
        self._notify_watchers()
        if peer.tunnel is not None:
            _ = self._tasks.spawn(self._restore_direct_route(node, peer, peer.tunnel), name="return")

    def _notify_watchers(self) -> None:
        for changed in self._watchers:
            changed()


async def _echo(channel: grpc.aio.Channel, seconds: float, *, suspected: bool = False) -> None:
    """Sends a probe. Raises Unavailable or DeadlineExceeded.

    Any other error, such as an older release's rejection, proves that the link works.
    """
    request = pb.Padding(padding=PADDING, suspected=suspected)
    try:
        _ = await call(wire.RoutingStub(channel).Echo, request, seconds=seconds, mutation=False)
    except DwError as error:
        if isinstance(error, Unavailable | DeadlineExceeded):
            raise


async def _wait_for_success(tests: Iterable[asyncio.Task[bool]], seconds: float) -> asyncio.Task[bool] | None:
    waiting = set(tests)
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while waiting:
                done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                if winner := next((task for task in done if task.result()), None):
                    return winner
    return None
