"""A change of route closes channels whose connections are still being made. Their calls have to end at once."""

import asyncio
import socket

import grpc
import pytest

from dwd.base.errors import Unavailable
from dwd.net.rpc.exchange.grpc_carriers import GrpcOneWay, GrpcStream

WAITS = {
    "connect": lambda channel: GrpcOneWay(channel.stream_unary("/a/b")()).connected(60),
    "finish": lambda channel: GrpcStream(channel.stream_stream("/a/b")()).finish(),
    "read": lambda channel: GrpcStream(channel.stream_stream("/a/b")()).read(),
    "write": lambda channel: GrpcStream(channel.stream_stream("/a/b")()).write(b"x"),
}


@pytest.mark.parametrize("wait", WAITS)
async def test_a_wait_ends_when_its_channel_is_closed_during_the_handshake(wait):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.setblocking(False)
        channel = grpc.aio.insecure_channel(f"127.0.0.1:{silent.getsockname()[1]}", [("grpc.enable_http_proxy", 0)])
        waiting = asyncio.get_running_loop().create_task(WAITS[wait](channel))
        connection, _ = await asyncio.get_running_loop().sock_accept(silent)
        with connection:
            await channel.close()
            with pytest.raises(Unavailable):
                await asyncio.wait_for(waiting, 5)
