"""Storage classes through the gateway, on the real service: taken everywhere, told everywhere."""

import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.shard.queries import BucketBlocks
from tests.support.fakes.gateway import Gateway, gateway
from tests.support.fakes.meta_nodes import SHARD, soon
from tests.support.fakes.object_node import ObjectNode, object_node

GLACIER, IA = {"x-amz-storage-class": "GLACIER"}, {"x-amz-storage-class": "STANDARD_IA"}
LARGE = b"x" * 20_000
NOT_ALLOWED = "InvalidObjectState"


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path) as found:
        await found.meta.control(CreateUser(name="alice"), deadline=soon())
        yield found


@pytest.fixture
async def s3(node: ObjectNode) -> AsyncIterator[Gateway]:
    async with gateway(objects=node.service) as running:
        assert (await running.call("PUT", "/bkt")).status == 200
        yield running


async def listed(s3: Gateway, query: str = "") -> list[str]:
    return re.findall("<StorageClass>([^<]*)<", (await s3.call("GET", f"/bkt{query}")).body.decode())


async def test_class_is_told_by_heads_and_listings(s3: Gateway) -> None:
    assert (await s3.call("PUT", "/bkt/a", b"x", GLACIER)).status == 200
    assert (await s3.call("PUT", "/bkt/b", b"x", {"x-amz-storage-class": "STANDARD"})).status == 200
    for method in ("GET", "HEAD"):
        told = await s3.call(method, "/bkt/a")
        assert told.headers["x-amz-storage-class"] == "GLACIER"
        assert 'ongoing-request="false"' in told.headers["x-amz-restore"]
        assert "x-amz-storage-class" not in (await s3.call(method, "/bkt/b")).headers
    for query in ("", "?list-type=2", "?versions"):
        assert await listed(s3, query) == ["GLACIER", "STANDARD"]
    refused = await s3.call("PUT", "/bkt/c", b"x", {"x-amz-storage-class": "COLD"})
    assert (refused.status, b"InvalidStorageClass" in refused.body) == (400, True)


async def test_copy_has_the_class_it_asks_for_and_blocks_of_its_own(s3: Gateway, node: ObjectNode) -> None:
    await s3.call("PUT", "/bkt/a", LARGE, GLACIER)
    await s3.call("PUT", "/bkt/b", headers={"x-amz-copy-source": "/bkt/a"})
    await s3.call("PUT", "/bkt/c", headers={"x-amz-copy-source": "/bkt/a", **GLACIER})
    assert await listed(s3) == ["GLACIER", "STANDARD", "GLACIER"]
    blocks = (await node.meta.read_group(SHARD, BucketBlocks(bucket="bkt"), deadline=soon())).blocks
    assert sorted((one.key, one.storage_class) for one in blocks) == [("a", "GLACIER"), ("b", "")]

    onto_itself = await s3.call("PUT", "/bkt/b", headers={"x-amz-copy-source": "/bkt/b", **IA})
    assert onto_itself.status == 200
    assert await listed(s3) == ["GLACIER", "STANDARD_IA", "GLACIER"]


async def test_upload_becomes_an_object_of_its_class(s3: Gateway) -> None:
    begun = await s3.call("POST", "/bkt/k?uploads", headers=IA)
    found = re.search("<UploadId>(.*)</UploadId>", begun.body.decode())
    assert found is not None
    target = f"/bkt/k?uploadId={found[1]}"
    assert await listed(s3, "?uploads") == ["STANDARD_IA"]
    part = await s3.call("PUT", f"{target}&partNumber=1", LARGE)
    assert b"<StorageClass>STANDARD_IA<" in (await s3.call("GET", target)).body
    parts = f"<Part><PartNumber>1</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
    done = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
    assert (await s3.call("POST", target, done)).status == 200
    assert await listed(s3) == ["STANDARD_IA"]


async def test_archived_object_needs_no_restoring_and_others_refuse_it(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt/cold", b"x", GLACIER)
    await s3.call("PUT", "/bkt/warm", b"x", IA)
    wish = b"<RestoreRequest><Days>2</Days></RestoreRequest>"
    assert (await s3.call("POST", "/bkt/cold?restore", wish)).status == 200
    assert (await s3.call("GET", "/bkt/cold")).body == b"x"
    for target, document, status, code in (
        ("/bkt/warm?restore", wish, 403, NOT_ALLOWED),
        ("/bkt/none?restore", wish, 404, "NoSuchKey"),
        ("/bkt/cold?restore", wish.replace(b"2", b"soon"), 400, "MalformedXML"),
        ("/bkt/cold?restore", b"<RestoreRequest><Type>SELECT</Type></RestoreRequest>", 501, "NotImplemented"),
    ):
        refused = await s3.call("POST", target, document)
        assert (refused.status, f"<Code>{code}<" in refused.body.decode()) == (status, True)
