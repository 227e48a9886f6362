"""Accepts TCP connections and passes them through a limiter before allocating anything for them.

asyncio's own server accepts every connection, and reports it only after the TLS handshake. This listener counts a
connection as soon as it is accepted. So idle clients cannot use up the file descriptors that storage needs.

A rejected client gets an error response. With TLS that needs a handshake, so only a few are answered at a time, while
the rest wait in the accept backlog. Excess connections from an address at its own limit would block the backlog for
everyone. If they cannot be answered at once, they are closed without a response. In a flood, so are connections that
cannot be answered in time.

When descriptors run out, a reserved descriptor is used to accept and reject the connection. Otherwise the connection
would stay in the backlog and keep waking the event loop.
"""

import asyncio
import contextlib
import errno
import socket
import ssl
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

import structlog

from dwd.base.clock import Clock
from dwd.net.http.limiter import ConnectionLimiter, Permit
from dwd.net.http.proxies import SIGNATURE_BYTES, SIGNATURES, Sender, TrustedProxies, read_proxy_header
from dwd.net.http.refusal import SLOTS_MAX, RefusalProtocol, RefusalSlots
from dwd.net.http.reloading_tls import get_current_context
from dwd.net.http.sockets import get_peer_host, is_silent_for, measure_backlog, open_listening_sockets
from dwd.runtime import tls_transport
from dwd.runtime.descriptors import RESERVED
from dwd.runtime.observability.metrics import Audience, counter, gauge
from dwd.runtime.system_errors import Meaning, classify_errno
from dwd.runtime.tasks import Tasks

HANDSHAKE_SECONDS = 10.0
TLS_HANDSHAKE = b"\x16"
"""The first byte that a TLS client sends (RFC 8446, 5.1). No HTTP request begins with it."""
SHUTDOWN_SECONDS = 5.0
SWEEP_SECONDS = 1.0
BATCH_MAX = 32
BACKLOG_SHARE = 16
BATCH_SHARE = 256
"""One accept batch is at most 1/BATCH_SHARE of the connection limit, so that bursts leave room for transfers."""
REFUSAL_BATCH_MAX = 64
"""The maximum number of TLS handshakes started per event loop iteration to reject a connection flood."""
SLOT_WAIT_SECONDS = 0.01
REFUSAL_SECONDS = HANDSHAKE_SECONDS
FLOOD_SHARE, FLOOD_KEPT_SHARE = 0.75, 0.05
"""A backlog fuller than FLOOD_SHARE is a flood. It is then trimmed to FLOOD_KEPT_SHARE to keep responses quick."""
FLOOD_SECONDS = 1.0
"""The time without a rejection after which a connection flood counts as over."""
FLOOD_WAIT_SECONDS = 4.0
"""How long a TLS client may wait in a flood before it is dropped. This avoids handshakes with clients that gave up."""
FLOOD_OPEN_MIN = 256
"""The fewest open connections at which a full backlog counts as a flood, rather than as a passing burst."""
PAUSE_SECONDS = 0.2
"""How long accepting pauses after `accept` fails, unless the reserved file descriptor could handle the failure."""
SAY_SECONDS = 10.0
"""The minimum interval between a listener's warnings about rejected connections."""

_open = gauge(
    "dwd.connections.open", "Open client connections", "{connection}", labels=("listener",), needed_by=Audience.PLANNERS
)
_head_bytes = gauge(
    "dwd.connections.head_bytes",
    "Bytes of buffered request headers not yet processed",
    "By",
    labels=("listener",),
    needed_by=Audience.DEVELOPERS,
)
_no_descriptor = counter(
    "dwd.connections.no_descriptor",
    "Connections rejected for lack of file descriptors",
    "{connection}",
    labels=("listener",),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.connections")

MakeProtocol = Callable[[Permit], asyncio.BaseProtocol]
"""Creates a protocol, which must set the permit's eviction callback `cut` and release the permit on disconnect."""


class Listener:
    """Accepts TCP connections, and sends the bytes in `refusal` to those that it rejects.

    Call `start` and `close` once each, on the same event loop. Only `start` uses `host` and `port`. With `plain_too`,
    the first byte of each connection decides whether `tls` is used for it.

    Addresses in `health_checkers` may send a PROXY header, but need not. Its content is ignored, because a client
    behind such an address could forge an optional header.
    """

    def __init__(
        self,
        gate: ConnectionLimiter,
        make: MakeProtocol,
        *,
        host: str = "127.0.0.1",
        port: int = 0,
        clock: Clock,
        tls: ssl.SSLContext | None = None,
        plain_too: bool = False,
        backlog: int = 1_024,
        refusal: bytes = b"",
        proxies: TrustedProxies | None = None,
        health_checkers: TrustedProxies | None = None,
    ) -> None:
        self._proxies, self._health_checkers = proxies, health_checkers
        self._limiter, self._make, self._clock = gate, make, clock
        self._host, self._port, self._backlog = host, port, backlog
        self._refusal = refusal
        self._sockets: list[socket.socket] = []
        self._tasks = Tasks(f"{gate.name} connections", self._log_failure)
        self._sweep: asyncio.TimerHandle | None = None
        self._unwatch: list[Callable[[], None]] = []
        self._warned_at = self._flooded_at = float("-inf")
        self._unlogged = 0
        self._slots = RefusalSlots(gate)
        self.set_tls(tls, plain_too=plain_too)
        self._batch_max = min(BATCH_MAX, max(1, gate.limits.connections // BATCH_SHARE))

    def set_tls(self, tls: ssl.SSLContext | None, *, plain_too: bool) -> None:
        """Sets how new connections are served. Open ones are not affected."""
        self._tls, self._plain_too = tls, plain_too
        self._limiter.has_tls = self._refuses_with_tls = tls is not None and bool(self._refusal)

    async def start(self) -> int:
        """Listens, and returns the bound port. Raises OSError."""
        bound = await open_listening_sockets(self._host, self._port, self._backlog)
        self.start_on(bound)
        return int(bound[0].getsockname()[1])

    def start_on(self, sockets: Sequence[socket.socket]) -> None:
        """Starts on sockets that are already listening. Use it instead of `start`."""
        self.add_sockets(sockets)
        labels = {"listener": self._limiter.name}
        self._unwatch = [
            _open.watch(lambda: [(self._limiter.count, labels)]),
            _head_bytes.watch(lambda: [(self._limiter.head_bytes, labels)]),
        ]

    def add_sockets(self, sockets: Sequence[socket.socket]) -> None:
        """Starts accepting connections on these additional listening sockets. `close` closes them."""
        for listening in sockets:
            if listening not in self._sockets:
                listening.setblocking(False)
                self._sockets.append(listening)
                asyncio.get_running_loop().add_reader(listening, self._accept_batch, listening)

    def remove_sockets(self, sockets: Sequence[socket.socket]) -> None:
        """Stops accepting on these sockets, but leaves them open."""
        for listening in sockets:
            if listening in self._sockets:
                self._sockets.remove(listening)
                asyncio.get_running_loop().remove_reader(listening)

    def stop_accepting(self) -> None:
        """Closes the port. Connections in the backlog are accepted first, since the kernel would reset them."""
        for listening in self._sockets:
            for _ in range(self._backlog):
                if not self._accept(listening):
                    break
        self._close_sockets()

    async def close(self) -> None:
        """Stops accepting, and aborts handshakes. Established connections continue."""
        self._close_sockets()
        for unwatch in self._unwatch:
            unwatch()
        if self._sweep is not None:
            self._sweep.cancel()
        await self._tasks.close()

    def _close_sockets(self) -> None:
        for listening in self._sockets:
            asyncio.get_running_loop().remove_reader(listening)
            listening.close()
        self._sockets.clear()

    def _schedule_sweep(self) -> None:
        if self._sweep is None:
            self._sweep = asyncio.get_running_loop().call_later(SWEEP_SECONDS, self._sweep_now)

    def _sweep_now(self) -> None:
        """Closes overdue connections, and reschedules itself while any connections remain."""
        self._sweep = None
        self._limiter.close_overdue()
        self._slots.evict_silent()
        if self._limiter.count or self._slots.connections:
            self._schedule_sweep()

    def _accept_batch(self, listening: socket.socket) -> None:
        """Accepts only a few connections per loop iteration.

        Each connection makes the iteration longer, and a request needs a dozen iterations.
        """
        is_flooded = self._limiter.count >= FLOOD_OPEN_MIN and self._refuse_flood(listening)
        for _ in range(1 if is_flooded else self._choose_batch_size(listening)):
            if self._slots.is_listener_full():
                self._slots.evict_silent()
                self._pause_accepting(listening, SLOT_WAIT_SECONDS * max(1, len(self._slots.connections) / SLOTS_MAX))
                break
            if not self._accept(listening):
                break

    def _choose_batch_size(self, listening: socket.socket) -> int:
        """Returns how many connections to accept. Batches grow under load, so clients do not queue for seconds.

        A batch takes only part of the backlog, so that one long loop iteration does not cause another.
        """
        batch = min(self._batch_max, 1 + self._limiter.count // BATCH_MAX)
        waiting, limit = measure_backlog(listening) if batch > 1 else (0, 0)
        return min(batch, 1 + waiting // BACKLOG_SHARE) if limit else batch

    def _refuse_flood(self, listening: socket.socket) -> bool:
        """Rejects connections that arrive faster than the CPU can serve them, and returns whether that is happening.

        The kernel would drop those connections without an answer once the backlog is full.
        """
        (waiting, limit), now = measure_backlog(listening), self._clock.monotonic()
        if waiting <= FLOOD_SHARE * limit and now - self._flooded_at >= FLOOD_SECONDS:
            return False
        excess = waiting - int(FLOOD_KEPT_SHARE * limit)
        answers = min(REFUSAL_BATCH_MAX, self._slots.count_free(is_flood=True)) if self._refuses_with_tls else excess
        with contextlib.suppress(OSError):  # `_accept` meets the same error next
            while excess > 0 and answers > 0:
                accepted, address = listening.accept()
                accepted.setblocking(False)
                if self._refuses_with_tls and is_silent_for(accepted, FLOOD_WAIT_SECONDS):
                    accepted.close()
                else:
                    self._start_refusal(accepted, get_peer_host(address), is_flood=True)
                    answers -= 1
                excess, self._flooded_at = excess - 1, now
                self._limiter.count_refusal()
                self._warn(
                    "rejecting connections: they arrive too fast",
                    "make this client reuse its connections",
                    address=get_peer_host(address),
                )
        return True

    def _accept(self, listening: socket.socket) -> bool:
        """Accepts one connection, and returns whether there was one."""
        try:
            accepted, address = listening.accept()
        except BlockingIOError, InterruptedError, ConnectionAbortedError:
            return False
        except OSError as error:
            if classify_errno(error.errno) is not Meaning.SHORT or not self._reject_with_reserve(listening):
                self._warn(
                    "briefly not accepting connections",
                    "run `dwctl doctor`",
                    error=errno.errorcode.get(error.errno or 0, str(error)),
                )
                self._pause_accepting(listening, PAUSE_SECONDS)
            return False
        self._admit(accepted, get_peer_host(address))
        return True

    def _admit(self, accepted: socket.socket, address: str) -> None:
        self._schedule_sweep()
        accepted.setblocking(False)
        connecting = _Connecting(accepted)
        proxies = self._proxies if self._proxies is not None and self._proxies.trusts(address) else None
        permit = self._limiter.admit(address, connecting.cut, is_proxy=proxies is not None)
        has_header = proxies is not None and proxies.proxy_protocol
        if permit is not None:
            connecting.task = self._tasks.spawn(self._connect(accepted, permit, has_header=has_header), name="connect")
            connecting.task.add_done_callback(connecting.close_if_unstarted)
            return
        self._warn(
            "rejecting connections: the limit is reached",
            "raise the connection limit, or add nodes",
            address=address,
            open=self._limiter.count,
        )
        self._start_refusal(accepted, address)

    def _start_refusal(self, accepted: socket.socket, address: str, *, is_flood: bool = False) -> None:
        if not self._refuses_with_tls or self._slots.count_free(is_flood=is_flood) <= 0:
            self._close_gracefully(accepted)
            return
        has_header = self._proxies is not None and self._proxies.proxy_protocol and self._proxies.trusts(address)
        self._slots.connections.add(accepted)
        refusing = self._tasks.spawn(self._refuse(accepted, has_header=has_header), name="refuse")
        refusing.add_done_callback(_Connecting(accepted).close_if_unstarted)

    async def _connect(self, accepted: socket.socket, place: Permit, *, has_header: bool) -> None:
        try:
            place.proxied = await self._read_proxied_client(accepted, has_header=has_header)
            await self._attach_protocol(accepted, partial(self._make, place))
        except (OSError, asyncio.CancelledError) as error:  # the handshake failed, or its time was over
            if has_header and isinstance(error, OSError) and error.errno == errno.EPROTO:
                self._warn(
                    "rejecting a trusted proxy that sends no PROXY header",
                    "turn on the PROXY protocol in that proxy",
                    address=place.address,
                )
            place.release()
            accepted.close()

    async def _refuse(self, accepted: socket.socket, *, has_header: bool) -> None:
        protocol, is_attached = RefusalProtocol(self._refusal), False
        try:
            async with asyncio.timeout(REFUSAL_SECONDS):
                _ = await self._read_proxied_client(accepted, has_header=has_header)
                await self._attach_protocol(accepted, lambda: protocol)
                is_attached = True
                await protocol.closed.wait()
        except OSError, asyncio.CancelledError:
            protocol.abort()
            if not is_attached:
                accepted.close()
        finally:
            self._slots.connections.discard(accepted)

    async def _read_proxied_client(self, accepted: socket.socket, *, has_header: bool) -> Sender | None:
        """Consumes any PROXY header, and returns the client that a trusted header names. Raises OSError."""
        if has_header:
            async with asyncio.timeout(HANDSHAKE_SECONDS):
                client = await read_proxy_header(accepted)
            return client and replace(client, is_from_proxy_header=True)
        if self._health_checkers is not None and self._health_checkers.trusts(get_peer_host(accepted.getpeername())):
            await _skip_proxy_header(accepted)
        return None

    async def _attach_protocol(self, accepted: socket.socket, make: Callable[[], asyncio.BaseProtocol]) -> None:
        """Gives the socket to a new protocol, after the TLS handshake if there is one. Raises OSError."""
        tls = self._tls and get_current_context(self._tls)
        if tls is None or (self._plain_too and await _peek(accepted, 1) != TLS_HANDSHAKE):
            _ = await asyncio.get_running_loop().connect_accepted_socket(make, accepted)
        else:
            await tls_transport.accept(
                make(), accepted, tls, ssl_handshake_timeout=HANDSHAKE_SECONDS, ssl_shutdown_timeout=SHUTDOWN_SECONDS
            )

    def _reject_with_reserve(self, listening: socket.socket) -> bool:
        """Accepts and closes one connection with a reserved descriptor. Returns False if even that fails."""
        try:
            accepted, address = RESERVED.call_with_reserve(listening.accept)
        except BlockingIOError, InterruptedError, ConnectionAbortedError:
            return True
        except OSError:
            return False
        _no_descriptor.add(1, listener=self._limiter.name)
        self._warn(
            "rejecting connections: out of file descriptors",
            "raise the limit of open files",
            address=get_peer_host(address),
        )
        accepted.setblocking(False)
        self._close_gracefully(accepted)
        RESERVED.refill()
        return True

    def _pause_accepting(self, listening: socket.socket, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        loop.remove_reader(listening)

        def resume() -> None:
            if listening in self._sockets:
                loop.add_reader(listening, self._accept_batch, listening)

        loop.call_later(seconds, resume)

    def _close_gracefully(self, accepted: socket.socket) -> None:
        """Closes the socket. Without TLS, first sends the error and drains input, so that no reset hides the error."""
        with contextlib.suppress(OSError):
            if self._refusal and self._tls is None:
                _ = accepted.send(self._refusal)
                accepted.shutdown(socket.SHUT_WR)
                _ = accepted.recv(1 << 16)
        accepted.close()

    def _warn(self, what: str, hint: str, **facts: str | int) -> None:
        now = self._clock.monotonic()
        self._unlogged += 1
        if now - self._warned_at >= SAY_SECONDS:
            self._warned_at = now
            _log.warning(what, listener=self._limiter.name, count=self._unlogged, **facts, hint=hint)
            self._unlogged = 0

    def _log_failure(self, name: str, error: BaseException) -> None:
        _log.error("cannot set up a connection", task=name, error=repr(error))


async def _skip_proxy_header(accepted: socket.socket) -> None:
    async with asyncio.timeout(HANDSHAKE_SECONDS):
        if await _peek(accepted, SIGNATURE_BYTES) in SIGNATURES:
            _ = await read_proxy_header(accepted)


async def _peek(accepted: socket.socket, count: int) -> bytes:
    """Waits for the first bytes, and leaves them unread. Raises OSError, also on a timeout."""
    accepted.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, count)
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(accepted, readable.set)
    try:
        async with asyncio.timeout(HANDSHAKE_SECONDS):
            await readable.wait()
    finally:
        loop.remove_reader(accepted)
    accepted.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
    return accepted.recv(count, socket.MSG_PEEK)


class _Connecting:
    """An accepted connection that has no protocol yet, usually during its TLS handshake."""

    def __init__(self, accepted: socket.socket) -> None:
        self._accepted = accepted
        self.task: asyncio.Task[None] | None = None

    def close_if_unstarted(self, task: asyncio.Task[None]) -> None:
        """Closes the socket if the task was canceled before it started. A started task closes the socket itself."""
        if task.cancelled():
            self._accepted.close()

    def cut(self, _reason: str) -> None:
        """Aborts the connection's setup. The limiter calls this to evict the connection."""
        if self.task is not None:
            self.task.cancel()
