"""Beyond the connection limit, a TLS listener answers every client with 503, a bounded number at a time."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from dwd.net.http import listener as listener_module
from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits
from dwd.net.http.listener import Listener
from dwd.net.http.protocol import BUSY_RESPONSE
from dwd.net.http.sockets import measure_backlog
from dwd.runtime.clock import SystemClock
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.waiting import until
from tests.support.s3.certificate import self_signed

HOST = "127.0.0.1"


@asynccontextmanager
async def open_full_listener(
    directory: Path, *, connections: int = 1, backlog: int = 6
) -> AsyncIterator[tuple[Listener, int, ssl.SSLContext]]:
    (certificate, key), tls, clock = self_signed(directory), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), SystemClock()
    tls.load_cert_chain(certificate, key)
    limiter = ConnectionLimiter("test", ConnectionLimits(connections=connections, per_address=1), clock)
    limiter.admit(HOST, Mock()).mark_busy()
    listener = Listener(
        limiter, Mock(), host=HOST, clock=clock, tls=tls, plain_too=True, backlog=backlog, refusal=BUSY_RESPONSE
    )
    try:
        async with asyncio.timeout(8):
            yield listener, await listener.start(), ssl.create_default_context(cafile=certificate)
    finally:
        await listener.close()


async def request(client: socket.socket, tls: ssl.SSLContext | None, listener: Listener) -> bytes:
    reader, writer = await asyncio.open_connection(sock=client, ssl=tls, server_hostname=HOST if tls else None)
    with closing(writer):
        writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        response = await reader.readuntil(b"\r\n\r\n")
        assert len(listener._slots.connections) == 1
        return response


@pytest.mark.parametrize("flood_from", [0, 256])
async def test_excess_waits_for_its_refusal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, flood_from: int) -> None:
    monkeypatch.setattr(listener_module, "FLOOD_OPEN_MIN", flood_from)
    async with open_full_listener(tmp_path) as (listener, port, tls):
        requests = [request(socket.create_connection((HOST, port)), context, listener) for context in (tls, None) * 3]
        assert await asyncio.gather(*requests) == [BUSY_RESPONSE] * 6


async def test_flood_spends_no_handshake_on_a_client_that_waited_too_long(tmp_path, monkeypatch):
    monkeypatch.setattr(listener_module, "FLOOD_OPEN_MIN", 0)
    monkeypatch.setattr(listener_module, "FLOOD_WAIT_SECONDS", 0)
    async with open_full_listener(tmp_path) as (listener, port, tls):
        requests = [request(socket.create_connection((HOST, port)), tls, listener) for _ in range(6)]
        outcomes = await asyncio.gather(*requests, return_exceptions=True)
    assert [isinstance(outcome, OSError) for outcome in outcomes] == [True] * 6


@pytest.mark.parametrize("limit", ["refusal.SILENT_SECONDS", "listener.REFUSAL_SECONDS"])
async def test_silent_client_loses_its_slot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: str) -> None:
    for name in ("refusal.SILENT_SECONDS", "listener.REFUSAL_SECONDS", "listener.SWEEP_SECONDS"):
        monkeypatch.setattr(f"dwd.net.http.{name}", 0 if name == limit else 600)
    async with open_full_listener(tmp_path) as (listener, port, _):
        with socket.create_connection((HOST, port)) as silent, socket.create_connection((HOST, port)):
            silent.setblocking(False)
            assert await asyncio.get_running_loop().sock_recv(silent, 1) == b""
        await until(lambda: not listener._slots.connections)


async def test_one_address_cannot_make_the_others_wait(tmp_path: Path) -> None:
    async with open_full_listener(tmp_path, connections=2) as (listener, port, _):
        with socket.create_connection((HOST, port)), socket.create_connection((HOST, port)) as excess:
            excess.setblocking(False)
            assert await asyncio.get_running_loop().sock_recv(excess, 1) == b""
            assert (listener._slots.count_free(), listener._slots.is_listener_full()) == (0, False)


@pytest.mark.parametrize(("addresses", "seconds", "is_evicted"), [(8, 1, False), (8, 6, True), (2, 1, True)])
async def test_handshakes_of_a_crowd_do_not_evict_each_other(addresses: int, seconds: int, *, is_evicted: bool) -> None:
    clock, cut = ManualClock(), Mock()
    limiter = ConnectionLimiter("test", ConnectionLimits(connections=8, per_address=7), clock)
    Listener(limiter, Mock(), clock=clock, tls=Mock(), refusal=BUSY_RESPONSE)
    for number in range(8):
        limiter.admit(f"127.0.1.{number % addresses}", cut)
    clock.advance(seconds)
    assert (limiter.admit(HOST, Mock()) is not None) == cut.called == is_evicted


@pytest.mark.parametrize(("flood_from", "slots"), [(0, range(300, 321)), (256, [256])], ids=["flood", "one-address"])
async def test_only_a_flood_gets_more_slots(tmp_path, monkeypatch, flood_from, slots):
    monkeypatch.setattr("dwd.net.http.refusal.SILENT_SECONDS", 600)
    monkeypatch.setattr(listener_module, "FLOOD_WAIT_SECONDS", 600)
    monkeypatch.setattr(listener_module, "FLOOD_SECONDS", 600)
    monkeypatch.setattr(listener_module, "FLOOD_OPEN_MIN", flood_from)
    async with open_full_listener(tmp_path, connections=8_192, backlog=320) as (listener, port, _):
        with ExitStack() as cleanup:
            for _ in range(320):
                cleanup.enter_context(socket.create_connection((HOST, port)))
            await until(lambda: measure_backlog(listener._sockets[0])[0] == 0)
            assert len(listener._slots.connections) in slots
