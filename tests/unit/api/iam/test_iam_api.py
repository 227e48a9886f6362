"""The IAM API through boto3: the grant and its bounds, what changes mean for S3, and bad input."""

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest
from botocore.exceptions import ClientError
from botocore.handlers import json_decode_policies

from dwd.api.admin.iam import create_entity
from dwd.api.console.page import Arguments
from dwd.api.iam import entities
from dwd.api.s3.core.access_lists import read_acl_headers
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.iam.entities import Entity
from tests.support.fakes.iam import DENIED, OK, Client, World, iam_world, oidc_provider, policy, serving
from tests.support.fakes.meta_nodes import soon

pytestmark = pytest.mark.slow
ARN = "arn:aws:iam::000000000000:"
READ, NO_READ = policy(("Allow", "GetObject", "*")), policy(("Deny", "GetObject", "*"))
FULL = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
PERSON = "ldap-0b6f3c1e-1111-4222-8333-444455556666"
INVALID, MALFORMED, MISSING = "ValidationError", "MalformedPolicyDocument", "NoSuchEntity"


class Iam:
    """Has the methods of boto3's IAM client. They return the code of an error instead of raising it."""

    def __init__(self, client: Client) -> None:
        self.client = client.of("iam")

    def __getattr__(self, method: str) -> Callable[..., Any]:
        async def call(**parameters: Any) -> Any:
            try:
                return await asyncio.to_thread(getattr(self.client, method), **parameters)
            except ClientError as error:
                return error.response["Error"]["Code"]

        return call


@pytest.fixture
async def world(tmp_path: Path):
    async with iam_world(tmp_path) as world:
        yield world


@pytest.fixture
async def iam(world: World) -> Iam:
    key = await world.user("tf")
    await world.admin("SetUser", name="tf", iam_api=True)
    return Iam(key)


async def create_user(world: World, iam: Iam, name: str, **more: Any) -> Client:
    await iam.create_user(UserName=name, **more)
    key = (await iam.create_access_key(UserName=name))["AccessKey"]
    return Client(world, key["AccessKeyId"], key["SecretAccessKey"])


def trust(principal: object, **more: object) -> str:
    return json.dumps({"Statement": [{"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"} | more]})


async def test_only_unrestricted_keys_of_a_granted_user_may_call(world: World, iam: Iam) -> None:
    everything = json.dumps({"Statement": {"Effect": "Allow", "Action": ["*", "iam:*"], "Resource": "*"}})
    ann = await create_user(world, iam, "ann", Tags=[{"Key": "iam-api", "Value": "yes"}])
    await iam.put_user_policy(UserName="ann", PolicyName="iam-api", PolicyDocument=everything)
    session = await (await world.key("tf")).session("get_session_token")
    for client in (ann, await world.user("boss", admin=True), await world.key("tf", policy=everything), session):
        assert await Iam(client).list_users() == DENIED
        assert world.seen[-1].refused
    assert await Iam(Client(world, ann.key, "wrong")).list_users() == "SignatureDoesNotMatch"
    await world.admin("SetUser", name="tf", iam_api=False)
    assert await iam.get_user() == DENIED


async def test_protected_users_cannot_be_changed_directly_or_through_groups(world: World, iam: Iam) -> None:
    boss = await world.user("boss", admin=True)
    await boss.session("get_session_token")
    await world.context.meta.control(CreateUser(name=PERSON), deadline=soon())
    await world.admin("PutIamPolicy", name="guard", document=NO_READ)
    await world.admin("CreateIamGroup", name="bosses", users=["boss"], policies=["guard"])
    for name, code in {"boss": DENIED, "BOSS": DENIED, "tf": DENIED, PERSON: DENIED, "_sts": MISSING}.items():
        assert [
            await iam.create_access_key(UserName=name),
            await iam.delete_access_key(UserName=name, AccessKeyId=boss.key),
            await iam.update_access_key(UserName=name, AccessKeyId=boss.key, Status="Inactive"),
            await iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=READ),
            await iam.attach_user_policy(UserName=name, PolicyArn=FULL),
            await iam.remove_user_from_group(UserName=name, GroupName="bosses"),
            await iam.tag_user(UserName=name, Tags=[{"Key": "a", "Value": "b"}]),
            await iam.delete_user(UserName=name),
        ] == [code] * 8
    assert [
        await iam.create_access_key(),
        await iam.put_group_policy(GroupName="bosses", PolicyName="p", PolicyDocument=NO_READ),
        await iam.create_policy_version(PolicyArn=ARN + "policy/guard", PolicyDocument=READ),
        await iam.create_policy_version(PolicyArn=FULL, PolicyDocument=READ),
        await iam.create_role(RoleName="r", AssumeRolePolicyDocument=trust({"AWS": f"{ARN}user/{PERSON}"})),
        *[await iam.create_user(UserName=name) for name in ("_ldap", "dwd-audit-1", PERSON.replace("1", "2"))],
    ] == [DENIED] * 8
    assert await iam.delete_access_key(UserName="owner", AccessKeyId=boss.key) == MISSING
    assert "_sts" not in str(await iam.list_users())


async def test_role_that_a_directory_person_may_assume_can_be_deleted(world: World, iam: Iam) -> None:
    await world.context.meta.control(CreateUser(name=PERSON), deadline=soon())
    await world.admin("CreateIamRole", name="job", users=[PERSON])
    await iam.delete_role(RoleName="job")
    assert await iam.get_role(RoleName="job") == MISSING


async def test_stored_policy_that_is_now_refused_can_get_a_new_version(world: World, iam: Iam) -> None:
    old, arn = policy(("Deny", "*", "one/${aws:username}")).replace("2012", "2008"), ARN + "policy/old"
    await create_entity(world.context, Entity.POLICY, "old", {"document": old})
    assert await iam.create_policy_version(PolicyArn=arn, PolicyDocument=old) == MALFORMED
    assert "PolicyVersion" in await iam.create_policy_version(PolicyArn=arn, PolicyDocument=READ, SetAsDefault=True)


async def test_inline_policies_and_default_versions_decide_access(world: World, iam: Iam) -> None:
    name = "Ann+a=b,c.d@e-f_".ljust(64, "x")
    ann, arn = await create_user(world, iam, name), ARN + "policy/x/Read,All"
    assert [await ann.get("one/a/k"), await ann.code("create_bucket", Bucket="new")] == [DENIED, DENIED]
    await iam.create_policy(PolicyName="Read,All", Path="/x/", PolicyDocument=READ)
    await iam.attach_user_policy(UserName=name.lower(), PolicyArn=arn)
    await iam.create_policy_version(PolicyArn=arn, PolicyDocument=NO_READ)
    assert await ann.get("one/a/k") == OK
    await iam.set_default_policy_version(PolicyArn=arn, VersionId="v2")
    assert await ann.get("one/a/k") == DENIED
    assert await iam.delete_policy_version(PolicyArn=arn, VersionId="v2") == "DeleteConflict"
    await iam.set_default_policy_version(PolicyArn=arn, VersionId="v1")
    await iam.delete_policy_version(PolicyArn=arn, VersionId="v2")
    assert (await iam.create_policy_version(PolicyArn=arn, PolicyDocument=READ))["PolicyVersion"]["VersionId"] == "v3"
    await iam.create_group(GroupName="G")
    await iam.add_user_to_group(GroupName="g", UserName=name)
    await iam.put_group_policy(GroupName="G", PolicyName="p", PolicyDocument=policy(("Deny", "*", "one/*")))
    assert [await ann.get("one/a/k"), await ann.get("two/a/k")] == [DENIED, OK]
    assert [await iam.delete_user(UserName=name), await iam.delete_policy(PolicyArn=arn)] == ["DeleteConflict"] * 2


async def test_conditions_see_the_tags_and_path_of_the_caller(world: World, iam: Iam) -> None:
    ann = await create_user(world, iam, "ann", Tags=[{"Key": "Team", "Value": "a"}])
    own = policy(("Allow", "GetObject", "one/${aws:PrincipalTag/team}/*"))
    guests = policy(("Deny", "*", "*"), Condition={"ArnLike": {"aws:PrincipalArn": ARN + "user/guests/*"}})
    await iam.put_user_policy(UserName="ann", PolicyName="own", PolicyDocument=own)
    await iam.put_user_policy(UserName="ann", PolicyName="guests", PolicyDocument=guests)
    assert [await ann.get("one/a/k"), await ann.get("one/b/k")] == [OK, DENIED]
    await iam.update_user(UserName="ann", NewPath="/guests/")
    assert await ann.get("one/a/k") == DENIED
    assert (await ann.call("get_caller_identity"))["Arn"] == (await iam.get_user(UserName="ann"))["User"]["Arn"]


async def test_trust_policy_is_applied_and_shows_changes_by_dwctl(world: World, iam: Iam) -> None:
    ann, bob = await create_user(world, iam, "ann"), await create_user(world, iam, "bob")
    document, role = (
        trust({"AWS": ARN + "user/ann"}, Sid="Mine"),
        {"RoleArn": ARN + "role/x/R", "RoleSessionName": "s1"},
    )
    created = await iam.create_role(RoleName="R", Path="/x/", AssumeRolePolicyDocument=document)
    assert created["Role"]["AssumeRolePolicyDocument"] == json.loads(document)
    await iam.put_role_policy(RoleName="R", PolicyName="p", PolicyDocument=READ)
    assert await (await ann.session("assume_role", **role)).get("one/a/k") == OK
    assert await bob.code("assume_role", **role) == DENIED
    await world.admin("SetIamRole", name="R", add_users=["bob"])
    assert "user/bob" in str(await iam.get_role(RoleName="R"))
    await iam.update_assume_role_policy(RoleName="R", PolicyDocument=trust({"AWS": "*"}))
    session = await bob.session("assume_role", **role)
    assert await session.get("one/a/k") == OK
    async with oidc_provider() as provider:
        await world.admin("PutOidcProvider", name="ci", issuer=provider.issuer, audiences=["dwd"])
        url, action = provider.issuer.removeprefix("http://"), "sts:AssumeRoleWithWebIdentity"
        federated, apps = {"Federated": f"{ARN}oidc-provider/{url}"}, {f"{url}:sub": "app:*"}
        document = trust(federated, Action=action, Condition={"StringLike": apps})
        await iam.update_assume_role_policy(RoleName="R", PolicyDocument=document)
        for subject, code in (("app:etl", OK), ("other", DENIED)):
            token = provider.token(sub=subject)
            assert await ann.code("assume_role_with_web_identity", WebIdentityToken=token, **role) == code
    assert await session.get("one/a/k") == "InvalidToken"
    conditions = None, {"StringEquals": apps}, {"StringNotLike": apps}, {"StringLike": {"aws:SourceIp": "1"}}
    for refused in (
        *(trust({"AWS": arn}) for arn in (ARN + "root", ARN + "user/nobody", "arn:aws:iam::1:user/ann", [], 7)),
        *(trust(federated, Action=action, Condition=condition) for condition in conditions),
        trust({"Service": "ec2.amazonaws.com"}),
        trust({"AWS": ARN + "user/ann"}, Effect="Deny"),
        trust({"AWS": "*"}, Condition={"StringEquals": {"sts:ExternalId": "x"}}),
        '{"Statement": [7]}',
        '{"Statement":' + "[" * 9_000,
    ):
        assert await iam.update_assume_role_policy(RoleName="R", PolicyDocument=refused) == MALFORMED, refused[:200]


async def test_refusal_of_the_account_as_principal_shows_what_to_write(iam: Iam) -> None:
    for account in (ARN + "root", "000000000000"):
        document = trust({"AWS": account})
        with pytest.raises(ClientError, match=f'"Principal": ."AWS": ."{ARN}user/NAME"'):
            await asyncio.to_thread(iam.client.create_role, RoleName="R", AssumeRolePolicyDocument=document)


def test_quoted_name_with_a_comma_stays_one_name_in_lists() -> None:
    acl = read_acl_headers({"x-amz-grant-read": 'id="ann,id=bob", id=carl,id="d,"'})
    assert [grant.grantee for grant in acl.grants] == ["ann,id=bob", "carl", "d,"]
    assert Arguments(users='"ann,bob", carl,d e').parse_names("users") == ["ann,bob", "carl", "d", "e"]


async def test_text_comes_back_as_given_and_bad_input_changes_nothing(world: World, iam: Iam) -> None:
    tags = [{"Key": "</Key>&", "Value": ""}, {"Key": "ü", "Value": "=hunter2"}]
    user = (await iam.create_user(UserName="ann", Path="/<a>&%41/", Tags=tags))["User"]
    assert (user["Tags"], user["Arn"]) == (tags, ARN + "user/<a>&%41/ann")
    assert (world.seen[-1].target, "hunter2" in world.seen[-1].fields) == ("ann", False)
    document = json.dumps(json.loads(policy(("Allow", "*", "a/%41+ <ü>"))), indent="\t", ensure_ascii=False) + "\n"
    await iam.put_user_policy(UserName="ann", PolicyName="p", PolicyDocument=document)
    iam.client.meta.events.unregister("after-call.iam", json_decode_policies)
    assert unquote((await iam.get_user_policy(UserName="ann", PolicyName="P"))["PolicyDocument"]) == document
    before = world.context.meta.view.iam_entities()
    for bad in (
        *({"UserName": name} for name in ("a/b", "<\x01>", "ü", "a" * 65)),
        {"Path": "x"},
        {"PermissionsBoundary": FULL},
        {"Tags": [{"Key": "a\x00", "Value": ""}]},
        {"Tags": [{"Key": key, "Value": ""} for key in "aA"]},
    ):
        assert await iam.create_user(**{"UserName": "new"} | bad) == INVALID, bad
    assert [
        await iam.create_user(UserName="ANN"),
        await iam.tag_user(UserName="ann", Tags=[{"Key": str(number), "Value": ""} for number in range(49)]),
        await iam.get_user(UserName="<\x01>\uffff"),
        await iam.list_users(Marker="?"),
        await iam.update_user(UserName="ann", NewUserName="bob"),
        await iam.put_user_policy(UserName="ann", PolicyName="p", PolicyDocument="{"),
        await iam.create_login_profile(UserName="ann", Password="hunter2"),
    ] == ["EntityAlreadyExists", "LimitExceeded", MISSING, INVALID, INVALID, MALFORMED, "InvalidAction"]
    assert (world.context.meta.view.iam_entities(), "hunter2" in repr(world.seen)) == (before, False)


async def test_pages_hold_each_entity_once(world: World, iam: Iam, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(entities, "ITEMS_MAX", 2)
    names = ["a_", "aa", "Ab", "ab", "B"]
    for name in reversed(names):
        await world.admin("PutIamPolicy", name=name, document=READ)
        await world.admin("CreateIamGroup", name=name, policies=["B"])
    for method, parameters, path in (
        ("list_groups", {}, "Groups[].GroupName"),
        ("list_policies", {"Scope": "Local"}, "Policies[].PolicyName"),
        ("list_entities_for_policy", {"PolicyArn": ARN + "policy/B"}, "PolicyGroups[].GroupName"),
    ):
        for size in (1, 3):
            pages = iam.client.get_paginator(method).paginate(**parameters, PaginationConfig={"PageSize": size})
            assert await asyncio.to_thread(list, pages.search(path)) == names


async def test_concurrent_servers_lose_no_version(world: World, iam: Iam, monkeypatch: pytest.MonkeyPatch) -> None:
    arn = (await iam.create_policy(PolicyName="p", PolicyDocument=READ))["Policy"]["Arn"]
    async with serving(world.node) as other:
        clients, control, both_have_read = (
            (iam, Iam(await other.key("tf"))),
            world.node.meta.control,
            asyncio.Barrier(2),
        )

        async def propose_together(*arguments: Any, **options: Any) -> Any:
            await both_have_read.wait()
            monkeypatch.undo()
            return await control(*arguments, **options)

        monkeypatch.setattr(world.node.meta, "control", propose_together)
        await asyncio.gather(*(client.create_policy_version(PolicyArn=arn, PolicyDocument=READ) for client in clients))
    versions = (await iam.list_policy_versions(PolicyArn=arn))["Versions"]
    assert [version["VersionId"] for version in versions] == ["v3", "v2", "v1"]
