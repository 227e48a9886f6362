"""Opens bulk sockets, which are dedicated TCP connections to other nodes for streams of data.

The dialer fetches a single-use ticket from the node over gRPC, connects to the node's bulk port, and presents the
ticket. If that fails, the stream runs over gRPC instead.
"""

import asyncio
import struct
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any

import structlog

from dwd.base import backoff
from dwd.base.connection_shares import NO_ROOM
from dwd.base.errors import Busy, DwError, Unavailable, VersionRefused
from dwd.base.ids import NodeId, hex_id
from dwd.net.pki.peers import node_server_name
from dwd.net.rpc.bulk import handshake
from dwd.net.rpc.bulk.fallbacks import Cause, count_fallback
from dwd.net.rpc.bulk.tickets import HAS_PARTS, OFFER, PART, BulkMode, get_bulk_socket_limit
from dwd.net.rpc.channels import TUNNEL, ChannelKind, Channels
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.core.batches import Scattered
from dwd.net.rpc.exchange.grpc_carriers import GrpcStream
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

CONNECT_SECONDS = 1.5
"""The timeout for connecting a bulk socket, and thus how long a firewall that drops packets can delay a stream.

It is below 2 s, the time after which a write abandons an unresponsive device.
"""
RETRY_SECONDS_MIN = 30.0
RETRY_SECONDS_MAX = 300.0
"""The bounds of the pause between attempts to open a bulk socket after a fallback to gRPC. Each pause doubles."""

Detour = Callable[[NodeId, int], tuple[str, int]]
"""A function that maps a node and its bulk port to the host and port to connect to."""
Retire = Callable[[], None]
"""A callback for the owner of a stream that fell back to gRPC.

It is called when bulk sockets work again, so that the owner can reopen the stream on a bulk socket.
"""

_OPENED = metrics.counter(
    "dwd.rpc.bulk.streams",
    "Streams opened for fragments, by transport: tls, clear, grpc",
    "{stream}",
    labels=("way",),
    needed_by=Audience.DEVELOPERS,
)
_HINTS = {
    Cause.MODE: "give rpc.bulk the same value on both nodes",
    Cause.OWN_LIMIT: "raise the file descriptor limit of this node",
    Cause.PEER_LIMIT: "raise the file descriptor limit of that node, or its rpc.bulk_sockets_max",
    Cause.PORT: "set rpc.bulk_port on that node and open it in the firewall, or set rpc.bulk to off",
    Cause.ROUTE: "see `dwctl node links`",
}
_log = structlog.get_logger("dwd.rpc")


class BulkDialer:
    """Opens bulk sockets to other nodes. It connects to the peer's gRPC host, unless `detour` gives another address."""

    def __init__(self, channels: Channels, mode: BulkMode = BulkMode.OFF, detour: Detour | None = None) -> None:
        self._channels, self._mode = channels, mode
        self._place = detour or self._resolve_bulk_address
        self._calls: set[object] = set()
        self.has_parts: set[NodeId] = set()
        """The nodes that run one process per device. For them, pass the device's ID to `open` as `part`."""
        self._logged: set[tuple[NodeId, Cause]] = set()
        """The fallbacks that were logged since a socket to their node last opened."""
        self._tasks = Tasks("rpc.bulk.dialer", _log_failure)

    def open(
        self, node: NodeId, *, lane: str, otherwise: str, retire: Retire | None = None, part: int = 0
    ) -> Opened[Buffer]:
        """Returns a stream to the node, on a bulk socket requested through the gRPC method `lane`.

        If no bulk socket can be opened, the stream is a call of the gRPC method `otherwise`.
        """
        return LazyStream(partial(self._connect, node, part, (lane, otherwise), retire))

    async def open_socket(self, node: NodeId, *, lane: str, part: int) -> Opened[Buffer] | Cause:
        """Connects a bulk socket now, or returns why that is impossible. Raises the error of the gRPC call."""
        with ExitStack() as ending:
            opened = await self._request_socket(node, part, lane, ending)
            if isinstance(opened, Cause):
                return opened
            _OPENED.add(1, way=self._mode.value)
            return LazyStream.wrap(opened, ending.pop_all())

    @property
    def is_off(self) -> bool:
        """Whether this node's settings forbid bulk sockets."""
        return self._mode is BulkMode.OFF

    def is_local(self, node: NodeId) -> bool:  # noqa: ARG002 - for subclasses
        """Returns whether streams to the node stay on this machine, and need no handshake."""
        return False

    async def close(self) -> None:
        """Stops the background retries of bulk sockets. Open streams must be closed by their owners."""
        await self._tasks.close()

    async def _connect(
        self, node: NodeId, part: int, methods: tuple[str, str], retire: Retire | None, ending: ExitStack
    ) -> Opened[Buffer]:
        """Opens a stream on a bulk socket, or falls back to a gRPC stream."""
        lane, otherwise = methods
        if self._mode is not BulkMode.OFF:
            request_socket = partial(self._request_socket, node, part, lane)
            if not isinstance(opened := await request_socket(ending), Cause):
                _OPENED.add(1, way=self._mode.value)
                return opened
            ending.close()
            ending.enter_context(count_fallback(node, opened))
            if retire is not None:
                ending.callback(self._tasks.spawn(_retry_bulk_socket(request_socket, retire), name="retry").cancel)
        call = self._start_call(node, otherwise)
        ending.callback(call.cancel)
        _OPENED.add(1, way="grpc")
        return GrpcStream[Buffer](call)

    def _start_call(self, node: NodeId, method: str, part: int = 0) -> Any:
        """Starts a streaming call. It looks up the channel each time, because certificate renewal replaces channels."""
        call: Any = self._channels.to(node, ChannelKind.BULK).stream_stream(method)(
            metadata=[(PART, hex_id(part))] if part else None
        )
        call.add_done_callback(partial(self._examine_ended_call, node))
        return call

    def _examine_ended_call(self, node: NodeId, call: Any) -> None:
        async def back_off_if_refused() -> None:
            try:
                _ = await GrpcStream[bytes](call).read()
            except DwError as error:
                if error.code == NO_ROOM:
                    self._channels.back_off(node)

        if not call.cancelled():
            with suppress(DwError):  # the dialer is closed, or thousands of calls ended at once
                _ = self._tasks.spawn(back_off_if_refused(), name="examine")

    async def _request_socket(self, node: NodeId, part: int, lane: str, ending: ExitStack) -> _BulkSocket | Cause:
        if self._channels.address(node).startswith(TUNNEL):
            return Cause.ROUTE  # the change of route has been logged
        if len(self._calls) >= get_bulk_socket_limit():
            return self._log_fallback(node, Cause.OWN_LIMIT)
        call = self._start_call(node, self._mode.method(lane), part)
        self._calls.add(call)
        call.add_done_callback(self._calls.discard)
        ending.callback(call.cancel)
        return await self._connect_with_ticket(node, call, ending)

    async def _connect_with_ticket(self, node: NodeId, call: Any, ending: ExitStack) -> _BulkSocket | Cause:
        """Reads the offered port and ticket from the gRPC call, and connects a bulk socket with them.

        Returns the cause if the node answers but no socket can be opened. Raises the call's error.
        """
        credential = self._channels.credential if self._mode is BulkMode.TLS else None  # that of the call
        try:
            port, ticket = OFFER.unpack(await GrpcStream[bytes](call).read() or b"")
        except Busy as error:
            return self._log_fallback(node, Cause.PEER_LIMIT, error=error.message)
        except VersionRefused, struct.error:  # it lacks the method of this mode
            return self._log_fallback(node, Cause.MODE)
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                host, port = self._place(node, port)
                carrier, greeting = await handshake.connect(host, port, ticket, credential, node_server_name(node))
        except (OSError, DwError) as error:
            return self._log_fallback(node, Cause.PORT, port=port, error=str(error) or "no response")
        self._logged.difference_update((node, cause) for cause in Cause)
        (self.has_parts.add if greeting == HAS_PARTS else self.has_parts.discard)(node)
        ending.callback(carrier.cut)
        call.add_done_callback(lambda _: carrier.cut())
        if call.done():
            carrier.cut()
        return _BulkSocket(carrier, GrpcStream(call))

    def _log_fallback(self, node: NodeId, cause: Cause, **details: object) -> Cause:
        """Logs the fallback unless it is already known, and returns `cause`."""
        if (node, cause) not in self._logged:
            self._logged.add((node, cause))
            _log.warning(
                "no bulk connection to a node: sending fragments over gRPC, which is less efficient",
                peer=hex_id(node),
                cause=cause.value,
                **details,
                hint=_HINTS[cause],
            )
        return cause

    def _resolve_bulk_address(self, node: NodeId, port: int) -> tuple[str, int]:
        address = self._channels.leads_to(node)
        if address is None:
            raise Unavailable("bulk.no_address", "the node's address is no longer known")
        return address.rpartition(":")[0].strip("[]"), port


class _BulkSocket:
    """A bulk socket and the gRPC call that authorized it. If the socket breaks, `read` prefers the call's error."""

    def __init__(self, socket: Opened[Buffer], call: GrpcStream[bytes]) -> None:
        self._socket, self._start_call = socket, call
        self.write, self.finish, self.cut = socket.write, socket.finish, socket.cut

    async def read(self) -> Buffer | None:
        try:
            return await self._socket.read()
        except Unavailable:
            with suppress(TimeoutError):
                async with asyncio.timeout(CONNECT_SECONDS):
                    _ = await self._start_call.read()
            raise


class LazyStream:
    """A stream that connects on first use. `connect` registers its cleanup on an ExitStack, which `cut` closes.

    Hazard: gRPC keeps the connection of a closed channel while any of its calls is referenced. Owners keep ended
    streams and their errors, so neither may lead to the call.
    """

    def __init__(self, connect: Callable[[ExitStack], Awaitable[Opened[Buffer]]] | None) -> None:
        self._connect = connect
        self._connecting = asyncio.Lock()
        self._ending = ExitStack()
        self._inner: Opened[Buffer] | None = None
        self._is_cut = False

    @classmethod
    def wrap(cls, opened: Opened[Buffer], ending: ExitStack) -> LazyStream:
        """Returns a stream that is already connected."""
        stream = cls(None)
        stream._inner, stream._ending = opened, ending
        return stream

    async def read(self) -> Buffer | None:
        try:
            return await (self._inner or await self._ensure_connected()).read()
        except DwError as error:
            _drop_frames(error)
            raise

    async def write(self, message: Buffer | Scattered) -> None:
        try:
            await (self._inner or await self._ensure_connected()).write(message)
        except DwError as error:
            _drop_frames(error)
            raise

    async def finish(self) -> None:
        await (await self._ensure_connected()).finish()

    def cut(self) -> None:
        """Aborts the stream and releases its connection."""
        self._is_cut, self._inner = True, None
        self._ending.close()

    async def _ensure_connected(self) -> Opened[Buffer]:
        async with self._connecting:
            try:
                if self._inner is None and self._connect is not None and not self._is_cut:
                    self._inner = await self._connect(self._ending)
            finally:
                if self._inner is None or self._is_cut:
                    self.cut()
        if self._inner is None:
            raise Unavailable("exchange.over", "the stream to the node has ended")
        return self._inner


def _drop_frames(error: DwError) -> None:
    error.__traceback__ = error.__cause__ = error.__context__ = None


async def _retry_bulk_socket(ask: Callable[[ExitStack], Awaitable[_BulkSocket | Cause]], retire: Retire) -> None:
    """Retries until a bulk socket can be opened, and then calls `retire`.

    It runs in the background, so that no request waits for a blocked port.
    """
    pause, connected = RETRY_SECONDS_MIN, False
    while not connected:
        await asyncio.sleep(pause)
        pause = backoff.double_pause(pause, RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)
        with ExitStack() as trial, suppress(DwError):
            connected = not isinstance(await ask(trial), Cause)
    retire()


def _log_failure(task: str, error: BaseException) -> None:
    _log.error("a bulk connection attempt failed", task=task, exc_info=error)
