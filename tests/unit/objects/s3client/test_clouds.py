"""The client copes with what real clouds answer by default."""

import pytest

from dwd.base.errors import DwError
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.features import Feature
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3client.probe import MemoryFeatures
from dwd.objects.transfer.lookup import confirm_tags
from dwd.objects.values import ObjectHeaders
from tests.contract.remote_bucket_contract import Given
from tests.support.fakes.scripted_server import MODIFIED, Scripted, error, scripted

STORED = Scripted(headers={"etag": f'"{"a" * 32}"', "x-amz-server-side-encryption": "aws:kms"})
TAGGED = Scripted(headers={**STORED.headers, "last-modified": MODIFIED, "x-amz-tagging-count": "1"})
DELETED = Scripted(body=b"<DeleteResult></DeleteResult>")


@pytest.mark.parametrize(
    ("status", "code", "tries"),
    [
        (520, "", 6),
        (524, "", 6),
        (400, "RequestRateLimitExceeded", 6),
        (400, "HouseIsBusy", 3),
        (400, "InvalidRequest", 1),
        (507, "XMinioStorageFull", 1),
    ],
)
async def test_error_is_retried_within_the_budget_of_its_kind(status, code, tries) -> None:
    async with scripted([error(code, status=status)]) as (bucket, seen):
        with pytest.raises(DwError):
            await bucket.abort_upload("k", "u")
    assert len(seen) == tries


async def test_throttled_head_is_retried_although_it_names_no_code() -> None:
    found = Scripted(headers={**STORED.headers, "last-modified": MODIFIED})
    async with scripted([Scripted(status=400), found]) as (bucket, _):
        assert (await bucket.find("k")).etag == "a" * 32


async def test_deletion_is_repeated_without_etags_when_the_server_does_not_understand_them() -> None:
    async with scripted([error("MalformedXML"), DELETED]) as (bucket, seen):
        for _ in range(2):
            assert await bucket.delete([RemoteObject(key="k", size=1, etag="e", modified_unix_ms=0)]) == ()
    assert [b"<ETag>" in request.body for request in seen] == [True, False, False]


@pytest.mark.parametrize("features", [frozenset(), frozenset({Feature.TAGS})])
async def test_upload_has_tags_only_when_the_server_keeps_them_and_a_kms_etag_is_no_digest(features) -> None:
    async with scripted([STORED], store=MemoryFeatures(features)) as (bucket, seen):
        assert await bucket.put("k", Given(b"1"), headers=ObjectHeaders(tags={"a": "b"})) == "a" * 32
    assert ("x-amz-tagging" in seen[0].headers) == bool(features)


def test_sovereign_cloud_has_its_own_domain() -> None:
    assert ServerAddress(region="eusc-de-east-1").origin_and_path("")[0] == "https://s3.eusc-de-east-1.amazonaws.eu"


async def test_credentials_that_may_write_tags_but_not_read_them_copy_tagged_objects() -> None:
    denied = error("AccessDenied", status=403)
    async with scripted([STORED, STORED, STORED, STORED, denied, STORED], store=MemoryFeatures()) as (bucket, seen):
        assert await bucket.keeps_tags("k")
    assert "tagging" in seen[4].target
    async with scripted([TAGGED, denied]) as (bucket, _):
        assert (await bucket.find("k")).has_unread_tags


async def test_tags_are_asked_for_when_only_the_counterpart_shows_some() -> None:
    tags = Scripted(body=b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
    entry = RemoteObject(key="k", size=1, etag="e", modified_unix_ms=0)
    async with scripted([tags, error("NotImplemented", status=501)]) as (bucket, _):
        assert [await confirm_tags(bucket, entry, other) for other in ({}, {"c": "d"}, {"c": "d"})] == [
            {},
            {"a": "b"},
            {},
        ]


@pytest.mark.parametrize("year", [2000, 2100])
async def test_rewrite_keeps_the_class_the_key_and_a_lock_that_has_not_expired(year) -> None:
    kept = {
        "x-amz-storage-class": "STANDARD_IA",
        "x-amz-server-side-encryption": "aws:kms",
        "x-amz-server-side-encryption-aws-kms-key-id": "theirs",
        "x-amz-object-lock-legal-hold": "ON",
    }
    retention = {
        "x-amz-object-lock-mode": "COMPLIANCE",
        "x-amz-object-lock-retain-until-date": f"{year}-01-01T00:00:00Z",
    }
    answers = [Scripted(headers=kept | retention), Scripted(body=b"<CopyObjectResult></CopyObjectResult>")]
    async with scripted(answers) as (bucket, seen):
        await bucket.rewrite(RemoteObject(key="k", size=1, etag="e", modified_unix_ms=0), ObjectHeaders())
    sent = {name: seen[-1].headers[name] for name in kept | retention if name in seen[-1].headers}
    assert sent == (kept | retention if year == 2100 else kept)


async def test_default_header_that_names_the_key_is_not_expected_of_other_keys() -> None:
    named = Scripted(headers={**STORED.headers, "content-disposition": 'inline; filename=".dwd-probe-1.png"'})
    kept = Scripted(headers={**STORED.headers, "content-disposition": "inline"})
    async with scripted([STORED, STORED, named, kept], store=MemoryFeatures()) as (bucket, _):
        assert "content-disposition" in (await bucket.probe_headers("k")).unkept
