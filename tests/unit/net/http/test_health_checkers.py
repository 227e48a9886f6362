"""A load balancer's health checks may begin with a PROXY header."""

import asyncio
from ipaddress import ip_network

import pytest
from aiohttp import web

from dwd.net.http.http import HttpLimits, HttpServer, sender_of
from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits
from dwd.net.http.listener import Listener
from dwd.net.http.proxies import TrustedProxies
from dwd.runtime.clock import SystemClock

NODE, BALANCER = "127.0.0.1", "127.0.0.2"
V1, V2 = b"PROXY TCP4 127.0.0.9 127.0.0.1 1 2\r\n", b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"


async def name_sender(request: web.BaseRequest) -> web.StreamResponse:
    return web.Response(reason=sender_of(request).address)


@pytest.mark.parametrize(("source", "header"), [(BALANCER, b""), (BALANCER, V1), (BALANCER, V2), (NODE, V1)])
async def test_header_is_skipped_only_for_a_trusted_address(source: str, header: bytes) -> None:
    clock, http = SystemClock(), HttpServer(name_sender, lambda: web.Response(status=400), HttpLimits())
    limiter, trusted = ConnectionLimiter("test", ConnectionLimits(), clock), TrustedProxies([ip_network(BALANCER)])
    listener = Listener(limiter, http.create_protocol, host=NODE, port=0, clock=clock, health_checkers=trusted)
    reader, writer = await asyncio.open_connection(NODE, await listener.start(), local_addr=(source, 0))
    try:
        writer.write(header + b"POST / HTTP/1.1\r\nHost: x\r\n\r\n")
        assert (f"200 {BALANCER}" if source == BALANCER else "400") in (await reader.readline()).decode()
    finally:
        writer.close()
        await listener.close()
        await http.shutdown(1.0)
