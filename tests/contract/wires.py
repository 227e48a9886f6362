"""What the contract of carriers runs on: each wire opens streams that a function of the test's serves."""

import asyncio
import functools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any, Protocol

import grpc
import pytest

from dwd.base.ids import ClusterId, NodeId
from dwd.net.pki.authority import Authority, create_authority
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.rpc.bulk import dialer, listener
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.grpc_carriers import GrpcServed
from dwd.net.rpc.server import RpcServer
from dwd.runtime.clock import SystemClock
from tests.support.fakes.carriers import FaultyEnd, MemoryWire, Serve

CLUSTER = ClusterId("c1" * 16)
HERE, THERE = NodeId(1), NodeId(2)
SECONDS = 30.0
Test = Callable[..., Awaitable[None]]
METHOD = "/test.Exchange/Exchange"
LANE = "/test.Exchange/Lane"


def bounded(test: Test) -> Test:
    """A test that ends within SECONDS, whatever hangs."""

    @functools.wraps(test)
    async def run(**fixtures: Any) -> None:
        async with asyncio.timeout(SECONDS):
            await test(**fixtures)

    return run


class Wire(Protocol):
    def open(self) -> Opened[Any]: ...


class Everyone:
    def __init__(self) -> None:
        self.known: dict[NodeId, str] = {}

    def check(self, peer: object, method: str) -> None:
        pass

    def address(self, node_id: NodeId) -> str:
        return self.known[node_id]


def credential_of(authority: Authority, node: NodeId) -> Credential:
    made = generate_key_and_csr()
    certificate = authority.sign_node(made.request, node, clock=SystemClock())
    return Credential(cluster_id=CLUSTER, authority=authority.certificate, certificate=certificate, key=made.key)


class GrpcWire:
    """Two nodes of one process under mutual TLS."""

    def __init__(self, server: RpcServer, channels: Channels, mode: BulkMode, bulk: listener.BulkListener) -> None:
        self.server, self.channels, self.bulk = server, channels, bulk
        self.dialer = dialer.BulkDialer(channels, mode)
        self.streams: list[Opened[Any]] = []

    def open(self) -> Opened[Any]:
        self.streams.append(self.dialer.open(THERE, lane=LANE, otherwise=METHOD))
        return self.streams[-1]


@asynccontextmanager
async def grpc_wire(
    serve: Serve,
    mode: BulkMode = BulkMode.OFF,
    *,
    connect_seconds: float = SECONDS,
    authority: Authority | None = None,
) -> AsyncIterator[GrpcWire]:
    clock, everyone = SystemClock(), Everyone()
    authority = authority or create_authority(CLUSTER, clock=clock)
    server = RpcServer("127.0.0.1:0", credential_of(authority, THERE), everyone, clock=clock)

    async def exchange(_: object, context: Any) -> None:
        await serve(GrpcServed(context))

    bulk = listener.BulkListener("127.0.0.1", 0, credential_of(authority, THERE) if mode is BulkMode.TLS else None)
    methods = {"Exchange": grpc.stream_stream_rpc_method_handler(exchange)}
    if mode is not BulkMode.OFF:
        offer = grpc.stream_stream_rpc_method_handler(lambda _, context: bulk.serve(context, serve))
        methods[mode.method("Lane")] = offer
    server.add_generic("test.Exchange", methods)
    everyone.known[THERE] = f"127.0.0.1:{await server.start()}"
    channels = Channels(credential_of(authority, HERE), everyone)
    wire = GrpcWire(server, channels, mode, bulk)
    try:
        with pytest.MonkeyPatch.context() as patch:  # a busy machine is no firewall
            patch.setattr(dialer, "CONNECT_SECONDS", connect_seconds)
            patch.setattr(listener, "TICKET_SECONDS", SECONDS)
            yield wire
    finally:
        for stream in wire.streams:  # an open one would count in the next test's metrics
            stream.cut()
        await channels.close()
        await server.stop(0)
        await bulk.close()


@asynccontextmanager
async def memory_wire(serve: Serve) -> AsyncIterator[MemoryWire]:
    wire = MemoryWire(serve)
    try:
        yield wire
    finally:
        await wire.close()


class FaultyWire:
    """The memory's, each stream through a faulty end that meets no fault."""

    def __init__(self, inner: MemoryWire) -> None:
        self._inner = inner

    def open(self) -> Opened[Any]:
        return FaultyEnd(self._inner.open())


@asynccontextmanager
async def faulty_wire(serve: Serve) -> AsyncIterator[FaultyWire]:
    async with memory_wire(serve) as inner:
        yield FaultyWire(inner)


WIRES: dict[str, Callable[[Serve], AbstractAsyncContextManager[Wire]]] = {
    "grpc": grpc_wire,
    "lane": functools.partial(grpc_wire, mode=BulkMode.CLEAR),
    "tls lane": functools.partial(grpc_wire, mode=BulkMode.TLS),
    "memory": memory_wire,
    "faulty": faulty_wire,
}
