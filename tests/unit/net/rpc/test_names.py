"""A host name may mean another machine a moment later: pods and DHCP."""

import asyncio
import struct
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.net.rpc.calls import call
from dwd.net.rpc.server import RpcServer
from tests.unit.net.rpc.conftest import Handlers, World

SECONDS = 10.0
"""Less than the half minute after which gRPC by itself asks again."""
POLL_SECONDS = 0.05
TYPE_A = 1


class Names(asyncio.DatagramProtocol):
    """Answers whatever name it is asked for with `address`. Source: RFC 1035, 4.1."""

    def __init__(self) -> None:
        self.address = "127.0.0.1"

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport: asyncio.DatagramTransport = transport  # type: ignore[assignment]
        self.port = transport.get_extra_info("sockname")[1]

    def datagram_received(self, data: bytes, address: tuple[str, int]) -> None:
        end = data.index(b"\0", 12) + 1
        (kind,) = struct.unpack_from(">H", data, end)
        answer = b""
        if kind == TYPE_A:
            answer = b"\xc0\x0c" + struct.pack(">HHIH", TYPE_A, 1, 0, 4) + bytes(map(int, self.address.split(".")))
        counts = struct.pack(">HHHH", 1, 1 if answer else 0, 0, 0)
        self._transport.sendto(data[:2] + b"\x85\x80" + counts + data[12 : end + 4] + answer, address)


@pytest.fixture
async def names() -> AsyncIterator[Names]:
    transport, made = await asyncio.get_running_loop().create_datagram_endpoint(Names, local_addr=("127.0.0.1", 0))
    yield made
    transport.close()


async def test_a_kept_channel_follows_a_name_that_means_another_machine_now(
    world: World, handlers: Handlers, names: Names
) -> None:
    def node_at(address: str) -> RpcServer:
        server = RpcServer(address, world.node(1), world.members, clock=world.clock)
        server.add_generic("test.Service", handlers.methods())
        world.servers.append(server)
        return server

    before = node_at("127.0.0.1:0")
    port = await before.start()
    world.members.addresses[1] = f"dns://127.0.0.1:{names.port}/moving.test:{port}"
    channels = world.channels(world.node(2))
    echo = channels.to(NodeId(1)).unary_unary("/test.Service/Echo")
    assert await call(echo, b"x", seconds=SECONDS, mutation=False) == b"x"
    await before.stop(0)
    names.address = "127.0.0.2"
    await node_at(f"127.0.0.2:{port}").start()
    async with asyncio.timeout(SECONDS):
        answer = b""
        while not answer:
            with suppress(Unavailable):
                answer = await call(echo, b"y", seconds=1.0, mutation=False)
            await asyncio.sleep(POLL_SECONDS)
