"""When a stream that owes answers has its node suspected."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.net.rpc.channels import ChannelKind
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.batches import BatchCodec
from dwd.net.rpc.exchange.links import Links
from dwd.node.processes.calls import log_if_bug
from dwd.runtime.tasks import Tasks
from tests.support.fakes.virtual_time import VirtualClock, run_virtually


async def seconds_until_suspected(earlier: str) -> float:
    clock, suspected, echoes = VirtualClock(), asyncio.Event(), asyncio.Queue[bytes]()

    async def echo(message: bytes) -> None:
        if b"echo" in message:
            await echoes.put(message)

    def ask(request: bytes) -> asyncio.Future[Any]:
        return links.to(NodeId(1)).ask([request], size=4, deadline=clock.monotonic() + 60, tag=None)

    def make(*_: object) -> Any:
        return RpcClient(lambda: carrier, BatchCodec(), clock, unanswered=lambda _, why: why)

    carrier: Any = SimpleNamespace(read=echoes.get, write=echo, cut=lambda: None)
    channels: Any = SimpleNamespace(to=lambda *_: object(), moved=lambda *_: False, suspect=lambda _: suspected.set())
    links = Links(channels, ChannelKind.BULK, Tasks("links", log_if_bug), make)
    if earlier == "answered":
        await ask(b"echo")
    elif earlier == "broken":
        links.to(NodeId(1)).end(Unavailable("exchange.lost", "lost"))
    began, lost = clock.monotonic(), ask(b"lost")
    await suspected.wait()
    seconds = clock.monotonic() - began
    lost.cancel()
    await links.close()
    return seconds


@pytest.mark.parametrize(("earlier", "seconds"), [("none", 2.25), ("answered", 0.75), ("broken", 0.75)])
def test_only_the_first_stream_to_a_node_gets_time_to_open(earlier: str, seconds: float) -> None:
    assert run_virtually(seconds_until_suspected(earlier)) == pytest.approx(seconds, abs=0.01)
