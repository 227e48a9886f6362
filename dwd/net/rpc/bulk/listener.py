"""Serves bulk sockets, which are dedicated TCP connections between nodes for streams of data.

A gRPC method issues single-use tickets, and a separate port accepts the connections that present them.

To limit abuse, the port closes every connection at once while no ticket is waiting to be used. Handshakes are also
limited in number and duration. At worst, an attacker can make a stream fall back to gRPC.
"""

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager
from typing import TYPE_CHECKING
from urllib.parse import unquote

import structlog

from dwd.base.errors import DwError, Unavailable
from dwd.net.pki.credentials import Credential
from dwd.net.rpc.bulk import handshake
from dwd.net.rpc.bulk.tickets import OFFER, TICKET_SECONDS, BulkMode, Tickets, get_bulk_socket_limit
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.net.rpc.guard import certificate_of
from dwd.net.rpc.server import diagnose_listen_failure
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

if TYPE_CHECKING:
    from dwd.net.rpc.guard import Context

HANDSHAKES_MAX = 1_024
"""The most connections that have yet to present a ticket. Each process of each peer may be opening a few."""
SPARE_HANDSHAKES = 64
"""How many such connections there may be beyond the tickets that wait for one."""
PAUSE_SECONDS = 0.2
"""How long accepting pauses after an error, such as running out of descriptors."""

_SERVED = metrics.gauge(
    "dwd.rpc.bulk.served", "Bulk sockets that this node serves", "{connection}", needed_by=Audience.DEVELOPERS
)
_log = structlog.get_logger("dwd.rpc")


class BulkListener:
    """The server for bulk sockets. It listens from its creation until `close`."""

    def __init__(self, host: str, port: int = 0, credential: Credential | None = None, *, limit: int = 0) -> None:
        """Binds the port and starts accepting. Without a credential, connections use no TLS.

        It serves at most `limit` sockets, by default as many as a process may open.

        Raises Unavailable if the port is taken, and InvalidArgument if it cannot listen for another reason.
        """
        self.mode = BulkMode.CLEAR if credential is None else BulkMode.TLS
        self.credential = credential
        self._tickets = Tickets(limit or get_bulk_socket_limit())
        try:
            family, *_, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)[0]
            self._socket = socket.create_server(
                address, family=family, backlog=HANDSHAKES_MAX, dualstack_ipv6=host == "::"
            )
        except OSError as error:
            raise diagnose_listen_failure(f"{host}:{port}") from error
        self._socket.setblocking(False)
        self.port: int = self._socket.getsockname()[1]
        self._tasks = Tasks("rpc.bulk", _log_failure)
        self._unwatch = _SERVED.watch(lambda: self._tickets.issued)
        _ = self._tasks.spawn(self._accept_forever(), name="accept")

    async def serve(
        self, context: Context, serve: Callable[[Carrier[Buffer]], Awaitable[None]], *, has_parts: bool = False
    ) -> None:
        """Offers the gRPC caller a bulk socket, and runs the callback `serve` on it.

        Raises Busy, Unavailable, and whatever the callback raises.
        """
        async with self.accept_with_ticket(context) as connection:
            try:
                carrier = await handshake.accept(
                    connection, self.credential, certificate_of(context), has_parts=has_parts
                )
            except OSError as error:
                raise Unavailable("bulk.handshake", f"the TLS handshake failed: {error}") from None
            try:
                await serve(carrier)
                await carrier.finish()
                _ = await context.read()  # the caller ends the call once it has read everything
            finally:
                carrier.cut()

    @asynccontextmanager
    async def accept_with_ticket(self, context: Context) -> AsyncIterator[socket.socket]:
        """Offers the caller a ticket, and yields the connection that presents it. Raises Busy, Unavailable."""
        with self._tickets.issue(_get_peer_host(context)) as (ticket, redeemed):
            try:
                async with asyncio.timeout(TICKET_SECONDS):
                    await context.write(OFFER.pack(self.port, ticket))
                    connection = await redeemed
            except TimeoutError:
                raise Unavailable("bulk.ticket_expired", "the ticket was not presented in time") from None
            yield connection

    def renew(self, credential: Credential) -> None:
        """Uses this certificate and its CAs for new connections. Open ones last until their gRPC calls end."""
        if self.credential is not None:
            self.credential = credential

    async def close(self) -> None:
        """Stops accepting. Open bulk sockets end with their calls."""
        self._unwatch()
        await self._tasks.close()
        self._socket.close()

    async def _accept_forever(self) -> None:
        while True:
            try:
                connection, address = await asyncio.get_running_loop().sock_accept(self._socket)
            except OSError:
                await asyncio.sleep(PAUSE_SECONDS)
                continue
            handshakes_max = min(HANDSHAKES_MAX, self._tickets.unredeemed + SPARE_HANDSHAKES)
            if self._tickets.has_unredeemed and len(self._tasks) <= handshakes_max:
                _ = self._tasks.spawn(self._redeem_ticket(connection, address[0]), name="admit")
            else:
                handshake.REFUSED.add(1)
                connection.close()

    async def _redeem_ticket(self, connection: socket.socket, host: str) -> None:
        try:
            with ExitStack() as unless_admitted:
                unless_admitted.callback(connection.close)
                async with asyncio.timeout(TICKET_SECONDS):
                    ticket = await handshake.read_ticket(connection)
                self._tickets.redeem(ticket, host.removeprefix("::ffff:"), connection)
                _ = unless_admitted.pop_all()
        except (OSError, DwError) as error:
            handshake.REFUSED.add(1)
            _log.debug("a connection to the bulk port was refused", error=str(error))


def _get_peer_host(context: Context) -> str:
    """Returns the caller's IP address. gRPC writes it as `ipv4:10.0.0.1:7` or `ipv6:%5B::1%5D:7`."""
    return unquote(context.peer()).partition(":")[2].rpartition(":")[0].strip("[]")


def _log_failure(task: str, error: BaseException) -> None:
    _log.error("the bulk port failed", task=task, exc_info=error)
