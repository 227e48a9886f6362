"""Beyond the connection limit, a TLS listener answers a bounded number of clients with 503."""

from __future__ import annotations

import asyncio
import ssl
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from dwd.net.http import listener as listener_module
from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits
from dwd.net.http.listener import Listener
from dwd.net.http.protocol import BUSY_RESPONSE
from dwd.runtime.clock import SystemClock
from tests.fakes.waiting import until
from tests.s3.certificate import self_signed

HOST = "127.0.0.1"


async def read_silently(port: int) -> bytes:
    reader, writer = await asyncio.open_connection(HOST, port)
    with closing(writer):
        return await reader.read()


async def test_refusals_are_answered_and_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listener_module, "REFUSAL_SECONDS", 600)
    (certificate, key), tls, clock = self_signed(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), SystemClock()
    tls.load_cert_chain(certificate, key)
    limiter = ConnectionLimiter("test", ConnectionLimits(connections=1, per_address=1), clock)
    limiter.enter(HOST, Mock()).began()
    listener = Listener(limiter, Mock(), host=HOST, port=0, clock=clock, tls=tls, plain_too=True, refusal=BUSY_RESPONSE)
    port = await listener.start()
    try:
        for client_tls in (ssl.create_default_context(cafile=certificate), None):
            reader, writer = await asyncio.open_connection(HOST, port, ssl=client_tls)
            with closing(writer):
                writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
                assert await reader.readuntil(b"\r\n\r\n") == BUSY_RESPONSE
                assert await asyncio.wait_for(read_silently(port), 5) == b""
            await until(lambda: not listener._refusing)
        monkeypatch.setattr(listener_module, "REFUSAL_SECONDS", 0)
        assert (await asyncio.wait_for(read_silently(port), 5), listener._refusing) == (b"", 0)
    finally:
        await listener.close()
