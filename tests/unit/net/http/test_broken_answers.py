"""An answer whose body breaks after a good head is a failure of the exchange."""

import asyncio
import socket
from contextlib import closing

import pytest
from aiohttp.http_parser import HttpResponseParserPy

from dwctl import probe
from dwd.base.errors import Unavailable
from dwd.net.http.egress import PRIVATE, EgressPolicy, posted


async def test_exchange_fails_when_a_chunk_is_malformed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("aiohttp.client_proto.HttpResponseParser", HttpResponseParserPy)  # as without its C extension
    reading = asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
            await reading.wait()
            writer.write(b"no length\r\n")

    async def ask(url: str) -> None:
        async with posted(url, b"", headers={}, reach=EgressPolicy(networks=PRIVATE), seconds=30) as answer:
            reading.set()
            await answer.content.read(100)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        with pytest.raises(Unavailable, match="the response is invalid"):
            await ask(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")


def test_http_port_is_recognised_when_its_answer_comes_in_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    client, server = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with client, server:
        server.send(b"H")
        server.send(b"TTP/1.1")
        monkeypatch.setattr(probe, "_connect", lambda _: client)
        assert probe._detect_plain_http("node:1")
