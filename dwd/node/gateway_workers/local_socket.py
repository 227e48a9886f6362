"""Connects a gateway worker process to its own node's devices over Unix sockets, which need no TLS or authentication.

The worker inherits a datagram socket to the daemon, called the local socket. For each stream, the worker creates a
socket pair and sends one end over the local socket. If the target device runs in its own process, the datagram also
carries the device's id.
"""

import asyncio
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress

from dwd.base.errors import Unavailable
from dwd.base.ids import DeviceId, NodeId
from dwd.blocks.rpc.server import FragmentServer
from dwd.net.rpc.bulk.dialer import BulkDialer, Retire
from dwd.net.rpc.bulk.local import open_local_stream
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.runtime.files import Buffer
from dwd.runtime.tasks import Tasks

_DEVICE_BYTES = 8
PassLocal = Callable[[DeviceId, socket.socket], None]
"""Passes a stream's socket to the device's process."""


class LocalDialer(BulkDialer):
    """Dials the node `own` through the local socket, and all other nodes as a daemon does."""

    def __init__(self, channels: Channels, mode: BulkMode, own: NodeId, local: socket.socket) -> None:
        super().__init__(channels, mode)
        self._own, self._local = own, local

    def is_local(self, node: NodeId) -> bool:
        return node == self._own

    async def _connect(
        self, node: NodeId, part: int, methods: tuple[str, str], retire: Retire | None, ending: ExitStack
    ) -> Opened[Buffer]:
        if node != self._own:
            return await super()._connect(node, part, methods, retire, ending)
        device = part.to_bytes(_DEVICE_BYTES)
        return await open_local_stream(lambda far: socket.send_fds(self._local, [device], [far.fileno()]), ending)


@contextmanager
def open_local_socket(
    server: FragmentServer, tasks: Tasks, pass_on: PassLocal | None = None
) -> Iterator[socket.socket]:
    """Creates a worker's local socket and yields the worker's end. Serves the fragment streams opened through it."""
    daemon_end, worker_end = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    async def serve(stream: socket.socket) -> None:
        carrier = await SocketCarrier.from_socket(stream)
        try:
            await server.serve(carrier)
        finally:
            carrier.cut()

    def accept_stream() -> None:
        device, descriptors, *_ = socket.recv_fds(daemon_end, _DEVICE_BYTES, 1)
        for descriptor in descriptors:
            stream = socket.socket(fileno=descriptor)
            if pass_on is None or not any(device):
                _ = tasks.spawn(serve(stream), name="fragments")
                continue
            with stream, suppress(Unavailable):  # the worker sees its stream end
                pass_on(DeviceId(int.from_bytes(device)), stream)

    with daemon_end, worker_end:
        asyncio.get_running_loop().add_reader(daemon_end, accept_stream)
        try:
            yield worker_end
        finally:
            asyncio.get_running_loop().remove_reader(daemon_end)
