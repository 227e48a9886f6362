"""In a store that stands in for MinIO, policies mean what they mean there. Other stores keep their meanings."""

import json
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dwd.api.admin.access_review import ANONYMOUS, AccessReview
from dwd.base.errors import InvalidArgument
from dwd.base.formats.minio_policies import describe_differences
from dwd.base.work import run_to_completion
from dwd.meta.core.control.commands import SetSetting
from dwd.objects.access.actions import Action
from dwd.objects.access.document import read_new_policy
from dwd.objects.iam.stand_in import mark_new_store
from tests.support.fakes.iam import DENIED, OK, Client, World, iam_world, policy
from tests.support.fakes.meta_nodes import CLOCK, soon

ALL_OF_ONE = policy(("Allow", "*", "one/*"))
PUBLIC = policy(("Allow", "GetObject", "one/*"), ("Deny", "PutObject", "one/*"), Principal="*")


async def set_up(world: World, *, stands_in: bool) -> Client:
    root = await world.user("root", admin=True)
    await world.node.meta.control(SetSetting(name="objects.minio_compatible", value="on"), deadline=soon())
    for _ in range(2 if stands_in else 0):  # as after an interrupted first start
        await mark_new_store(world.node.meta, CLOCK, "root", deadline=soon())
    return root


async def add_user(world: World, name: str, document: str) -> Client:
    client = await world.user(name)
    await world.admin("PutIamPolicy", name=name, document=document)
    await world.admin("AttachIamPolicy", name=name, users=[name])
    return client


@pytest.mark.slow
@pytest.mark.parametrize("stands_in", [True, False])
async def test_every_kind_of_policy_has_the_meaning_of_its_store(tmp_path: Path, stands_in: bool) -> None:
    in_minio, in_aws = (OK, DENIED) if stands_in else (DENIED, OK)
    async with iam_world(tmp_path) as world:
        root = await set_up(world, stands_in=stands_in)
        ann, owner = await add_user(world, "ann", ALL_OF_ONE), await world.key("owner")
        role = {"RoleArn": "arn:xxx:xxx:xxx:xxxx", "RoleSessionName": "any"}
        session = await root.session("assume_role", **role, Policy=ALL_OF_ONE)
        for client in (ann, await world.key("root", policy=ALL_OF_ONE), session):
            assert [await client.code("list_objects", Bucket=name) for name in ("one", "two")] == [in_minio, DENIED]
        assert await owner.get("one/a/k") == OK  # in a stand-in, only an operator can make somebody an owner
        bob = await world.user("bob")
        assert await bob.code("list_buckets") == in_aws
        assert await bob.code("create_bucket", Bucket="new") == in_aws

        await root.call("put_bucket_policy", Bucket="one", Policy=PUBLIC)
        assert await ann.put("one/k") == in_minio
        assert (await root.call("get_bucket_policy", Bucket="one"))["Policy"] == PUBLIC
        assert (await world.admin("GetIamPolicy", name="ann")).document == ALL_OF_ONE

        review, view, kinds = AccessReview(world.context), world.node.meta.view, []
        rules = await review.rules.load_rules(view.bucket("one"))
        for subject in (ANONYMOUS, *[await review.describe_user(view.user(name)) for name in ("ann", "bob")]):
            grants = await review.find_grants(subject, "one", rules)
            kinds.append({kind for grant in grants for kind in grant.access})
        assert (kinds[0], {"list", "write"} <= kinds[1], kinds[2]) == ({"read"}, stands_in, set())


@pytest.mark.slow
@pytest.mark.parametrize(("stands_in", "allowed"), [(True, True), (True, False), (False, True)])
async def test_version_2_works_or_names_the_setting(tmp_path: Path, stands_in: bool, allowed: bool) -> None:
    async with iam_world(tmp_path, signature_v2=allowed) as world:
        root = await set_up(world, stands_in=stands_in)
        root.of("s3").meta.events.register_first("choose-signer.s3.ListBuckets", lambda **_: "s3")
        if stands_in and allowed:
            assert await root.buckets() == ["one", "two"]
        else:
            with pytest.raises(ClientError, match=r"s3\.signature_v2"):
                await root.buckets()


@pytest.mark.slow
async def test_refused_lifecycle_rule_is_explained_in_the_message(tmp_path: Path) -> None:
    rules = {"Rules": [{"Status": "On", "Expiration": {"Days": 1}}]}
    async with iam_world(tmp_path) as world:
        root = await set_up(world, stands_in=False)
        with pytest.raises(ClientError, match="Status of a Rule"):
            await root.call("put_bucket_lifecycle_configuration", Bucket="one", LifecycleConfiguration=rules)


@pytest.mark.slow
async def test_creator_keeps_nothing_without_the_policy(tmp_path: Path) -> None:
    async with iam_world(tmp_path) as world:
        await set_up(world, stands_in=True)
        ann = await world.user("ann")
        await world.admin("AttachIamPolicy", name="consoleAdmin", users=["ann"])
        assert (await ann.code("create_bucket", Bucket="new"), await ann.put("new/k")) == (OK, OK)
        await world.admin("DetachIamPolicy", name="consoleAdmin", users=["ann"])
        assert await ann.get("new/k") == DENIED
        await world.admin("DeleteUser", name="ann")


@pytest.mark.slow
async def test_plus_in_a_copy_source_is_a_plus_if_that_key_exists(tmp_path: Path) -> None:
    def leave_unencoded(request: Any, **_: object) -> None:
        request.headers.replace_header("x-amz-copy-source", "one/a+b")

    async with iam_world(tmp_path) as world:
        root = await set_up(world, stands_in=False)
        condition = {"StringEquals": {"s3:x-amz-copy-source": "one/a b"}}
        limited = await world.key("root", policy=policy(("Allow", "*", "*"), Condition=condition))
        copy = {"Bucket": "two", "Key": "copy", "CopySource": "one/unused"}
        for client in (root, limited):
            client.of("s3").meta.events.register("before-sign.s3.CopyObject", leave_unencoded)
        for key, outcome in (("a b", OK), ("a+b", DENIED)):
            stored = await root.call("put_object", Bucket="one", Key=key, Body=key.encode())
            assert (await root.call("copy_object", **copy))["CopyObjectResult"]["ETag"] == stored["ETag"]
            assert await limited.code("copy_object", **copy) == outcome


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ({"Action": "s3:getobject"}, "s3:getobject"),
        ({"Action": "s3:PutObjectAcl"}, "s3:PutObjectAcl"),
        ({"Action": "admin:CreateServiceAccount"}, "admin:CreateServiceAccount"),
        ({"Resource": "one/*"}, "'one/"),
        ({"Resource": None}, "Resource"),
        ({"effect": "Allow"}, "Effect"),
        ({"Conditions": {}}, "Conditions"),
        ({"Condition": {"StringEquals": {"aws:nothing": "x"}}}, "aws:nothing"),
        ({"Principal": "*"}, "principal"),
    ],
)
def test_denial_that_would_be_lost_is_refused_by_name(change: dict[str, Any], named: str) -> None:
    document = json.dumps({"Statement": [{"Effect": "Deny", "Action": "s3:*", "Resource": "*"} | change]})
    with pytest.raises(InvalidArgument, match=named):
        run_to_completion(read_new_policy(document.encode(), None, as_minio=True))


@pytest.mark.parametrize(("action", "listens"), [("*", True), ("ListenBucketNotification", True), ("Get*", False)])
def test_listening_is_granted_like_other_actions_on_a_bucket(action: str, listens: bool) -> None:
    parsed = run_to_completion(read_new_policy(policy(("Allow", action, "one/*")).encode(), None, as_minio=True))
    granting = [rule for rule in parsed.statements if Action.LISTEN_BUCKET_NOTIFICATION in rule.actions]
    assert any("one" in rule.resource_patterns for rule in granting) == listens


@pytest.mark.parametrize(
    ("document", "as_minio", "expected"),
    [
        (ALL_OF_ONE, False, "such as listing"),
        (ALL_OF_ONE, True, ""),
        (policy(("Allow", "*", "one/*"), ("Allow", "ListBucket", "one")), False, ""),
        (policy(("Deny", "DeleteObject", "one/*")), False, "s3:DeleteObjectVersion"),
        (PUBLIC, False, "also applies to users"),
        (PUBLIC, True, "only to unsigned"),
        (policy(("Deny", "*", "one/*"), Principal={"AWS": "ann"}), True, "no effect"),
    ],
)
def test_warning_names_the_difference(document: str, as_minio: bool, expected: str) -> None:
    warnings = describe_differences(document, of_bucket="Principal" in document, as_minio=as_minio)
    assert [expected in warning for warning in warnings] == ([True] if expected else [])
