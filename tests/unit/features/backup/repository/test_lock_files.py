"""A file has one content for ever, also where the server has no conditional writes and requests arrive late."""

import asyncio
import hashlib
import itertools
import random  # noqa: TID251 - seeded, in a test
from contextlib import suppress

import pytest

from dwd.base.errors import Busy, DwError, SafetyRefused
from dwd.features.backup.repository.targets.s3 import S3Target
from tests.contract.remote_bucket_contract import code_of
from tests.support.fakes.cloud import BEFORE, FAULTS, LATE, serve_cloud

PATH = "manifests/0000000001"


@pytest.fixture
async def cloud(monkeypatch):
    monkeypatch.setattr("dwd.objects.s3client.core.retry_policy.TRIES_MAX", 2)
    async with serve_cloud(monkeypatch, conditions=False) as served:
        await served.bucket.detect_features("")
        served.requests.clear()
        yield served


def fail_from(cloud, first, fault):
    """Begins an outage at the request with this number."""
    numbers = itertools.count()
    cloud.fault = lambda *_: fault if next(numbers) >= first else None


def end_outage(cloud):
    cloud.fault = lambda *_: None


async def try_put(target, content):
    with suppress(DwError):
        return await target.put(PATH, [content])
    return None


async def test_file_named_by_its_content_takes_one_upload_and_no_lock(cloud):
    target = S3Target(cloud.bucket, "r")
    assert [await target.put("packs/a", [data]) for data in (b"1", b"2")] == [True, False]
    assert cloud.requests == {"GET": 2, "PUT": 1}
    assert await target.get("packs/a") == b"1"


@pytest.mark.parametrize("fault", FAULTS)
async def test_next_writer_proceeds_when_an_outage_begins_at_any_request(cloud, fault):
    await S3Target(cloud.bucket, "whole").put(PATH, [b"1"])
    assert list(cloud.current("whole/")) == [f"whole/{PATH}"]
    outcomes = set()
    for first in range(cloud.requests.total()):
        target = S3Target(cloud.bucket, f"r{first}")
        fail_from(cloud, first, fault)
        acknowledged = await try_put(target, b"1")
        end_outage(cloud)
        created = await target.put(PATH, [b"2"])
        cloud.deliver()
        assert cloud.contents[f"r{first}/{PATH}"] == {b"2" if created else b"1"}
        assert not (acknowledged and created)
        await target.finish_writes()
        assert [file.path async for file in target.files()] == [PATH]
        outcomes.add(created)
    assert outcomes == {True, False}


@pytest.mark.parametrize("seed", range(12))
async def test_writers_agree_when_they_compete_and_requests_fail(cloud, seed):
    rng, target = random.Random(seed), S3Target(cloud.bucket, "r")

    def choose_fault(*_):
        if cloud.late and rng.random() < 0.1:
            cloud.late.pop(rng.randrange(len(cloud.late)))()
        return rng.choice(FAULTS) if rng.random() < 0.35 else None

    async def write(content):
        for _ in range(rng.randrange(40)):
            await asyncio.sleep(0)
        return content if await try_put(target, content) else None

    cloud.fault = choose_fault
    winners = await asyncio.gather(*(write(b"%d" % number) for number in range(4)))
    end_outage(cloud)
    winners.append(await write(b"last"))
    cloud.deliver()
    (content,) = cloud.contents[f"r/{PATH}"]
    assert set(winners) <= {content, None}


@pytest.mark.parametrize("step", ["-claim-", "-value-", PATH])
async def test_paused_writer_replaces_nothing_when_another_has_finished(cloud, monkeypatch, step):
    target, put, results = S3Target(cloud.bucket, "r"), cloud.bucket.put, []

    async def put_after_the_other_writer(key, body):
        if step in key:
            monkeypatch.setattr(cloud.bucket, "put", put)
            results.append(await target.put(PATH, [b"2"]))
        return await put(key, body)

    monkeypatch.setattr(cloud.bucket, "put", put_after_the_other_writer)
    results.append(await target.put(PATH, [b"1"]))
    assert results == [step != PATH, step == PATH]
    assert cloud.contents[f"r/{PATH}"] == {b"1" if step == PATH else b"2"}


async def test_overtaken_writer_adopts_the_later_value_when_its_upload_is_delayed(cloud, monkeypatch):
    target, put = S3Target(cloud.bucket, "r"), cloud.bucket.put

    async def put_after_the_other_writer(key, body):
        if "-value-" in key:
            monkeypatch.setattr(cloud.bucket, "put", put)
            cloud.fault = lambda kind, key: LATE if (kind, key) == ("PUT", f"r/{PATH}") else None
            assert await try_put(target, b"2") is None
            end_outage(cloud)
        return await put(key, body)

    monkeypatch.setattr(cloud.bucket, "put", put_after_the_other_writer)
    assert not await target.put(PATH, [b"1"])
    cloud.deliver()
    assert cloud.contents[f"r/{PATH}"] == {b"2"}


@pytest.mark.parametrize(("step", "fault", "content"), [(PATH, BEFORE, b"1"), ("-value-", LATE, b"2")])
async def test_unfinished_write_is_completed_or_cancelled_for_a_prune(cloud, step, fault, content):
    target = S3Target(cloud.bucket, "r")
    cloud.fault = lambda kind, key: fault if kind == "PUT" and step in key else None
    assert await try_put(target, b"1") is None
    end_outage(cloud)
    await target.finish_writes()
    assert await target.exists(PATH) == (content == b"1")
    cloud.deliver()
    await target.put(PATH, [b"2"])
    assert cloud.contents[f"r/{PATH}"] == {content}


async def test_lock_of_release_1_3_is_respected_until_it_is_removed(cloud):
    target, lock = S3Target(cloud.bucket, "r"), f"r/partial/lock-{hashlib.sha256(PATH.encode()).hexdigest()[:32]}-"
    cloud.store(lock := lock + "0" * 16, b"lock")
    assert await code_of(target.put(PATH, [b"1"]), Busy) == "repository.file_locked"
    assert await target.remove_stale_locks() == (0, 1)
    cloud.unix_ms += 901_000
    assert await code_of(target.put(PATH, [b"1"]), SafetyRefused) == "repository.stale_lock"
    assert list(cloud.current("r/")) == [lock]
    assert await target.remove_stale_locks() == (1, 0)
    assert await target.put(PATH, [b"1"])


async def test_stale_lock_on_a_file_of_another_program_expires(cloud):
    cloud.store(f"r/partial/lock-{hashlib.sha256(b'own/file').hexdigest()[:32]}-{'0' * 16}", b"lock")
    cloud.unix_ms += 901_000
    assert await S3Target(cloud.bucket, "r").put("own/file", [b"1"])


async def test_deleted_file_does_not_return_when_its_lock_files_were_left(cloud):
    target = S3Target(cloud.bucket, "r")
    cloud.fault = lambda method, _: BEFORE if method == "DELETE" else None
    assert await target.put("own/file", [b"old"])
    end_outage(cloud)
    await target.delete("own/file")
    assert await target.put("own/file", [b"new"])
    assert await target.get("own/file") == b"new"


async def test_empty_file_is_stored_once(cloud):
    target = S3Target(cloud.bucket, "r")
    assert [await target.put("own/file", [content]) for content in (b"", b"1")] == [True, False]
    assert cloud.contents["r/own/file"] == {b""}


@pytest.mark.parametrize("content", [b"1", b""])
async def test_writer_learns_that_another_has_stored_its_content(cloud, monkeypatch, content):
    target, put = S3Target(cloud.bucket, "r"), cloud.bucket.put

    async def put_before_the_other_writer(key, body):
        await put(key, body)
        if "-value-" in key:
            monkeypatch.setattr(cloud.bucket, "put", put)
            assert not await target.put(PATH, [b"2"])

    monkeypatch.setattr(cloud.bucket, "put", put_before_the_other_writer)
    assert await target.put(PATH, [content])
    assert cloud.contents[f"r/{PATH}"] == {content}
