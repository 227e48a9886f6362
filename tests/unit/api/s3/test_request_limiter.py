"""Admission over real sockets: slow clients hold no place, and only stalled ones are shed."""

from collections.abc import AsyncIterator, Awaitable, Callable
from unittest.mock import Mock, patch

import pytest

from dwd.api.rest.options import RestOptions
from dwd.api.s3 import overload, request_limiter, telemetry
from dwd.api.s3.options import GatewayOptions
from dwd.net.http import transfer
from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits
from dwd.net.http.transfer import RateCredit, Transfer
from tests.support.fakes.gateway import Gateway, gateway
from tests.support.fakes.rest import rest
from tests.support.fakes.waiting import until

LARGE = b"x" * (request_limiter.SMALL_BYTES + 1)
BeginUpload = Callable[[Gateway, bytes], Awaitable[Gateway]]


@pytest.fixture
async def begin_upload(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[BeginUpload]:
    """Opens a connection whose upload is admitted, and waits for its body."""
    monkeypatch.setattr(request_limiter, "SLOW_SECONDS", 0.002)
    monkeypatch.setattr(request_limiter, "RANK_SECONDS", 0)
    monkeypatch.setattr(transfer, "CREDIT_SECONDS", 600)
    clients: list[Gateway] = []

    async def begin(running: Gateway, body: bytes) -> Gateway:
        clients.append(client := Gateway(port=running.port, server=running.server, objects=running.objects))
        await client.send(client.signed("PUT", "/bkt/slow", body, {"Expect": "100-continue"}))
        assert (await client.receive()).status == 100
        return client

    yield begin
    for client in clients:
        client.forget()


async def finish_upload(client: Gateway, body: bytes) -> int:
    await client.send(body)
    return (await client.receive()).status


@pytest.mark.parametrize("body", [b"small", LARGE], ids=["small", "large"])
async def test_slow_clients_hold_no_place_and_no_turn(
    begin_upload: BeginUpload, monkeypatch: pytest.MonkeyPatch, body: bytes
) -> None:
    monkeypatch.setattr(overload, "OF_ONE_METHOD_MAX", 1)
    monkeypatch.setattr(overload, "WAIT_SECONDS", 600)
    monkeypatch.setattr(overload.OverloadQueue, "applies", lambda *_: True)
    async with gateway(GatewayOptions(port=0, requests_max=1)) as running:
        await running.call("PUT", "/bkt")
        clients = [await begin_upload(running, body) for _ in range(3)]
        assert running.server.active == 3
        assert [await finish_upload(client, body) for client in clients] == [200] * 3
        await until(lambda: not running.server.active)
        assert (running.server.requests.slots_in_use, running.server.requests.transfers) == (0, 0)


async def test_small_request_does_not_queue_behind_a_large_one(
    begin_upload: BeginUpload, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(request_limiter, "SLOW_SECONDS", 600)
    async with gateway(GatewayOptions(port=0, requests_max=1, place_seconds=0)) as running:
        await running.call("PUT", "/bkt")
        client = await begin_upload(running, LARGE)
        assert (await running.call("PUT", "/bkt/k", b"small")).status == 200
        assert (await running.call("PUT", "/bkt/copy", headers={"x-amz-copy-source": "bkt/k"})).status == 503
        assert await finish_upload(client, LARGE) == 200


async def test_only_new_transfers_are_refused_at_their_limit(begin_upload: BeginUpload) -> None:
    async with gateway(GatewayOptions(port=0, gate=ConnectionLimits(transfers=1))) as running:
        await running.call("PUT", "/bkt")
        await running.call("PUT", "/bkt/k", LARGE)
        client = await begin_upload(running, LARGE)
        await until(lambda: not running.server.requests.slots_in_use)
        with patch.object(running.server, "meter") as meter:
            refusal = await running.call("GET", "/bkt/k")
            assert (refusal.status, refusal.headers["retry-after"], meter.failed.called) == (503, "1", True)
        assert (await running.call("HEAD", "/bkt/k")).status == 200
        assert (await running.call("GET", "/bkt/k", headers={"Range": "bytes=0-9"})).status == 206
        await running.send(running.signed("PUT", "/bkt/k", LARGE))
        assert (await running.receive()).status == 503
        assert await finish_upload(client, LARGE) == 200
        assert (await running.call("GET", "/bkt/k")).body == LARGE


@pytest.mark.parametrize(
    "limits",
    [ConnectionLimits(transfers=2), ConnectionLimits(per_address=3), ConnectionLimits(connections=3, per_address=3)],
)
async def test_stalled_upload_makes_room_and_a_moving_one_finishes(
    begin_upload: BeginUpload, monkeypatch: pytest.MonkeyPatch, limits: ConnectionLimits
) -> None:
    monkeypatch.setattr(transfer, "CREDIT_SECONDS", 0)
    if limits.connections == 3:
        monkeypatch.setattr("dwd.net.http.limiter.grouped", lambda _, addresses=iter("abcd"): next(addresses))  # noqa: B008
    async with gateway(GatewayOptions(port=0, gate=limits)) as running:
        await running.call("PUT", "/bkt")
        moving, stalled = await begin_upload(running, LARGE), await begin_upload(running, LARGE)
        requests = running.server.requests
        await until(lambda: not requests.slots_in_use)
        await moving.send(LARGE[:-1])
        await until(lambda: any(ticket.count_moved_bytes() > 100_000 for ticket in requests.admitted.values()))
        newcomer = await begin_upload(running, LARGE)
        refusal = await stalled.receive()
        assert (refusal.status, refusal.headers["retry-after"]) == (503, "1")
        assert [await finish_upload(moving, LARGE[-1:]), await finish_upload(newcomer, LARGE)] == [200, 200]


async def test_download_that_nobody_reads_makes_room(
    begin_upload: BeginUpload, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transfer, "CREDIT_SECONDS", -1)
    async with gateway(GatewayOptions(port=0, gate=ConnectionLimits(transfers=1))) as running:
        await running.call("PUT", "/bkt")
        await running.call("PUT", "/bkt/k", LARGE * 48)
        await running.send(running.signed("GET", "/bkt/k"))
        await until(running.server.requests.shed_slowest)
        with pytest.raises(ConnectionResetError):
            await running.receive()
        assert await finish_upload(await begin_upload(running, LARGE), LARGE) == 200


async def test_downloads_leave_the_last_connections_to_other_requests(
    begin_upload: BeginUpload, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(request_limiter, "CROWDED_SHARE", 0)
    async with gateway() as running:
        await running.call("PUT", "/bkt")
        client = await begin_upload(running, b"small")
        refusal = await running.call("GET", "/bkt/k")
        assert (refusal.status, refusal.closed, (await running.call("HEAD", "/bkt")).status) == (503, True, 200)
        assert await finish_upload(client, b"small") == 200


def test_newcomers_do_not_evict_each_other_while_most_connections_are_busy() -> None:
    clock, cut = Mock(monotonic=lambda: 0), Mock()
    limiter = ConnectionLimiter("test", ConnectionLimits(connections=3, per_address=3), clock)
    for permit in [limiter.admit(address, cut) for address in "abc"][:2]:
        assert permit is not None
        permit.mark_busy()
    assert (limiter.admit("d", cut), cut.called) == (None, False)
    clock.monotonic = lambda: 2
    assert limiter.admit("d", cut) is not None
    cut.assert_called_once()


async def test_latency_objective_leaves_out_the_wait_for_the_client() -> None:
    async with gateway() as running:
        with patch.object(running.server, "meter") as meter, patch.object(Transfer, "waited_seconds", 600):
            await running.call("GET", "/")
        assert meter.record_success.call_args.args[-1] < 0


async def test_work_duration_leaves_out_the_wait_for_the_client() -> None:
    async with gateway() as running:
        with patch.object(telemetry, "_WORK_SECONDS") as histogram, patch.object(Transfer, "waited_seconds", 600):
            await running.call("GET", "/")
        assert histogram.record.call_args.args == (0,)


async def test_refused_upload_gives_its_connection_to_a_newcomer(begin_upload: BeginUpload) -> None:
    async with gateway(GatewayOptions(port=0, gate=ConnectionLimits(per_address=3, transfers=2))) as running:
        await running.call("PUT", "/bkt")
        clients = [await begin_upload(running, LARGE) for _ in range(2)]
        await running.send(running.signed("PUT", "/bkt/k", LARGE))
        await until(lambda: running.server._served == 5 and running.server._limiter.busy == 2)
        assert await finish_upload(await begin_upload(running, b"small"), b"small") == 200
        assert (await running.receive()).status == 503
        assert [await finish_upload(client, LARGE) for client in clients] == [200, 200]


async def test_rest_refuses_only_large_blobs_at_the_limit_of_transfers() -> None:
    async with rest(RestOptions(port=0, gate=ConnectionLimits(transfers=1))) as api:
        await api.call("PUT", "/api/v1/blobs/bkt")
        assert (await api.call("PUT", "/api/v1/blobs/bkt/k", LARGE)).status < 300
        assert (await api.call("GET", "/api/v1/blobs/bkt/k")).body == LARGE
        api.server.requests.transfers += 1
        refusal = await api.call("GET", "/api/v1/blobs/bkt/k")
        assert (refusal.code, refusal.headers["Retry-After"]) == ("rest.busy", "1")
        assert (await api.call("HEAD", "/api/v1/blobs/bkt/k")).status == 200


def test_credit_is_capped_after_a_burst_and_debt_ends_with_progress() -> None:
    credit, seconds = RateCredit(0), []
    for moved_bytes, waited_seconds in [(10**6, 1), (10**6 + 10, 52), (10**6 + 40, 53)]:
        credit.update(moved_bytes, waited_seconds, 10)
        seconds.append(credit.seconds)
    assert seconds == [20, -30, 2]
