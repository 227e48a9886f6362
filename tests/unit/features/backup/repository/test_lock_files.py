"""One writer creates a file also where the server has no conditions. It is dwd's gateway, which is sent none."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Busy, DwError, SafetyRefused, Unavailable
from dwd.features.backup.repository.targets import s3
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.refusals import parse_error_response
from dwd.objects.s3client.core.requests import Signer
from dwd.objects.s3client.executor import RequestExecutor
from tests.contract.remote_bucket_contract import code_of
from tests.support.fakes.gateway import gateway
from tests.support.features.backup import on_s3


@pytest.fixture
async def target(monkeypatch):
    sign = Signer.sign

    def without_conditions(self, request, *rest, **named):
        headers = {name: value for name, value in request.headers.items() if not name.startswith("if-")}
        return sign(self, replace(request, headers=headers), *rest, **named)

    monkeypatch.setattr(Signer, "sign", without_conditions)
    monkeypatch.setattr(RequestExecutor, "pause", AsyncMock())
    monkeypatch.setattr("dwd.objects.s3client.executor.TRIES_MAX", 2)
    async with gateway() as running, on_s3(running, monkeypatch, "bkt") as opened:
        yield opened


def before_writes(monkeypatch, *steps):
    """Awaits one step before each of the next uploads of a file that is no lock."""
    send, left = HttpBucket._send, list(steps)

    async def delayed(self, request, body):
        if left and "/lock-" not in request.key:
            await left.pop(0)()
        return await send(self, request, body)

    monkeypatch.setattr(HttpBucket, "_send", delayed)


async def test_file_is_not_replaced_when_there_is_no_cluster(target):
    assert [await target.put("a", [data]) for data in (b"1", b"2")] == [True, False]
    assert await target.get("a") == b"1"


@pytest.mark.parametrize("path", ["manifests/0000000001", "config/0000000002"])
async def test_second_writer_is_refused_when_the_first_is_paused_for_long(target, monkeypatch, path):
    async def second():
        assert await code_of(target.put(path, [b"2"]), SafetyRefused) == "repository.stale_lock"

    monkeypatch.setattr(s3, "STALE_SECONDS", -1)
    before_writes(monkeypatch, second)
    assert await target.put(path, [b"1"])
    assert [one.path async for one in target.files()] == [path]


async def test_lock_stays_until_it_is_stale_when_any_try_may_still_arrive(target, monkeypatch):
    before_writes(
        monkeypatch, *(AsyncMock(side_effect=parse_error_response(status, {}, b"").error) for status in (504, 403))
    )
    assert await code_of(target.put("a", [b"0"]), DwError) == "remote.denied"
    assert await code_of(target.put("a", [b"1"]), Busy) == "repository.file_locked"
    monkeypatch.setattr(s3, "STALE_SECONDS", -1)
    assert await target.put("a", [b"2"])
    assert [one.path async for one in target.files()] == ["a"]


@pytest.mark.parametrize("failure", [Unavailable("remote.timeout", "silent"), asyncio.CancelledError()])
async def test_lock_is_released_when_nothing_was_sent(target, monkeypatch, failure):
    monkeypatch.setattr(HttpBucket, "find", AsyncMock(side_effect=failure))
    with pytest.raises(type(failure)):
        await target.put("a", [b"0"])
    assert [one async for one in target.files()] == []


async def test_lock_is_released_when_the_write_was_refused(target, monkeypatch):
    before_writes(monkeypatch, *[AsyncMock(side_effect=parse_error_response(429, {}, b"").error)] * 2)
    assert await code_of(target.put("a", [b"0"]), Busy) == "remote.slow_down"
    assert await target.put("a", [b"1"])
