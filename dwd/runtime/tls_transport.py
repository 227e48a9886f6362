"""TLS connections on aiofastnet, which drives OpenSSL from C and copies less than the event loop's own TLS.

Where its extension does not load, the event loop's TLS is used. It is imported with the first TLS connection.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable
from functools import cache, partial
from types import ModuleType
from typing import Any, TypeVar

import structlog

from dwd.base.units import KIB

BUFFER_BYTES = 16 * (16 * KIB + 64)
"""Each connection has such a buffer of 16 TLS records for each direction. Only the used part takes up memory."""

Protocol = TypeVar("Protocol", bound=asyncio.BaseProtocol)
_log = structlog.get_logger("dwd.connections")


async def accept(make: Callable[[], Protocol], sock: socket.socket, tls: ssl.SSLContext, **timeouts: float) -> None:
    """Completes the server's handshake. `timeouts` are those of `connect_accepted_socket`. Raises OSError."""
    _ = await _method("connect_accepted_socket")(make, sock, ssl=tls, **timeouts)


async def connect(make: Callable[[], Protocol], sock: socket.socket, tls: ssl.SSLContext, name: str) -> Protocol:
    """Completes the handshake with a server whose certificate has this name. Raises OSError."""
    protocol: Protocol
    _, protocol = await _method("create_connection")(make, sock=sock, ssl=tls, server_hostname=name)
    return protocol


def is_fast() -> bool:
    return _library() is not None


def _method(name: str) -> Any:
    loop = asyncio.get_running_loop()
    if (library := _library()) is None:
        return getattr(loop, name)
    return partial(getattr(library, name), loop, ssl_incoming_bio_size=BUFFER_BYTES, ssl_outgoing_bio_size=BUFFER_BYTES)


@cache
def _library() -> ModuleType | None:
    try:
        import aiofastnet
    except ImportError as error:
        _log.warning("cannot load aiofastnet: TLS needs more CPU time", error=str(error))
        return None
    return aiofastnet
