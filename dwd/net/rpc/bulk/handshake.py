"""Implements both sides of the handshake on a bulk socket, a dedicated TCP connection for data between nodes.

    caller    [length u32][ticket], in the clear; then the TLS handshake, unless the mode is `clear`
    server    a first message, which confirms that the ticket was valid

The ticket is a single-use token that the caller has fetched over gRPC. It is sent before TLS starts, so that the daemon
can read it and still pass the connection to another process. With TLS, the ticket need not be secret, because the
caller must also present the same certificate with which it fetched the ticket.
"""

import asyncio
import socket
import ssl
from contextlib import ExitStack
from functools import lru_cache

from dwd.base.errors import PermissionDenied
from dwd.net.http import tls
from dwd.net.pki.credentials import Credential
from dwd.net.rpc.bulk.checksums import Checksummed
from dwd.net.rpc.bulk.tickets import HAS_PARTS, SHOWN, TICKET_BYTES, TICKET_SECONDS
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.runtime import tls_transport
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

REFUSED = metrics.counter(
    "dwd.rpc.bulk.refused",
    "Connections to the bulk port without a valid ticket or certificate",
    "{connection}",
    needed_by=Audience.AUDITORS,
)


async def connect(
    host: str, port: int, ticket: bytes, credential: Credential | None, name: str
) -> tuple[Opened[Buffer], bytes]:
    """Connects to a bulk port and presents the ticket. Returns the stream and the server's first message.

    The server's certificate must contain `name`. Raises OSError or DwError.
    """
    loop = asyncio.get_running_loop()
    family, *_, address = (await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM))[0]
    with ExitStack() as cleanup:
        connection = cleanup.enter_context(socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await loop.sock_connect(connection, address)
        await loop.sock_sendall(connection, SHOWN.pack(TICKET_BYTES, ticket))
        if credential is None:
            carrier = await SocketCarrier.from_socket(connection)
        else:
            carrier = SocketCarrier()
            await tls_transport.connect(carrier, connection, _client_context(credential), name)
        cleanup.callback(carrier.cut)
        greeting = bytes(await carrier.read() or b"")
        _ = cleanup.pop_all()
    return carrier if credential else Checksummed(carrier), greeting


async def read_ticket(connection: socket.socket) -> bytes:
    """Reads exactly the ticket from the connection, and returns it. Raises OSError."""
    received = b""
    while missing := SHOWN.size - len(received):
        if not (piece := await asyncio.get_running_loop().sock_recv(connection, missing)):
            raise ConnectionResetError("closed before a ticket was presented")
        received += piece
    return received[-TICKET_BYTES:]


async def accept(
    connection: socket.socket, credential: Credential | None, caller: bytes, *, has_parts: bool = False
) -> Opened[Buffer]:
    """Completes the server's side of the handshake after the ticket was read, and returns the stream.

    With TLS, the client must present the PEM certificate `caller`. Raises OSError or DwError.
    """
    with ExitStack() as cleanup:
        cleanup.callback(REFUSED.add, 1)
        sock = cleanup.enter_context(socket.socket(fileno=connection.detach()))
        sock.setblocking(False)
        if credential is None:
            carrier = await SocketCarrier.from_socket(sock)
        else:
            carrier, context = SocketCarrier(), _server_context(credential)
            await tls_transport.accept(carrier, sock, context, ssl_handshake_timeout=TICKET_SECONDS)
        cleanup.callback(carrier.cut)
        if credential is not None:
            presented = carrier.transport.get_extra_info("ssl_object")
            if presented is None or presented.getpeercert(True) != ssl.PEM_cert_to_DER_cert(caller.decode()):
                raise PermissionDenied("bulk.bad_ticket", "the ticket was issued for another certificate")
        await carrier.write(HAS_PARTS if has_parts else b"")
        _ = cleanup.pop_all()
    return carrier if credential else Checksummed(carrier)


@lru_cache(maxsize=1)
def _server_context(credential: Credential) -> ssl.SSLContext:
    context = tls.new_server_context()
    context.load_verify_locations(cadata=credential.authority.decode())
    context.verify_mode, context.num_tickets = ssl.CERT_REQUIRED, 0
    tls.load_chain_and_key(context, credential.certificate, credential.key)
    return context


@lru_cache(maxsize=1)
def _client_context(credential: Credential) -> ssl.SSLContext:
    context = tls.new_client_context(credential.authority)
    tls.load_chain_and_key(context, credential.certificate, credential.key)
    return context
