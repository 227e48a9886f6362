"""Bulk lanes: who gets one, what ends one, and that a stream runs over gRPC where there is none."""

import asyncio
import socket
from contextlib import closing, suppress
from dataclasses import replace
from typing import Any

import grpc
import pytest
import uvloop

from dwd.base.errors import Corrupt, DwError, Unavailable
from dwd.net.pki.authority import create_authority
from dwd.net.pki.credentials import Credential
from dwd.net.rpc.bulk import listener
from dwd.net.rpc.bulk.checksums import Checksummed
from dwd.net.rpc.bulk.dialer import BulkDialer
from dwd.net.rpc.bulk.tickets import OFFER, BulkMode
from dwd.net.rpc.channels import ChannelKind
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.net.rpc.exchange.grpc_carriers import GrpcStream
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.runtime import tls_transport
from dwd.runtime.clock import SystemClock
from tests.contract.wires import CLUSTER, HERE, LANE, THERE, GrpcWire, bounded, credential_of, grpc_wire

CLEAR, OFF, TLS = BulkMode.CLEAR, BulkMode.OFF, BulkMode.TLS


async def name_the_way(carrier: Carrier[Any]) -> None:
    while await carrier.read() is not None:
        await carrier.write(type(carrier).__name__.encode())


async def way_of(stream: Carrier[Any]) -> str:
    await stream.write(b"?")
    return bytes(await stream.read() or b"").decode()


async def ticket_of(wire: GrpcWire) -> tuple[GrpcStream[bytes], int, bytes]:
    call: Any = wire.channels.to(THERE, ChannelKind.BULK).stream_stream(LANE)()
    port, ticket = OFFER.unpack(await call.read())
    return GrpcStream(call), port, ticket


async def show(port: int, ticket: bytes, source: str = "127.0.0.1") -> Checksummed | None:
    """Return the lane, or None where it is refused."""
    try:
        _, lane = await asyncio.get_running_loop().create_connection(
            SocketCarrier, "127.0.0.1", port, local_addr=(source, 0)
        )
        await lane.write(ticket)
        _ = await lane.read()
    except OSError, Unavailable:
        return None
    return Checksummed(lane)


@pytest.mark.parametrize(
    ("here", "there", "way"),
    [
        (CLEAR, CLEAR, "Checksummed"),
        (CLEAR, OFF, "GrpcServed"),
        (OFF, CLEAR, "GrpcServed"),
        (TLS, TLS, "SocketCarrier"),
        (TLS, CLEAR, "GrpcServed"),
        (CLEAR, TLS, "GrpcServed"),
        (TLS, OFF, "GrpcServed"),
    ],
)
@bounded
async def test_bytes_go_in_the_clear_only_when_both_nodes_say_so(here: BulkMode, there: BulkMode, way: str) -> None:
    async with grpc_wire(name_the_way, there) as wire:
        wire.dialer = BulkDialer(wire.channels, here)
        stream = wire.open()
        assert await way_of(stream) == way
        stream.cut()


@pytest.mark.parametrize(("mode", "way"), [(CLEAR, "Checksummed"), (TLS, "SocketCarrier")])
@pytest.mark.parametrize("library", [tls_transport._load_aiofastnet, lambda: None])
def test_a_lane_comes_about_when_the_loop_is_that_of_the_daemon(mode, way, library, monkeypatch) -> None:
    monkeypatch.setattr(tls_transport, "_load_aiofastnet", library)

    async def ask() -> str:
        async with grpc_wire(name_the_way, mode) as wire:
            return await way_of(wire.open())

    assert uvloop.run(ask()) == way


@bounded
async def test_tls_lane_is_used_only_while_both_ends_have_the_right_certificates() -> None:
    own, foreign = (create_authority(CLUSTER, clock=SystemClock()) for _ in range(2))
    async with grpc_wire(name_the_way, TLS, authority=own) as wire:

        async def way(*, here: Credential, there: Credential) -> str:
            wire.channels.credential = here
            wire.bulk.renew(there)
            return await way_of(wire.open())

        here, there = wire.channels.credential, credential_of(own, THERE)
        stranger = replace(credential_of(foreign, HERE), authority=own.certificate)
        impostor = replace(credential_of(foreign, THERE), authority=own.certificate)
        assert await way(here=stranger, there=there) == "GrpcServed"
        assert await way(here=credential_of(own, THERE), there=there) == "GrpcServed"
        assert await way(here=here, there=impostor) == "GrpcServed"
        assert await way(here=here, there=here) == "GrpcServed"
        assert await way(here=here, there=there) == "SocketCarrier"


@bounded
async def test_tls_lane_ends_when_its_node_is_removed() -> None:
    async with grpc_wire(name_the_way, TLS) as wire:
        stream = wire.open()
        assert await way_of(stream) == "SocketCarrier"
        assert wire.server.close_peer(HERE) == 1
        with pytest.raises(DwError):
            await stream.read()


@pytest.mark.parametrize("silent", [False, True])
@bounded
async def test_a_stream_runs_over_grpc_when_a_firewall_bars_the_port(silent: bool) -> None:
    async with grpc_wire(name_the_way, CLEAR, connect_seconds=0.05) as wire:
        with closing(socket.socket()) as barred:
            barred.bind(("127.0.0.1", 0))
            if silent:
                barred.listen()
            wire.dialer = BulkDialer(wire.channels, CLEAR, lambda *_: barred.getsockname())
            assert await way_of(wire.open()) == "GrpcServed"


@bounded
async def test_a_ticket_is_refused_when_it_is_guessed_from_another_host_or_replayed() -> None:
    async with grpc_wire(name_the_way, CLEAR) as wire:
        _keeps_the_port_open = await ticket_of(wire)
        _call, port, ticket = await ticket_of(wire)
        assert not await show(port, bytes(32))
        assert not await show(port, ticket, "127.0.0.2")
        lane = await show(port, ticket)
        assert lane is not None
        assert not await show(port, ticket)
        assert await way_of(lane) == "Checksummed"
        lane.cut()


@bounded
async def test_a_ticket_is_refused_when_it_is_late(monkeypatch: pytest.MonkeyPatch) -> None:
    async with grpc_wire(name_the_way, CLEAR) as wire:
        _keeps_the_port_open, port, _ = await ticket_of(wire)
        with monkeypatch.context() as patch:
            patch.setattr(listener, "TICKET_SECONDS", 0.05)
            patch.setattr("secrets.token_bytes", bytes)
            call: Any = wire.channels.to(THERE, ChannelKind.BULK).stream_stream(LANE)()
            with suppress(grpc.RpcError):
                _ = [offer async for offer in call]
        assert not await show(port, bytes(32))


@bounded
async def test_a_lane_ends_when_its_node_is_removed() -> None:
    async with grpc_wire(name_the_way, CLEAR) as wire:
        _call, port, ticket = await ticket_of(wire)
        lane = await show(port, ticket)
        assert lane is not None
        assert wire.server.close_peer(HERE) == 1
        with pytest.raises(Unavailable):
            await lane.read()


@bounded
async def test_a_message_is_refused_when_it_was_damaged_or_is_too_large() -> None:
    near, far = socket.socketpair()
    with far:
        lane = await SocketCarrier.from_socket(near)
        far.sendall(b"\0\0\0\x05x1234" + b"\x7f\0\0\0")
        with pytest.raises(Unavailable, match="corrupted"):
            await Checksummed(lane).read()
        with pytest.raises(Corrupt):
            await lane.read()


@pytest.mark.parametrize("piece", [1, 3, 5, 64])
@bounded
async def test_messages_are_whole_when_frames_arrive_in_pieces(piece: int) -> None:
    said = [b"", b"abc", b"", b"defghijkl"]
    raw = b"".join(len(message).to_bytes(4) + message for message in said) + b"\xff" * 4
    lane = SocketCarrier()
    while raw:
        buffer = lane.get_buffer(-1)
        count = min(piece, len(buffer), len(raw))
        buffer[:count], raw = raw[:count], raw[count:]
        lane.buffer_updated(count)
    assert [await lane.read() for _ in range(5)] == [*said, None]
