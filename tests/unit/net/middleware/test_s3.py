"""What the S3 door has checked, and what it tells the trail."""

import base64
import hashlib
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.api.s3.core.routing import Operation
from dwd.api.s3.middleware import EFFECTS
from dwd.api.s3.options import GatewayOptions
from dwd.base.errors import Unauthenticated, Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind
from dwd.meta.core.control.commands import CreateUser
from dwd.net.middleware.request import Effect
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.s3.forms import post, signed
from tests.unit.net.middleware.conftest import Watched


@pytest.fixture
async def s3(tmp_path: Path, watched: Watched) -> AsyncIterator[Gateway]:
    async with object_node(tmp_path) as node:
        await node.meta.control(CreateUser(name="alice"), deadline=soon())
        async with gateway(GatewayOptions(port=0), node.service, middleware=watched.middleware) as running:
            for bucket in ("bkt", "writes", "all", "strict"):
                await running.call("PUT", f"/{bucket}")
                await running.call("PUT", f"/{bucket}/k", b"content")
            yield running


def with_md5(body: bytes) -> tuple[bytes, dict[str, str]]:
    return body, {"Content-MD5": base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()}


async def test_access_is_recorded_as_far_as_each_bucket_asks(s3: Gateway, watched: Watched) -> None:
    for bucket in ("bkt", "writes", "all", "strict"):
        await s3.call("GET", f"/{bucket}/k")
        await s3.call("HEAD", f"/{bucket}")
    await s3.call("GET", "/all?prefix=p")
    await s3.call("GET", "/strict/gone")
    assert [line for line in watched.news() if "CreateBucket" not in line] == [
        "s3:PutObject writes k ok",
        "s3:PutObject all k ok",
        "s3:PutObject strict k begun",
        "s3:PutObject strict k ok",
        "s3:GetObject all k ok",
        "s3:GetObject strict k ok",
        "s3:ListObjects all p ok",
        "s3:GetObject strict gone failed objects.no_such_key",
    ]
    (use,) = (one for one in watched.trail.acts if one.kind is Kind.KEY_USE)
    assert (use.user, use.credential, use.address) == ("user/alice", ACCESS_KEY, "127.0.0.1")
    assert (watched.seen[1].size, watched.seen[1].sample) == (7, b"content")
    assert not any(b"content" in one.body or SECRET_KEY.encode() in one.body for one in watched.trail.records)


async def test_strict_bucket_is_closed_and_unchanged_without_the_trail(s3: Gateway, watched: Watched) -> None:
    watched.trail.quorum = False
    refused = [
        await s3.call("PUT", "/strict/k", b"other"),
        await s3.call("DELETE", "/strict/k"),
        await s3.call("GET", "/strict/k"),
        await s3.call("GET", "/strict/gone"),
        await s3.call("GET", "/strict"),
        await s3.call("DELETE", "/strict?policy"),
        await s3.call("PUT", "/bkt/copy", headers={"x-amz-copy-source": "strict/k"}),
    ]
    assert {(one.status, b"content" in one.body) for one in refused} == {(503, False)}
    batch = await s3.call("POST", "/strict?delete", *with_md5(b"<Delete><Object><Key>k</Key></Object></Delete>"))
    assert b"ServiceUnavailable" in batch.body
    assert (await s3.call("PUT", "/all/k", b"goes on")).status == 200
    watched.trail.quorum = True
    assert (await s3.call("GET", "/strict/k")).body == b"content"
    assert (await s3.call("GET", "/bkt/copy")).status == 404
    assert {"s3:PutObject all k ok", "s3:PutObject strict k refused audit.unavailable"} <= set(watched.news())


async def test_nothing_happens_when_the_trail_fails_while_it_seems_well(
    s3: Gateway, watched: Watched, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(_: AuditEvent) -> None:
        raise Unavailable("audit.unavailable", "the quorum was lost a moment ago")

    with monkeypatch.context() as patch:
        patch.setattr(watched.trail, "record", fail)
        assert (await s3.call("PUT", "/strict/k", b"other")).status == (await s3.call("GET", "/strict/k")).status == 503
        assert (await s3.call("PUT", "/another")).status == 200
    assert (await s3.call("GET", "/strict/k")).body == b"content"


async def test_each_key_of_a_batch_a_copy_and_a_form_is_checked(s3: Gateway, watched: Watched) -> None:
    await s3.call("PUT", "/all/copy", headers={"x-amz-copy-source": "all/k"})
    assert watched.news()[-2:] == ["s3:CopyObject all k ok", "s3:CopyObject all copy ok"]
    assert (await s3.call("PUT", "/bkt/copy", headers={"x-amz-copy-source": "bkt/forbidden"})).status == 403
    assert (await post(s3, signed({"key": "forbidden"}))).status == 403
    assert (watched.seen[-1].who, watched.seen[-1].presigned) == ("user/alice", True)
    assert watched.news()[-1] == "s3:PostObject bkt forbidden refused test.forbidden"
    keys = b"<Delete><Object><Key>k</Key></Object><Object><Key>forbidden</Key></Object></Delete>"
    await s3.call("POST", "/writes?delete", *with_md5(keys))
    assert set(watched.news()) == {
        "s3:DeleteObjects writes k ok",
        "s3:DeleteObjects writes forbidden refused test.forbidden",
    }


async def test_change_of_a_policy_is_recorded_with_before_and_after(s3: Gateway, watched: Watched) -> None:
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bkt/x"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    await s3.call("PUT", "/bkt?policy", policy.encode())
    await s3.call("DELETE", "/bkt?policy")
    told = [(one.kind, one.before, one.after) for one in watched.trail.acts[-2:]]
    assert told == [(Kind.ADMIN, "policy=", f"policy={policy}"), (Kind.ADMIN, f"policy={policy}", "policy=")]


async def test_failed_authentication_is_screened_masked_and_recorded(s3: Gateway, watched: Watched) -> None:
    watched.news()
    watched.middleware.masks.append(lambda _: Unauthenticated("test.hidden", "hidden"))
    assert b"<Code>AccessDenied" in (await s3.call("GET", "/bkt/k", secret="guess")).body
    await s3.call("GET", "/bkt/k", access_key="A" * 40)
    assert [(one.user, one.credential) for one in watched.trail.acts[-2:]] == [("", ACCESS_KEY), ("", "")]
    watched.locked.add(ACCESS_KEY)
    assert (await s3.call("GET", "/bkt/k")).status == 403
    codes = [line.rpartition(" refused ")[2] for line in watched.news()]
    assert codes == ["s3.signature_does_not_match", "s3.invalid_access_key", "test.locked"]


def test_no_operation_that_changes_something_counts_as_looking() -> None:
    changing = {one for one in Operation if not one.value.startswith(("Get", "Head", "List", "CORS"))}
    assert {one for one in changing if EFFECTS[one] in {Effect.LOOK, Effect.LIST, Effect.READ}} == {
        Operation.DELETE_OBJECTS,
        Operation.STS,
        Operation.MINIO_ADMIN,
    }
