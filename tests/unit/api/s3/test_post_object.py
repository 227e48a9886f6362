"""Upload forms through the gateway, on the real service."""

import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from botocore.auth import S3SigV4PostAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from dwd.api.s3.options import GatewayOptions
from dwd.base.limits import BLOCK_BYTES
from dwd.meta.core.control.commands import CreateUser
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.s3.forms import HEAD, form, post, signed


@pytest.fixture
async def s3(tmp_path: Path) -> AsyncIterator[Gateway]:
    async with object_node(tmp_path) as node:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        async with gateway(GatewayOptions(port=0), objects=node.service) as running:
            await running.call("PUT", "/bkt")
            yield running


async def test_signed_form_stores_its_file_as_its_fields_say(s3: Gateway) -> None:
    fields = {"key": "in/a.txt", "Content-Type": "text/x-form", "x-amz-meta-a": "b", "success_action_status": "201"}
    content = bytes(range(256)) * 4_000
    answer = await post(s3, signed(fields), content)
    assert answer.status == 201
    assert b"<Key>in/a.txt</Key>" in answer.body
    stored = await s3.call("GET", "/bkt/in/a.txt")
    assert stored.body == content
    assert (stored.headers["content-type"], stored.headers["x-amz-meta-a"]) == ("text/x-form", "b")


async def test_form_that_botocore_signed_is_taken(s3: Gateway) -> None:
    conditions: list[object] = [{"bucket": "bkt"}, {"key": "k"}]
    request = AWSRequest(method="POST", url="http://s3/bkt")
    request.context["s3-presign-post-fields"] = fields = {"key": "k"}
    request.context["s3-presign-post-policy"] = {"expiration": "2100-01-01T00:00:00Z", "conditions": conditions}
    S3SigV4PostAuth(Credentials(ACCESS_KEY, SECRET_KEY), "s3", s3.region).add_auth(request)
    assert (await post(s3, fields)).status == 204
    fields["x-amz-credential"] = fields["x-amz-credential"].replace(s3.region, "elsewhere")
    assert (await post(s3, fields)).status == 403


async def test_redirect_names_what_was_stored(s3: Gateway) -> None:
    answer = await post(s3, signed({"key": "k", "success_action_redirect": "http://there/?x=1"}))
    assert answer.status == 303
    assert answer.headers["location"].startswith("http://there/?x=1&bucket=bkt&key=k&etag=%22")


@pytest.mark.parametrize(
    ("fields", "content", "status"),
    [
        ({"key": "k"}, b"content", 403),
        (signed({"key": "k"}, secret="another"), b"content", 403),
        ({**signed({"key": "k"}), "x-amz-meta-more": "v"}, b"content", 403),
        (signed({"key": "k"}, ["content-length-range", 0, 3]), b"content", 400),
        (signed({"key": "k"}, ["content-length-range", 10, 30]), b"content", 400),
        (signed({"key": "k"}, ["content-length-range", 0, 3], ["content-length-range", 0, 30]), b"content", 400),
        (signed({"key": "k"}, ["content-length-range", 10, 30], ["content-length-range", 0, 9]), b"content", 400),
        (signed({"x-amz-meta-a": "b"}), b"content", 400),
        (signed({"key": "k", "x-amz-checksum-crc32": "AAAAAA=="}), b"content", 400),
        (signed({"key": "k", "Content-MD5": "1B2M2Y8AsgTpgAmY7PhCfg=="}), b"content", 400),
    ],
)
async def test_form_that_is_refused_stores_nothing(
    s3: Gateway, fields: dict[str, str], content: bytes, status: int
) -> None:
    assert (await post(s3, fields, content)).status == status
    s3.forget()
    assert (await s3.call("GET", "/bkt/k")).status == 404


async def test_form_is_stored_when_it_fits_all_size_ranges(s3: Gateway) -> None:
    fields = signed({"key": "k"}, ["content-length-range", 0, 7], ["content-length-range", 7, 30])
    assert (await post(s3, fields, b"content")).status == 204


TAGGED = "<Tagging><TagSet><Tag><Key>class</Key><Value>{}</Value></Tag></TagSet></Tagging>"


@pytest.mark.parametrize(
    ("condition", "header", "allowed", "refused"),
    [
        ({"s3:x-amz-acl": "private"}, "x-amz-acl: private", {"acl": "private"}, {"acl": "public-read"}),
        (
            {"s3:x-amz-server-side-encryption": "AES256"},
            "x-amz-server-side-encryption: AES256",
            {"x-amz-server-side-encryption": "AES256"},
            {},
        ),
        (
            {"s3:RequestObjectTag/class": "low"},
            "x-amz-tagging: class=low",
            {"tagging": TAGGED.format("low")},
            {"tagging": TAGGED.format("high")},
        ),
    ],
)
async def test_policy_of_the_bucket_judges_the_fields_of_the_form_and_not_its_headers(
    s3: Gateway, condition: dict[str, str], header: str, allowed: dict[str, str], refused: dict[str, str]
) -> None:
    statement = {
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:PutObject",
        "Resource": "arn:aws:s3:::bkt/*",
        "Condition": {"StringNotEquals": condition},
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()
    assert (await s3.call("PUT", "/bkt?policy", policy)).status == 204
    assert (await post(s3, signed({"key": "k", **refused}), header=header)).status == 403
    s3.forget()
    assert (await post(s3, signed({"key": "k", **allowed}))).status == 204


async def test_field_that_asks_for_what_is_not_offered_is_refused(s3: Gateway) -> None:
    assert (await post(s3, signed({"key": "k", "x-amz-write-offset-bytes": "7"}))).status == 501


async def test_form_whose_fields_do_not_come_is_given_up() -> None:
    async with gateway(GatewayOptions(port=0, idle_seconds=0.1)) as running:
        await running.send(HEAD.format(1_000_000_000).encode() + b"--XyZ\r\nContent-Disp")
        answer = await running.receive()
        assert (answer.status, b"<Code>RequestTimeout<" in answer.body) == (400, True)


async def test_form_whose_file_does_not_come_keeps_no_other_body_waiting() -> None:
    async with gateway(GatewayOptions(port=0, filling_bytes_max=BLOCK_BYTES)) as running:
        await running.call("PUT", "/bkt")
        body = form(signed({"key": "k"}), bytes(BLOCK_BYTES))
        await running.send(HEAD.format(len(body)).encode() + body[:2_000])
        slow, running.writer = running.writer, None
        assert slow is not None
        assert (await running.call("PUT", "/bkt/other", bytes(BLOCK_BYTES))).status == 200
        slow.close()
