"""Connections that arrive faster than a listener accepts them."""

import asyncio
import socket
from contextlib import ExitStack
from typing import Any
from unittest.mock import Mock

import pytest

from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits
from dwd.net.http.listener import Listener
from tests.support.fakes.manual_clock import ManualClock


class Greeter(asyncio.Protocol):
    def connection_made(self, transport: Any) -> None:
        transport.write(b"200")
        transport.close()


@pytest.mark.parametrize(("arrivals", "refused"), [(15, 0), (18, 17)])
async def test_excess_is_refused_when_the_backlog_is_nearly_full(
    monkeypatch: pytest.MonkeyPatch, arrivals: int, refused: int
) -> None:
    monkeypatch.setattr("dwd.net.http.listener.FLOOD_OPEN_MIN", 0)
    clock, answers = ManualClock(), []
    limiter = ConnectionLimiter("test", ConnectionLimits(), clock)
    listener = Listener(limiter, lambda _: Greeter(), host="127.0.0.1", port=0, clock=clock, backlog=20, refusal=b"503")
    address = ("127.0.0.1", await listener.start())
    with ExitStack() as closing:
        for client in [closing.enter_context(socket.create_connection(address)) for _ in range(arrivals)]:
            client.setblocking(False)
            answers.append(await asyncio.get_running_loop().sock_recv(client, 3))
    await listener.close()
    assert answers == [b"503"] * refused + [b"200"] * (arrivals - refused)


@pytest.mark.parametrize(("arrivals", "batch"), [(10, 1), (40, 3)])
async def test_one_turn_accepts_only_part_of_a_burst(arrivals: int, batch: int) -> None:
    clock = ManualClock()
    limiter = ConnectionLimiter("test", ConnectionLimits(), clock)
    permits = [limiter.admit("127.0.0.2", Mock()) for _ in range(500)]
    listener = Listener(limiter, lambda _: Greeter(), host="127.0.0.1", port=0, clock=clock)
    with socket.create_server(("127.0.0.1", 0)) as listening, ExitStack() as closing:
        listener.start_on([listening])
        for _ in range(arrivals):
            closing.enter_context(socket.create_connection(listening.getsockname()))
        listener._accept_batch(listening)
        accepted = limiter.count - len(permits)
        await listener.close()
    assert accepted == batch
