"""Connects a worker to its own node's devices over Unix sockets, which need neither TLS nor a ticket.

For each stream the worker creates a socket pair, and sends one end to the daemon over the local socket. That is a
datagram socket that the worker has inherited.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.blocks.rpc.server import FragmentServer
from dwd.net.rpc.bulk.dialer import BulkDialer, Retire
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.runtime.files import Buffer
from dwd.runtime.tasks import Tasks


class LocalDialer(BulkDialer):
    """Dials the node `own` through the local socket, and all other nodes as a daemon does."""

    def __init__(self, channels: Channels, mode: BulkMode, own: NodeId, local: socket.socket) -> None:
        super().__init__(channels, mode)
        self._own, self._local = own, local

    async def _connect(
        self, node: NodeId, lane: str, otherwise: str, retire: Retire | None, ending: ExitStack
    ) -> Opened[Buffer]:
        if node != self._own:
            return await super()._connect(node, lane, otherwise, retire, ending)
        try:
            with ExitStack() as failed:
                near, far = map(failed.enter_context, socket.socketpair())
                _ = socket.send_fds(self._local, [b"\0"], [far.fileno()])
                far.close()
                _ = failed.pop_all()
        except OSError as error:
            raise Unavailable(
                "gateway.no_stream", f"cannot open a stream to this node's daemon: {error.strerror}"
            ) from error
        carrier = await SocketCarrier.over(near)
        ending.callback(carrier.cut)
        return carrier


@contextmanager
def open_local_socket(server: FragmentServer, tasks: Tasks) -> Iterator[socket.socket]:
    """Yields the worker's end, and serves the streams that come through it."""
    own, other = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    async def serve(stream: socket.socket) -> None:
        carrier = await SocketCarrier.over(stream)
        try:
            await server.serve(carrier)
        finally:
            carrier.cut()

    def take() -> None:
        for descriptor in socket.recv_fds(own, 1, 1)[1]:
            _ = tasks.spawn(serve(socket.socket(fileno=descriptor)), name="fragments")

    with own, other:
        asyncio.get_running_loop().add_reader(own, take)
        try:
            yield other
        finally:
            asyncio.get_running_loop().remove_reader(own)
