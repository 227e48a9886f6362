"""Keeps RPC streams to other nodes. A stream opens on demand, and reopens after it breaks or the address changes."""

import asyncio
from collections.abc import Callable
from typing import Any

import grpc

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.client import State
from dwd.runtime.tasks import Tasks

LOOK_SECONDS = 0.25
SILENT_LOOKS = 3
"""The number of polls without a response after which a node with pending requests is reported as unresponsive.

The streams are polled every LOOK_SECONDS, so these polls span half a second.
"""
FIRST_LOOKS = 9
"""Replaces SILENT_LOOKS for the first stream to a node, which gives that stream two seconds to open.

A node opens many streams at once. Reporting them as unresponsive would start route probes that slow them down further.
"""


class Links[AskerT: RpcClient[Any, Any, Any, Any]]:
    """A pool of streams, keyed by node and stream number. `make(node, channel)` creates each stream's client."""

    def __init__(
        self, channels: Channels, lane: ChannelKind, tasks: Tasks, make: Callable[[NodeId, grpc.aio.Channel], AskerT]
    ) -> None:
        self._channels, self._lane, self._tasks, self._make = channels, lane, tasks, make
        self._links: dict[tuple[NodeId, int], tuple[AskerT, grpc.aio.Channel]] = {}
        self._reopened: set[NodeId] = set()
        self._poll_timer: asyncio.TimerHandle | None = None

    def to(self, node: NodeId, number: int = 0) -> AskerT:
        """Returns an open stream to the node. Raises NotFound for an unknown node.

        If the node's address or this node's certificate changed, a new stream opens. The old one ends after its last
        response.
        """
        if (client := self.find(node, number)) is not None:
            return client
        link = self._links.get((node, number))
        channel = self._channels.to(node, self._lane)
        if link is not None:
            if link[0].ended and link[1] is channel:
                self._channels.suspect(node)
            self._reopened.add(node)
        client = self._make(node, channel)
        self.add(node, number, client, channel)
        return client

    def find(self, node: NodeId, number: int) -> AskerT | None:
        """Returns the stream if it is open and its route is current. The caller is expected to send a request on it."""
        if self._poll_timer is None:
            self._poll_timer = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._report_unresponsive)
        link = self._links.get((node, number))
        if link is not None and link[0].state is State.OPEN and not self._channels.moved(node, self._lane, link[1]):
            return link[0]
        return None

    def add(self, node: NodeId, number: int, client: AskerT, channel: grpc.aio.Channel) -> None:
        """Runs a stream that was opened through `channel`, and retires the one that it replaces."""
        self.retire(node, number)
        self._links[node, number] = client, channel
        _ = self._tasks.spawn(client.run(self._tasks), name=f"stream {node:016x}")

    def retire(self, node: NodeId, number: int) -> None:
        """Forgets the stream, if there is one. It ends after its last response."""
        if (link := self._links.pop((node, number), None)) is not None:
            link[0].retire()

    def list_streams(self) -> list[tuple[NodeId, AskerT]]:
        """Returns the current streams with their nodes."""
        return [(node, client) for (node, _), (client, _) in self._links.items()]

    async def close(self) -> None:
        """Ends all streams and fails their pending requests."""
        if self._poll_timer is not None:
            self._poll_timer.cancel()
        await self._tasks.close()
        for client, _ in self._links.values():
            client.end(Unavailable("exchange.stopping", "this node is stopping"))

    def _report_unresponsive(self) -> None:
        """Reports unresponsive nodes, and reschedules itself while requests are pending."""
        has_pending = False
        for node, client in self.list_streams():
            silent_polls = client.look()
            has_pending |= silent_polls > 0
            if silent_polls >= (SILENT_LOOKS if client.has_answered or node in self._reopened else FIRST_LOOKS):
                self._channels.suspect(node)
        self._poll_timer = (
            asyncio.get_running_loop().call_later(LOOK_SECONDS, self._report_unresponsive) if has_pending else None
        )
