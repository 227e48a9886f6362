"""What ownership gives, how it passes on, and whom a directory login stands for."""

import uuid

import pytest

from dwd.api.admin import bucket_owner, iam
from dwd.base.errors import InvalidArgument, NotFound
from dwd.meta.core.control.commands import CreateUser, DeleteUser
from dwd.meta.core.control.iam.entities import LDAP_LOGIN, Entity, build_edit
from dwd.objects.iam import logins
from tests.support.fakes.iam import DENIED, OK, admin_context, iam_world, policy
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, federation, later

pytestmark = pytest.mark.slow
HOMES = policy(("Allow", "GetObject", "one/${ldap:username}/*"))
FIRST, SECOND = (f"ldap-{uuid.UUID(int=number)}" for number in (1, 2))


@pytest.fixture(autouse=True)
def _no_system_buckets(monkeypatch):
    async def load_active(*_):
        return ()

    monkeypatch.setattr(type(bucket_owner.SYSTEM_BUCKETS), "load_active", load_active)


@pytest.fixture
async def world(tmp_path, monkeypatch):
    monkeypatch.setattr("dwd.objects.iam.directory.has_directory", lambda _: True)
    async with iam_world(tmp_path) as world:
        await world.admin("PutIamPolicy", name="homes", document=HOMES)
        yield world


async def report_login(world, user, login):
    changes = {LDAP_LOGIN: login, **logins.plan_login(world.node.meta.view, user, login)}
    await iam.commit_iam_edits(world.context, build_edit(Entity.USER, user, changes))


async def join(world, user, login, attached="homes"):
    client = await world.user(user)
    await report_login(world, user, login)
    await world.admin("AttachIamPolicy", name=attached, users=[user])
    return client


@pytest.mark.parametrize("ownership", ["BucketOwnerEnforced", "ObjectWriter"])
async def test_person_keeps_nothing_of_their_bucket_without_a_policy(world, ownership):
    ann, root = await join(world, FIRST, "ann", "readwrite"), await world.user("root", admin=True)
    await ann.call("create_bucket", Bucket="mine", ObjectOwnership=ownership)
    await root.call("create_bucket", Bucket="theirs", ObjectOwnership=ownership)
    await root.call("put_object", Bucket="mine", Key="given", ACL="bucket-owner-full-control")
    upload = (await root.call("create_multipart_upload", Bucket="mine", Key="big"))["UploadId"]
    assert [await ann.put("mine/k"), await ann.put("theirs/k"), await ann.get("mine/given")] == [OK] * 3

    await world.admin("DetachIamPolicy", name="readwrite", users=["Ann"])
    assert [await ann.get(path) for path in ("mine/k", "mine/given", "theirs/k")] == [DENIED] * 3
    for method in ("list_objects_v2", "delete_bucket_policy", "get_bucket_acl", "delete_bucket"):
        assert await ann.code(method, Bucket="mine") == DENIED
    assert await ann.code("abort_multipart_upload", Bucket="mine", Key="big", UploadId=upload) == DENIED
    assert (await ann.put("mine/k"), await ann.buckets()) == (DENIED, [])


async def test_new_owner_takes_over_objects_and_acl_grants(world):
    ann, bob, cat = [await world.user(name) for name in ("ann", "bob", "cat")]
    grants = {"GrantFullControl": "id=ann", "GrantRead": "id=cat"}
    await ann.call("create_bucket", Bucket="mine", ObjectOwnership="ObjectWriter", **grants)
    await ann.call("put_object", Bucket="mine", Key="shared", **grants)
    await ann.put("mine/plain")

    async def probe(client):
        listing = await client.code("list_objects_v2", Bucket="mine")
        return [listing, await client.get("mine/shared"), await client.get("mine/plain"), await client.put("mine/new")]

    for name, owner, former in (("bob", bob, ann), ("ann", ann, bob)):
        await world.admin("SetBucketOwner", bucket="mine", owner=name)
        assert (await probe(owner), await probe(former)) == ([OK] * 4, [DENIED] * 4)
        assert await probe(cat) == [OK, OK, DENIED, DENIED]
        assert (await owner.call("get_object_acl", Bucket="mine", Key="shared"))["Owner"]["ID"] == name
    assert await ann.code("put_object_acl", Bucket="mine", Key="plain", GrantRead="id=bob") == "InvalidArgument"
    for bucket, name in (("mine", "nobody"), ("mine", ""), ("absent", "bob")):
        with pytest.raises(NotFound):
            await world.admin("SetBucketOwner", bucket=bucket, owner=name)


async def test_regions_agree_on_the_later_owner_and_forget_the_deleted_one(tmp_path):
    async with federation(tmp_path, "eu", "us") as world:
        world.wires.cut("eu", "us")
        for site, owner in zip(world.sites, ("ann", "bob"), strict=True):
            context = admin_context(site.node)
            await site.meta.control(CreateUser(name=owner), deadline=soon())
            await bucket_owner.change_owner(context, BUCKET, owner)
            await later()
        await world.sites[1].meta.control(DeleteUser(name="u"), deadline=soon())
        world.wires.heal()
        await world.converge()
        for site in world.sites:
            view = site.meta.view
            assert (view.bucket(BUCKET).owner, view.user("u")) == ("bob", None)
            assert view.has_owned("u", view.bucket(BUCKET))


@pytest.mark.parametrize("events", [(), ("renamed",), ("deleted",), ("renamed", "deleted")])
async def test_home_folder_passes_to_a_namesake_only_on_request(world, events):
    first = await join(world, FIRST, "a")
    assert (await first.get("one/a/k"), await first.get("one/b/k")) == (OK, DENIED)
    if "renamed" in events:
        await report_login(world, FIRST, "b")
        assert (await first.get("one/a/k"), await first.get("one/b/k")) == (DENIED, OK)
    if "deleted" in events:
        await world.admin("DeleteUser", name=FIRST)
    assert logins.resolve_user(world.node.meta.view, "a", with_former=True) == FIRST
    second = await join(world, SECOND, "a")
    assert await second.get("one/a/k") == DENIED
    await world.admin("SetUser", name=SECOND, inherit_login=True)
    await report_login(world, SECOND, "a")
    assert await second.get("one/a/k") == OK
    assert await first.get("one/a/k") != OK


async def test_commands_for_a_missing_local_user_spare_the_person_with_that_login(world):
    person = await join(world, FIRST, "a")
    for method, fields in (("DeleteUser", {}), ("SetUser", {"enabled": False})):
        with pytest.raises(NotFound):
            await world.admin(method, name="a", **fields)
    await world.user("a")
    await world.admin("DeleteUser", name="a")
    for method, fields in (("GetUser", {"name": "a"}), ("DetachIamPolicy", {"name": "homes", "users": ["a"]})):
        with pytest.raises(NotFound):
            await world.admin(method, **fields)
    assert await person.get("one/a/k") == OK
    await world.admin("DeleteUser", name="ldap:a")
    assert await person.get("one/a/k") != OK


async def test_login_never_hides_a_local_user_or_guesses_between_people(world):
    await join(world, FIRST, "Owner")
    assert [(await world.admin("GetUser", name=name)).name for name in ("owner", "ldap:owner")] == ["owner", FIRST]
    await join(world, SECOND, "owner")
    with pytest.raises(InvalidArgument, match=f"{FIRST}.*{SECOND}"):
        await world.admin("DeleteUser", name="ldap:owner")
    assert logins.read_username({LDAP_LOGIN: "ann/private"}) == ""
