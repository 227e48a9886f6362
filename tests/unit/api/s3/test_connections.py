"""The S3 listener's connections over real sockets: half-sent heads, limits, a lack of descriptors."""

import asyncio
import errno
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager

from dwd.api.s3.options import GatewayOptions
from dwd.net.http.limiter import ConnectionLimits
from dwd.runtime.descriptors import RESERVED
from tests.support.descriptors import no_descriptors_left
from tests.support.fakes.gateway import Gateway, gateway
from tests.support.fakes.waiting import until
from tests.support.s3.gated_service import Gated

HALF = b"GET /bkt/k HTTP/1.1\r\nHost: x\r\nX-Half: "


@asynccontextmanager
async def guarded(**limits: float) -> AsyncIterator[Gateway]:
    numbers = {"connections": 8, "per_address": 8, "head_seconds": 60.0, **limits}
    options = GatewayOptions(port=0, gate=ConnectionLimits(**numbers))  # type: ignore[arg-type]
    async with gateway(options) as running:
        yield running


async def ended(reader: asyncio.StreamReader) -> bytes:
    """All that comes until the server closes."""
    async with asyncio.timeout(20):
        try:
            return await reader.read()
        except ConnectionResetError:
            return b""


async def test_a_half_sent_head_is_ended_with_an_answer_when_its_time_is_over() -> None:
    async with guarded(head_seconds=0.2) as running:
        silent, _ = await asyncio.open_connection("127.0.0.1", running.port)
        half, writer = await asyncio.open_connection("127.0.0.1", running.port)
        writer.write(HALF)
        assert (await ended(half)).startswith(b"HTTP/1.1 408 ")
        assert await ended(silent) == b""
        assert (await running.call("GET", "/")).status == 200


async def test_half_sent_heads_give_way_and_nobody_waits_when_a_client_opens_hundreds() -> None:
    async with guarded() as running:
        assert (await running.call("PUT", "/bkt")).status == 200
        kept = running.writer
        rude = []
        for _ in range(100):
            reader, writer = await asyncio.open_connection("127.0.0.1", running.port)
            writer.write(HALF)
            await writer.drain()
            rude.append((reader, writer))
        assert (await running.call("GET", "/bkt")).status == 200
        assert running.writer is kept
        running.forget()
        assert (await running.call("GET", "/bkt")).status == 200  # a new one finds its place at once
        assert (await ended(rude[0][0])).startswith(b"HTTP/1.1 503 ")
        for _, writer in rude:
            writer.close()


async def test_a_newcomer_is_told_to_slow_down_when_every_connection_is_busy() -> None:
    objects = Gated()
    options = GatewayOptions(port=0, gate=ConnectionLimits(connections=2, per_address=2))
    async with gateway(options, objects) as running:
        busy = [Gateway(port=running.port, server=running.server, objects=objects) for _ in range(2)]
        for each in busy:
            await each.send(each.signed("HEAD", "/bkt"))
        await until(lambda: objects.waiting == 2)
        reader, _ = await asyncio.open_connection("127.0.0.1", running.port)
        answer = await ended(reader)
        assert answer.startswith(b"HTTP/1.1 503 ")
        assert b"<Code>SlowDown</Code>" in answer
        objects.gate.set()
        for each in busy:
            assert (await each.receive(method="HEAD")).status in {200, 404}
            each.forget()


async def test_a_head_is_refused_when_it_grows_past_its_limit_in_pieces() -> None:
    async with guarded(head_bytes_max=4_096) as running:
        reader, writer = await asyncio.open_connection("127.0.0.1", running.port)
        writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n")
        for number in range(100):
            writer.write(b"x-amz-meta-%d: %s\r\n" % (number, b"y" * 100))
            await asyncio.sleep(0)
        assert (await ended(reader))[:13] in {b"HTTP/1.1 431 ", b""}  # what is sent after it may reset the connection
        assert (await running.call("GET", "/")).status == 200


async def test_a_large_head_is_refused_when_it_comes_in_one_piece() -> None:
    async with guarded(head_bytes_max=4_096) as running:
        answer = await running.call("GET", "/", headers={f"x-amz-meta-{n}": "y" * 1_000 for n in range(5)})
        assert answer.status == 400
        assert (await running.call("GET", "/")).status == 200


async def test_requests_sent_ahead_are_bounded_while_one_is_served() -> None:
    objects = Gated()
    options = GatewayOptions(port=0, gate=ConnectionLimits(head_bytes_max=16_384))
    async with gateway(options, objects) as running:
        await running.send(running.signed("HEAD", "/bkt"))
        await until(lambda: objects.waiting == 1)
        ahead = running.signed("HEAD", "/bkt") * 200
        assert running.reader is not None
        running.push(ahead)
        assert await ended(running.reader) == b""
        objects.gate.set()


async def test_a_large_body_is_no_head() -> None:
    async with guarded(head_bytes_max=4_096) as running:
        assert (await running.call("PUT", "/bkt")).status == 200
        for _ in range(3):
            assert (await running.call("PUT", "/bkt/k", b"x" * 300_000)).status == 200


async def test_clients_are_turned_away_and_the_loop_rests_when_no_descriptor_is_left() -> None:
    RESERVED.resize(2)
    try:
        async with guarded() as running:
            assert (await running.call("GET", "/")).status == 200
            clients = [socket.socket() for _ in range(5)]
            with no_descriptors_left():
                for client in clients:
                    client.connect(("127.0.0.1", running.port))  # the system answers for a listener
                    client.setblocking(False)
                for client in clients:
                    async with asyncio.timeout(20):
                        answer = await asyncio.get_running_loop().sock_recv(client, 100)
                    assert answer.startswith(b"HTTP/1.1 503 ")
                assert (await running.call("GET", "/")).status == 200  # what is open goes on
            for client in clients:
                client.close()
            running.forget()
            assert (await running.call("GET", "/")).status == 200
    finally:
        RESERVED.resize(0)


async def test_handshakes_are_counted_when_clients_say_nothing_over_tls() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    options = GatewayOptions(port=0, tls=context, gate=ConnectionLimits(connections=3, per_address=3))
    async with gateway(options) as running:
        silent = [await asyncio.open_connection("127.0.0.1", running.port) for _ in range(6)]
        for reader, _ in silent[:3]:
            assert await ended(reader) == b""
        for _, writer in silent:
            writer.close()


async def test_connection_is_kept_unless_it_would_hold_a_large_head() -> None:
    async with guarded() as running:
        assert not (await running.call("GET", "/", headers={"X-Long": "x" * 7_000})).closed
        assert (await running.call("GET", "/", headers={"X-Long": "x" * 8_200})).closed


async def test_request_is_served_while_hundreds_of_connections_wait_to_be_accepted() -> None:
    with ExitStack() as stack:
        async with guarded(connections=1_000, per_address=1_000) as running:
            assert (await running.call("GET", "/")).status == 200
            for _ in range(300):
                rude = stack.enter_context(socket.socket())
                rude.setblocking(False)
                assert rude.connect_ex(("127.0.0.1", running.port)) in {0, errno.EINPROGRESS}
            assert (await running.call("GET", "/")).status == 200
            assert running.server._limiter.count < 10
