"""Keeps one stream to each peer. It opens on demand, and reopens after it breaks or the peer moves."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Generic, TypeVar

import grpc

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.client import State
from dwd.runtime.tasks import Tasks

LOOK_SECONDS = 0.25
SILENT_LOOKS = 3
"""A node that owes answers and sends nothing for half a second is suspected."""
FIRST_LOOKS = 9
"""The first stream gets two seconds to open. A node opens many at once, and testing their routes would slow them."""

AskerT = TypeVar("AskerT", bound=RpcClient[Any, Any, Any, Any])


class Links(Generic[AskerT]):
    """`make(node, channel)` makes a client that calls on that channel. A node may have several, by number."""

    def __init__(
        self, channels: Channels, lane: ChannelKind, tasks: Tasks, make: Callable[[NodeId, grpc.aio.Channel], AskerT]
    ) -> None:
        self._channels, self._lane, self._tasks, self._make = channels, lane, tasks, make
        self._links: dict[tuple[NodeId, int], tuple[AskerT, grpc.aio.Channel]] = {}
        self._reopened: set[NodeId] = set()
        self._looking: asyncio.TimerHandle | None = None

    def to(self, node: NodeId, number: int = 0) -> AskerT:
        """Return a stream that takes requests. One whose peer moved, or that was opened with a certificate since
        replaced, ends with its last answer. Raises NotFound for a node that the directory does not know.
        """
        if self._looking is None:
            self._looking = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._look)
        link = self._links.get((node, number))
        if link is not None and link[0].state is State.OPEN and not self._channels.moved(node, self._lane, link[1]):
            return link[0]
        channel = self._channels.to(node, self._lane)
        if link is not None:
            if link[0].ended and link[1] is channel:
                self._channels.suspect(node)
            link[0].retire()
            self._reopened.add(node)
        asker = self._make(node, channel)
        self._links[node, number] = asker, channel
        _ = self._tasks.spawn(asker.run(self._tasks), name=f"stream {node:016x}")
        return asker

    def known(self) -> list[tuple[NodeId, AskerT]]:
        """Return the present streams and whom they lead to."""
        return [(node, asker) for (node, _), (asker, _) in self._links.items()]

    async def close(self) -> None:
        """End all streams: what waits for an answer is told."""
        if self._looking is not None:
            self._looking.cancel()
        await self._tasks.close()
        for asker, _ in self._links.values():
            asker.end(Unavailable("exchange.stopping", "this node is stopping"))

    def _look(self) -> None:
        """Runs while requests wait."""
        waits = False
        for node, asker in self.known():
            silent = asker.look()
            waits |= silent > 0
            if silent >= (SILENT_LOOKS if asker.has_answered or node in self._reopened else FIRST_LOOKS):
                self._channels.suspect(node)
        self._looking = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._look) if waits else None
