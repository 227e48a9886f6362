"""The policies of users, groups and keys, as boto3 meets them."""

import json
from collections.abc import AsyncIterator
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from dwd.api.admin.rpc.browsing import _find_signing_key
from dwd.base.errors import DwError, InvalidArgument
from dwd.features.sql.core.ranges import ALL
from dwd.features.sql.tables.system_tables import bucket_rows
from dwd.meta.core.control.iam.entities import Entity
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.iam.key_use import KeyUseRecorder
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.values import Caller
from tests.support.fakes.iam import DENIED, OK, World, iam_world, policy
from tests.support.fakes.meta_nodes import soon


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with iam_world(tmp_path) as made:
        yield made


async def attach(world: World, user: str, *statements: tuple[str, str, str], **more: object) -> None:
    await world.admin("PutIamPolicy", name=f"of-{user}", document=policy(*statements, **more), seen_sha256="*")
    await world.admin("AttachIamPolicy", name=f"of-{user}", users=[user])


async def test_policies_of_a_user_and_its_groups_add_up_and_a_denial_wins(world: World) -> None:
    ann = await world.user("ann")
    assert await ann.get("one/a/k") == DENIED
    await world.admin("CreateIamGroup", name="readers", policies=["readonly"], users=["ann"])
    await attach(world, "ann", ("Allow", "PutObject", "one/${aws:username}/*"), ("Deny", "GetObject", "*/b/*"))
    assert [await ann.get(one) for one in ("one/a/k", "two/a/k", "two/b/k")] == [OK, OK, DENIED]
    assert [await ann.put(one) for one in ("one/ann/x", "one/bob/x")] == [OK, DENIED]
    told = await world.admin("ExplainAccess", user="ann", action="GetObject", bucket="one", key="a/k")
    assert (told.allowed, told.statement) == (True, "policy readonly of group readers, statement 1")
    await world.admin("SetIamGroup", name="readers", remove_users=["ann"])
    assert await ann.get("one/a/k") == DENIED


async def test_denial_of_a_bucket_overrules_the_policy_of_a_user(world: World) -> None:
    ann, owner = await world.user("ann"), await world.key("owner")
    await world.admin("AttachIamPolicy", name="readwrite", users=["ann"])
    await owner.call("put_bucket_policy", Bucket="one", Policy=policy(("Deny", "*", "one/a/*"), Principal="*"))
    assert [await ann.get(one) for one in ("one/a/k", "one/b/k")] == [DENIED, OK]


@pytest.mark.parametrize("is_admin", [False, True])
async def test_policy_of_a_key_only_narrows(world: World, *, is_admin: bool) -> None:
    await world.admin("CreateUser", name="root", admin=True)
    await world.admin("CreateUser", name="ann")
    limit = policy(("Allow", "GetObject", "one/a/*"))
    key, stranger = await world.key("root" if is_admin else "owner", policy=limit), await world.key("ann", policy=limit)
    assert [await key.get("one/a/k"), await key.get("one/b/k"), await key.put("one/a/k")] == [OK, DENIED, DENIED]
    assert await key.code("copy_object", Bucket="one", Key="a/c", CopySource="one/a/k") == DENIED
    assert await key.code("delete_bucket_policy", Bucket="one") == DENIED
    assert await key.code("create_bucket", Bucket="three") == DENIED
    assert await key.buckets() == []
    assert await stranger.get("one/a/k") == DENIED


async def test_given_key_works_until_it_expires(world: World) -> None:
    given = {"id": "minio-app", "secret": "from/elsewhere+", "expires_unix_ms": world.clock.unix_ms() + 600_000}
    key = await world.key("owner", **given)
    assert await key.get("one/a/k") == OK
    with pytest.raises(DwError, match="taken"):
        await world.key("owner", id="minio-app", secret="another secret")
    world.clock.seconds = 601
    assert await key.get("one/a/k") == "InvalidAccessKeyId"
    told = await world.admin("ExplainAccess", user="owner", access_key=key.key, action="ListBucket", bucket="one")
    assert (told.allowed, told.reason) == (False, "the key has expired")


async def test_user_lists_the_buckets_that_were_shared_with_it(world: World) -> None:
    ann, bob, owner = await world.user("ann"), await world.user("bob"), await world.key("owner")
    await owner.call("delete_public_access_block", Bucket="two")
    for bucket, principal in (("one", {"AWS": "ann"}), ("two", "*")):
        document = policy(("Allow", "ListBucket", bucket), Principal=principal, Sid="annual")
        await owner.call("put_bucket_policy", Bucket=bucket, Policy=document)
    assert (await ann.buckets(), await bob.buckets()) == (["one"], [])
    await attach(world, "bob", ("Allow", "ListBucket", "two"))
    assert await bob.buckets() == ["two"]
    await attach(world, "bob", ("Allow", "ListAllMyBuckets", "*"))
    assert await bob.buckets() == ["one", "two"]
    await attach(world, "owner", ("Deny", "ListAllMyBuckets", "*"))
    assert await owner.code("list_buckets") == DENIED


async def test_creating_buckets_is_a_right(world: World) -> None:
    ann = await world.user("ann", no_new_buckets=True)
    assert await ann.code("create_bucket", Bucket="ann-1") == DENIED
    await attach(world, "ann", ("Allow", "CreateBucket", "ann-*"))
    assert [await ann.code("create_bucket", Bucket=name) for name in ("ann-1", "bob-1")] == [OK, DENIED]


async def test_prefix_is_allowed_as_a_whole_only_if_no_own_policy_reaches_into_it(world: World) -> None:
    await world.user("ann")
    await attach(world, "ann", ("Allow", "GetObject", "one/a/*"), ("Deny", "GetObject", "one/a/secret/*"))
    view = world.context.meta.view
    rights = await PolicyReader(view).build_user_rights(view.iam_attributes(Entity.USER, "ann"))
    caller = Caller(user="ann", access_key="", admin=False, rights=rights)
    at = await load_bucket_access(world.node.context, caller, "one", deadline=soon())
    assert [at.allows_all(Action.GET_OBJECT, one, exact=False) for one in ("a/open/", "a/", "b/")] == [
        True,
        False,
        False,
    ]


async def test_last_use_of_a_key_is_shown(world: World) -> None:
    used, unused = await world.key("owner"), await world.key("owner")
    recorder = KeyUseRecorder(world.context.meta, world.clock)
    assert await used.get("one/a/k") == OK
    recorder.observe(world.seen[-1])
    await recorder.work()
    found = [(await world.admin("GetAccessKey", id=one.key)).last_used_unix_ms for one in (used, unused)]
    assert (found[0] > 0, found[1]) == (True, 0)


BAD_CALLS = [
    ("PutIamPolicy", {"name": "p", "document": policy(("Allow", "GetObject", "*"), Principal="*")}, "principal"),
    ("PutIamPolicy", {"name": "p", "document": policy(("Allow", "Fly", "*"))}, "invalid action"),
    ("PutIamPolicy", {"name": "p", "document": policy(("Deny", "GetObject", "one"))}, "does not apply"),
    ("PutIamPolicy", {"name": "readonly", "document": policy(("Allow", "*", "*"))}, "already exists"),
    ("PutIamPolicy", {"name": "a/b", "document": policy(("Allow", "*", "*"))}, "letters"),
    ("AttachIamPolicy", {"name": "readwrite", "users": ["owner", "nobody"]}, "not found"),
    ("AttachIamPolicy", {"name": "absent", "users": ["owner"]}, "not found"),
    ("DetachIamPolicy", {"name": "readonly", "users": ["owner"]}, "does not have"),
    ("DeleteIamPolicy", {"name": "of-owner"}, "in use by user owner"),
    ("CreateIamGroup", {"name": "g", "users": ["owner", "nobody"]}, "not found"),
    ("CreateIamRole", {"name": "r", "provider": "absent", "claims": ["sub=*"]}, "not found"),
    ("CreateIamRole", {"name": "r", "provider": "idp"}, "together"),
    ("CreateIamRole", {"name": "r", "seconds_max": 60}, "lasts from"),
    ("CreateAccessKey", {"user": "owner", "policy": " "}, "JSON"),
    ("CreateAccessKey", {"user": "owner", "id": "app", "secret": "short"}, "secret must"),
    ("CreateAccessKey", {"user": "owner", "id": "DWSTAPP", "secret": "long enough"}, "not with DWST"),
    ("CreateAccessKey", {"user": "owner", "expires_unix_ms": 5}, "expired"),
]


async def test_bad_input_is_refused_and_changes_nothing(world: World) -> None:
    async def state() -> list[object]:
        return [await world.admin(f"List{one}") for one in ("Users", "IamPolicies", "IamGroups", "IamRoles")]

    await attach(world, "owner", ("Allow", "*", "*"))
    before = await state()
    for method, fields, words in BAD_CALLS:
        with pytest.raises(DwError, match=words):
            await world.admin(method, **fields)
    assert await state() == before


async def test_new_user_with_an_old_name_has_none_of_the_old_rights(world: World) -> None:
    await world.user("ann")
    await world.admin("AttachIamPolicy", name="readwrite", users=["ann"])
    await world.admin("DeleteUser", name="ann")
    assert await (await world.user("ann")).get("one/a/k") == DENIED
    assert json.loads((await world.admin("GetIamPolicy", name="readwrite")).document)["Statement"]


async def test_access_logs_go_only_where_a_limited_key_may_write(world: World) -> None:
    limits = policy(("Allow", "*", "one"), ("Allow", "ListBucket", "two"), ("Allow", "PutObject", "two/logs/*"))
    key = await world.key("owner", policy=limits)
    for prefix, wanted in (("prod/", DENIED), ("logs", DENIED), ("logs/", OK)):
        status = {"LoggingEnabled": {"TargetBucket": "two", "TargetPrefix": prefix}}
        assert await key.code("put_bucket_logging", Bucket="one", BucketLoggingStatus=status) == wanted


async def test_bucket_policy_with_a_foreign_not_action_is_malformed(world: World) -> None:
    owner = await world.key("owner")
    unknown = policy(("Deny", "CreateBucket", "one/*"), Principal="*").replace("Action", "NotAction")
    assert await owner.code("put_bucket_policy", Bucket="one", Policy=unknown) == "MalformedPolicy"


async def test_sql_tables_leave_out_buckets_that_others_have_shared(world: World) -> None:
    ann, owner = await world.user("ann"), await world.key("owner")
    await ann.call("create_bucket", Bucket="anns")
    shared = policy(("Allow", "GetBucketLocation", "one"), Principal={"AWS": "ann"})
    await owner.call("put_bucket_policy", Bucket="one", Policy=shared)
    caller = Caller(user="ann", access_key="", admin=False)
    access = SimpleNamespace(passing=lambda _: nullcontext(), caller=caller, reaches=lambda _: True)
    scan = SimpleNamespace(columns=["name", "versioning"], ranges=lambda _: ALL)
    assert [row["name"] async for page in bucket_rows(world.node.context, access, scan) for row in page] == ["anns"]
    assert await ann.buckets() == ["anns", "one"]


async def test_headers_of_a_new_bucket_or_object_need_the_rights_of_what_they_set(world: World) -> None:
    await world.user("ann")
    key = await world.key("owner", policy=policy(("Allow", "CreateBucket", "*"), ("Allow", "PutObject", "*")))
    for more in ({"ObjectLockEnabledForBucket": True}, {"ObjectOwnership": "ObjectWriter"}, {"GrantRead": "id=ann"}):
        assert await key.code("create_bucket", Bucket="new", **more) == DENIED
    owner = await world.key("owner")
    assert await owner.buckets() == ["one", "two"]
    await owner.call("create_bucket", Bucket="new", ObjectOwnership="ObjectWriter")
    wishes = ({"GrantRead": "id=ann"}, {"ACL": "private"})
    assert [await key.code("put_object", Bucket="new", Key="k", **one) for one in wishes] == [DENIED, OK]
    locking = policy(*(("Allow", one, "*") for one in ("CreateBucket", "PutBucketVersioning", "PutBucketObjectLock*")))
    key = await world.key("owner", policy=locking)
    assert await key.code("create_bucket", Bucket="locked", ObjectLockEnabledForBucket=True) == OK


async def test_links_are_signed_with_a_key_without_limits(world: World) -> None:
    await world.key("owner", id="app", secret="long enough")
    await world.key("owner", expires_unix_ms=2**42)
    assert (await _find_signing_key(world.context, "owner")).access_key == "app"


async def test_secret_of_a_key_can_be_verified(world: World) -> None:
    await world.key("owner", id="app", secret="long enöugh")
    for secret in ("long enöugh", "long enough", ""):
        assert (await world.admin("VerifyAccessKey", id="app", secret=secret)).matches == (secret == "long enöugh")


async def test_hint_for_a_named_policy_asks_for_no_bucket_and_no_principal(world: World) -> None:
    with pytest.raises(InvalidArgument) as raised:
        await world.admin("PutIamPolicy", name="p", document="{}")
    assert raised.value.hint.startswith("a policy accepts statements with an Effect (Allow or Deny), Action and")
