"""`access who` and `access of` find every grant, with its keys, conditions and reason."""

import json
from fnmatch import fnmatchcase
from functools import partial
from itertools import product
from unittest.mock import Mock

import pytest

from dwd.api.admin.access_review import AccessReview
from dwd.base.errors import Conflict, NotFound, Unavailable
from dwd.meta.core.shard.queries import ListVersions
from dwd.objects import object_access
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, decide_access
from dwd.objects.access.document import read_policy
from dwd.objects.access.effective import ANY_MEMBER, find_effective_grants
from dwd.objects.access.rights import Rights
from dwd.objects.authorisation import build_access_request
from dwd.objects.values import Caller
from dwd.runtime.turns import run_in_steps
from tests.support.fakes.iam import OK, iam_world, policy, share

RULES = BucketRules(owner="owner")
OFFICE = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}


def statement(effect, resource, condition=None, action="GetObject"):
    """A resource that starts with ! is a NotResource."""
    element = {"NotResource" if resource[0] == "!" else "Resource": f"arn:aws:s3:::{resource.lstrip('!')}"}
    return {"Effect": effect, "Action": f"s3:{action}", **element, **({"Condition": condition} if condition else {})}


async def review(*statements, user="ann"):
    document = json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()
    rights = Rights(attached=await run_in_steps(read_policy(document, None)))
    caller = Caller(user=user, access_key="", admin=False, rights=rights)
    request = build_access_request(caller, Action.LIST_BUCKET, "one")
    return caller, await run_in_steps(find_effective_grants(request, RULES))


async def test_listed_keys_are_those_that_the_evaluator_allows():
    patterns = ["*", "o*", "two/*", "one/a/*", "one/a/b/*", "*/b/*", "o?e/*.jpg", "one/a/k", "one/${aws:username}/*"]
    patterns += [f"!{pattern}" for pattern in patterns]
    for allowed, denied in product(patterns, repeat=2):
        caller, grants = await review(statement("Allow", allowed), statement("Deny", denied))
        for key in ("k", "a/k", "a/k.jpg", "a/b/k", "a/c/b/k", "b/k", "b/k.jpg", "ann/k", "bob/k"):
            is_listed = any(
                fnmatchcase(key, grant.keys) and not any(fnmatchcase(key, but) for but in grant.except_keys)
                for grant in grants
            )
            decision = decide_access(build_access_request(caller, Action.GET_OBJECT, "one", key), RULES)
            assert is_listed == decision.allowed, (allowed, denied, key, grants)


async def test_conditions_on_the_request_are_reported():
    _, (grant,) = await review(statement("Allow", "one/a/*", OFFICE), statement("Deny", "*", OFFICE))
    assert grant.conditions == (
        "if aws:sourceip IpAddress 10.0.0.0/8",
        "unless aws:sourceip IpAddress 10.0.0.0/8 (statement 2)",
    )
    _, (grant,) = await review(statement("Allow", "one", {"StringLike": {"s3:prefix": "a/*"}}, "ListBucket"))
    assert (grant.access, grant.conditions) == (("list",), ("if s3:prefix StringLike a/*",))


async def test_conditions_on_the_caller_are_decided():
    only_ann = statement("Allow", "*", {"StringEquals": {"aws:username": "ann"}})
    assert [grant.conditions for grant in (await review(only_ann))[1]] == [()]
    assert (await review(only_ann, user="bob"))[1] == []


async def test_folder_named_by_a_claim_is_conditional_for_a_role():
    home = statement("Allow", "one/${jwt:sub}/*")
    _, (grant,) = await review(home, user="role/web")
    assert (grant.keys, grant.conditions) == ("*/*", ("if the resource is one/${jwt:sub}/*",))
    assert (await review(home))[1] == []


async def test_reading_versions_counts_when_only_the_current_object_is_denied():
    _, (grant,) = await review(statement("Allow", "*", action="GetObject*"), statement("Deny", "*"))
    assert grant.access == ("read",)


@pytest.mark.slow
async def test_every_source_is_listed_on_pages_of_any_size(tmp_path):
    async with iam_world(tmp_path) as world:
        ann, owner = await world.user("ann"), await world.key("owner")
        await world.admin("CreateUser", name="nobody")
        await world.admin("AttachIamPolicy", name="readonly", users=["owner"])
        await world.admin("CreateIamGroup", name="team", users=["ann"], policies=["readonly"])
        await world.admin("CreateIamRole", name="job", users=["ann"], policies=["writeonly"])
        await owner.call("delete_public_access_block", Bucket="one")
        await owner.call("delete_bucket_ownership_controls", Bucket="one")
        await owner.call("put_bucket_acl", Bucket="one", GrantRead="id=ann")
        public = policy(("Allow", "GetObject", "one/a/*"), Principal="*")
        await owner.call("put_bucket_policy", Bucket="one", Policy=public)
        await world.admin("SetUser", name="ann", enabled=False)
        for key in ("b/k", "c"):
            await owner.call("put_object", Bucket="one", Key=key, GrantWriteACP="id=ann")

        whole = await world.admin("ListBucketGrants", bucket="one")
        assert [(grant.principal, grant.source, *grant.access) for grant in whole.grants] == [
            ("anonymous", "public", "read"),
            ("operator/operator", "operator", "list", "read", "write", "delete", "administer"),
            ("role/job", "policy", "write"),
            ("user/ann", "acl", "list"),
            ("user/ann", "group", "read"),
            ("user/ann", "role", "write"),
            ("user/owner", "ownership", "list", "read", "write", "delete", "administer"),
            ("user/owner", "policy", "read"),
            ("user/ann", "object", "administer"),
            ("user/ann", "object", "administer"),
        ]
        assert {grant.principal for grant in whole.grants if grant.inactive} == {"user/ann"}
        own = await world.admin("ListUserGrants", user="ann")
        assert (own.inactive, own.access_keys) == ("the user is disabled", [ann.key])
        assert [grant.source for grant in own.grants if grant.bucket == "two"] == ["group", "role"]
        for method, field, name, reply in (
            ("ListBucketGrants", "bucket", "one", whole),
            ("ListUserGrants", "user", "ann", own),
        ):
            pages = [await world.admin(method, limit=1, **{field: name})]
            while pages[-1].next_after:
                pages.append(await world.admin(method, limit=1, after=pages[-1].next_after, **{field: name}))
            assert len(pages) > 2
            assert [grant for page in pages for grant in page.grants] == list(reply.grants)
            with pytest.raises(NotFound):
                await world.admin(method, **{field: "missing"})


async def test_home_folders_are_listed_for_members_who_have_not_signed_in():
    _, (grant,) = await review(statement("Allow", "one/${ldap:username}/*"), user=ANY_MEMBER)
    assert grant.conditions == ("if the resource is one/${ldap:username}/*",)


async def list_grants(world, *sources):
    grants = (await world.admin("ListBucketGrants", bucket="one")).grants
    return [(grant.principal, grant.key_pattern, *grant.access) for grant in grants if grant.source in sources]


async def test_acls_and_owners_of_all_versions_are_listed(tmp_path, monkeypatch):
    monkeypatch.setattr(object_access, "ListVersions", partial(ListVersions, limit=2))
    async with iam_world(tmp_path) as world:
        ann, owner = await world.user("ann"), await world.key("owner")
        await owner.call("delete_public_access_block", Bucket="one")
        await owner.call("delete_bucket_ownership_controls", Bucket="one")
        await owner.call("put_bucket_versioning", Bucket="one", VersioningConfiguration={"Status": "Enabled"})
        await owner.call("put_bucket_acl", Bucket="one", GrantWrite="id=ann")
        await owner.call("put_bucket_policy", Bucket="one", Policy=policy(("Deny", "Get*", "one/no"), Principal="*"))
        for key, acl in [("no", "public-read"), ("old", "public-read"), *[("old", "private")] * 3]:
            await owner.call("put_object", Bucket="one", Key=key, ACL=acl)
        await owner.call("put_object", Bucket="one", Key="users", ACL="authenticated-read")
        await ann.put("one/anns")
        private = [("user/ann", "anns", "read", "administer")]
        assert await list_grants(world, "object", "public") == [
            *private,
            ("anonymous", "old", "read"),
            ("authenticated", "users", "read"),
        ]
        assert [await ann.get(f"one/{key}") == OK for key in ("anns", "no", "users")] == [True, False, True]
        own = (await world.admin("ListUserGrants", user="ann")).grants
        assert [grant.key_pattern for grant in own if grant.source == "object"] == ["anns", "old", "users"]

        block = {"IgnorePublicAcls": True}
        await owner.call("put_public_access_block", Bucket="one", PublicAccessBlockConfiguration=block)
        assert await list_grants(world, "object", "public") == private


async def test_review_fails_when_objects_with_acls_cannot_be_listed(tmp_path, monkeypatch):
    async def refuse(*_arguments, **_options):
        raise Unavailable("restore.not_here_yet", "it is being restored")

    monkeypatch.setattr(object_access, "require_listable_prefix", refuse)
    async with iam_world(tmp_path) as world:
        assert await list_grants(world, "ownership")
        await (await world.key("owner")).call("delete_bucket_ownership_controls", Bucket="one")
        for method, fields in (("ListBucketGrants", {"bucket": "one"}), ("ListUserGrants", {"user": "owner"})):
            with pytest.raises(Unavailable):
                await world.admin(method, **fields)


async def test_grants_of_a_user_name_the_buckets_whose_objects_are_in_another_region(tmp_path, monkeypatch):
    async with iam_world(tmp_path) as world:
        await (await world.key("owner")).call("delete_bucket_ownership_controls", Bucket="one")
        whole = await world.admin("ListUserGrants", user="owner")
        elsewhere = Conflict("geo.bucket_elsewhere", "one is stored in us")
        monkeypatch.setattr(object_access, "require_listable_prefix", Mock(side_effect=elsewhere))
        reply = await world.admin("ListUserGrants", user="owner")
        assert {grant.bucket for grant in reply.grants} == {"one", "two"}
        assert (reply.grants, reply.notes) == (whole.grants, ["objects' ACLs were not read: one is stored in us"])


async def test_link_is_listed_until_it_ends(tmp_path):
    async with iam_world(tmp_path) as world:
        owner = await world.key("owner")
        revoked, short, long = [await share(world, "one", "a/k", seconds) for seconds in (900, 60, 901)]
        await share(world, "two", "a/k")
        await world.admin("UnshareObject", link_id=revoked.link_id)
        assert set(await list_grants(world, "link")) == {
            (f"link/{one.link_id}", "a/k", "read") for one in (short, long)
        }
        world.clock.seconds += 100
        assert await list_grants(world, "link") == [(f"link/{long.link_id}", "a/k", "read")]
        await world.admin("DeleteAccessKey", id=owner.key)
        assert await list_grants(world, "link") == []


@pytest.mark.slow
async def test_grants_of_a_user_are_listed_although_a_bucket_is_deleted_meanwhile(tmp_path, monkeypatch):
    async def delete_and_find(*arguments):
        if world.context.meta.view.bucket("gone"):
            await owner.call("delete_bucket", Bucket="gone")
        return await find_grants(*arguments)

    async with iam_world(tmp_path) as world:
        owner, find_grants = await world.key("owner"), AccessReview.find_grants
        await owner.call("create_bucket", Bucket="gone")
        monkeypatch.setattr(AccessReview, "find_grants", delete_and_find)
        assert {"one", "two"} <= {grant.bucket for grant in (await world.admin("ListUserGrants", user="owner")).grants}
