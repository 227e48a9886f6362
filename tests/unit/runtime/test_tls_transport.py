"""TLS connections deliver everything after a pause, and a cancelled handshake leaves nothing behind."""

import asyncio
import socket
import ssl
from pathlib import Path

import pytest
import uvloop

from dwd.base.machine import Fallback
from dwd.node.installation import detect_fallbacks
from dwd.runtime import tls_transport
from tests.support.s3.certificate import self_signed


class End(asyncio.Protocol):
    def __init__(self) -> None:
        self.received, self.lost = asyncio.Queue(), asyncio.Event()

    def connection_made(self, transport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.received.put_nowait(len(data))

    def connection_lost(self, exc) -> None:
        self.lost.set()


class Sipping(End, asyncio.BufferedProtocol):
    """Takes a few bytes, and pauses."""

    def get_buffer(self, sizehint: int) -> bytearray:
        return bytearray(1_000)

    def buffer_updated(self, nbytes: int) -> None:
        self.received.put_nowait(nbytes)
        self.transport.pause_reading()


@pytest.fixture
def contexts(tmp_path: Path) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    certificate, key = self_signed(tmp_path)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(certificate, key)
    return server, ssl.create_default_context(cafile=certificate)


def connected() -> tuple[socket.socket, socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        near = socket.create_connection(listener.getsockname())
        far, _ = listener.accept()
    near.setblocking(False)
    far.setblocking(False)
    return near, far


def test_last_bytes_arrive_when_reading_was_paused_and_the_peer_sends_no_more(contexts) -> None:
    async def run() -> int:
        (near, far), client, server, total = connected(), End(), Sipping(), 0
        await asyncio.gather(
            tls_transport.connect(client, near, contexts[1], "127.0.0.1"),
            tls_transport.accept(server, far, contexts[0]),
        )
        client.transport.write(bytes(40_000))
        async with asyncio.timeout(10):
            while total < 40_000:
                total += await server.received.get()
                server.transport.resume_reading()
        client.transport.abort()
        await server.lost.wait()
        return total

    assert uvloop.run(run()) == 40_000


def test_connection_is_aborted_when_its_handshake_is_cancelled_as_it_ends(contexts) -> None:
    async def run() -> None:
        class Cancelling(End):
            def connection_made(self, transport) -> None:
                accepting.cancel()

        class Deaf(End):
            def connection_made(self, transport) -> None:
                self.transport = transport
                transport.pause_reading()

        (near, far), client, server = connected(), Deaf(), Cancelling()
        accepting = asyncio.create_task(tls_transport.accept(server, far, contexts[0]))  # noqa: TID251
        await tls_transport.connect(client, near, contexts[1], "127.0.0.1")
        await asyncio.wait({accepting})
        async with asyncio.timeout(10):
            await server.lost.wait()
        client.transport.abort()
        await client.lost.wait()

    uvloop.run(run())


def test_bytes_count_as_unsent_until_the_socket_has_taken_them(contexts) -> None:
    async def run() -> int:
        (near, far), client, server = connected(), End(), End()
        near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4_096)
        far.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        await asyncio.gather(
            tls_transport.connect(client, near, contexts[1], "127.0.0.1"),
            tls_transport.accept(server, far, contexts[0]),
        )
        client.transport.write(bytes(200_000))
        unsent = client.transport.get_write_buffer_size()
        client.transport.abort()
        await server.lost.wait()
        return unsent

    assert uvloop.run(run()) > 0


@pytest.mark.parametrize("is_server", [True, False])
def test_peer_that_leaves_during_the_handshake_is_not_logged(contexts, caplog, is_server) -> None:
    async def run() -> None:
        near, far = connected()
        with near, far:
            near.shutdown(socket.SHUT_WR)
            handshake = (
                tls_transport.accept(End(), far, contexts[0])
                if is_server
                else tls_transport.connect(End(), far, contexts[1], "127.0.0.1")
            )
            with pytest.raises((ConnectionResetError, ssl.SSLError)):
                await handshake
        asyncio.get_running_loop().call_exception_handler({"message": "another error"})

    uvloop.run(run())
    assert caplog.messages == ["another error"]


@pytest.mark.parametrize("libraries", [None, "libssl.so.3"])
def test_slower_engine_is_reported_when_openssl_is_not_shared(monkeypatch, libraries) -> None:
    monkeypatch.setattr("aiofastnet.OPENSSL_DYN_LIBS", libraries)
    assert (Fallback.SHARED_OPENSSL in detect_fallbacks.__wrapped__()) == (libraries is None)
