"""Forwards connections from a local socket to another node's gRPC listener over an alternative route."""

import asyncio
import os
import secrets
import socket
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Any, Protocol

import structlog

from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import NodeId
from dwd.base.units import KIB
from dwd.net.rpc.channels import TUNNEL, Channels
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.net.rpc.exchange.grpc_carriers import GrpcStream
from dwd.net.rpc.options import CONNECT_MS
from dwd.pb.rpc.v1 import routes_pb2 as pb
from dwd.pb.rpc.v1 import routes_pb2_grpc as wire
from dwd.runtime.tasks import Tasks

READ_BYTES = 256 * KIB
SMALL_SEGMENT_BYTES = 1_200
"""The TCP segment size for small-packet routes. With headers it fits 1,280 bytes, the minimum MTU of IPv6."""
CONNECTIONS_MAX = 256
"""The maximum number of connections per tunnel. The daemon and each of its gateway worker processes use two."""
_CREDENTIALS = struct.Struct("iII")
"""Linux's `struct ucred`: the process, user and group IDs of a Unix socket's peer."""

_log = structlog.get_logger("dwd.rpc")


class Pipe(Protocol):
    """One end of a connection. `read` and `write` raise OSError or DwError once the connection has broken."""

    async def read(self) -> bytes:
        """Returns the next bytes, or b"" at the end of the stream."""
        ...

    async def write(self, data: bytes) -> None: ...


Dial = Callable[[], AbstractAsyncContextManager[Pipe]]


class Tunnel:
    """A local socket that forwards connections through `dial`, from its creation until `close`.

    gRPC channels in this process and in its gateway workers connect to `address`.
    """

    def __init__(self, dial: Dial) -> None:
        """Starts listening. Raises OSError."""
        name = f"dwd-tunnel-{secrets.token_hex(8)}"
        self.address, self._dial = TUNNEL + name, dial
        self._socket = socket.create_server(f"\0{name}", family=socket.AF_UNIX)
        self._socket.setblocking(False)
        self._tasks = Tasks("rpc.tunnel", log_failure)
        _ = self._tasks.spawn(self._accept(), name="accept")

    async def close(self) -> None:
        """Closes the listening socket and all its connections."""
        try:
            await self._tasks.close()
        finally:
            self._socket.close()

    async def _accept(self) -> None:
        while True:
            try:
                connection, _ = await asyncio.get_running_loop().sock_accept(self._socket)
            except OSError:  # no descriptor is left
                await asyncio.sleep(CONNECT_MS / 1000)
                continue
            _, user, _ = _CREDENTIALS.unpack(
                connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
            )
            if user == os.geteuid() and len(self._tasks) <= CONNECTIONS_MAX:
                self._tasks.spawn(self._forward(connection), name="carry").add_done_callback(_make_closer(connection))
            else:
                connection.close()

    async def _forward(self, connection: socket.socket) -> None:
        with suppress(OSError, DwError):
            async with self._dial() as far:
                await splice_pipes(SocketPipe(connection), far)


class SocketPipe:
    """Adapts a connected socket to the `Pipe` interface."""

    def __init__(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        self._socket, self._loop = connection, asyncio.get_running_loop()

    async def read(self) -> bytes:
        return await self._loop.sock_recv(self._socket, READ_BYTES)

    async def write(self, data: bytes) -> None:
        await self._loop.sock_sendall(self._socket, data)


class CallPipe:
    """Adapts either end of a `Tunnel` gRPC call to the `Pipe` interface."""

    def __init__(self, call: Carrier[pb.Segment]) -> None:
        self._call = call

    async def read(self) -> bytes:
        segment = await self._call.read()
        return b"" if segment is None else segment.data

    async def write(self, data: bytes) -> None:
        await self._call.write(pb.Segment(data=data))


@asynccontextmanager
async def open_tcp_pipe(address: str, *, small_packets: bool = False) -> AsyncIterator[Pipe]:
    """Connects to `host:port`. `small_packets` lowers the TCP MSS, which limits both directions.

    Raises Unavailable.
    """
    try:
        async with asyncio.timeout(CONNECT_MS / 1000):
            connection = await _connect(address, small_packets=small_packets)
    except OSError as error:
        raise Unavailable("rpc.unreachable", f"the node is unreachable: {str(error) or 'no response'}") from error
    with connection:
        yield SocketPipe(connection)


@asynccontextmanager
async def open_relayed_pipe(channels: Channels, via: NodeId, node: NodeId) -> AsyncIterator[Pipe]:
    """Connects to `node` through the node `via`.

    Each pipe has its own connection, so that a heartbeat never waits behind bulk data.
    """
    async with channels.once(channels.address(via), via) as channel:
        call: Any = wire.RoutingStub(channel).Tunnel()
        stream: GrpcStream[pb.Segment] = GrpcStream(call)
        try:
            await stream.write(pb.Segment(node=node))
            yield CallPipe(stream)
        finally:
            stream.cut()


async def splice_pipes(one: Pipe, other: Pipe) -> None:
    """Copies data both ways until either pipe ends. Only one read is buffered each way, which gives backpressure."""

    async def copy(source: Pipe, target: Pipe) -> None:
        with suppress(OSError, DwError):
            while data := await source.read():
                await target.write(data)

    async with Tasks("rpc.pipe", log_failure) as tasks:
        copies = [tasks.spawn(copy(one, other), name="out"), tasks.spawn(copy(other, one), name="back")]
        _ = await asyncio.wait(copies, return_when=asyncio.FIRST_COMPLETED)


def log_failure(task: str, error: BaseException) -> None:
    """Logs an unexpected exception from a routing or tunnel task."""
    _log.error("routing around a link failed", task=task, exc_info=error)


async def _connect(address: str, *, small_packets: bool) -> socket.socket:
    loop, (host, _, port) = asyncio.get_running_loop(), address.rpartition(":")
    failure = OSError(f"{host} has no address")
    for family, kind, protocol, _, target in await loop.getaddrinfo(host.strip("[]"), port, type=socket.SOCK_STREAM):
        connection = socket.socket(family, kind | socket.SOCK_NONBLOCK, protocol)
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if small_packets:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SMALL_SEGMENT_BYTES)
            await loop.sock_connect(connection, target)
        except BaseException as error:
            connection.close()
            if not isinstance(error, OSError):
                raise
            failure = error
        else:
            return connection
    raise failure


def _make_closer(connection: socket.socket) -> Callable[[object], None]:
    """Returns a callback that closes the socket when a task is done.

    A `finally` block would not be enough, because it does not run if the task is canceled before it starts.
    """
    return lambda _: connection.close()
