"""What the client makes of servers that are busy, broken, elsewhere, or no S3 servers at all.

Source: the AWS S3 API Reference. Answers that are not listed here are made-up faults.
* "Error responses": every error code with its status, among them SlowDown, ExpiredToken and the redirects.
* HeadBucket: x-amz-bucket-region.
* GetObject: ranges, If-Match, checksums and x-amz-tagging-count. GetObjectTagging: its document.
* Object: the ETag of parts or of SSE-KMS is no MD5.
* CompleteMultipartUpload: white space, and an error after 200.
* ListObjectsV2: IsTruncated and the continuation token.
"""

import pytest

from dwd.base.errors import Busy, Conflict, Corrupt, DwError, PermissionDenied, Unauthenticated, Unavailable
from dwd.objects.core.checksums import composite_etag
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.core.retry_policy import TRIES_MAX
from tests.contract.remote_bucket_contract import Given, code_of, content, listed, md5
from tests.support.fakes.scripted_server import SECRET, Scripted, error, scripted
from tests.support.s3.responses import BODY, PARTS, a_page, an_object

SLOW_DOWN = error("SlowDown", status=503)


async def test_request_is_repeated_when_the_server_is_busy() -> None:
    async with scripted([SLOW_DOWN, error("InternalError", status=500), an_object()]) as (bucket, seen):
        assert await content(await bucket.open("k")) == BODY
        assert len(seen) == 3


async def test_patience_ends_when_the_server_stays_busy() -> None:
    async with scripted([SLOW_DOWN]) as (bucket, seen):
        assert await code_of(bucket.open("k"), Busy) == "remote.slow_down"
        assert len(seen) == TRIES_MAX


async def test_nothing_is_repeated_when_the_server_refuses_for_good() -> None:
    async with scripted([error("AccessDenied", status=403)]) as (bucket, seen):
        assert await code_of(bucket.open("k"), PermissionDenied) == "remote.denied"
        assert len(seen) == 1


async def test_download_goes_on_where_it_was_when_the_connection_breaks() -> None:
    rest = an_object(BODY[100_000:], etag=md5(BODY), status=206, content_range=f"bytes 100000-299999/{len(BODY)}")
    async with scripted([an_object(cut=100_000), SLOW_DOWN, rest]) as (bucket, seen):
        assert await content(await bucket.open("k")) == BODY
        assert seen[-1].headers["range"] == "bytes=100000-299999"
        assert seen[-1].headers["if-match"] == f'"{md5(BODY)}"'


async def test_download_fails_when_the_object_changed_meanwhile() -> None:
    async with scripted([an_object(cut=100_000), error("PreconditionFailed", status=412)]) as (bucket, _):
        assert await code_of(content(await bucket.open("k")), Conflict) == "remote.changed"


async def test_rest_is_not_taken_when_the_server_sends_the_whole_again() -> None:
    async with scripted([an_object(cut=100_000), an_object()]) as (bucket, _):
        assert await code_of(content(await bucket.open("k")), Corrupt) == "remote.malformed_answer"


@pytest.mark.parametrize(
    "damaged",
    [
        an_object(etag=md5(b"other")),
        an_object(x_amz_checksum_crc32="AAAAAA=="),
        an_object(x_amz_checksum_sha256="A" * 43 + "="),
    ],
)
async def test_damaged_bytes_are_refused(damaged: Scripted) -> None:
    async with scripted([damaged]) as (bucket, _):
        assert await code_of(content(await bucket.open("k")), Corrupt) == "remote.damaged"


async def test_tags_are_asked_for_once_an_object_and_not_with_each_part() -> None:
    tagged = {"x_amz_tagging_count": "1"}
    part = an_object(BODY[:9], etag=md5(BODY), status=206, content_range=f"bytes 0-8/{len(BODY)}", **tagged)
    tags = Scripted(body=b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
    async with scripted([part, an_object(**tagged), tags]) as (bucket, seen):
        assert await content(await bucket.open("k", wanted=ByteRange(start=0, end=9))) == BODY[:9]
        assert len(seen) == 1
        assert (await bucket.open("k")).info.headers.tags == {"a": "b"}


@pytest.mark.parametrize(
    "unverifiable",
    [
        an_object(etag=md5(b"other") + "-3"),
        an_object(etag=md5(b"other"), x_amz_server_side_encryption_aws_kms_key_id="k"),
        an_object(etag=md5(b"other") + "-3", x_amz_checksum_crc32="AAAAAA==-3"),
    ],
)
async def test_bytes_that_nothing_speaks_for_are_said_to_be_so(unverifiable: Scripted) -> None:
    async with scripted([unverifiable]) as (bucket, _):
        reader = await bucket.open("k")
        assert not reader.verifies
        assert await content(reader) == BODY


async def test_error_within_a_good_answer_is_an_error() -> None:
    within = error("InternalError", status=200)
    async with scripted([within]) as (bucket, seen):
        assert await code_of(bucket.complete_upload("k", "u", PARTS), Unavailable) == "remote.internal_error"
        assert len(seen) == TRIES_MAX
    done = Scripted(
        body=b"  \n<CompleteMultipartUploadResult><ETag>&quot;e&quot;</ETag></CompleteMultipartUploadResult>"
    )
    async with scripted([within, done]) as (bucket, seen):
        assert await bucket.complete_upload("k", "u", PARTS) == "e"
        assert len(seen) == 2


async def test_upload_is_complete_when_the_answer_that_said_so_was_lost() -> None:
    etag = composite_etag([part.etag for part in PARTS])
    there = an_object(b"1", etag=etag)
    async with scripted([error("InternalError", status=500), error("NoSuchUpload", status=404), there]) as (bucket, _):
        assert await bucket.complete_upload("k", "u", PARTS) == etag
    async with scripted([error("NoSuchUpload", status=404), an_object(b"2")]) as (bucket, _):
        assert await code_of(bucket.complete_upload("k", "u", PARTS), DwError) == "remote.no_such_upload"


async def test_page_of_a_proxy_is_no_answer() -> None:
    page = b"<!DOCTYPE html><html><body>Bad gateway</body></html>"
    async with scripted([Scripted(status=502, body=page, headers={"content-type": "text/html"})]) as (bucket, _):
        with pytest.raises(Unavailable, match=r"502 with a non-S3 body \(text/html\)"):
            await bucket.open("k")
    async with scripted([Scripted(body=page, headers={"content-type": "text/html"})]) as (bucket, _):
        assert await code_of(listed(bucket), Corrupt) == "remote.malformed_answer"


@pytest.mark.parametrize(
    "elsewhere",
    [
        error("PermanentRedirect", status=301, x_amz_bucket_region="eu-west-1"),
        error("AuthorizationHeaderMalformed", more="<Region>eu-west-1</Region>"),
        Scripted(status=307, headers={"x-amz-bucket-region": "eu-west-1", "location": "http://127.0.0.1:1/"}),
    ],
)
async def test_bucket_is_asked_in_its_region_when_it_is_in_another(elsewhere: Scripted) -> None:
    async with scripted([elsewhere, an_object(), an_object()]) as (bucket, seen):
        for _ in range(2):
            assert await content(await bucket.open("k")) == BODY
        regions = [one.headers["authorization"].split("/")[2] for one in seen]
        assert regions == ["us-east-1", "eu-west-1", "eu-west-1"]


async def test_redirect_is_not_followed_when_it_names_no_region() -> None:
    async with scripted([Scripted(status=302, headers={"location": "http://127.0.0.1:1/"})]) as (bucket, seen):
        assert await code_of(bucket.open("k"), DwError) == "remote.refused"
        assert len(seen) == 1


class Renewed:
    """Credentials that run out once."""

    def __init__(self) -> None:
        self._keys = [Keys(access_key=name, secret_key=SECRET, session_token=f"of {name}") for name in ("OLD", "NEW")]

    async def keys(self) -> Keys:
        return self._keys[0]

    async def renew(self, refused: Keys) -> bool:
        assert refused is self._keys[0]
        return len(self._keys) > 1 and bool(self._keys.pop(0))


async def test_newer_keys_are_used_when_the_old_ones_ran_out() -> None:
    expired = error("ExpiredToken")
    async with scripted([expired, an_object()], credentials=Renewed()) as (bucket, seen):
        assert await content(await bucket.open("k")) == BODY
        assert [one.headers["x-amz-security-token"] for one in seen] == ["of OLD", "of NEW"]
    async with scripted([expired]) as (bucket, _):
        assert await code_of(bucket.open("k"), Unauthenticated) == "remote.keys_expired"


async def test_listing_is_refused_when_it_never_ends_or_does_not_say_how_it_goes_on() -> None:
    async with scripted([a_page("a", more="t")]) as (bucket, _):
        assert await code_of(listed(bucket), Corrupt) == "remote.malformed_answer"
    async with scripted([a_page("a", more="-")]) as (bucket, _):
        assert await code_of(listed(bucket), Corrupt) == "remote.malformed_answer"


async def test_listing_goes_on_after_its_last_key_when_the_server_gives_no_token() -> None:
    async with scripted([a_page("a", "b&amp;", more="-"), a_page("c")]) as (bucket, seen):
        assert await listed(bucket) == ["a", "b&", "c"]
        assert "start-after=b%26" in seen[-1].target


async def test_upload_fails_when_the_server_stored_something_else() -> None:
    async with scripted([Scripted(headers={"etag": f'"{md5(b"other")}"'})]) as (bucket, _):
        assert await code_of(bucket.put("k", Given(b"body")), Corrupt) == "remote.bad_digest"


async def test_body_that_is_shorter_than_it_says_stores_nothing() -> None:
    async with scripted([Scripted()]) as (bucket, seen):
        assert await code_of(bucket.put("k", Given(b"body", says=5)), Corrupt) == "remote.body_length"
        assert seen == []


async def test_no_error_shows_the_secret_key() -> None:
    told = error("SignatureDoesNotMatch", status=403, more=f"<StringToSign>{SECRET}</StringToSign>")
    async with scripted([told]) as (bucket, _):
        with pytest.raises(Unauthenticated) as caught:
            await bucket.open("k")
    assert SECRET not in repr(
        (str(caught.value), caught.value.hint, caught.value.fields, Keys(access_key="a", secret_key=SECRET))
    )
