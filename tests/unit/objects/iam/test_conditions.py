"""Conditions on sessions, uploads and new buckets, as boto3 meets them."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.api.rest.core.problems import build_problem_document
from dwd.api.s3.errors import s3_error
from dwd.base.errors import Conflict
from dwd.base.exits import exit_code
from dwd.features.diagnosis.api.sources import read_policy_facts
from dwd.features.diagnosis.core.facts import Facts
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.iam.table import REFERENCES_MAX
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption, EncryptionMode
from dwd.objects.part_access import _list_headers
from tests.support.fakes.iam import DENIED, OK, World, iam_world, policy

SSE = "s3:x-amz-server-side-encryption"


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with iam_world(tmp_path) as made:
        yield made


async def deny(world: World, action: str, **condition: object) -> list[str]:
    saved = await world.admin(
        "PutIamPolicy", name="p", document=policy(("Deny", action, "*"), Condition=condition), seen_sha256="*"
    )
    await world.admin("AttachIamPolicy", name="p", users=["owner"])
    return list(saved.absent_keys)


async def test_sessions_are_revoked_by_issue_time(world: World) -> None:
    owner = await world.key("owner")
    old = await owner.session("get_session_token")
    await deny(world, "*", DateLessThan={"aws:TokenIssueTime": world.clock.unix_ms() // 1_000 + 10})
    world.clock.seconds += 20
    new = await owner.session("get_session_token")
    assert [await client.get("one/a/k") for client in (owner, old, new)] == [OK, DENIED, OK]


async def test_parts_count_with_the_encryption_of_their_upload(world: World) -> None:
    owner, target = await world.key("owner"), {"Bucket": "one", "Key": "big"}
    plain = (await owner.call("create_multipart_upload", **target))["UploadId"]
    await deny(world, "PutObject", StringNotEquals={SSE: "AES256"})
    assert await owner.code("upload_part", **target, UploadId=plain, PartNumber=1) == DENIED
    target["UploadId"] = (await owner.call("create_multipart_upload", **target, ServerSideEncryption="AES256"))[
        "UploadId"
    ]
    assert await owner.code("upload_part_copy", **target, PartNumber=1, CopySource="one/a/k") == OK
    parts = [{"PartNumber": 1, "ETag": (await owner.call("upload_part", **target, PartNumber=1, Body=b"x"))["ETag"]}]
    for _ in range(2):
        assert await owner.code("complete_multipart_upload", **target, MultipartUpload={"Parts": parts}) == OK

    await deny(world, "PutObject", Bool={"s3:ObjectCreationOperation": True})
    target["UploadId"] = (await owner.call("create_multipart_upload", Bucket="one", Key="big"))["UploadId"]
    assert await owner.code("upload_part", **target, PartNumber=1, Body=b"x") == OK
    assert await owner.code("complete_multipart_upload", **target, MultipartUpload={"Parts": parts}) == DENIED


def test_part_names_only_the_key_of_its_upload() -> None:
    encryption = Encryption(mode=EncryptionMode.NAMED_KEY, named_key="pay")
    requests = _list_headers(encryption, NOT_ENCRYPTED, ["arn:aws:kms:eu:1:key/other", "other"])
    assert [said[f"{SSE}-aws-kms-key-id"] for said in requests] == [("pay",), ("arn:aws:kms:eu:1:key/pay",)]


async def test_location_constraint_decides(world: World) -> None:
    owner, condition = await world.key("owner"), {"s3:LocationConstraint": "us-east-1", "aws:RequestTag/a": "b"}
    await world.admin("AttachIamPolicy", name="_own-buckets", users=["owner"])
    await deny(world, "CreateBucket", StringEquals=condition)
    configuration = {"LocationConstraint": "us-east-1", "Tags": [{"Key": "a", "Value": "b"}]}
    assert await owner.code("create_bucket", Bucket="new", CreateBucketConfiguration=configuration) == DENIED
    assert await owner.code("create_bucket", Bucket="new") == OK


async def test_absent_keys_are_named_and_explain_knows_region_and_time(world: World) -> None:
    present = {
        "StringEquals": {"aws:RequestedRegion": "us-east-1"},
        "DateGreaterThan": {"aws:CurrentTime": "2020-01-01"},
    }
    assert await deny(world, "*", StringNotEquals={"aws:SourceVpc": "x"}, **present) == ["aws:sourcevpc"]
    reply = await world.admin("ExplainAccess", user="owner", action="ListBucket", bucket="one")
    assert (reply.allowed, reply.absent_keys) == (False, ["aws:sourcevpc"])
    facts = (await read_policy_facts(world.context))(Facts(now_ms=0, asked=""))
    assert facts.absent_keys == {("policy", "p"): ["aws:sourcevpc"]}


async def test_fixed_limit_invites_no_retry(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(REFERENCES_MAX, Entity.POLICY, 1)
    with pytest.raises(Conflict, match="at most 1") as raised:
        await world.admin("CreateIamGroup", name="many", policies=["readonly", "writeonly"])
    problem = build_problem_document(raised.value, "", for_operator=True)
    assert (problem["status"], problem["retryable"], s3_error(raised.value).status) == (409, False, 400)
    assert exit_code(raised.value) == 8
