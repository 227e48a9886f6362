"""Which stream a request takes to a node that runs a process for each device."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from typing import Any

import grpc
import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import parse_hex_id
from dwd.net.pki.authority import create_authority
from dwd.net.rpc.admission import Limits
from dwd.net.rpc.bulk import dialer, listener, pool
from dwd.net.rpc.bulk.fallbacks import read_fallbacks
from dwd.net.rpc.bulk.tickets import PART, BulkMode
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.batches import ScatteringCodec
from dwd.net.rpc.exchange.grpc_carriers import GrpcServed
from dwd.net.rpc.server import RpcServer
from dwd.runtime.clock import SystemClock
from tests.contract.wires import CLUSTER, HERE, LANE, METHOD, SECONDS, THERE, Everyone, bounded, credential_of

CLOCK, CODEC = SystemClock(), ScatteringCodec()


class Peer:
    """A node that answers each request with the name of the process that received it."""

    streams: pool.StreamPool[Any]

    def __init__(self, limit: int) -> None:
        self.bulk = listener.BulkListener("127.0.0.1", limit=limit)
        self.server: RpcServer
        self.failed: set[int] = set()
        self.grpc_streams = self.offering = self.offering_max = 0
        self.may_offer = asyncio.Event()
        self.may_offer.set()

    async def serve_lane(self, _: object, context: Any) -> None:
        part = dict(context.invocation_metadata()).get(PART)
        device = parse_hex_id(part) if part else 0
        if device in self.failed:
            raise Unavailable("blocks.device_process", "the process does not respond")
        if device:
            self.offering += 1
            self.offering_max = max(self.offering_max, self.offering)
            await self.may_offer.wait()
            self.offering -= 1
        name = f"device {device}" if device else "daemon"
        await self.bulk.serve(context, lambda carrier: answer_with(name, carrier), has_parts=True)

    async def serve_grpc(self, _: object, context: Any) -> None:
        self.grpc_streams += 1
        await answer_with("grpc", GrpcServed(context))

    async def ask(self, device: int) -> str:
        stream = self.streams.to(THERE, device, 0)
        return bytes(await stream.ask((b"?",), size=1, deadline=CLOCK.monotonic() + SECONDS, tag=None)).decode()

    async def ask_until_direct(self, device: int) -> None:
        while await self.ask(device) != f"device {device}":
            pass


async def answer_with(name: str, carrier: Any) -> None:
    while (message := await carrier.read()) is not None:
        await carrier.write(CODEC.join([(number, (name.encode(),)) for number, _, _ in CODEC.split(message)]))


async def until(holds: Callable[[], object]) -> None:
    while not holds():  # noqa: ASYNC110 - nothing announces it
        await asyncio.sleep(0.005)


@pytest.fixture(autouse=True)
def _patient_handshakes_and_quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dialer, "CONNECT_SECONDS", SECONDS)
    monkeypatch.setattr(listener, "TICKET_SECONDS", SECONDS)
    monkeypatch.setattr(pool, "RETRY_SECONDS_MIN", 0.05)


@asynccontextmanager
async def open_peer(limit: int = 100, mode: BulkMode = BulkMode.CLEAR, detour: Any = None) -> AsyncIterator[Peer]:
    """The peer takes only two calls, besides those of bulk sockets."""
    peer, everyone, authority = Peer(limit), Everyone(), create_authority(CLUSTER, clock=CLOCK)
    limits = Limits(calls_max=2, uncounted_streams=frozenset({LANE}))
    peer.server = RpcServer("127.0.0.1:0", credential_of(authority, THERE), everyone, clock=CLOCK, limits=limits)
    handler = grpc.stream_stream_rpc_method_handler
    peer.server.add_generic("test.Exchange", {"Exchange": handler(peer.serve_grpc), "Lane": handler(peer.serve_lane)})
    everyone.known[THERE] = f"127.0.0.1:{await peer.server.start()}"
    channels = Channels(credential_of(authority, HERE), everyone)
    peer.streams = pool.StreamPool(
        channels,
        dialer.BulkDialer(channels, mode, detour),
        lambda connect, _: RpcClient(connect, CODEC, CLOCK, unanswered=lambda _, why: why),
        lane=LANE,
        otherwise=METHOD,
    )
    try:
        yield peer
    finally:
        await peer.streams.close()
        await channels.close()
        await peer.server.stop(0)
        await peer.bulk.close()
    assert not read_fallbacks()


@bounded
async def test_requests_take_the_shared_stream_while_direct_ones_open_one_at_a_time() -> None:
    async with open_peer() as peer:
        peer.may_offer.clear()
        for device in (1, *range(1, 7)):
            assert await peer.ask(device) == "daemon"
        await until(lambda: peer.offering)
        assert await peer.ask(1) == "daemon"
        peer.may_offer.set()
        for device in range(1, 7):
            await peer.ask_until_direct(device)
        assert (peer.offering_max, peer.server.stream_count) == (1, 7)
        assert peer.server.close_peer(HERE) == 7


@bounded
async def test_open_sockets_stay_in_use_when_the_peer_refuses_further_ones() -> None:
    async with open_peer(limit=2) as peer:
        await peer.ask_until_direct(1)
        for device in (2, 3):
            assert await peer.ask(device) == "daemon"
        await until(lambda: read_fallbacks() == {(THERE, "peer-limit"): 2})
        assert [await peer.ask(device) for device in (1, 2, 3)] == ["device 1", "daemon", "daemon"]
        assert peer.grpc_streams == 0


@bounded
async def test_idle_socket_closes_and_makes_room_for_a_refused_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool, "IDLE_SECONDS", 0.1)
    async with open_peer(limit=2) as peer:
        await peer.ask_until_direct(1)
        await peer.ask_until_direct(2)
        await until(lambda: peer.server.stream_count == 1)
        await peer.ask_until_direct(1)
        await until(lambda: not read_fallbacks())


@bounded
async def test_direct_stream_opens_when_its_process_returns() -> None:
    async with open_peer() as peer:
        peer.failed.add(1)
        assert [await peer.ask(1), await peer.ask(1)] == ["daemon", "daemon"]
        await peer.ask_until_direct(2)
        assert not read_fallbacks()
        peer.failed.clear()
        await peer.ask_until_direct(1)


@pytest.mark.parametrize("cause", ["mode", "port", "own-limit", None])
@bounded
async def test_devices_share_one_grpc_stream_and_its_cause_is_known(cause, monkeypatch: pytest.MonkeyPatch) -> None:
    if cause == "own-limit":
        monkeypatch.setattr(dialer, "get_bulk_socket_limit", lambda: 0)
    mode = {"mode": BulkMode.TLS, None: BulkMode.OFF}.get(cause, BulkMode.CLEAR)
    with closing(socket.socket()) as barred:
        barred.bind(("127.0.0.1", 0))
        async with open_peer(mode=mode, detour=lambda *_: barred.getsockname()) as peer:
            assert [await peer.ask(device) for device in range(1, 5)] == ["grpc"] * 4
            assert peer.grpc_streams == 1
            assert read_fallbacks() == ({(THERE, cause): 1} if cause else {})
