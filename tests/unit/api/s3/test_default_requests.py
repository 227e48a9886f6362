"""Any region works unless one is configured, and MinIO's lenient requests gain no access."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from botocore.auth import HmacV1Auth, S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from dwd.api.s3.options import GatewayOptions
from dwd.meta.core.control.commands import CreateUser, SetSetting
from dwd.node.config.load import load
from dwd.node.serving.gateway_options import gateway_options
from dwd.objects.settings import MINIO_COMPATIBLE
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node

KEYS, HASH = Credentials(ACCESS_KEY, SECRET_KEY), "x-amz-content-sha256"
CURL, VERSION_2 = SigV4Auth(KEYS, "s3", "us-east-1"), HmacV1Auth(KEYS)


@pytest.fixture
async def s3(tmp_path: Path) -> AsyncIterator[Gateway]:
    options = GatewayOptions(port=0, signature_v2_header=True, uploads_without_hash=True)
    async with object_node(tmp_path) as node, gateway(options, node.service) as running:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        for bucket in ("moved", "plain"):
            await running.call("PUT", f"/{bucket}")
        await node.meta.control(SetSetting(name=MINIO_COMPATIBLE.key(bucket="moved"), value="on"), deadline=soon())
        yield running


async def put(s3: Gateway, signer: Any, target: str, body: str = "x", *, without: str = "") -> int:
    """Signs a request without a body, and sends it with one."""
    signer.add_auth(request := AWSRequest("PUT", f"http://localhost{target}", {"Host": "localhost"}))
    del request.headers[without]
    lines = [f"PUT {target} HTTP/1.1", f"Content-Length: {len(body)}", *map(": ".join, request.headers.items())]
    s3.forget()
    await s3.send("\r\n".join([*lines, "", body]).encode())
    return (await s3.receive()).status


async def deny_uploads(s3: Gateway, condition: object) -> None:
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::moved/*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [{**statement, "Condition": condition}]})
    assert (await s3.call("PUT", "/moved?policy", f"\n{policy}".encode())).status == 204


def test_any_region_works_unless_one_is_configured() -> None:
    region = {"DWD_S3_REGION": "us-east-1"}
    for variables, expected in (
        ({}, True),
        (region, False),
        (region | {"DWD_S3_ANY_REGION": "true"}, True),
        ({"DWD_S3_ANY_REGION": "false"}, False),
    ):
        settings = load(None, variables)
        for copy in (settings, settings.model_validate_json(settings.model_dump_json())):
            options = gateway_options(copy, 100, None)
            assert (options.any_region, options.signature_v2_header) == (expected, False)
            assert not options.uploads_without_hash


async def test_refusals_name_the_configured_region() -> None:
    async with gateway(GatewayOptions(port=0, region="home")) as s3:
        await s3.call("PUT", "/bkt")
        s3.region = "auto"
        for method, target in (("HEAD", "/bkt"), ("HEAD", "/bkt/a"), ("GET", "/"), ("DELETE", "/bkt")):
            answer = await s3.call(method, target)
            assert (answer.status, answer.headers["x-amz-bucket-region"]) == (400, "home")
        assert b">home</LocationConstraint>" in (await s3.call("GET", "/bkt?location")).body


async def test_length_of_a_region_is_bounded() -> None:
    async with gateway(GatewayOptions(port=0, any_region=True)) as s3:
        for s3.region, status in (("auto", 200), ("x" * 256, 400)):
            assert (await s3.call("GET", "/")).status == status


async def test_policies_see_the_own_region_whichever_is_signed(s3: Gateway) -> None:
    await deny_uploads(s3, {"StringEquals": {"aws:RequestedRegion": "us-east-1"}})
    location = b"<CreateBucketConfiguration><LocationConstraint>auto</LocationConstraint></CreateBucketConfiguration>"
    async with gateway(GatewayOptions(port=0, any_region=True), s3.objects) as lenient:
        lenient.region = "auto"
        assert (await lenient.call("PUT", "/new", location)).status == 200
        assert [(await lenient.call("PUT", f"/{bucket}/a")).status for bucket in ("moved", "new")] == [403, 200]


async def test_canned_acl_grants_nothing_even_after_acls_are_enabled(s3: Gateway) -> None:
    for bucket, status in (("moved", 200), ("plain", 400)):
        await s3.call("DELETE", f"/{bucket}?publicAccessBlock")
        await s3.call("PUT", f"/{bucket}/a")
        for target in ("/a", "/a?acl", "?acl"):
            assert (await s3.call("PUT", f"/{bucket}{target}", b"", {"x-amz-acl": "public-read"})).status == status
    assert (await s3.call("DELETE", "/moved?ownershipControls")).status == 204
    for target in ("/moved/a?acl", "/moved?acl"):
        assert (await s3.call("GET", target)).body.count(b"<Grant>") == 1


async def test_canned_acl_removes_grants_from_before_acls_were_disabled(s3: Gateway) -> None:
    enforced = "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>"
    for method, target, body, headers in (
        ("DELETE", "?publicAccessBlock", "", {}),
        ("DELETE", "?ownershipControls", "", {}),
        ("PUT", "/a", "", {"x-amz-acl": "public-read"}),
        ("PUT", "?ownershipControls", f"<OwnershipControls>{enforced}</OwnershipControls>", {}),
        ("PUT", "/a?acl", "", {"x-amz-acl": "private"}),
        ("DELETE", "?ownershipControls", "", {}),
    ):
        assert (await s3.call(method, f"/moved{target}", body.encode(), headers)).status < 300
    assert b"AllUsers" not in (await s3.call("GET", "/moved/a?acl")).body


async def test_empty_preconditions_are_as_strict_as_in_other_buckets(s3: Gateway) -> None:
    statuses: dict[str, list[int]] = {"moved": [], "plain": []}
    for bucket, seen in statuses.items():
        for method, name in (
            ("PUT", "if-match"),
            ("PUT", "if-none-match"),
            ("PUT", "x-amz-write-offset-bytes"),
            ("DELETE", "if-match"),
            ("DELETE", "x-amz-if-match-size"),
        ):
            await s3.call("PUT", f"/{bucket}/a", b"old")
            seen.append((await s3.call(method, f"/{bucket}/a", b"", {name: ""})).status)
    assert statuses["moved"] == statuses["plain"]


async def test_empty_header_does_not_satisfy_a_policy(s3: Gateway) -> None:
    await deny_uploads(s3, {"Null": {"s3:x-amz-acl": "true"}})
    assert [(await s3.call("PUT", "/moved/a", b"", {"x-amz-acl": acl})).status for acl in ("", "private")] == [403, 200]


async def test_empty_upload_cannot_be_repeated_with_data_by_default(s3: Gateway) -> None:
    async with gateway(GatewayOptions(port=0), s3.objects) as strict:
        assert [await put(strict, CURL, "/moved/a", body) for body in ("", "x")] == [200, 400]
        CURL.add_auth(request := AWSRequest("PUT", "http://localhost/moved/a", {"Host": "localhost"}))
        head = ["PUT /moved/a HTTP/1.1", "Transfer-Encoding: chunked", *map(": ".join, request.headers.items())]
        strict.forget()
        await strict.send("\r\n".join([*head, "", "1", "x", "0", "", ""]).encode())
        assert (await strict.receive()).status in {400, 411}
    assert (await s3.call("GET", "/moved/a")).body == b""


async def test_only_object_data_may_be_unsigned_when_the_hash_is_missing(s3: Gateway) -> None:
    assert [await put(s3, CURL, f"/{bucket}/a") for bucket in ("moved", "plain")] == [200, 400]
    assert await put(s3, CURL, "/moved/a?tagging", "<Tagging><TagSet/></Tagging>") == 400
    assert await put(s3, S3SigV4Auth(KEYS, "s3", "us-east-1"), "/moved/a", without=HASH) == 403
    await deny_uploads(s3, {"StringEquals": {f"s3:{HASH}": "UNSIGNED-PAYLOAD"}})
    assert await put(s3, CURL, "/moved/a") == 403


async def test_version_2_header_needs_the_option_the_secret_and_a_recent_date(
    s3: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert [await put(s3, VERSION_2, f"/{bucket}/a") for bucket in ("moved", "plain")] == [200, 400]
    assert await put(s3, HmacV1Auth(Credentials(ACCESS_KEY, "wrong")), "/moved/a") == 403
    async with gateway(objects=s3.objects) as default:
        assert await put(default, VERSION_2, "/moved/a") == 400
    for date in ("Tue, 27 Mar 2007 19:36:42 +0000", "Fri, 31 Dec 9999 23:59:59 -2300", "9999999999", ""):
        monkeypatch.setattr(VERSION_2, "_get_date", lambda date=date: date)
        assert await put(s3, VERSION_2, "/moved/a") == 403
