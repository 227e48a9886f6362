"""A user may do what policies, ACLs and an ownership given by an operator allow, and nothing else."""

import pytest

from dwd.api.admin import bucket_owner, iam
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.formats.bucket_owners import OWNERS, encode_owners
from dwd.features.upgrade.user_rights import UserRights
from dwd.meta.core.command_versions import needed_version
from dwd.meta.core.control.commands import ChangeIam, CreateBucket, CreateUser
from dwd.meta.core.control.iam.entities import LDAP_LOGIN, NO_NEW_BUCKETS, YES, Entity, build_edit
from dwd.objects.access.owner_grant import is_owner_granted
from tests.support.fakes.iam import DENIED, OK, iam_world, policy
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import federation

pytestmark = pytest.mark.slow
OWN = "_own-buckets"
PERSON = "ldap-00000000-0000-0000-0000-000000000001"


@pytest.fixture
async def world(tmp_path, monkeypatch):
    async def list_no_system_buckets(*_):
        return ()

    monkeypatch.setattr(type(bucket_owner.SYSTEM_BUCKETS), "load_active", list_no_system_buckets)
    monkeypatch.setattr("dwd.objects.iam.directory.has_directory", lambda _: True)
    async with iam_world(tmp_path) as world:
        yield world


async def list_policies(world, user):
    return list((await world.admin("GetUser", name=user)).policies)


async def store_as_release_1_5(world, user, attributes, *buckets):
    """Makes a user and its buckets with the commands of that release, as its stores, backups and regions do."""
    client, meta = await world.user(user), world.node.meta
    await meta.control(ChangeIam(edits=(build_edit(Entity.USER, user, attributes),)), deadline=soon())
    for name in buckets:
        await meta.control(CreateBucket(name=name, owner=user, profile="auto"), deadline=soon())
    await meta.refresh_view(deadline=soon())
    return client


async def probe(client, bucket):
    return {await client.code(method, Bucket=bucket) for method in ("list_objects_v2", "delete_bucket_policy")}


@pytest.mark.parametrize("route", ["policy", "group", "inline"])
async def test_first_policy_replaces_the_default_for_good(world, route):
    ann = await world.user("ann")
    assert [await ann.code("create_bucket", Bucket="mine"), await ann.put("mine/k")] == [OK, OK]
    assert await list_policies(world, "ann") == [OWN]
    assert "ann" in (await world.admin("GetIamPolicy", name=OWN)).users

    await world.admin("CreateIamGroup", name="readers", policies=["readonly"])
    attribute, value = {
        "policy": ("policy:readonly", YES),
        "group": ("group:readers", YES),
        "inline": ("inline:read", policy(("Allow", "GetObject", "*"))),
    }[route]
    assert await iam.commit_iam_edits(world.context, build_edit(Entity.USER, "ann", {attribute: value})) == ["ann"]
    assert [await ann.code("create_bucket", Bucket="more"), await ann.put("mine/k")] == [DENIED, DENIED]
    assert (await ann.get("mine/k"), await probe(ann, "mine")) == (OK, {DENIED})

    await iam.commit_iam_edits(world.context, build_edit(Entity.USER, "ann", {attribute: ""}))
    assert [await ann.code("create_bucket", Bucket="more"), await ann.get("mine/k")] == [DENIED, DENIED]
    assert (await list_policies(world, "ann"), await ann.buckets()) == ([], [])


async def test_attached_own_buckets_stays_beside_other_policies(world):
    ann = await world.user("ann")
    await world.admin("AttachIamPolicy", name=OWN, users=["ann"])
    assert not (await world.admin("AttachIamPolicy", name="readonly", users=["ann"])).lost_own_buckets
    assert await list_policies(world, "ann") == [OWN, "readonly"]
    assert [await ann.code("create_bucket", Bucket="mine"), await ann.put("mine/k")] == [OK, OK]
    assert await ann.put("one/k") == DENIED

    await world.admin("DetachIamPolicy", name=OWN, users=["ann"])
    assert await ann.put("mine/k") == DENIED
    with pytest.raises(NotFound):
        await world.admin("DetachIamPolicy", name=OWN, users=["ann"])
    with pytest.raises(InvalidArgument):
        await world.admin("AttachIamPolicy", name=OWN, groups=["any"])


async def test_shown_document_allows_what_the_built_in_policy_does(world):
    await world.admin("PutIamPolicy", name="copy", document=(await world.admin("GetIamPolicy", name=OWN)).document)
    ann = await world.user("ann")
    await world.admin("AttachIamPolicy", name="copy", users=["ann"])
    assert await ann.code("create_bucket", Bucket="mine") == OK
    assert [await ann.put("mine/k"), await ann.put("one/k")] == [OK, DENIED]


@pytest.mark.parametrize("ownership", ["BucketOwnerEnforced", "ObjectWriter"])
async def test_creator_keeps_nothing_until_an_operator_grants_the_bucket(world, ownership):
    ann = await world.user("ann")
    assert (await world.admin("AttachIamPolicy", name="readwrite", users=["ann"])).lost_own_buckets == ["ann"]
    await ann.call("create_bucket", Bucket="mine", ObjectOwnership=ownership)
    assert await ann.put("mine/k") == OK
    await world.admin("DetachIamPolicy", name="readwrite", users=["ann"])
    assert (await ann.get("mine/k"), await probe(ann, "mine"), await ann.buckets()) == (DENIED, {DENIED}, [])
    with pytest.raises(Conflict, match="cannot sign a link"):
        await bucket_owner.require_owner_can_read(world.context, "ann", "mine", "k", "")

    await world.admin("SetBucketOwner", bucket="mine", owner="ann")
    assert (await ann.get("mine/k"), await probe(ann, "mine"), await ann.buckets()) == (OK, {OK}, ["mine"])
    await world.admin("SetBucketOwner", bucket="mine", owner="ann", without_grant=True)
    assert await probe(ann, "mine") == {DENIED}


async def test_right_to_create_does_not_allow_the_first_settings(world):
    await world.admin("PutIamPolicy", name="create", document=policy(("Allow", "CreateBucket", "*")))
    ann = await world.user("ann")
    await world.admin("AttachIamPolicy", name="create", users=["ann"])
    assert await ann.code("create_bucket", Bucket="mine", ObjectOwnership="ObjectWriter") == DENIED
    assert [await ann.code("create_bucket", Bucket="mine"), await ann.put("mine/k")] == [OK, DENIED]


async def test_creator_with_own_buckets_signs_links_although_a_policy_tests_the_connection(world):
    ann = await world.user("ann")
    await ann.call("create_bucket", Bucket="mine")
    await ann.put("mine/k")
    condition = {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
    document = policy(("Deny", "GetObject", "mine/*"), Principal="*", Condition=condition)
    await ann.call("put_bucket_policy", Bucket="mine", Policy=document)
    assert await ann.get("mine/k") == OK
    await bucket_owner.require_owner_can_read(world.context, "ann", "mine", "k", "")


async def test_ownership_of_release_1_5_is_a_grant_only_where_it_gave_rights(world):
    app = await store_as_release_1_5(world, "app", {NO_NEW_BUCKETS: YES}, "data")
    person = await store_as_release_1_5(world, PERSON, {LDAP_LOGIN: "ann"}, "notes")
    assert (await probe(app, "data"), await probe(person, "notes")) == ({OK}, {DENIED})
    await world.admin("SetBucketOwner", bucket="notes", owner=PERSON)
    assert await probe(person, "notes") == {OK}

    await (await world.key("owner")).call("create_bucket", Bucket="made")
    await world.node.meta.set_bucket_document(
        "made", OWNERS, encode_owners({"owner"}, "app"), fenced=False, deadline=soon()
    )
    await world.node.meta.refresh_view(deadline=soon())
    assert await probe(app, "made") == {OK}, "a region of 1.5 has passed on a bucket that was only created"


async def test_finalizing_names_and_converts_the_users_of_release_1_5(world):
    reader = await store_as_release_1_5(world, "reader", {"policy:readonly": YES})
    app = await store_as_release_1_5(world, "app", {"policy:readonly": YES}, "data")
    await store_as_release_1_5(world, "maker", {"policy:readwrite": YES, NO_NEW_BUCKETS: YES})
    await store_as_release_1_5(world, "unchanged", {"policy:readonly": YES, NO_NEW_BUCKETS: YES})
    rights = UserRights(world.node.meta, CLOCK)
    named = [(line.split()[0], line.rpartition(": ")[2]) for line in await rights.describe()]
    assert named == [("detach", "reader"), ("keep", "app"), ("only", "maker")]

    for _ in range(2):
        await rights.convert()
    await world.admin("AttachIamPolicy", name="writeonly", users=["app"])
    policies = [await list_policies(world, name) for name in ("reader", "app", "owner")]
    assert policies == [["readonly"], [OWN, "readonly", "writeonly"], [OWN]]
    assert (await reader.code("create_bucket", Bucket="new"), await probe(app, "data")) == (DENIED, {OK})


async def test_other_regions_learn_with_the_bucket_that_it_is_no_grant(tmp_path):
    command = CreateBucket(name="mine", owner="ann", profile="auto", without_grant=True)
    assert needed_version(command) == 23
    async with federation(tmp_path, "eu", "us") as world:
        for step in (CreateUser(name="ann"), command):
            await world.sites[0].meta.control(step, deadline=soon())
        await world.converge()
        view = world.sites[1].meta.view
        assert (view.bucket("mine").owner, is_owner_granted("ann", view.documents("mine"))) == ("ann", False)
