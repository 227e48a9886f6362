"""Requests that go wrong, or look odd, and the code with which AWS answers each."""

import base64
from collections.abc import AsyncIterator
from urllib.parse import quote

import pytest

from dwd.runtime.clock import SystemClock
from tests.support.fakes.gateway import Gateway, gateway
from tests.support.fakes.memory_objects import MemoryObjects
from tests.support.s3.documents import text, texts
from tests.support.s3.requests import begun, told


@pytest.fixture
async def running() -> AsyncIterator[Gateway]:
    async with gateway(objects=MemoryObjects(SystemClock(), part_bytes_min=1)) as made:
        assert (await made.call("PUT", "/bkt")).status == 200
        yield made


async def test_content_encoding_keeps_its_spacing_and_loses_aws_chunked(running: Gateway) -> None:
    for sent, kept in (
        ("deflate, gzip", "deflate, gzip"),
        ("gzip, aws-chunked", "gzip"),
        ("aws-chunked, gzip", "gzip"),
        ("aws-chunked, aws-chunked", None),
    ):
        assert (await running.call("PUT", "/bkt/k", b"x", {"Content-Encoding": sent})).status == 200
        assert (await running.call("HEAD", "/bkt/k")).headers.get("content-encoding") == kept


@pytest.mark.parametrize("value", ["bad", base64.b64encode(b"x" * 8).decode(), base64.b64encode(b"x" * 32).decode()])
async def test_wrong_checksums_are_bad_digests(running: Gateway, value: str) -> None:
    for kind in ("sha256", "crc64nvme"):
        assert told(await running.call("PUT", "/bkt/k", b"x", {f"x-amz-checksum-{kind}": value})) == (400, "BadDigest")
    assert (await running.call("HEAD", "/bkt/k")).status == 404


async def test_upload_is_not_completed_when_the_object_is_not_what_the_client_says(running: Gateway) -> None:
    upload = await begun(running)
    part = await running.call("PUT", f"/bkt/k?partNumber=1&uploadId={upload}", b"x")
    parts = f"<Part><PartNumber>1</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
    body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
    for claim, code in (
        ({"x-amz-checksum-sha256": "bad"}, "BadDigest"),
        ({"x-amz-mp-object-size": "7"}, "InvalidRequest"),
        ({"x-amz-mp-object-size": "all"}, "InvalidArgument"),
    ):
        assert told(await running.call("POST", f"/bkt/k?uploadId={upload}", body, claim)) == (400, code)


async def test_parts_of_whole_objects(running: Gateway) -> None:
    await running.call("PUT", "/bkt/k", b"body")
    whole = await running.call("GET", "/bkt/k?partNumber=1")
    assert whole.body == b"body"
    assert told(await running.call("GET", "/bkt/k?partNumber=2")) == (416, "InvalidPartNumber")
    assert told(await running.call("GET", "/bkt/k?partNumber=10001")) == (400, "InvalidArgument")


async def test_copied_range_must_lie_in_its_source(running: Gateway) -> None:
    await running.call("PUT", "/bkt/source", b"12345")
    upload = await begun(running)
    for wanted, answer in (("bytes=0-21", (416, "InvalidRange")), ("bytes=0-2,3-4", (400, "InvalidArgument"))):
        source = {"x-amz-copy-source": "/bkt/source", "x-amz-copy-source-range": wanted}
        assert told(await running.call("PUT", f"/bkt/k?partNumber=1&uploadId={upload}", headers=source)) == answer


async def test_presigned_urls_outside_their_time_are_denied(running: Gateway) -> None:
    for expires in ("-1000", "609901", "soon"):
        query = "&".join(
            (
                "X-Amz-Algorithm=AWS4-HMAC-SHA256",
                "X-Amz-Credential=AKIDEXAMPLE%2F20260101%2Fus-east-1%2Fs3%2Faws4_request",
                "X-Amz-Date=20260101T000000Z",
                f"X-Amz-Expires={expires}",
                "X-Amz-SignedHeaders=host",
                f"X-Amz-Signature={'0' * 64}",
            )
        )
        await running.send(f"GET /bkt/k?{query} HTTP/1.1\r\nHost: h\r\n\r\n".encode())
        assert told(await running.receive()) == (403, "AccessDenied")


async def test_unknown_encryption_is_an_invalid_argument(running: Gateway) -> None:
    answer = await running.call("PUT", "/bkt/k", b"x", {"x-amz-server-side-encryption": "aes:kms"})
    assert told(answer) == (400, "InvalidArgument")


async def test_part_may_repeat_how_its_upload_is_encrypted_and_ask_for_nothing_else(running: Gateway) -> None:
    sse = "x-amz-server-side-encryption"
    upload = text(await running.call("POST", "/bkt/k?uploads", headers={sse: "AES256"}), "UploadId")
    target = f"/bkt/k?partNumber=1&uploadId={upload}"
    assert (await running.call("PUT", target, b"x", {sse: "AES256"})).status == 200
    assert told(await running.call("PUT", target, b"x", {sse: "aws:kms"})) == (400, "InvalidArgument")


async def test_conditions_that_only_deletions_know_are_refused_elsewhere(running: Gateway) -> None:
    await running.call("PUT", "/bkt/k", b"x")
    answer = await running.call("PUT", "/bkt/k", b"y", {"x-amz-if-match-size": "7"})
    assert told(answer) == (501, "NotImplemented")
    assert (await running.call("GET", "/bkt/k")).body == b"x"


async def test_put_unless_the_object_is_this_one(running: Gateway) -> None:
    etag = (await running.call("PUT", "/bkt/k", b"x")).headers["etag"]
    assert told(await running.call("PUT", "/bkt/k", b"y", {"If-None-Match": etag})) == (412, "PreconditionFailed")
    assert (await running.call("PUT", "/bkt/k", b"y", {"If-None-Match": '"another"'})).status == 200


async def test_buckets_are_listed_by_page_prefix_and_region(running: Gateway) -> None:
    for name in ("abc", "abd", "xyz"):
        await running.call("PUT", f"/{name}")
    seen, token = [], ""
    for _ in range(2):
        page = await running.call("GET", f"/?max-buckets=2&continuation-token={quote(token)}")
        seen += texts(page, "Name")
        token = "".join(texts(page, "ContinuationToken"))
    assert (seen, token) == (["abc", "abd", "bkt", "xyz"], "")
    found = await running.call("GET", "/?prefix=ab")
    assert (texts(found, "Name"), texts(found, "BucketRegion")) == (["abc", "abd"], ["us-east-1"] * 2)
    assert texts(await running.call("GET", "/?bucket-region=eu-west-1"), "Name") == []
    assert told(await running.call("GET", "/?max-buckets=0")) == (400, "InvalidArgument")


async def test_listings_repeat_what_was_asked_for(running: Gateway) -> None:
    empty = await running.call("GET", "/bkt?list-type=2&continuation-token=")
    assert texts(empty, "ContinuationToken") == [""]
    assert text(await running.call("GET", "/bkt?prefix=%0A&encoding-type=url"), "Prefix") == "\n"
    assert text(await running.call("GET", "/bkt?list-type=2&prefix=%0A&encoding-type=url"), "Prefix") == "%0A"


@pytest.mark.parametrize("size", [0, 5, 70_000, 300_000, 5_000_000])
async def test_body_of_unknown_length_is_read_to_its_end(running: Gateway, size: int) -> None:
    data = bytes(range(256)) * (size // 256 + 1)
    data = data[:size]
    pieces = [data[at : at + 60_000] for at in range(0, size, 60_000)]
    head = running.signed("PUT", "/bkt/k", headers={"x-amz-content-sha256": "UNSIGNED-PAYLOAD"})
    head = head.replace(b"Content-Length: 0\r\n", b"Transfer-Encoding: chunked\r\n")
    await running.send(head + b"".join(b"%x\r\n%s\r\n" % (len(piece), piece) for piece in pieces) + b"0\r\n\r\n")
    assert (await running.receive()).status == 200
    assert (await running.call("GET", "/bkt/k")).body == data


@pytest.mark.parametrize(
    "lines",
    [
        "Content-Length: 5\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nTransfer-Encoding: identity",
        "Transfer-Encoding: xchunked",
        "Transfer-Encoding: chunked, identity",
        "Transfer-Encoding : chunked",
        "Content-Length: 5\r\nContent-Length: 6",
        "Content-Length: +5",
        "Content-Length: 5\r\nX-Folded: a\r\n b",
        "Content-Length: 5\nX-Bare: a",
    ],
)
async def test_body_that_two_servers_could_end_at_two_places_is_refused(running: Gateway, lines: str) -> None:
    head = running.signed("PUT", "/bkt/k", headers={"x-amz-content-sha256": "UNSIGNED-PAYLOAD"})
    head = head.replace(b"Content-Length: 0", lines.encode())
    await running.send(head + b"0\r\n\r\nGET /bkt HTTP/1.1\r\n\r\n")
    assert running.reader is not None
    said = await running.reader.read()  # until the connection ends: what follows the head is nobody's request
    assert said.split()[1] == b"400"
    assert said.count(b"HTTP/1.") == 1
    running.forget()
    assert (await running.call("HEAD", "/bkt/k")).status == 404
