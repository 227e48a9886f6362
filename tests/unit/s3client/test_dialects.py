"""The client works with the ways in which real servers differ. Each test cites the source of its answers."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Busy, Conflict, DwError
from dwd.dr.repository.targets import lock_files
from dwd.dr.repository.targets.s3 import S3Target
from dwd.objects.values import Precondition
from dwd.runtime.clock import SystemClock
from dwd.s3client.bucket import HttpBucket
from dwd.s3client.core.places import Place
from dwd.s3client.core.requests import Keys, content_md5
from dwd.s3client.credentials import FixedCredentials
from dwd.s3client.server import Server
from dwd.transfer.copier import Copier
from tests.contract.remote_bucket_contract import Given, code_of, content, listed, md5
from tests.twins.gateway import ACCESS_KEY, ALICE, SECRET_KEY, gateway
from tests.twins.manual_clock import ManualClock
from tests.twins.scripted_server import MODIFIED, MemoryFeatures, NoChance, Scripted, error, scripted
from tests.twins.two_sides import TwoSides, put_in_parts
from tests.unit.s3client.test_rude_servers import an_object

STORED = Scripted(headers={"etag": md5(b"new")})
ABSENT = error("NoSuchKey", status=404)
IF_OLD = Precondition(if_match=(md5(b"old"),))


async def test_objects_and_parts_carry_their_md5() -> None:
    """Source: AWS PutObject requires it with a retention. The empty result is that of Ceph 16.2 in TestCeph."""
    source = (await TwoSides(ManualClock()).open()).near
    etag = await put_in_parts(source, "k", [b"new"])
    begun = Scripted(body=b"<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>")
    done = Scripted(body=b"<CompleteMultipartUploadResult><ETag/></CompleteMultipartUploadResult>")
    async with scripted([STORED, begun, STORED, ABSENT, ABSENT, done, an_object(etag=etag)]) as (bucket, seen):
        await bucket.put("other", Given(b"new"))
        await Copier(source, bucket, passing=AsyncMock(), uploads={}).copy((await source.open("k")).info, None)
    assert [one.headers["content-md5"] for one in seen if one.method == "PUT"] == [content_md5(b"new")] * 2


async def test_etag_is_sent_bare_when_the_server_refuses_quotes() -> None:
    """Source: Ceph 16.2, as TestCeph in tests/s3/test_second_servers.py shows."""
    async with scripted([error("PreconditionFailed", status=412), an_object(b"old"), STORED]) as (bucket, seen):
        await bucket.insist(lambda: bucket.put("k", Given(b"new"), precondition=IF_OLD))
    assert seen[-1].headers["if-match"] == md5(b"old")


async def test_condition_is_checked_first_when_the_server_has_none() -> None:
    """Source: Backblaze B2's answer, quoted in github.com/sathinduga/obsidian-s3-sync-and-backup/issues/78."""
    refused = error("NotImplemented", status=501)
    async with scripted([refused, refused, an_object(b"old"), STORED, an_object(b"new")]) as (bucket, seen):
        await bucket.insist(lambda: bucket.put("k", Given(b"new"), precondition=IF_OLD))
        assert "if-match" not in seen[-1].headers
        assert await code_of(bucket.put("k", Given(b"new"), precondition=IF_OLD), Conflict) == "remote.changed"


async def test_stored_bytes_are_asked_for_when_the_server_unpacks_them() -> None:
    """Source: cloud.google.com/storage/docs/transcoding.

    The headers are those of github.com/apache/arrow-rs-object-store/issues/774.
    """
    said = {"last-modified": MODIFIED, "x-goog-stored-content-encoding": "gzip", "x-goog-stored-content-length": "6"}
    packed = Scripted(body=b"packed", chunked=True, headers=said | {"content-encoding": "gzip", "etag": md5(b"packed")})
    async with scripted([Scripted(body=b"unpacked", chunked=True, headers=said), packed]) as (bucket, seen):
        assert await content(await bucket.open("k", etag=md5(b"packed"))) == b"packed"
    assert [one.headers["accept-encoding"] for one in seen] == ["identity", "gzip"]
    assert "accept-encoding" not in seen[1].headers["authorization"]


async def test_probe_is_kept_only_when_its_answers_were_understood() -> None:
    """Source: Garage 2.2 ignores conditions, as TestGarage shows. The proxy's 400 is made up."""
    lacking = error("NotImplemented", status=501)
    answers = [STORED, Scripted(status=400), *[STORED] * 4, lacking, lacking, Scripted(status=204)]
    async with scripted(answers, store=MemoryFeatures()) as (bucket, seen):
        assert await code_of(bucket.features("a/"), DwError) == "remote.refused"
        assert await bucket.features("a/") == await bucket.features("b/") == frozenset()
    assert (len(seen), seen[-1].method) == (len(answers), "DELETE")


async def test_lock_file_keeps_others_out_until_it_is_stale(monkeypatch: pytest.MonkeyPatch) -> None:
    """The server is dwd's own gateway, which is sent no conditions."""
    clock, keys = SystemClock(), FixedCredentials(Keys(access_key=ACCESS_KEY, secret_key=SECRET_KEY))
    async with gateway() as running, Server(clock=clock, rng=NoChance()) as server:
        await running.objects.create_bucket(ALICE, "bkt", deadline=clock.monotonic() + 10)
        place = Place(endpoint=f"http://127.0.0.1:{running.port}")
        bucket = HttpBucket(server, keys, place, "bkt", MemoryFeatures(frozenset()))
        target = S3Target(bucket, "")
        with monkeypatch.context() as dying:
            dying.setattr(bucket, "find", AsyncMock(side_effect=TimeoutError))
            assert await code_of(target.put("a", [b"0"]), DwError) == "repository.timeout"
        assert await code_of(target.put("a", [b"1"]), Busy) == "repository.file_locked"
        monkeypatch.setattr(lock_files, "STALE_SECONDS", -1)
        assert [await target.put("a", [data]) for data in (b"2", b"3")] == [True, False]
        assert (await target.get("a"), await listed(bucket)) == (b"2", ["a"])
