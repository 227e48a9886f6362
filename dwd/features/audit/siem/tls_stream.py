"""Sends bytes over a TLS connection of their own, and makes sure as far as one can that the other side read them.

Syslog has no acknowledgement. But a receiver that closes with unread bytes resets the connection, and one that closed
earlier acknowledges none. So bytes count as read once TCP has acknowledged them and the receiver has closed in order.
The transports of asyncio hide both facts, which is why TLS is driven by hand here.

Source: RFC 5425, section 4.4; RFC 2525, section 2.17.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from contextlib import suppress

from dwd.net.http.http import acknowledged_bytes
from dwd.net.http.tls import load_pair, new_client_context

READ_BYTES = 16_384


def client_context(authority: bytes, identity: str) -> ssl.SSLContext:
    """`identity` is empty, or a certificate and its key in PEM. It blocks. Raises ssl.SSLError."""
    context = new_client_context(authority)
    if identity:
        load_pair(context, identity.encode(), identity.encode())
    return context


async def send_all(connection: socket.socket, context: ssl.SSLContext, host: str, data: bytes) -> None:
    """The caller sets the deadline and closes the socket. Raises OSError."""
    loop, incoming, outgoing = asyncio.get_running_loop(), ssl.MemoryBIO(), ssl.MemoryBIO()
    tls, sent = context.wrap_bio(incoming, outgoing, server_hostname=host), 0

    async def flush() -> None:
        nonlocal sent
        sent += outgoing.pending
        await loop.sock_sendall(connection, outgoing.read())

    while not _has_shaken_hands(tls):
        await flush()
        if not (piece := await loop.sock_recv(connection, READ_BYTES)):
            raise ConnectionResetError
        incoming.write(piece)
    tls.write(data)
    with suppress(ssl.SSLWantReadError):
        tls.unwrap()
    await flush()
    connection.shutdown(socket.SHUT_WR)
    while piece := await loop.sock_recv(connection, READ_BYTES):
        incoming.write(piece)
        with suppress(ssl.SSLWantReadError, ssl.SSLZeroReturnError):
            if tls.read(READ_BYTES):  # an alert, such as the refusal of a certificate, raises here
                raise ConnectionAbortedError  # receivers of syslog say nothing, so this is something else
    if acknowledged_bytes(connection) < sent:
        raise ConnectionResetError


def _has_shaken_hands(tls: ssl.SSLObject) -> bool:
    try:
        tls.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True
