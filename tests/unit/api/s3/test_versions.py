"""Versions through the gateway, on the real service: what AWS answers for each verb."""

import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.meta.core.control.commands import CreateUser
from tests.support.fakes.gateway import Answer, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node

ENABLED = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
SUSPENDED = ENABLED.replace(b"Enabled", b"Suspended")


@pytest.fixture
async def s3(tmp_path: Path) -> AsyncIterator[Gateway]:
    async with object_node(tmp_path) as node:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        async with gateway(objects=node.service) as running:
            assert (await running.call("PUT", "/bkt")).status == 200
            yield running


def texts(answer: Answer, name: str) -> list[str]:
    return re.findall(f"<{name}>([^<]*)</{name}>", answer.body.decode())


async def test_bucket_that_never_kept_versions_lists_null_versions(s3: Gateway) -> None:
    put = await s3.call("PUT", "/bkt/k", b"one")
    assert "x-amz-version-id" not in put.headers
    assert b"<Status>" not in (await s3.call("GET", "/bkt?versioning")).body
    listed = await s3.call("GET", "/bkt?versions")
    assert (texts(listed, "VersionId"), texts(listed, "IsLatest")) == (["null"], ["true"])
    assert (await s3.call("GET", "/bkt/k?versionId=null")).body == b"one"


async def test_versions_are_written_read_and_deleted_by_id(s3: Gateway) -> None:
    assert (await s3.call("PUT", "/bkt?versioning", ENABLED)).status == 200
    assert texts(await s3.call("GET", "/bkt?versioning"), "Status") == ["Enabled"]
    first = (await s3.call("PUT", "/bkt/k", b"one")).headers["x-amz-version-id"]
    second = (await s3.call("PUT", "/bkt/k", b"two")).headers["x-amz-version-id"]

    latest = await s3.call("GET", "/bkt/k")
    assert (latest.body, latest.headers["x-amz-version-id"]) == (b"two", second)
    assert (await s3.call("GET", f"/bkt/k?versionId={first}")).body == b"one"
    head = await s3.call("HEAD", f"/bkt/k?versionId={first}")
    assert head.headers["x-amz-version-id"] == first

    copied = await s3.call("PUT", "/bkt/copy", headers={"x-amz-copy-source": f"/bkt/k?versionId={first}"})
    assert copied.headers["x-amz-copy-source-version-id"] == first
    assert (await s3.call("GET", "/bkt/copy")).body == b"one"

    gone = await s3.call("DELETE", f"/bkt/k?versionId={second}")
    assert gone.headers["x-amz-version-id"] == second
    assert "x-amz-delete-marker" not in gone.headers
    assert (await s3.call("GET", "/bkt/k")).body == b"one"
    missing = await s3.call("GET", f"/bkt/k?versionId={second}")
    assert (missing.status, texts(missing, "Code")) == (404, ["NoSuchVersion"])


async def test_delete_marker_is_told_and_taken_back(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt?versioning", ENABLED)
    await s3.call("PUT", "/bkt/k", b"one")
    deleted = await s3.call("DELETE", "/bkt/k")
    marker = deleted.headers["x-amz-version-id"]
    assert deleted.headers["x-amz-delete-marker"] == "true"

    missing = await s3.call("GET", "/bkt/k")
    assert (missing.status, missing.headers["x-amz-delete-marker"]) == (404, "true")
    for key, answer in (("k", (412, ["PreconditionFailed"])), ("never", (404, ["NoSuchKey"]))):
        unmatched = await s3.call("DELETE", f"/bkt/{key}", headers={"If-Match": "*"})
        assert (unmatched.status, texts(unmatched, "Code")) == answer
    refused = await s3.call("GET", f"/bkt/k?versionId={marker}")
    assert (refused.status, refused.headers["x-amz-delete-marker"]) == (405, "true")
    assert b"<DeleteMarker><Key>k</Key>" in (await s3.call("GET", "/bkt?versions")).body
    assert (await s3.call("DELETE", "/bkt")).status == 409, "versions and markers stand in the way"

    body = f"<Delete><Object><Key>k</Key><VersionId>{marker}</VersionId></Object></Delete>".encode()
    batch = await s3.call("POST", "/bkt?delete", body)
    assert texts(batch, "DeleteMarkerVersionId") == [marker]
    assert (await s3.call("GET", "/bkt/k")).body == b"one"


async def test_suspended_bucket_writes_the_null_version(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt?versioning", ENABLED)
    kept = (await s3.call("PUT", "/bkt/k", b"kept")).headers["x-amz-version-id"]
    await s3.call("PUT", "/bkt?versioning", SUSPENDED)
    for data in (b"one", b"two"):
        assert "x-amz-version-id" not in (await s3.call("PUT", "/bkt/k", data)).headers
    assert (await s3.call("GET", "/bkt/k")).headers["x-amz-version-id"] == "null"
    assert texts(await s3.call("GET", "/bkt?versions"), "VersionId") == ["null", kept]


async def test_listing_pages_through_versions_of_one_key(s3: Gateway) -> None:
    await s3.call("PUT", "/bkt?versioning", ENABLED)
    ids = [(await s3.call("PUT", "/bkt/k", str(n).encode())).headers["x-amz-version-id"] for n in range(5)]
    found: list[str] = []
    marker = ""
    while True:
        page = await s3.call("GET", f"/bkt?versions&max-keys=2{marker}")
        found += texts(page, "VersionId")
        if texts(page, "IsTruncated") == ["false"]:
            break
        marker = f"&key-marker=k&version-id-marker={texts(page, 'NextVersionIdMarker')[0]}"
    assert found == ids[::-1]


@pytest.mark.parametrize(
    ("target", "status", "code"),
    [
        ("/bkt/k?versionId=", 400, "InvalidArgument"),
        ("/bkt/k?versionId=nonsense", 400, "InvalidArgument"),
        ("/bkt/k?versionId=0000000000000000", 400, "InvalidArgument"),
        ("/bkt/k?versionId=00000000deadbeef", 404, "NoSuchVersion"),
        ("/bkt?versions&version-id-marker=null", 400, "InvalidArgument"),
    ],
)
async def test_version_that_is_none_is_refused(s3: Gateway, target: str, status: int, code: str) -> None:
    answer = await s3.call("GET", target)
    assert (answer.status, texts(answer, "Code")) == (status, [code])
