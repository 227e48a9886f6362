"""Proxies TCP between nodes through this process, so that a test can cut or delay a link.

The proxy works below TLS and gRPC, so a cut looks to both ends like packet loss. A connection is proxied by the node
that opened it. Each direction is handled separately, so a cut may be one-way. Bytes held back by a cut are delivered
when it ends, as TCP would retransmit them, unless either end has closed the connection.
"""

import asyncio
import socket
from collections.abc import Callable
from contextlib import closing
from functools import partial

import structlog

from dwd.base.ids import NodeId
from dwd.net.rpc.channels import Directory
from dwd.runtime.tasks import Tasks
from dwd.runtime.tcp_proxy import Shaper, forward

POLL_SECONDS = 0.02
"""How often a blocked connection checks whether its link has been restored."""

_log = structlog.get_logger("dwd.rpc")
Link = tuple[NodeId, NodeId]


class FaultProxy:
    """Wraps a `Directory` of node addresses so that connections to those nodes go through this proxy.

    The proxy runs on the first event loop that uses it. `is_cut(source, target)` and `delay_seconds(source, target)`
    are called for every chunk of data.
    """

    def __init__(
        self,
        own: NodeId,
        directory: Directory,
        *,
        is_cut: Callable[[NodeId, NodeId], bool],
        delay_seconds: Callable[[NodeId, NodeId], float],
    ) -> None:
        self._own = own
        self._directory = directory
        self._is_cut = is_cut
        self._delay_seconds = delay_seconds
        self._places: dict[tuple[NodeId, int], tuple[str, int]] = {}
        self._tasks = Tasks("rpc.relay", _log_failure)

    def address(self, node_id: NodeId) -> str:
        """Returns the address of a local listener that forwards to the node. Raises NotFound."""
        host, port = self.detour(node_id, 0)
        return f"{host}:{port}"

    def detour(self, node_id: NodeId, port: int) -> tuple[str, int]:
        """Returns a local host and port that forward to the node's `port` (0 means its gRPC port). Raises NotFound."""
        _ = self._directory.address(node_id)
        address = self._places.get((node_id, port))
        if address is None:
            listener = socket.create_server(("127.0.0.1", 0))
            listener.setblocking(False)
            address = self._places[node_id, port] = listener.getsockname()
            _ = self._tasks.spawn(self._listen(listener, node_id, port), name=f"to-{node_id:x}")
        return address

    async def close(self) -> None:
        await self._tasks.close()

    async def _listen(self, listener: socket.socket, target: NodeId, port: int) -> None:
        loop = asyncio.get_running_loop()
        with listener:
            while True:
                accepted, _ = await loop.sock_accept(listener)
                _ = self._tasks.spawn(self._forward_connection(accepted, target, port), name=f"with-{target:x}")

    async def _forward_connection(self, accepted: socket.socket, target: NodeId, port: int) -> None:
        reader, writer = await asyncio.open_connection(sock=accepted)
        with closing(writer):
            host, _, grpc_port = self._directory.address(target).rpartition(":")
            out, back = (
                partial(self._delay_or_block, (self._own, target)),
                partial(self._delay_or_block, (target, self._own)),
            )
            await forward(reader, writer, (host.strip("[]"), port or int(grpc_port)), (Shaper(), out), (Shaper(), back))

    async def _delay_or_block(self, link: Link) -> None:
        if (delay := self._delay_seconds(*link)) > 0:
            await asyncio.sleep(delay)
        while self._is_cut(*link):  # noqa: ASYNC110 - rules come from a file, nothing announces them
            await asyncio.sleep(POLL_SECONDS)


def _log_failure(name: str, error: BaseException) -> None:
    _log.error("relaying failed", task=name, exc_info=error)
