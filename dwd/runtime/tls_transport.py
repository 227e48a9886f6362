"""Opens TLS connections with aiofastnet, which calls OpenSSL from C and copies less than the event loop's TLS.

aiofastnet is imported at the first TLS connection. If its extension fails to load, the event loop's TLS is used.
"""

import asyncio
import socket
import ssl
from functools import cache
from types import ModuleType
from typing import Any, cast

import structlog

_log = structlog.get_logger("dwd.connections")


async def accept(protocol: asyncio.BaseProtocol, sock: socket.socket, tls: ssl.SSLContext, **timeouts: float) -> None:
    """Completes the server's handshake. `timeouts` are those of `connect_accepted_socket`. Raises OSError."""
    await _run_handshake("connect_accepted_socket", protocol, sock=sock, ssl=tls, **timeouts)


async def connect(protocol: asyncio.BaseProtocol, sock: socket.socket, tls: ssl.SSLContext, name: str) -> None:
    """Completes the client's handshake with a server whose certificate must be valid for `name`. Raises OSError."""
    await _run_handshake("create_connection", protocol, sock=sock, ssl=tls, server_hostname=name)


def has_aiofastnet() -> bool:
    return _load_aiofastnet() is not None


def lacks_shared_openssl() -> bool:
    """Returns whether aiofastnet has found no shared OpenSSL library, and so uses its slower TLS implementation.

    That happens if OpenSSL is statically linked into Python, as in the Python builds that uv installs.
    """
    library = _load_aiofastnet()
    return library is not None and library.OPENSSL_DYN_LIBS is None


async def _run_handshake(method: str, protocol: asyncio.BaseProtocol, **arguments: Any) -> None:
    loop, handshake = asyncio.get_running_loop(), _Handshake(protocol)
    if (library := _load_aiofastnet()) is None:
        _ = await getattr(loop, method)(lambda: protocol, **arguments)
        return
    if loop.get_exception_handler() is None:
        loop.set_exception_handler(_report_loop_error)
    try:
        _ = await getattr(library, method)(loop, lambda: handshake, **arguments)
    except BaseException:
        if handshake.transport is not None:  # it would go on using the descriptor that the caller now closes
            handshake.transport.abort()
        raise


def _report_loop_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Reports an event loop error, unless it only says that a peer disconnected during the handshake.

    The caller already gets that disconnect as an OSError. aiofastnet 1.2 also reports it as a bug, because it passes
    the exception's class where it expects an instance.
    """
    if context.get("exception") is not ConnectionResetError:
        loop.default_exception_handler(context)


class _Handshake(asyncio.Protocol):
    """Stands in for a protocol until the connection is made."""

    def __init__(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol
        self.transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Hands the connection to the real protocol, with a transport that defers `pause_reading`."""
        self.transport = cast("asyncio.Transport", transport)
        transport.set_protocol(self._protocol)
        self._protocol.connection_made(cast("asyncio.Transport", _DeferredPauseTransport(self.transport)))


class _DeferredPauseTransport:
    """A transport that delays `pause_reading` until the bytes already received, at most 512 KiB, are delivered.

    Hazard: with an immediate pause, aiofastnet 1.2 leaves those bytes undecrypted after resuming, until the peer sends
    more.
    """

    def __init__(self, inner: asyncio.Transport) -> None:
        self._inner, self._is_paused = inner, False
        self.write, self.writelines, self.is_closing = inner.write, inner.writelines, inner.is_closing

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def get_write_buffer_size(self) -> int:
        """Returns the number of buffered bytes, including those that are encrypted but not yet sent."""
        return max(self._inner.get_write_buffer_size(), int(self.get_local_write_buffer_size()))

    def pause_reading(self) -> None:
        if not self._is_paused:
            self._is_paused = True
            _ = asyncio.get_running_loop().call_soon(self._pause)

    def resume_reading(self) -> None:
        self._is_paused = False
        if not self.is_closing():
            self._inner.resume_reading()

    def _pause(self) -> None:
        if self._is_paused and not self.is_closing():
            self._inner.pause_reading()


@cache
def _load_aiofastnet() -> ModuleType | None:
    """Imports and returns aiofastnet, or returns None if it cannot be loaded."""
    try:
        import aiofastnet
    except ImportError as error:
        _log.warning(
            "cannot load aiofastnet: TLS needs more CPU time",
            error=str(error),
            hint="reinstall dwd with its dependencies",
        )
        return None
    return aiofastnet
