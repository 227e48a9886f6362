"""Real servers whose links are cut one by one. Each node has its own idea of where the others are."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from functools import partial

import pytest

from dwd.base.errors import DwError, NotFound
from dwd.base.ids import NodeId
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import TCP_THIN_LINEAR_TIMEOUTS
from dwd.net.rpc.routes import table
from dwd.net.rpc.routes.service import RoutingService
from dwd.net.rpc.routes.table import DIRECT, Route, Routes
from dwd.net.rpc.routes.tunnel import SocketPipe, open_relayed_pipe, open_tcp_pipe, splice_pipes
from dwd.net.rpc.server import RpcServer
from dwd.raft.rpc.silence import OVERLOADED_LOOKS, SilenceDetector
from dwd.runtime.tasks import Tasks
from tests.support.fakes.waiting import until
from tests.unit.net.rpc.conftest import SECONDS, Handlers, Members, World

A, B, C, D = NODES = tuple(map(NodeId, range(1, 5)))
BODY = bytes(range(256)) * 8_192


class Net:
    def __init__(self, world: World, stack: AsyncExitStack) -> None:
        self.world, self.stack = world, stack
        self.known = {node: Members() for node in NODES}
        self.routes: dict[NodeId, Routes] = {}
        self.servers: dict[NodeId, RpcServer] = {}
        self.nowhere = self.address_of(stack.enter_context(socket.create_server(("127.0.0.1", 0))))

    @staticmethod
    def address_of(listener: socket.socket) -> str:
        return f"127.0.0.1:{listener.getsockname()[1]}"

    async def start(self) -> None:
        world = self.world
        for node, known in self.known.items():
            credential = world.node(node)
            routes = self.routes[node] = Routes(
                node, credential, known, members=known.addresses.keys, clock=world.clock
            )
            self.stack.push_async_callback(routes.close)
            server = self.servers[node] = RpcServer("127.0.0.1:0", credential, world.members, clock=world.clock)
            server.add_generic("test.Service", Handlers().methods())
            RoutingService(known, partial(routes.schedule_probe, suddenly=True, tells=False)).register(server)
            world.members.addresses[node] = f"127.0.0.1:{await server.start()}"
            world.servers.append(server)
        self.heal()

    def heal(self) -> None:
        for known in self.known.values():
            known.addresses.update(self.world.members.addresses)

    def cut(self, one: NodeId, *others: NodeId) -> None:
        for other in others:
            self.known[one].addresses[other] = self.known[other].addresses[one] = self.nowhere

    async def echo(self, source: NodeId, target: NodeId) -> bytes:
        method = self.routes[source].channels.to(target).unary_unary("/test.Service/Echo")
        return await call(method, BODY, seconds=SECONDS, mutation=False)

    async def finds(self, source: NodeId, target: NodeId, route: Route) -> None:
        def found() -> bool:
            self.routes[source].channels.suspect(target)
            return self.routes[source].detours().get(target, DIRECT) == route

        await until(found)


@pytest.fixture
async def net(world: World) -> AsyncIterator[Net]:
    async with AsyncExitStack() as stack:
        made = Net(world, stack)
        await made.start()
        yield made


@pytest.mark.slow
async def test_calls_go_through_a_third_node_until_the_link_is_mended(
    net: Net, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(table, "RETURN_SECONDS", 0.05)
    monkeypatch.setattr(table, "RETURN_TESTS", 1)
    net.cut(A, B, D)
    await net.finds(A, B, Route(via=C))
    net.world.members.asked.clear()
    assert await net.echo(A, B) == BODY
    callers = {peer for peer, method in net.world.members.asked if method == "/test.Service/Echo"}
    assert callers == {f"node/{A:016x}"}, "TLS ends at the target, not at the intermediary"
    await until(lambda: A in net.routes[B].detours(), "the other end looks too")
    net.heal()
    await until(lambda: not net.routes[A].detours())
    assert await net.echo(A, B) == BODY


async def test_a_route_leads_through_two_nodes_when_the_nodes_form_a_line(net: Net) -> None:
    net.cut(A, C, D)
    net.cut(B, D)
    await asyncio.gather(net.finds(A, C, Route(via=B)), net.finds(A, D, Route(via=C)))
    assert await net.echo(A, D) == BODY
    assert [net.routes[one].has_poor_links() for one in (A, B)] == [True, False]


async def test_small_packets_are_used_when_large_ones_get_lost(net: Net) -> None:
    listener = net.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    listener.setblocking(False)
    tasks = await net.stack.enter_async_context(Tasks("narrow", lambda *_: None))

    async def carry(connection: socket.socket) -> None:
        with connection:
            if connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) > 1_360:
                await asyncio.Event().wait()
            async with open_tcp_pipe(net.world.members.addresses[B]) as far:
                await splice_pipes(SocketPipe(connection), far)

    async def accept() -> None:
        while True:
            tasks.spawn(carry((await asyncio.get_running_loop().sock_accept(listener))[0]), name="carry")

    tasks.spawn(accept(), name="accept")
    net.cut(A, C, D)
    net.known[A].addresses[B] = net.address_of(listener)
    await net.finds(A, B, Route(small_packets=True))
    assert await net.echo(A, B) == BODY


async def test_a_node_keeps_its_route_when_it_is_sound_dead_or_slow(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "TEST_SECONDS", SECONDS)
    assert await net.routes[A].probe_node(B) == DIRECT
    await net.servers[B].stop(0)
    assert await net.routes[A].probe_node(B) is None
    answers = Routes._probe_route

    async def slowly(routes: Routes, node: NodeId, route: Route, **more: bool) -> bool:
        await asyncio.sleep((2 if route == DIRECT else 0.75) * table.HEAD_START_SECONDS)
        return await answers(routes, node, route, **more)

    monkeypatch.setattr(Routes, "_probe_route", slowly)
    assert await net.routes[A].probe_node(C) == DIRECT
    assert not net.routes[A].detours()


@pytest.mark.slow
async def test_a_detour_outlasts_failed_handshakes_while_its_open_connection_works(
    net: Net, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail_handshake(*_: object, **__: object) -> bool:
        return False

    monkeypatch.setattr(table, "TEST_SECONDS", SECONDS)
    net.cut(A, B, D)
    await net.finds(A, B, Route(via=C))
    monkeypatch.setattr(Routes, "_probe_route", fail_handshake)
    assert await net.routes[A].probe_node(B) == Route(via=C)
    await net.servers[B].stop(0)
    assert await net.routes[A].probe_node(B) is None
    assert B not in net.routes[A].detours()


async def test_only_connections_to_a_suspected_node_retransmit_sooner(net: Net) -> None:
    def connected(node: NodeId) -> socket.socket:
        return net.stack.enter_context(socket.create_connection(net.world.members.addresses[node].split(":")))

    to_c, to_b = connected(C), connected(B)
    net.routes[A].channels.suspect(B)
    await until(lambda: to_b.getsockopt(socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS))
    assert not to_c.getsockopt(socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS)


async def test_an_intermediary_connects_only_to_members_and_only_for_members(net: Net) -> None:
    async def tunnel_to(target: NodeId) -> None:
        async with open_relayed_pipe(net.routes[A].channels, C, target) as pipe:
            await pipe.read()

    with pytest.raises(NotFound):
        await tunnel_to(NodeId(9))
    net.world.members.denied.add(f"node/{A:016x}")
    with pytest.raises(DwError, match=r"no member|over"):
        await tunnel_to(B)


def test_only_a_node_that_was_heard_steadily_is_missed_and_only_once() -> None:
    missed: list[NodeId] = []
    silence = SilenceDetector(missed.append)
    for heard in ({A, B, C}, {A, C}, {A, C}, set(), {C}, {C}, {C}):
        silence.heard |= heard
        silence.poll()
    assert missed == [A]
    for heard in ({A, B, C}, {A, B, C}):
        silence.heard |= heard
        silence.poll()
    assert missed == [A, A], "its return is told once too"


def test_a_node_whose_beats_are_slow_is_not_missed_between_them() -> None:
    missed: list[NodeId] = []
    silence = SilenceDetector(missed.append)
    for look in range(100):
        silence.heard |= {A} if look * 250 % 600 < 250 else set()
        silence.poll()
    assert not missed


def test_a_node_counts_as_overloaded_for_a_while_after_it_has_asked_for_a_long_gap() -> None:
    silence, seen = SilenceDetector(lambda _: None), []
    for asked_ms in (80, 400, *[0] * OVERLOADED_LOOKS):
        silence.gaps.asked_ms[A] = asked_ms
        silence.poll()
        seen.append(silence.gaps.is_overloaded(A))
    assert seen == [False, *[True] * OVERLOADED_LOOKS, False]
