"""Checksums of objects, parts and copies, through the gateway on the real service."""

import base64
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.meta.core.control.commands import CreateUser
from dwd.objects.core.checksums import checksum_text, parse_checksum, unwrap_checksum
from dwd.objects.s3protocol.checksums import HEADER_OF
from dwd.objects.values import Checksum, ChecksumKind
from tests.support.fakes.gateway import Answer, Gateway, gateway
from tests.support.fakes.memory_rules import checksum
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.s3.documents import text

DATA = bytes(range(256)) * 80
ALGORITHM, TYPE, SOURCE = "x-amz-checksum-algorithm", "x-amz-checksum-type", "x-amz-copy-source"


@pytest.fixture
async def s3(tmp_path: Path) -> AsyncIterator[Gateway]:
    async with object_node(tmp_path) as node:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        async with gateway(objects=node.service) as running:
            await running.call("PUT", "/bkt")
            await running.call("PUT", "/bkt/source", DATA)
            yield running


async def stored(s3: Gateway, kind: ChecksumKind) -> str | None:
    return (await s3.call("HEAD", "/bkt/k", b"", {"x-amz-checksum-mode": "ENABLED"})).headers.get(HEADER_OF[kind])


async def upload(
    s3: Gateway, create: dict[str, str], part: dict[str, str], complete: dict[str, str], more: str = ""
) -> Answer:
    target = "/bkt/k?uploadId=" + text(await s3.call("POST", "/bkt/k?uploads", b"", create), "UploadId")
    sent = await s3.call("PUT", f"{target}&partNumber=1", b"" if SOURCE in part else DATA, part)
    etag = sent.headers.get("etag") or text(sent, "ETag")
    listed = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag>{more}</Part>"
    document = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>"
    return await s3.call("POST", target, document.encode(), complete)


def composite_of(kind: ChecksumKind) -> str:
    return checksum(kind, base64.b64decode(checksum(kind, DATA).value)).value


@pytest.mark.parametrize("value", ["AAAA", "AAAA-1"])
def test_newer_algorithm_is_stored_in_a_form_that_release_1_1_parses(value: str) -> None:
    kept = Checksum(kind=ChecksumKind.MD5, value=value, composite="-" in value)
    assert checksum_text(kept) == f"SHA256:MD5:{value}-1"
    assert parse_checksum(checksum_text(kept)) == kept
    assert unwrap_checksum(checksum_text(kept)) == f"MD5:{value}"


async def test_objects_and_copies_have_checksums_of_every_algorithm(s3: Gateway) -> None:
    for kind, header in HEADER_OF.items():
        value = checksum(kind, DATA).value
        assert text(await s3.call("PUT", "/bkt/k", b"other", {header: value}), "Code") == "BadDigest"
        await s3.call("PUT", "/bkt/k", DATA, {header: value})
        assert await stored(s3, kind) == value
    for kind in ChecksumKind:
        await s3.call("PUT", "/bkt/k", b"", {SOURCE: "bkt/k", ALGORITHM: kind.value})
        assert await stored(s3, kind) == checksum(kind, DATA).value


async def test_parts_get_the_algorithm_of_their_upload(s3: Gateway) -> None:
    kind = ChecksumKind.XXHASH3
    for part in ({}, {SOURCE: "bkt/source"}, {"x-amz-sdk-checksum-algorithm": "CRC32"}):
        done = await upload(s3, {ALGORITHM: kind.value}, part, {HEADER_OF[kind]: composite_of(kind)})
        assert text(done, "ChecksumXXHASH3") == composite_of(kind) + "-1"
    copied = await s3.call("PUT", "/bkt/copy", b"", {SOURCE: "bkt/k", ALGORITHM: kind.value})
    assert text(copied, "ChecksumXXHASH3") == checksum(kind, DATA).value


async def test_completion_is_held_to_what_it_claims(s3: Gateway) -> None:
    kind = ChecksumKind.CRC32
    header, full = HEADER_OF[kind], checksum(kind, DATA).value
    for claim in ({header: composite_of(kind) + "-2"}, {header: full}, {TYPE: "FULL_OBJECT"}):
        assert text(await upload(s3, {ALGORITHM: "CRC32"}, {}, claim), "Code") == "BadDigest"
    assert text(await upload(s3, {}, {header: full}, {header: "AAAAAA=="}), "Code") == "BadDigest"
    for value in (full, composite_of(kind) + "-1"):
        done = await upload(s3, {}, {header: full}, {header: value, "x-forwarded-proto": "https"})
        assert await stored(s3, kind) == value
        assert text(done, "Location") == f"https://127.0.0.1:{s3.port}/bkt/k"


async def test_checksum_trailer_is_refused_when_it_was_not_announced(s3: Gateway) -> None:
    headers = {"x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "x-amz-decoded-content-length": "1"}
    answer = await s3.call("PUT", "/bkt/k", b"1\r\na\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n", headers)
    assert text(answer, "Code") == "MalformedTrailerError"
