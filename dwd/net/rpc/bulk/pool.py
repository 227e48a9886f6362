"""Keeps one process's streams of data to other nodes, and to the processes of their devices.

A node's shared streams end in its daemon. If the node runs a process for each device, a device also gets direct
streams, each on a bulk socket to that process. A request takes the shared stream while the direct one is not open.

Invariants:
* No request waits for a direct stream to open, and one that is refused does not affect the others.
* Only shared streams use gRPC, so the number of gRPC streams does not grow with the number of devices.
* Direct streams to a node open one at a time, so a restarted node gets no burst of handshakes.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from typing import Any

import grpc
import structlog

from dwd.base import backoff
from dwd.base.errors import DwError
from dwd.base.ids import NodeId
from dwd.net.rpc.bulk.dialer import BulkDialer
from dwd.net.rpc.bulk.fallbacks import Cause, count_fallback
from dwd.net.rpc.bulk.tickets import LANES_MAX
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.links import Links
from dwd.runtime.files import Buffer
from dwd.runtime.tasks import TASKS_MAX, Tasks

IDLE_SECONDS = 300.0
"""A direct stream closes when it has carried no request for this long, or at most twice as long."""
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 1.0, 60.0
"""The bounds of the pause between attempts to open a direct stream. Each pause doubles."""
TASKS_A_STREAM = 3
SHARED = 0
"""Stands in for the device of a shared stream."""

type _Key = tuple[NodeId, int, int]
"""The node, device and number of a direct stream."""

_log = structlog.get_logger("dwd.rpc")


class StreamPool[AskerT: RpcClient[Any, Any, Any, Any]]:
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
        self._tasks = Tasks("rpc.bulk.pool", _log_failure, limit=TASKS_MAX + TASKS_A_STREAM * LANES_MAX)
        self._links: dict[int, Links[AskerT]] = {}
        """The streams by device."""
        self._opening: set[_Key] = set()
        self._turns: defaultdict[NodeId, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._used: set[_Key] = set()
        """The direct streams that were asked for since the last sweep for idle ones."""
        self._sweeping: asyncio.Task[None] | None = None

    def to(self, node: NodeId, device: int, number: int) -> AskerT:
        """Returns the stream with this number that leads to the device. Raises NotFound for an unknown node."""
        if node in self._dialer.has_parts:
            links = self._get_links(device)
            if self._dialer.is_local(node):
                return links.to(node, number)
            self._used.add(key := (node, device, number))
            if (direct := links.find(node, number)) is not None:
                return direct
            if key not in self._opening and not self._dialer.is_off:
                self._start_opening(key)
        return self._get_links(SHARED).to(node, number)

    def list_streams(self) -> list[tuple[NodeId, AskerT]]:
        """Returns the current streams with their nodes."""
        return [stream for links in self._links.values() for stream in links.list_streams()]

    async def close(self) -> None:
        """Ends all streams, fails their pending requests, and closes the dialer."""
        await self._tasks.close()
        for links in list(self._links.values()):
            await links.close()
        await self._dialer.close()

    def _get_links(self, device: int) -> Links[AskerT]:
        if device not in self._links:
            self._links[device] = Links(self._channels, ChannelKind.BULK, self._tasks, partial(self._open, device))
        return self._links[device]

    def _start_opening(self, key: _Key) -> None:
        opening = self._tasks.spawn(self._open_while_wanted(key), name="open")
        self._opening.add(key)
        opening.add_done_callback(lambda _: self._opening.discard(key))
        if self._sweeping is None or self._sweeping.done():
            self._sweeping = self._tasks.spawn(self._close_idle_streams(), name="sweep")

    async def _open_while_wanted(self, key: _Key) -> None:
        """Tries to open a direct stream until that succeeds, or no request asks for it any more."""
        node, pause = key[0], RETRY_SECONDS_MIN
        while True:
            try:
                if (cause := await self._open_direct(*key)) is None:
                    return
            except DwError:  # the node or the device is down, which the requests on the shared stream report
                cause = None
            with nullcontext() if cause is None else count_fallback(node, cause):
                await asyncio.sleep(pause)
            if key not in self._used or node not in self._dialer.has_parts:
                return
            pause = backoff.double_pause(pause, RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)

    async def _open_direct(self, node: NodeId, device: int, number: int) -> Cause | None:
        """Opens a direct stream, or returns why it gets no socket. Raises the error of the gRPC call."""
        async with self._turns[node]:
            channel = self._channels.to(node, ChannelKind.BULK)
            opened = await self._dialer.open_socket(node, lane=self._lane, part=device)
        if isinstance(opened, Cause):
            return opened
        stream = self._make(lambda: opened, partial(self._channels.moved, node, ChannelKind.BULK, channel))
        self._get_links(device).add(node, number, stream, channel)
        return None

    async def _close_idle_streams(self) -> None:
        """Runs until no direct stream is left."""
        known: set[_Key] = set()
        while known or self._used or self._opening:
            await asyncio.sleep(IDLE_SECONDS)
            for node, device, number in known - self._used:
                self._links[device].retire(node, number)
            known, self._used = self._used | self._opening, set()

    def _open(self, part: int, node: NodeId, channel: grpc.aio.Channel) -> AskerT:
        def connect() -> Opened[Buffer]:
            return self._dialer.open(node, lane=self._lane, otherwise=self._otherwise, retire=stream.retire, part=part)

        stream = self._make(connect, partial(self._channels.moved, node, ChannelKind.BULK, channel))
        return stream


def _log_failure(task: str, error: BaseException) -> None:
    _log.warning("fragment stream failed", task=task, error=str(error), hint="report it if it repeats")
