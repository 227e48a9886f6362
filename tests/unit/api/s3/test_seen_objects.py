"""Deletions that depend on what the object is, and its attributes: through S3, on a real store."""

import base64
import hashlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.meta.core.control.commands import CreateUser
from tests.support.fakes.gateway import Answer, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.s3.documents import text, texts

LONG_AGO = "Thu, 01 Jan 2015 00:00:00 GMT"
PART = b"p" * (5 * 1024 * 1024)


@pytest.fixture
async def running(tmp_path: Path) -> AsyncIterator[Gateway]:
    async with object_node(tmp_path) as node, gateway(objects=node.service) as made:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        assert (await made.call("PUT", "/bkt")).status == 200
        yield made


async def keep_versions(running: Gateway) -> None:
    body = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert (await running.call("PUT", "/bkt?versioning", body)).status == 200


def failed(answer: Answer) -> bool:
    return (answer.status, text(answer, "Code")) == (412, "PreconditionFailed")


@pytest.mark.parametrize("versions", [False, True])
async def test_object_is_deleted_only_when_it_is_the_one_seen(running: Gateway, versions: bool) -> None:
    if versions:
        await keep_versions(running)
    for name, wrong in (("last-modified-time", LONG_AGO), ("size", "7")):
        await running.call("PUT", "/bkt/k", b"x")
        head = (await running.call("HEAD", "/bkt/k")).headers
        right = head["last-modified"] if name.startswith("last") else "1"
        assert failed(await running.call("DELETE", "/bkt/k", headers={f"x-amz-if-match-{name}": wrong}))
        assert (await running.call("HEAD", "/bkt/k")).status == 200
        gone = await running.call("DELETE", "/bkt/k", headers={f"x-amz-if-match-{name}": right})
        assert (gone.status, gone.headers.get("x-amz-delete-marker")) == (204, "true" if versions else None)
        again = await running.call("DELETE", "/bkt/k", headers={f"x-amz-if-match-{name}": wrong})
        assert failed(again) if versions else again.status == 204  # a delete marker is not what was seen


async def test_version_is_deleted_only_when_it_is_the_one_seen(running: Gateway) -> None:
    await keep_versions(running)
    put = (await running.call("PUT", "/bkt/k", b"x")).headers
    await running.call("PUT", "/bkt/k", b"newer")
    target = f"/bkt/k?versionId={put['x-amz-version-id']}"
    for wrong in ({"If-Match": '"other"'}, {"x-amz-if-match-size": "5"}):
        assert failed(await running.call("DELETE", target, headers=wrong))
    assert (await running.call("DELETE", target, headers={"If-Match": put["etag"]})).status == 204
    assert (await running.call("HEAD", target)).status == 404
    assert (await running.call("DELETE", target, headers={"If-Match": '"other"'})).status == 204


async def test_batch_deletes_only_what_was_seen(running: Gateway) -> None:
    for key in ("a", "b", "c"):
        await running.call("PUT", f"/bkt/{key}", b"x")
    items = "".join(
        f"<Object><Key>{key}</Key>{condition}</Object>"
        for key, condition in (
            ("a", "<Size>1</Size>"),
            ("b", "<Size>2</Size>"),
            ("c", f"<LastModifiedTime>{LONG_AGO}</LastModifiedTime>"),
        )
    )
    answer = await running.call("POST", "/bkt?delete", f"<Delete>{items}</Delete>".encode())
    assert texts(answer, "Code") == ["PreconditionFailed"] * 2
    assert texts(await running.call("GET", "/bkt"), "Key") == ["b", "c"]


async def test_attributes_and_checksums_of_an_object_made_of_parts(running: Gateway) -> None:
    wanted = {"x-amz-object-attributes": "ETag,Checksum,ObjectParts,StorageClass,ObjectSize"}
    begun = await running.call("POST", "/bkt/k?uploads", headers={"x-amz-checksum-algorithm": "SHA256"})
    upload, listed = text(begun, "UploadId"), ""
    digests = []
    for number, data in ((2, PART), (5, b"end")):
        digests.append(base64.b64encode(hashlib.sha256(data).digest()).decode())
        target = f"/bkt/k?partNumber={number}&uploadId={upload}"
        part = await running.call("PUT", target, data, {"x-amz-checksum-sha256": digests[-1]})
        listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
    body = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
    done = await running.call("POST", f"/bkt/k?uploadId={upload}", body)
    found = await running.call("GET", "/bkt/k?attributes", headers=wanted)
    assert text(found, "ETag") == text(done, "ETag").strip('"')
    assert texts(found, "ChecksumSHA256") == [text(done, "ChecksumSHA256"), *digests]
    assert texts(found, "Size") == [str(len(PART)), "3"]
    assert (text(found, "PartsCount"), text(found, "IsTruncated")) == ("2", "false")
    page = {**wanted, "x-amz-max-parts": "1", "x-amz-part-number-marker": "1"}
    assert texts(await running.call("GET", "/bkt/k?attributes", headers=page), "PartNumber") == ["2"]
    for method in ("GET", "HEAD"):
        answer = await running.call(method, "/bkt/k?partNumber=2", headers={"x-amz-checksum-mode": "ENABLED"})
        assert (answer.status, answer.headers["x-amz-checksum-sha256"]) == (206, digests[1])
        assert answer.headers["x-amz-checksum-type"] == "COMPOSITE"


async def test_attributes_that_were_asked_for_are_all_that_is_told(running: Gateway) -> None:
    await running.call("PUT", "/bkt/k", b"foo")
    found = await running.call(
        "GET", "/bkt/k?attributes", headers={"x-amz-object-attributes": "ObjectSize,ObjectParts"}
    )
    assert (text(found, "ObjectSize"), texts(found, "ETag"), texts(found, "ObjectParts")) == ("3", [], [])
    for names in ("", "ETag,Colour"):
        refused = await running.call("GET", "/bkt/k?attributes", headers={"x-amz-object-attributes": names})
        assert (refused.status, text(refused, "Code")) == (400, "InvalidArgument")


async def test_parts_are_sought_only_in_objects_that_are_there(running: Gateway) -> None:
    await running.call("PUT", "/bkt/empty")
    whole = await running.call("GET", "/bkt/empty?partNumber=1")
    assert (whole.status, whole.body) == (200, b"")
    for key, answer in (("empty", (416, "InvalidPartNumber")), ("missing", (404, "NoSuchKey"))):
        refused = await running.call("GET", f"/bkt/{key}?partNumber=2")
        assert (refused.status, text(refused, "Code")) == answer
