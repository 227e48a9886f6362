"""An edit of access states what it replaces, and the public access block follows the bucket policy."""

import asyncio

import pytest

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied
from dwd.base.seen import ANYTHING
from dwd.features.apply.buckets.model import Bucket
from dwd.features.apply.buckets.writer import write_setting
from tests.support.fakes.iam import OK, iam_world, policy

READ, WRITE, DENY = (policy((*pair, "one/*")) for pair in (("Allow", "Get*"), ("Allow", "Put*"), ("Deny", "*")))
PUBLIC = policy(("Allow", "GetObject", "one/*"), Principal="*")
PRIVATE = policy(("Allow", "GetObject", "one/*"), Principal={"AWS": "owner"})
ALL_FOUR = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"]


@pytest.fixture
async def world(tmp_path):
    async with iam_world(tmp_path) as made:
        yield made


async def save_policy(world, document, **options):
    """Reads the bucket's policy and replaces it, as a form does."""
    shown = await world.admin("GetBucketConfiguration", bucket="one")
    seen = {"seen_sha256": shown.policy_sha256, "seen_block_sha256": shown.block_sha256}
    await world.admin("SetBucketPolicy", bucket="one", document=document, **(seen | options))


async def list_blocked(world):
    return list((await world.admin("ShowAccess", bucket="one")).blocked)


async def test_older_tab_cannot_remove_a_newer_deny(world):
    older = await world.admin("PutIamPolicy", name="p", document=READ)
    await world.admin("PutIamPolicy", name="p", document=DENY, seen_sha256=older.sha256)
    for seen, message in ((older.sha256, "has changed"), ("", "does not say what it replaces")):
        with pytest.raises(Conflict, match=message):
            await world.admin("PutIamPolicy", name="p", document=WRITE, seen_sha256=seen)
    await world.admin("PutIamPolicy", name="p", document=DENY, seen_sha256=older.sha256)  # a repeated request
    assert (await world.admin("GetIamPolicy", name="p")).document == DENY
    await world.admin("PutIamPolicy", name="p", document=WRITE, seen_sha256=ANYTHING)
    await world.admin("DeleteIamPolicy", name="p")
    with pytest.raises(Conflict):
        await world.admin("PutIamPolicy", name="p", document=READ, seen_sha256=older.sha256)


async def test_only_one_of_simultaneous_edits_succeeds(world):
    named = (await world.admin("PutIamPolicy", name="p", document=READ)).sha256
    await world.admin("CreateIamGroup", name="team")

    def edit(number):
        own, shared = (policy(("Deny", "Get*", f"one/{number}"), **more) for more in ({}, {"Principal": "*"}))
        return [
            world.admin("PutIamPolicy", name="p", document=own, seen_sha256=named),
            world.admin("SetIamDetails", kind="group", name="team", details={"inline_policies": {"p": own}}),
            world.admin("SetBucketPolicy", bucket="one", document=shared),
        ]

    for calls in zip(*map(edit, range(4)), strict=True):
        outcomes = await asyncio.gather(*calls, return_exceptions=True)
        assert sorted(isinstance(outcome, Conflict) for outcome in outcomes) == [False, True, True, True], outcomes


async def test_inline_policies_are_replaced_only_as_they_were_read(world):
    async def save(document, seen):
        details = {"inline_policies": {"p": document}}
        return await world.admin("SetIamDetails", kind="user", name="owner", details=details, seen_sha256=seen)

    older = (await save(READ, "")).sha256
    assert (await world.admin("ListUsers", name="owner")).users[0].details.sha256 == older
    await world.admin("AttachIamPolicy", name="readonly", users=["owner"])  # this replaces no detail
    await save(DENY, older)
    with pytest.raises(Conflict):
        await save(WRITE, older)


@pytest.mark.parametrize(
    ("name", "first", "second"),
    [("block_public_access", False, ["block_public_acls"]), ("ownership", "none", "BucketOwnerPreferred")],
)
async def test_bucket_setting_is_replaced_only_as_it_was_read(world, name, first, second):
    async def save(value, seen):
        await write_setting(world.context, "one", name, Bucket.model_validate({name: value}), seen)

    older = (await world.admin("ShowAccess", bucket="one")).sha256[name]
    await save(first, older)
    with pytest.raises(Conflict):
        await save(second, older)
    await save(second, (await world.admin("ShowAccess", bucket="one")).sha256[name])


@pytest.mark.parametrize("private", [PRIVATE, ""])
async def test_bucket_that_was_public_is_blocked_again(world, private):
    stranger = await world.user("stranger")
    await save_policy(world, PUBLIC, allow_public=True)
    assert (await stranger.get("one/a/k"), await list_blocked(world)) == (OK, ALL_FOUR[:2])
    await save_policy(world, private)
    assert await list_blocked(world) == ALL_FOUR
    with pytest.raises(PermissionDenied):
        await save_policy(world, PUBLIC)
    assert await stranger.get("one/a/k") == "AccessDenied"


async def test_s3_restores_a_lifted_block_but_leaves_an_explicit_one(world):
    owner = await world.key("owner")
    block = {"BlockPublicPolicy": True}
    await owner.call("put_public_access_block", Bucket="one", PublicAccessBlockConfiguration=block)
    await save_policy(world, PUBLIC, allow_public=True)
    await owner.call("delete_bucket_policy", Bucket="one")
    assert await list_blocked(world) == ["BlockPublicPolicy"]
    await owner.call("delete_public_access_block", Bucket="one")
    for document in (PUBLIC, PRIVATE, PUBLIC):
        await owner.call("put_bucket_policy", Bucket="one", Policy=document)
    await save_policy(world, PRIVATE, keep_block=True)
    assert await list_blocked(world) == []


async def test_operator_must_choose_to_publish_even_without_a_block(world):
    owner = await world.key("owner")
    await owner.call("delete_public_access_block", Bucket="one")
    with pytest.raises(InvalidArgument, match="makes the bucket public"):
        await save_policy(world, PUBLIC)
    await save_policy(world, PUBLIC, allow_public=True)
    await save_policy(world, "")
    assert await list_blocked(world) == ALL_FOUR[2:]


async def test_older_tab_cannot_lift_a_newer_block(world):
    await save_policy(world, PUBLIC, allow_public=True)
    older = await world.admin("GetBucketConfiguration", bucket="one")
    block = dict.fromkeys(ALL_FOUR, True)
    await (await world.key("owner")).call("put_public_access_block", Bucket="one", PublicAccessBlockConfiguration=block)
    with pytest.raises(Conflict):
        await save_policy(world, PUBLIC, allow_public=True, seen_block_sha256=older.block_sha256)
    assert await list_blocked(world) == ALL_FOUR
