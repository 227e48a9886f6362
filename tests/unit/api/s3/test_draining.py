"""A server that stops fails no request: on connections that rest, that wait in the backlog, or that are slow."""

import asyncio
import socket
from collections.abc import AsyncIterator

import pytest

from dwd.net.http import drain
from tests.support.fakes.gateway import Gateway, gateway
from tests.support.fakes.waiting import until

PATIENT = 60.0


@pytest.fixture
async def running(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Gateway]:
    monkeypatch.setattr(drain, "QUIET_SECONDS", PATIENT)
    async with gateway() as made:
        await made.call("PUT", "/bkt")
        yield made


def is_refused(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


async def test_client_at_work_is_served_and_told_to_leave_when_the_server_stops(running: Gateway) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(running.server.stop(PATIENT))
        await until(lambda: not running.server.keeps_connections)
        assert not is_refused(running.port), "a client that is told to leave connects anew"
        answer = await running.call("PUT", "/bkt/k", b"data")
    assert (answer.status, answer.closed) == (200, True)
    assert is_refused(running.port)


async def test_connections_in_the_backlog_are_served_when_the_port_closes(running: Gateway) -> None:
    await running.call("GET", "/bkt?location", headers={"Connection": "close"})
    await until(lambda: running.server._limiter.count == 0)
    waiting = [socket.create_connection(("127.0.0.1", running.port)) for _ in range(5)]
    for one in waiting:
        one.sendall(running.signed("GET", "/bkt?location"))
    await running.server.stop(PATIENT)
    for one in waiting:
        with one:
            assert one.recv(12) == b"HTTP/1.1 200"


async def test_quiet_connection_is_closed_without_a_word_when_the_server_stops(
    running: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drain, "QUIET_SECONDS", 0.01)
    async with asyncio.timeout(PATIENT / 2):
        await running.server.stop(PATIENT)
    assert running.reader is not None
    assert await running.reader.read() == b""


async def test_head_that_is_begun_is_waited_for_when_the_server_stops(
    running: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(drain, "QUIET_SECONDS", 0.0)
    head = running.signed("GET", "/bkt?location")
    await running.send(head[:20])
    await until(lambda: running.server._limiter.head_bytes)
    async with asyncio.TaskGroup() as group:
        group.create_task(running.server.stop(PATIENT))
        await until(lambda: is_refused(running.port))
        await running.send(head[20:])
        assert (await running.receive()).status == 200


async def test_upload_is_cut_and_not_stored_when_it_outlasts_the_grace(running: Gateway) -> None:
    await running.send(running.signed("PUT", "/bkt/k", b"data") + b"da")
    await until(lambda: running.server.active)
    await running.server.stop(0.05)
    assert running.reader is not None
    assert b" 200 " not in await running.reader.read()
    async with gateway(objects=running.objects) as again:
        assert (await again.call("GET", "/bkt/k")).status == 404
