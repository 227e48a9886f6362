"""A user or role inherits nothing from an earlier one of its name, and a policy that is accepted has an effect."""

import json
from pathlib import Path
from typing import Any

import pytest

from dwd.api.admin.kinds.iam import PolicyEntry
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, SafetyRefused
from dwd.base.work import run_to_completion
from dwd.meta.core.control.commands import ChangeIam, CreateUser, DeleteUser
from dwd.meta.core.control.iam.entities import GENERATION, Entity, build_edit
from dwd.objects.access.actions import Action
from dwd.objects.access.context import Context
from dwd.objects.access.deleted_names import remove_grants
from dwd.objects.access.document import read_new_policy, read_policy
from dwd.objects.access.policy_errors import POLICY_BYTES_MAX
from dwd.objects.access.principals import Principal
from dwd.regions.membership.messages import IamName
from dwd.regions.membership.namesakes import list_iam_names, plan_merges
from tests.support.fakes.iam import DENIED, OK, Client, World, iam_world, policy
from tests.support.fakes.meta_nodes import soon

ACCOUNT = "000000000000"
ARN = f"arn:aws:iam::{ACCOUNT}:"
READ, NO_READ = ("Allow", "GetObject", "one/*"), ("Deny", "GetObject", "one/*")
ANN = {"AWS": f"{ARN}user/finance/ann"}


@pytest.fixture
async def world(tmp_path: Path):
    async with iam_world(tmp_path) as world:
        yield world


async def replace_user(world: World, name: str) -> Client:
    await world.admin("DeleteUser", name=name)
    return await world.user(name)


def build_condition(operator: str, key: str, value: str) -> dict[str, Any]:
    return {"Principal": "*", "Condition": {operator: {f"aws:{key}": value}}}


@pytest.mark.parametrize(
    ("rule", "more", "is_grant"),
    [
        (READ, {"Principal": ANN}, True),
        (READ, {"Principal": {"CanonicalUser": ["bob", "ann"]}}, True),
        (READ, {"Principal": {"AWS": "arn:aws:iam::ann:root"}}, True),
        (READ, {"Principal": {"AWS": [f"{ARN}role/ann", f"{ARN}user/ann/bob", "anna", "job"]}}, False),
        (NO_READ, {"Principal": ANN}, False),
        (NO_READ, {"NotPrincipal": ANN}, True),
        (READ, build_condition("StringEquals", "username", "ann"), True),
        (READ, build_condition("StringNotEquals", "username", "ann"), False),
        (NO_READ, build_condition("StringNotLike", "userId", "job:*"), True),
        (NO_READ, build_condition("StringLike", "userId", "job:*"), False),
        (READ, build_condition("ArnLike", "PrincipalArn", "arn:aws:sts::*:assumed-role/job/*"), True),
    ],
)
def test_deleted_name_is_marked_only_where_it_gains_access(rule: Any, more: Any, is_grant: bool) -> None:
    old = policy(rule, **more).encode()
    new = remove_grants("policy", old, {"ann", "role/job"}.__contains__)
    assert (new != old) == is_grant
    assert json.loads(new.replace(b"deleted~", b"", 1)) == json.loads(old)
    run_to_completion(read_new_policy(new, "one"))


def test_largest_policy_stays_readable_after_a_deletion() -> None:
    short = policy(READ, Principal=ANN, Sid="").replace(" ", "")
    full = short.replace('""', json.dumps("x" * (POLICY_BYTES_MAX - len(short))))
    new = remove_grants("policy", full.encode(), lambda _: True)
    assert run_to_completion(read_policy(new, "one")).list_required_principals() == []


@pytest.mark.parametrize(
    "document",
    [
        policy(NO_READ, Principal={"AWS": []}),
        policy(("Deny", "GetObject", "one/${aws:username}/*"), Principal="*").replace("2012", "2008"),
        policy(("Deny", "GetObject", "one/${aws:SourceIdentity}/*"), Principal="*"),
        policy(NO_READ, **build_condition("StringEquals", "ResourceTag/secret", "yes")),
    ],
)
def test_rule_without_effect_is_refused_but_still_opens_if_stored(document: str) -> None:
    assert run_to_completion(read_policy(document.encode(), "one")).statements
    with pytest.raises(InvalidArgument):
        run_to_completion(read_new_policy(document.encode(), "one"))


@pytest.mark.parametrize(
    ("document", "denied", "allowed"),
    [
        (policy(("Deny", "GetObject", "one/a/${aws:username}/*"), Principal="*").replace("2012", "2008"), True, False),
        (policy(("Deny", "GetObject", "one/a/${aws:SourceIdentity}/*"), Principal="*"), True, False),
        (policy(("Deny", "GetObject", "one/b/${aws:SourceIdentity}/*"), Principal="*"), False, False),
        (policy(NO_READ, **build_condition("StringEquals", "ResourceTag/secret", "yes")), True, False),
        (policy(NO_READ, **build_condition("StringEquals", "username", "${aws:SourceIdentity}")), True, False),
        (policy(NO_READ, **build_condition("StringEquals", "SourceVpc", "vpc-1")), False, False),
        (policy(READ, **build_condition("StringNotEquals", "ResourceTag/secret", "yes")), False, False),
        (policy(READ, **build_condition("StringNotEquals", "SourceVpc", "vpc-1")), False, True),
    ],
)
def test_stored_rule_that_cannot_be_evaluated_fails_closed(document: str, denied: bool, allowed: bool) -> None:
    stored = run_to_completion(read_policy(document.encode(), "one"))
    request = (Action.GET_OBJECT, Principal(user="ann", admin=False), "one/a/ann/k", Context(lambda _: ()))
    assert (bool(stored.find_deny(*request)), bool(stored.find_allow(*request))) == (denied, allowed)


def test_cluster_file_refuses_policy_text_with_a_repeated_key() -> None:
    with pytest.raises(ValueError, match="'Statement' is repeated"):
        PolicyEntry.model_validate({"document": '{"Statement": [], "Statement": []}'})


@pytest.mark.slow
async def test_new_user_gets_no_grant_of_a_bucket_policy_and_keeps_its_deny(world: World) -> None:
    owner, ann = await world.key("owner"), await world.user("ann")
    document = policy(READ, ("Deny", "PutObject", "one/*"), Principal={"AWS": ["ann", "owner"]})
    await owner.call("put_bucket_policy", Bucket="one", Policy=document)
    with pytest.raises(AlreadyExists):
        await world.user("ann")
    with pytest.raises(Conflict):
        await world.admin("DeleteUser", name="owner")
    assert (await owner.call("get_bucket_policy", Bucket="one"))["Policy"] == document
    ann = await replace_user(world, "ann")
    await world.admin("AttachIamPolicy", name="writeonly", users=["ann"])
    marked = (await owner.call("get_bucket_policy", Bucket="one"))["Policy"]
    await owner.call("put_bucket_policy", Bucket="one", Policy=marked)
    assert [await ann.get("one/a/k"), await ann.put("one/k"), await ann.put("two/k")] == [DENIED, DENIED, OK]
    await owner.call("put_bucket_policy", Bucket="one", Policy=document)
    assert await ann.get("one/a/k") == OK
    await world.context.meta.control(DeleteUser(name="ann"), deadline=soon())  # as release 1.4 does
    assert await (await world.user("ann")).get("one/a/k") == DENIED


@pytest.mark.slow
async def test_new_user_gets_no_acl_object_or_upload(world: World) -> None:
    owner, ann = await world.key("owner"), await world.user("ann")
    await owner.call("delete_bucket_ownership_controls", Bucket="one")
    await owner.call("put_bucket_acl", Bucket="one", GrantWrite="id=ann")

    async def probe(client: Client, upload: str) -> set[str]:
        parts = await client.code("list_parts", Bucket="two", Key="big", UploadId=upload)
        return {await client.put("one/own"), await client.get("one/own"), await client.get("one/a/k"), parts}

    for _ in range(2):
        await world.admin("AttachIamPolicy", name="writeonly", users=["ann"])
        await owner.call("put_object_acl", Bucket="one", Key="a/k", GrantRead="id=ann")
        grants = (await owner.call("get_object_acl", Bucket="one", Key="a/k"))["Grants"]
        assert [grant["Grantee"]["ID"] for grant in grants] == ["ann"]
        upload = (await ann.call("create_multipart_upload", Bucket="two", Key="big"))["UploadId"]
        assert await probe(ann, upload) == {OK}
        ann = await replace_user(world, "ann")
        assert await probe(ann, upload) == {DENIED}


@pytest.mark.slow
async def test_new_user_gets_no_object_acl_of_a_user_whose_deletion_left_no_trace(world: World) -> None:
    owner, meta = await world.key("owner"), world.context.meta
    await owner.call("delete_bucket_ownership_controls", Bucket="one")
    await meta.control(CreateUser(name="ann"), deadline=soon())  # as release 1.4 does
    first = await world.key("ann")
    await owner.call("put_object_acl", Bucket="one", Key="a/k", GrantRead="id=ann")
    assert await first.get("one/a/k") == OK
    await meta.control(DeleteUser(name="ann"), deadline=soon())
    second = await world.user("ann")
    assert await second.get("one/a/k") == DENIED
    await owner.call("put_object_acl", Bucket="one", Key="a/k", GrantRead="id=ann")
    assert await second.get("one/a/k") == OK


@pytest.mark.slow
@pytest.mark.parametrize(
    ("own", "other", "keeps"),
    [
        ("", (0, 1), True),  # the other cluster has no buckets
        ("", (1,), False),
        ("1", (0,), True),
        ("500", (1,), True),
        ("500", (900,), True),
        ("1", (900,), False),
    ],
)
async def test_merged_user_keeps_object_acls_unless_they_could_be_a_predecessors(world, own, other, keeps) -> None:
    owner, meta = await world.key("owner"), world.context.meta

    async def change(*edits) -> None:
        await meta.control(ChangeIam(edits=edits), deadline=soon())
        await meta.refresh_view(deadline=soon())

    await owner.call("delete_bucket_ownership_controls", Bucket="one")
    ann = await world.user("ann")
    await change(build_edit(Entity.USER, "ann", {GENERATION: own}))
    await owner.call("put_object_acl", Bucket="one", Key="a/k", GrantRead="id=ann")
    names = run_to_completion(list_iam_names(meta.view))
    await change(*plan_merges(names, [IamName(name="user/ann", generations=other)], ["user/ann"]))
    await change(build_edit(Entity.USER, "ann", {GENERATION: str(other[-1] or "")}))  # the other cluster's value wins
    await owner.call("put_object_acl", Bucket="one", Key="b/k", GrantRead="id=ann")
    assert [await ann.get("one/a/k"), await ann.get("one/b/k")] == [OK if keeps else DENIED, OK]
    assert await (await replace_user(world, "ann")).get("one/b/k") == DENIED


@pytest.mark.slow
async def test_join_gives_no_object_acl_of_a_user_whose_deletion_left_no_trace(world: World) -> None:
    owner, meta = await world.key("owner"), world.context.meta
    await owner.call("delete_bucket_ownership_controls", Bucket="one")
    await meta.control(CreateUser(name="ann"), deadline=soon())  # as release 1.4 does
    await owner.call("put_object_acl", Bucket="one", Key="a/k", GrantRead="id=ann")
    await meta.control(DeleteUser(name="ann"), deadline=soon())
    ann = await world.user("ann")
    names = run_to_completion(list_iam_names(meta.view))
    edits = plan_merges(names, [IamName(name="user/ann", generations=(0,))], ["user/ann"])
    await meta.control(ChangeIam(edits=tuple(edits)), deadline=soon())
    await meta.refresh_view(deadline=soon())
    assert await ann.get("one/a/k") == DENIED


@pytest.mark.slow
async def test_join_refuses_a_user_with_the_name_of_one_that_the_other_cluster_has_deleted(world: World) -> None:
    await world.admin("CreateUser", name="ann")
    await world.admin("DeleteUser", name="ann")
    await world.context.meta.refresh_view(deadline=soon())
    names = run_to_completion(list_iam_names(world.context.meta.view))
    others = [IamName(name=f"user/{name}", generations=(1,)) for name in ("ann", "bob")]
    for own, joining in ((names, others), (others, names)):
        with pytest.raises(SafetyRefused, match="one cluster has user/ann, which the other has deleted"):
            plan_merges(own, joining, ())
        assert plan_merges(own, joining, ["user/ann"]) == []
    assert plan_merges(names, names, ["user/owner", "user/u"]) == []


@pytest.mark.slow
async def test_new_role_gets_no_grant(world: World) -> None:
    owner, ann, arn = await world.key("owner"), await world.user("ann"), f"{ARN}role/job"
    await world.admin("CreateIamRole", name="job", users=["ann"])
    await owner.call("put_bucket_policy", Bucket="one", Policy=policy(READ, Principal={"AWS": arn}))
    for expected in (OK, DENIED):
        assert await (await ann.session("assume_role", RoleArn=arn, RoleSessionName="run")).get("one/a/k") == expected
        await world.admin("DeleteIamRole", name="job")
        await world.admin("CreateIamRole", name="job", users=["ann"])


@pytest.mark.slow
async def test_account_can_be_denied_and_expected_as_owner_but_gains_nothing(world: World) -> None:
    owner, ann = await world.key("owner"), await world.user("ann")

    async def put_policy(rule: Any, name: str, element: str = "Principal") -> str:
        document = policy(rule, **{element: {"AWS": name}})
        return await owner.code("put_bucket_policy", Bucket="one", Policy=document, ExpectedBucketOwner=ACCOUNT)

    for name in (f"{ARN}root", ACCOUNT):
        assert [await put_policy(NO_READ, name), await owner.get("one/a/k")] == [OK, DENIED]
        assert [await put_policy(NO_READ, name, "NotPrincipal"), await owner.get("one/a/k")] == [OK, DENIED]
        assert [await put_policy(READ, name), await ann.get("one/a/k")] == [OK, DENIED]
    assert await put_policy(NO_READ, "arn:aws:iam::123456789012:root") == "MalformedPolicy"
