"""Proxies TCP between nodes through this process, so that a test can cut or delay a link.

The proxy works below TLS and gRPC, so a cut looks to both ends like packet loss. A connection is proxied by the node
that opened it. Each direction is handled separately, so a cut may be one-way. Bytes held back by a cut are delivered
when it ends, as TCP would retransmit them, unless either end has closed the connection.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress

import structlog

from dwd.base.ids import NodeId
from dwd.net.rpc.channels import Directory
from dwd.runtime.tasks import Tasks

CHUNK_BYTES = 256 * 1024
POLL_SECONDS = 0.02
"""How soon a cut that ended is noticed."""

_log = structlog.get_logger("dwd.rpc")
Link = tuple[NodeId, NodeId]


class FaultProxy:
    """Implements `Directory` over another one. Owned by the event loop it is first asked on.

    `is_cut(source, target)` and `delay_seconds(source, target)` are asked for every piece that passes.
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
        self._tasks = Tasks("rpc.relay", _failed)

    def address(self, node_id: NodeId) -> str:
        """Returns the address of a local listener that forwards to the node. Raises NotFound."""
        host, port = self.detour(node_id, 0)
        return f"{host}:{port}"

    def detour(self, node_id: NodeId, port: int) -> tuple[str, int]:
        """Returns a local listener that forwards to a port of the node; 0 is its gRPC port. Raises NotFound."""
        _ = self._directory.address(node_id)
        place = self._places.get((node_id, port))
        if place is None:
            listener = socket.create_server(("127.0.0.1", 0))
            listener.setblocking(False)
            place = self._places[node_id, port] = listener.getsockname()
            _ = self._tasks.spawn(self._listen(listener, node_id, port), name=f"to-{node_id:x}")
        return place

    async def close(self) -> None:
        await self._tasks.close()

    async def _listen(self, listener: socket.socket, target: NodeId, port: int) -> None:
        loop = asyncio.get_running_loop()
        with listener:
            while True:
                accepted, _ = await loop.sock_accept(listener)
                _ = self._tasks.spawn(self._pass_on(accepted, target, port), name=f"with-{target:x}")

    async def _pass_on(self, accepted: socket.socket, target: NodeId, port: int) -> None:
        """Forwards one connection until both directions end or one fails."""
        near_reader, near = await asyncio.open_connection(sock=accepted)
        far: asyncio.StreamWriter | None = None
        try:
            host, _, grpc_port = self._directory.address(target).rpartition(":")
            far_reader, far = await asyncio.open_connection(host.strip("[]"), port or int(grpc_port))
            async with asyncio.TaskGroup() as both:
                _ = both.create_task(self._pump(near_reader, far, (self._own, target)))
                _ = both.create_task(self._pump(far_reader, near, (target, self._own)))
        except (OSError, ExceptionGroup) as error:
            _log.debug("a relayed connection ended", peer=target, error=repr(error))
        finally:
            for writer in (near, far):
                if writer is not None:
                    writer.close()

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, link: Link) -> None:
        """Raises ConnectionError once the source has ended, so that the other direction ends too."""
        while True:
            piece = await reader.read(CHUNK_BYTES)
            delay = self._delay_seconds(*link)
            if delay > 0:
                await asyncio.sleep(delay)
            while self._is_cut(*link):  # noqa: ASYNC110 - rules come from a file, nothing announces them
                await asyncio.sleep(POLL_SECONDS)
            if not piece:
                raise ConnectionResetError("the connection was closed")
            writer.write(piece)
            with suppress(ConnectionError):
                await writer.drain()


def _failed(name: str, error: BaseException) -> None:
    _log.error("relaying failed", task=name, exc_info=error)
