"""Keeps one process's streams of data to other nodes, and to the processes of their devices."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Generic

import grpc
import structlog

from dwd.base.ids import NodeId
from dwd.net.rpc.bulk.dialer import BulkDialer
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.links import AskerT, Links
from dwd.runtime.files import Buffer
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.rpc")


class StreamPool(Generic[AskerT]):
    """The streams of one event loop. `lane` and `otherwise` are the gRPC methods that `BulkDialer.open` takes.

    `make(connect, moved)` creates a stream's client. `moved` tells it whether the route to its node has changed.
    """

    def __init__(
        self,
        channels: Channels,
        dialer: BulkDialer,
        make: Callable[[Callable[[], Opened[Buffer]], Callable[[], bool]], AskerT],
        *,
        lane: str,
        otherwise: str,
    ) -> None:
        self._channels, self._dialer, self._make = channels, dialer, make
        self._lane, self._otherwise = lane, otherwise
        self._tasks = Tasks("rpc.bulk.pool", _log_failure)
        self._links: dict[int, Links[AskerT]] = {}
        """The streams by device. Key 0 holds the shared streams."""

    def to(self, node: NodeId, device: int, number: int) -> AskerT:
        """Returns the stream with this number that leads to the device. Raises NotFound for an unknown node."""
        part = device if node in self._dialer.has_parts else 0
        if part not in self._links:
            self._links[part] = Links(self._channels, ChannelKind.BULK, self._tasks, partial(self._open, part))
        return self._links[part].to(node, number)

    def list_streams(self) -> list[tuple[NodeId, AskerT]]:
        """Returns the current streams with their nodes."""
        return [stream for links in self._links.values() for stream in links.list_streams()]

    async def close(self) -> None:
        """Ends all streams, fails their pending requests, and closes the dialer."""
        await self._tasks.close()
        for links in list(self._links.values()):
            await links.close()
        await self._dialer.close()

    def _open(self, part: int, node: NodeId, channel: grpc.aio.Channel) -> AskerT:
        def connect() -> Opened[Buffer]:
            return self._dialer.open(node, lane=self._lane, otherwise=self._otherwise, retire=stream.retire, part=part)

        stream = self._make(connect, partial(self._channels.moved, node, ChannelKind.BULK, channel))
        return stream


def _log_failure(task: str, error: BaseException) -> None:
    _log.warning("fragment stream failed", task=task, error=str(error))
