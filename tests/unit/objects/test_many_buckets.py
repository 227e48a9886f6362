"""With many buckets, listings and checks read the buckets that they concern, and give the results of reading all."""

import json
from dataclasses import replace
from unittest.mock import Mock

import pytest

from dwctl.buckets import iter_buckets
from dwd.api.admin.rpc.servicer import AdminServicer
from dwd.base.policy import Goal
from dwd.base.work import run_to_completion
from dwd.blocks.placement.goals import GOAL, group_buckets_by_policy, list_buckets_with_goal, policy_of
from dwd.meta.core.control import bucket_names, commands, read
from dwd.objects.access.document import read_policy
from dwd.objects.access.rights import Rights
from dwd.objects.access.stored_format import BLOCK, POLICY, REMOVED
from dwd.objects.iam import policy_index
from dwd.objects.iam.policy_index import PolicyIndex
from dwd.objects.values import Caller
from dwd.pb.admin.v1 import admin_pb2
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node

ADMIN = Caller(user="u", access_key="", admin=True)
ANN = Caller(user="ann", access_key="", admin=False)
NAMES = [f"{team}-{number}" for team in ("blue", "green", "red") for number in range(4)]


async def send(node, command):
    await node.meta.control(command, deadline=soon())


async def grant(node, bucket, user, **more):
    statement = {"Effect": "Allow", "Principal": {"AWS": user}, "Action": "s3:ListBucket", **more}
    document = json.dumps({"Statement": [statement | {"Resource": f"arn:aws:s3:::{bucket}"}]})
    await send(node, commands.SetBucketDocument(bucket=bucket, kind=POLICY, document=document.encode()))


async def list_names(node, caller, **page):
    return [bucket.name for bucket in await node.service.list_bucket_page(caller, deadline=soon(), **page)]


def with_policy(**resource):
    document = json.dumps({"Statement": [{"Effect": "Allow", "Action": "s3:ListBucket", **resource}]})
    return replace(ANN, rights=Rights(attached=run_to_completion(read_policy(document.encode(), None))))


@pytest.fixture
async def node(tmp_path, monkeypatch):
    monkeypatch.setattr(bucket_names, "PAGE_DOCUMENTS", 3)
    async with object_node(tmp_path) as node:
        await send(node, commands.CreateUser(name="ann"))
        for name in NAMES:
            await send(
                node, commands.CreateBucket(name=name, owner="ann" if name == "green-1" else "u", profile="auto")
            )
            await send(node, commands.SetBucketDocument(bucket=name, kind="cors", document=b"ann"))
            await grant(node, name, "ann" if name == "red-3" else "u")
        yield node


@pytest.fixture
def decoded(monkeypatch):
    """Returns a function that gives the names of the buckets whose rows were decoded since its last call."""
    spy = Mock(wraps=read._decode_bucket)
    monkeypatch.setattr(read, "_decode_bucket", spy)

    def take():
        names = {call.args[0][0] for call in spy.mock_calls}
        spy.reset_mock()
        return names

    return take


async def test_page_of_buckets_reads_only_that_page(node, decoded):
    assert await list_names(node, ADMIN, limit=2) == NAMES[:2]
    assert decoded() == set(NAMES[:2])
    assert await list_names(node, ADMIN, prefix="green", after="green-0", limit=2) == ["green-1", "green-2"]
    assert decoded() == {"green-1", "green-2"}
    for prefix in ("", "red-3", "g", "gz", "grü", " ", "\0"):
        assert await list_names(node, ADMIN, prefix=prefix) == [name for name in NAMES if name.startswith(prefix)]


async def test_listing_of_a_user_reads_only_the_buckets_that_may_be_theirs(node, decoded):
    assert await list_names(node, ANN) == ["green-1", "red-3"]
    assert decoded() == {"green-1", "red-3"}
    assert await list_names(node, ANN, after="green-1") == await list_names(node, ANN, prefix="red") == ["red-3"]


async def test_listing_shows_what_the_callers_policies_and_conditions_grant(node):
    await grant(node, "red-0", "*", Condition={"StringLike": {"aws:username": "a*"}})
    await send(node, commands.SetBucketDocument(bucket="red-0", kind=BLOCK, document=REMOVED))
    others = ["green-1", "red-0", "red-3"]
    assert await list_names(node, with_policy(Resource="arn:aws:s3:::blue-*")) == NAMES[:4] + others
    assert await list_names(node, with_policy(Resource="arn:aws:s3:::blue-*"), prefix="blue-2") == ["blue-2"]
    assert await list_names(node, with_policy(Resource="arn:aws:s3:::*e-2")) == ["blue-2", *others]
    assert await list_names(node, with_policy(NotResource="arn:aws:s3:::blue-*")) == NAMES[4:]


async def test_buckets_are_grouped_by_policy_and_goal_without_reading_their_rows(node, decoded):
    view = node.meta.view
    await send(node, commands.SetSetting(name=GOAL.key(bucket="red-1"), value="node"))
    assert list_buckets_with_goal(view) == ["red-1"]
    await send(node, commands.SetSetting(name=GOAL.key(), value="device"))
    await send(node, commands.SetSetting(name=GOAL.key(bucket="blue-0"), value=Goal.NONE.value))
    await send(node, commands.SetBucketPolicy(name="red-2", profile="rs-4-2"))
    grouped = {name: policy for policy, names in group_buckets_by_policy(view).items() for name in names}
    assert decoded() == {"red-2"}
    assert grouped == {row.name: policy_of(row, view.topology()) for row in view.buckets()}


async def test_policy_index_parses_only_policies_that_changed_or_have_conditions(node, monkeypatch):
    parse, index = Mock(wraps=read_policy), PolicyIndex(lambda policy: sorted(policy.keys))
    monkeypatch.setattr(policy_index, "read_policy", parse)
    await grant(node, "red-0", "u", Condition={"Bool": {"aws:SecureTransport": "true"}})
    assert await index.read(node.meta.view) == [("bucket", "red-0", ["aws:securetransport"])]
    await grant(node, "red-1", "u", Condition={"StringEquals": {"aws:SourceVpc": "v"}})
    assert [name for _, name, _ in await index.read(node.meta.view)] == ["red-0", "red-1"]
    await grant(node, "red-0", "u")
    assert await index.read(node.meta.view) == [("bucket", "red-1", ["aws:sourcevpc"])]
    assert [call.args[1] for call in parse.mock_calls] == ["red-0", "red-1", "red-0"]


async def test_admin_api_lists_buckets_by_page_within_the_operators_scope(node):
    servicer = AdminServicer.__new__(AdminServicer)
    servicer._context = Mock(meta=node.meta)

    async def ask(scope=(), **fields):
        rows, more = await servicer._list_buckets(admin_pb2.ListBucketsRequest(**fields), soon(), scope)
        return [row.name for row in rows], more

    assert await ask() == (NAMES, False)
    assert await ask(limit=5) == (NAMES[:5], True)
    assert await ask(limit=5, after=NAMES[6]) == (NAMES[7:], False)
    assert await ask(["red-*"], limit=3) == (NAMES[8:11], True)


def test_dwctl_follows_the_pages():
    def reply(names, next_after=""):
        return admin_pb2.ListBucketsReply(buckets=[{"name": name} for name in names], next_after=next_after)

    client = Mock(pb=admin_pb2, ask=Mock(side_effect=[reply("ab", "b"), reply("c")]))
    assert [bucket.name for bucket in iter_buckets(client)] == list("abc")
    asked = [(call.args[1].after, call.args[1].limit) for call in client.ask.mock_calls]
    assert asked == [("", 1_000), ("b", 1_000)]
