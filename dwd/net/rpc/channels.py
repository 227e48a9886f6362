"""Caches gRPC channels, one for each node and traffic class, and replaces them when a node's address changes.

A call to a node that is down fails at once, and never waits for a connection. When the node comes back, the channel
reconnects within about a second. `dwd.net.rpc.options` sets the back-off.

Invariant: a channel to a node connects only to a server whose certificate names that node.
"""

import asyncio
import gc
import socket
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from enum import Enum
from pathlib import Path
from typing import Protocol

import grpc
import structlog

from dwd.base.connection_shares import NO_ROOM
from dwd.base.errors import Busy, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.net.pki.credentials import Credential
from dwd.net.pki.peers import NODE_DOMAIN, node_server_name
from dwd.net.rpc.options import channel_options
from dwd.runtime.tasks import Tasks

TCP_THIN_LINEAR_TIMEOUTS = 16
"""The socket option that keeps the first six retransmission timeouts from doubling while few packets are in flight."""
TCP_RTO_MIN_US = 45
"""The socket option for the minimum retransmission timeout, available from Linux 6.15 on."""
TIMEOUT_MICROSECONDS_MIN = 50_000
"""The minimum retransmission timeout. It exceeds the 40 ms for which the peer may delay an acknowledgment."""
CHANNELS_MAX = 10_000
CLOSE_GRACE_SECONDS = 1.0
REFUSED_SECONDS = 5.0
COLLECT_PAUSE_SECONDS = 0.5
TUNING_PAUSE_SECONDS = 1.0
TUNNEL = "unix-abstract:"
"""The address prefix of a node that is reached through a tunnel (`dwd.net.rpc.routes`)."""

_log = structlog.get_logger("dwd.rpc")


class ChannelKind(Enum):
    """The traffic class of a channel. Each class has its own connection, so bulk data never delays a heartbeat."""

    URGENT = "urgent"
    """Small messages, such as those of Raft and of cluster management."""
    BULK = "bulk"
    """Large transfers, such as erasure-coded fragments, snapshots and request bodies."""


class Directory(Protocol):
    """Looks up the addresses of nodes."""

    def address(self, node_id: NodeId) -> str:
        """Returns the `host:port` of the node's gRPC listener, without blocking. Raises NotFound."""
        ...


@frozen
class _CachedChannel:
    address: str
    channel: grpc.aio.Channel


class Channels:
    """Caches the gRPC channels to other nodes, for one event loop.

    `on_silence` is called whenever a node is reported as unresponsive with `suspect`. With `only_data`, the channels
    carry nothing but fragments, as in a child process. They then give up connections that are refused or idle.
    """

    def __init__(
        self,
        credential: Credential,
        directory: Directory,
        *,
        on_silence: Callable[[NodeId, bool], None] = lambda *_: None,
        only_data: bool = False,
    ) -> None:
        self._on_silence, self._only_data = on_silence, only_data
        self._refused: set[NodeId] = set()
        self.credential, self._credentials = credential, channel_credentials(credential)
        self._directory = directory
        self._kept: dict[tuple[str, ChannelKind], _CachedChannel] = {}
        self._tasks = Tasks("rpc.channels", _log_task_failure)
        self._closed = False
        self._to_tune: set[str] = set()
        self._tuning: asyncio.Task[None] | None = None
        self._collecting: asyncio.Task[None] | None = None

    def to(self, node_id: NodeId, lane: ChannelKind = ChannelKind.URGENT) -> grpc.aio.Channel:
        """Returns the channel to a node. Raises NotFound for an unknown node, and Unavailable after `back_off`."""
        if node_id in self._refused:
            raise Unavailable(NO_ROOM, "the node has no room for another gRPC connection", hint="run `dwctl doctor`")
        return self._get_or_open(node_server_name(node_id), self._directory.address(node_id), lane)

    def get_channel_at(self, address: str) -> grpc.aio.Channel:
        """Returns a channel to whichever node of the cluster listens at `address`. It is used for bootstrapping."""
        return self._get_or_open(NODE_DOMAIN, address, ChannelKind.URGENT, key=f"any@{address}")

    def suspect(self, node_id: NodeId, *, suddenly: bool = False) -> None:
        """Reports that a node is unresponsive, which starts a search for another route. Repeated calls are cheap."""
        self._on_silence(node_id, suddenly)

    def expect_loss(self, *addresses: str) -> None:
        """Makes TCP retransmit sooner on connections to these addresses. See `retransmit_sooner`."""
        self._to_tune.update(addresses)
        if self._to_tune and not self._closed and (self._tuning is None or self._tuning.done()):
            self._tuning = self._tasks.spawn(self._tune_retransmission(), name="tune")

    def address(self, node_id: NodeId) -> str:
        """Returns the address used to call the node. Raises NotFound."""
        return self._directory.address(node_id)

    def leads_to(self, node_id: NodeId) -> str | None:
        """Returns the address used to call the node, or None if the node is unknown."""
        try:
            return self._directory.address(node_id)
        except NotFound:
            return None

    @asynccontextmanager
    async def once(self, address: str, node_id: NodeId | None = None) -> AsyncIterator[grpc.aio.Channel]:
        """Yields a temporary channel to `address`, resolving its host name again.

        The peer must be `node_id` if given, or else any node of the cluster.
        """
        if self._closed:
            raise Unavailable("rpc.stopping", "this node is stopping")
        name = NODE_DOMAIN if node_id is None else node_server_name(node_id)
        channel = grpc.aio.secure_channel(address, self._credentials, options=channel_options(name))
        try:
            yield channel
        finally:
            await channel.close()

    def forget(self, node_id: NodeId, *, leave_seconds: float = CLOSE_GRACE_SECONDS) -> None:
        """Closes the channels to a node that was removed, or that is now reached by another route."""
        for lane in ChannelKind:
            cached = self._kept.pop((node_server_name(node_id), lane), None)
            if cached is not None:
                self._close_later(cached, leave_seconds)

    def back_off(self, node_id: NodeId) -> None:
        """Closes the connection to a node that has no room for it, and opens none for REFUSED_SECONDS.

        A daemon keeps its connections. The node reserves them, and they also carry Raft's snapshots.
        """
        if self._only_data and not self._closed and node_id not in self._refused:
            self._refused.add(node_id)
            _ = asyncio.get_running_loop().call_later(REFUSED_SECONDS, self._refused.discard, node_id)
            self.forget(node_id, leave_seconds=0)
            if self._collecting is None or self._collecting.done():
                self._collecting = self._tasks.spawn(_collect_ended_calls(), name="collect")

    def renew(self, credential: Credential, *, leave_seconds: float = CLOSE_GRACE_SECONDS) -> None:
        """Replaces all channels so that they use a new certificate.

        Calls on old channels continue for up to `leave_seconds`. Owners of long-lived streams must check `moved` before
        each use.
        """
        self.credential, self._credentials = credential, channel_credentials(credential)
        for cached in self._kept.values():
            self._close_later(cached, leave_seconds)
        self._kept.clear()

    def moved(self, node_id: NodeId, lane: ChannelKind, channel: grpc.aio.Channel) -> bool:
        """Returns whether `channel` was replaced, because the node's address or this node's certificate changed."""
        cached = self._kept.get((node_server_name(node_id), lane))
        return cached is None or cached.channel is not channel

    async def close(self) -> None:
        """Closes all channels and cancels the calls in progress. Safe to call twice."""
        self._closed = True
        cache, self._kept = self._kept, {}
        for cached in cache.values():
            await cached.channel.close()
        await self._tasks.close()

    def _get_or_open(self, server_name: str, address: str, lane: ChannelKind, *, key: str = "") -> grpc.aio.Channel:
        cache_key = (key or server_name, lane)
        cached = self._kept.get(cache_key)
        if cached is not None and cached.address == address:
            return cached.channel
        if self._closed:
            raise Unavailable("rpc.stopping", "this node is stopping")
        if cached is not None:
            self._close_later(cached)
        elif len(self._kept) >= CHANNELS_MAX:
            raise Busy("rpc.too_many_channels", f"this node has {CHANNELS_MAX} channels open")
        options = channel_options(server_name, close_idle=self._only_data)
        channel = grpc.aio.secure_channel(address, self._credentials, options=options)
        self._kept[cache_key] = _CachedChannel(address=address, channel=channel)
        return channel

    async def _tune_retransmission(self) -> None:
        while self._to_tune:
            addresses, self._to_tune = self._to_tune, set()
            await asyncio.to_thread(retransmit_sooner, addresses)
            await asyncio.sleep(TUNING_PAUSE_SECONDS)

    def _close_later(self, cached: _CachedChannel, seconds: float = CLOSE_GRACE_SECONDS) -> None:
        _ = self._tasks.spawn(cached.channel.close(seconds), name=f"close {cached.address}")


def channel_credentials(credential: Credential) -> grpc.ChannelCredentials:
    return grpc.ssl_channel_credentials(
        root_certificates=credential.authority,
        private_key=credential.key,
        certificate_chain=credential.certificate,
    )


async def _collect_ended_calls() -> None:
    """Frees ended calls that are in reference cycles. gRPC keeps a closed channel's connection while one exists."""
    await asyncio.sleep(COLLECT_PAUSE_SECONDS)
    _ = gc.collect()


def _log_task_failure(task: str, error: BaseException) -> None:
    _log.warning("a gRPC channel task failed", task=task, exc_info=error, hint="report it if it repeats")


def retransmit_sooner(addresses: Iterable[str]) -> None:
    """Makes TCP retransmit lost packets sooner on the connections to a node that has stalled. Call it in a thread.

    It changes every TCP socket whose local or remote port appears in `addresses`, which are `host:port` strings. A
    listening socket passes the options on to the connections that it accepts.

    By default, Linux waits at least 200 ms before retransmitting, and doubles that each time. On a link that loses 15 %
    of its packets, a connection then stalls for seconds every minute. gRPC exposes neither these options nor its
    sockets, so this function searches the process's open descriptors.

    Hazard: closing a copy of a descriptor would release SQLite's locks on that file. No descriptor is therefore copied
    or closed.
    """
    ports = {int(port) for address in addresses if (port := address.rpartition(":")[2]).isdecimal()}
    with suppress(OSError):  # no descriptor is left for the listing
        for entry in Path("/proc/self/fd").iterdir():
            with suppress(OSError):  # it is no TCP socket, it was closed, or the kernel lacks the option
                _tune_socket(int(entry.name), ports)


def _tune_socket(descriptor: int, ports: set[int]) -> None:
    sock = socket.socket(fileno=descriptor)
    try:
        if _get_port(sock.getsockname()) in ports or _get_port(sock.getpeername()) in ports:
            sock.setsockopt(socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, 1)
            sock.setsockopt(socket.IPPROTO_TCP, TCP_RTO_MIN_US, TIMEOUT_MICROSECONDS_MIN)
    finally:
        _ = sock.detach()


def _get_port(address: object) -> int | None:
    """Returns the port, or None for a Unix socket's address."""
    return address[1] if isinstance(address, tuple) else None
