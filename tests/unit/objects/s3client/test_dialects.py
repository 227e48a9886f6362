"""The client works with the ways in which real servers differ. Each test cites the source of its answers."""

from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict, DwError
from dwd.objects.s3client.core.answers import read_versions
from dwd.objects.s3client.core.requests import content_md5
from dwd.objects.s3client.core.retry_policy import UNKNOWN_TRIES_MAX
from dwd.objects.s3client.probe import MemoryFeatures
from dwd.objects.transfer.copier import Copier
from dwd.objects.values import Precondition
from dwd.runtime.turns import run_in_steps
from tests.contract.remote_bucket_contract import Given, code_of, content, md5
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.scripted_server import MODIFIED, Scripted, error, scripted
from tests.support.fakes.two_sides import TwoSides, put_in_parts
from tests.support.s3.responses import an_object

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
    lacking, unclear = error("NotImplemented", status=501), [Scripted(status=400)] * UNKNOWN_TRIES_MAX
    answers = [STORED, *unclear, *[STORED] * 4, lacking, STORED, lacking, lacking, Scripted(status=204)]
    async with scripted(answers, store=MemoryFeatures()) as (bucket, seen):
        assert await code_of(bucket.detect_features("a/"), DwError) == "remote.refused"
        assert await bucket.detect_features("a/") == await bucket.detect_features("b/") == frozenset()
    assert (len(seen), seen[-1].method) == (len(answers), "DELETE")


async def test_write_is_checked_first_when_the_key_may_not_probe() -> None:
    """Source: an AWS policy for the resource `bkt/logs-*` denies all other keys."""
    denied, store = error("AccessDenied", status=403), MemoryFeatures()
    async with scripted([denied, denied, an_object(b"old"), STORED, an_object(b"new")], store=store) as (bucket, seen):
        await bucket.put("logs-1", Given(b"new"), precondition=IF_OLD)
        assert "if-match" in seen[-1].headers
        assert await code_of(bucket.put("logs-1", Given(b"new"), precondition=IF_OLD), Conflict) == "remote.changed"
    assert (len(seen), store.load()) == (5, None)


async def test_probe_fails_when_the_key_loses_its_rights_meanwhile() -> None:
    async with scripted([STORED, error("AccessDenied", status=403)], store=MemoryFeatures()) as (bucket, _):
        assert await code_of(bucket.detect_features(""), DwError) == "remote.denied"


@pytest.mark.parametrize(("status", "deleted"), [(204, ["a", "b", "c"]), (403, ["a", ""])])
async def test_probe_deletes_its_versions_or_hides_them(status: int, deleted: list[str]) -> None:
    """Source: AWS DeleteObject, which only adds a delete marker unless it is given a version."""
    stored = [Scripted(headers={"x-amz-version-id": version}) for version in "abc"]
    async with scripted([*stored, Scripted(status=status)], store=MemoryFeatures()) as (bucket, seen):
        await bucket.detect_features("")
    assert [one.target.partition("versionId=")[2] for one in seen if one.method == "DELETE"] == deleted


async def test_error_names_the_cause_when_versions_are_listed_in_the_format_of_google() -> None:
    """Source: "List objects" in the XML API of Google Cloud Storage."""
    document = b'<?xml version="1.0"?><ListBucketResult xmlns="x"><Version><Key>k</Key></Version></ListBucketResult>'
    with pytest.raises(DwError, match="does not list versions in S3's format"):
        await run_in_steps(read_versions(document))
