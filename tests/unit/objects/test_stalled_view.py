"""Requests to a node whose replica of the control group cannot apply entries, as with a full disk.

A request succeeds through another node, or is refused before its deadline and changes nothing.
"""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock, patch

import pytest

from dwd.api.admin import iam, users
from dwd.api.admin.rpc.iam import IamServicer
from dwd.api.admin.rpc.middleware import calls
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.api.iam.handler import IamApi
from dwd.api.s3.minio.endpoints import render_admin_error
from dwd.api.s3.sts.dispatch import render_iam_error
from dwd.base import notifications
from dwd.base.errors import NoSpace, Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.base.seen import ANYTHING
from dwd.features.ldap.store import LdapStore
from dwd.features.ldap.sync import SyncPass
from dwd.meta import freshness
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.documents import ENABLED, VERSIONING
from dwd.meta.core.control.iam.entities import FROM_LDAP, LDAP_LOGIN, LDAP_SUSPENDED, Entity, build_edit
from dwd.meta.core.control.rows import BucketState, TokenRole
from dwd.meta.replicated.records import DEFAULT, ReplicatedRecords
from dwd.meta.trash.buckets import list_deleted_buckets
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Interface, Request
from dwd.node.gateway_workers.daemon.rpc_handler import WorkerRpcHandler
from dwd.node.gateway_workers.worker.metadata import ConsensusProxy, DaemonFreshness, DaemonPeer
from dwd.node.processes.calls import IpcCall
from dwd.objects.access.stored_format import BLOCK, POLICY
from dwd.objects.access_port import PolicyEdit
from dwd.objects.access_rules import Rules
from dwd.objects.at_rest import ObjectKeys
from dwd.objects.bodies import GivenBody
from dwd.objects.context import Context
from dwd.objects.documents import store_document
from dwd.objects.iam.stand_in import STAND_IN, StandIn, stands_in_for_minio
from dwd.objects.notifications.outboxes import read_subscriptions
from dwd.objects.quotas import Quotas
from dwd.objects.service import ObjectService
from dwd.objects.setting_history import AT_REST, read_history
from dwd.objects.trash import keep_deleted_buckets, restore_bucket
from dwd.objects.values import Caller, ObjectHeaders
from dwd.pb.admin.v1 import iam_pb2
from tests.support.fakes.meta_nodes import CLOCK, Node, soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.waiting import PATIENCE_SECONDS

pytestmark = pytest.mark.slow
OWNER, BUCKET = Caller(user="u", access_key="", admin=True), "bkt"
PUBLIC = b'{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bkt/*"}]}'


@dataclass
class Stalled:
    """A follower whose disk fills up with the next entry, and the leader's client."""

    node: Node
    context: Context
    objects: ObjectService
    leader: MetaClient

    def fill_disk(self) -> None:
        self.node.host._engine.replicas[CONTROL_GROUP].applier.machine.apply = self._refuse

    def free_disk(self) -> None:
        del self.node.host._engine.replicas[CONTROL_GROUP].applier.machine.apply

    async def read_stored(self, bucket: str = BUCKET):
        await self.leader.refresh_view(deadline=soon())
        return self.leader.view.documents(bucket)

    def build_admin_context(self):
        ring = self.context.keys.keyring
        return SimpleNamespace(meta=self.node.client, keyring=lambda: ring, deadline=soon, clock=CLOCK)

    def _refuse(self, _entries):
        raise NoSpace("t.full", "no space left on its disk")


def build_request():
    return calls.build_request(Request(door=Interface.GRPC, id="1"), "Admin/CreateUser")


async def call_admin(method):
    return await calls.run_unary(Middleware(), build_request(), iam_pb2.IamName(), lambda _: method())


@pytest.fixture
async def stalled(tmp_path, monkeypatch) -> AsyncIterator[Stalled]:
    monkeypatch.setattr("dwd.meta.router.LOCAL_SECONDS", 0.1)
    monkeypatch.setattr(freshness, "WAIT_SECONDS", 0.3)
    monkeypatch.setattr(freshness, "FRESHNESS_SECONDS", 2.0)
    async with object_node(tmp_path, count=3) as first:
        nodes = first.groups.peers._nodes.values()
        leader = next(node for node in nodes if node.host.leads(CONTROL_GROUP))
        node = next(node for node in nodes if node is not leader)
        meta = node.client
        keys, quotas = ObjectKeys(first.ring, meta.view), Quotas(meta, CLOCK)
        context = replace(first.context, meta=meta, keys=keys, rules=Rules(meta), quotas=quotas)
        if meta is not first.context.meta:
            keep_deleted_buckets(context)
        await meta.refresh_view(deadline=soon())
        objects = ObjectService(context)
        await objects.create_bucket(OWNER, BUCKET, deadline=soon())
        await meta.refresh_view(deadline=soon())
        yield Stalled(node, context, objects, leader.client)


async def test_document_is_acknowledged_once_the_old_one_is_no_longer_trusted(stalled):
    stalled.fill_disk()
    await stalled.objects.set_document(OWNER, BUCKET, "cors", b"new", deadline=soon())
    with pytest.raises(Unavailable, match="is stale"):
        await stalled.node.client.freshness.ensure()  # as authentication does
    assert (await stalled.read_stored())["cors"] == b"new"
    stalled.free_disk()
    await stalled.node.client.refresh_view(deadline=soon())
    await stalled.objects.set_document(OWNER, BUCKET, "cors", b"newer", deadline=soon())
    assert stalled.node.client.view.documents(BUCKET)["cors"] == b"newer"


async def test_history_names_a_replaced_document_that_this_node_has_not_seen(stalled):
    stalled.fill_disk()
    await stalled.leader.set_bucket_document(BUCKET, "cors", b"unseen", fenced=False, deadline=soon())
    await stalled.objects.set_document(OWNER, BUCKET, "cors", b"new", deadline=soon())
    assert [change.before for change in read_history(await stalled.read_stored())] == [b"unseen"]


async def test_compression_is_changed_and_recorded(stalled):
    stalled.fill_disk()
    assert (await stalled.objects.set_bucket_at_rest(OWNER, BUCKET, compression=7, deadline=soon())).compression == 7
    assert not stalled.node.client.freshness.is_fresh()
    assert [change.kind for change in read_history(await stalled.read_stored())] == [AT_REST]


async def test_shards_get_notification_rules(stalled):
    rule = notifications.Rule(rule_id="a", form="TopicConfiguration", webhook="hook", events=("s3:ObjectCreated:*",))
    rules = notifications.encode_rules((rule,))
    stalled.fill_disk()
    await store_document(stalled.context, BUCKET, notifications.KIND, rules, deadline=soon())
    assert BUCKET in await read_subscriptions(stalled.leader, *stalled.leader.shards(), deadline=soon())


async def test_removing_a_public_policy_restores_the_block(stalled):
    edit = PolicyEdit(document=PUBLIC, seen=ANYTHING, allow_public=True)
    await stalled.objects.access.edit_policy(OWNER, BUCKET, edit, deadline=soon())
    assert {POLICY, BLOCK} <= (await stalled.read_stored()).keys()
    stalled.fill_disk()
    await stalled.objects.access.remove_policy(OWNER, BUCKET, deadline=soon())
    assert not {POLICY, BLOCK} & (await stalled.read_stored()).keys()


async def test_new_bucket_gets_all_its_documents_with_one_wait(stalled):
    documents, copy = {VERSIONING: ENABLED, "tagging": b"tags"}, stalled.node.client.freshness
    stalled.fill_disk()
    with patch.object(copy, "_confirm_freshness", wraps=copy._confirm_freshness) as confirm:
        await stalled.objects.create_bucket(OWNER, "new", documents=documents, deadline=soon())
    assert documents.items() <= (await stalled.read_stored("new")).items()
    assert confirm.await_count == 1


async def test_deletion_and_listing_are_refused_early_and_change_nothing(stalled):
    stalled.fill_disk()
    async with asyncio.timeout(PATIENCE_SECONDS / 2):
        with pytest.raises(Unavailable, match="no space left"):
            await stalled.objects.delete_bucket(OWNER, BUCKET, deadline=soon())
        with pytest.raises(Unavailable, match="no space left"):
            await stalled.objects.list_bucket_page(OWNER, limit=10, deadline=soon())
    await stalled.leader.refresh_view(deadline=soon())
    assert stalled.leader.view.bucket(BUCKET).state is BucketState.ACTIVE


async def test_secret_of_a_committed_key_is_returned(stalled):
    context = stalled.build_admin_context()
    await users.create_user(context, "ann", admin=False)
    stalled.fill_disk()
    key = await users.create_access_key(context, "ann", expires_unix_ms=CLOCK.unix_ms() + 3_600_000)
    assert not stalled.node.client.freshness.is_fresh()
    await stalled.read_stored()
    assert stalled.leader.view.access_key(key.id).key.user == "ann"


async def test_committed_record_is_acknowledged(stalled):
    stalled.fill_disk()
    await ReplicatedRecords(STAND_IN, meta=stalled.node.client, clock=CLOCK).put(DEFAULT, StandIn())
    assert not stalled.node.client.freshness.is_fresh()
    await stalled.read_stored()
    assert stands_in_for_minio(stalled.leader.view)


async def test_reply_that_needs_the_view_is_an_error_that_names_the_commit(stalled):
    stalled.fill_disk()
    request = iam_pb2.IamGroup(name="readers", policies=["readonly"])
    with pytest.raises(Unavailable, match=r"was committed, but .*no space left"):
        await call_admin(partial(IamServicer(stalled.build_admin_context()).CreateIamGroup, request, None))
    await stalled.read_stored()
    assert stalled.leader.view.iam_attributes(Entity.GROUP, "readers")


async def restore_deleted_bucket(stalled):
    await stalled.objects.put(OWNER, BUCKET, "k", GivenBody(b"x"), headers=ObjectHeaders(), deadline=soon())
    await stalled.objects.delete(OWNER, BUCKET, "k", deadline=soon())
    await stalled.objects.delete_bucket(OWNER, BUCKET, deadline=soon())
    await stalled.node.client.refresh_view(deadline=soon())
    (deleted,) = await list_deleted_buckets(stalled.node.client.view, BUCKET)
    return partial(restore_bucket, stalled.context, deleted, deadline=soon())


async def delete_user_with_grant(stalled):
    context = stalled.build_admin_context()
    await users.create_user(context, "ann", admin=False)
    policy = PUBLIC.replace(b'"*"', b'{"AWS":"arn:aws:iam:::user/ann"}')
    await store_document(stalled.context, BUCKET, POLICY, policy, deadline=soon())
    return partial(users.delete_user, context, "ann")


async def create_role(stalled):
    return partial(iam.create_entity, stalled.build_admin_context(), Entity.ROLE, "reader", {})


async def issue_token(stalled):
    sign_on = SingleSignOn(stalled.build_admin_context())
    return partial(sign_on.issue_token, "ann", "ann", TokenRole.ADMIN, is_current=lambda: True)


async def unmap_people(stalled):
    context, mapped = stalled.build_admin_context(), {LDAP_LOGIN: "ann", "policy:readonly": FROM_LDAP}
    await users.create_user(context, "ann", admin=False)
    await iam.commit_iam_edits(context, build_edit(Entity.USER, "ann", mapped))
    return LdapStore(context).unmap_people


async def sync_people(stalled):
    context, config = stalled.build_admin_context(), MagicMock(**{"__eq__.return_value": True})
    context.note_event = Mock()
    await users.create_user(context, "ann", admin=False)
    return partial(SyncPass(context, Mock(), config)._commit, {"ann": {LDAP_SUSPENDED: "disabled"}})


@pytest.mark.parametrize(
    "prepare", [restore_deleted_bucket, delete_user_with_grant, create_role, issue_token, unmap_people, sync_people]
)
async def test_call_of_several_steps_stops_and_names_its_commit(stalled, prepare):
    call = await prepare(stalled)
    await stalled.node.client.refresh_view(deadline=soon())
    stalled.fill_disk()
    with pytest.raises(Unavailable, match=r"was committed, but .*no space left"):
        await call_admin(call)


async def test_nested_call_names_a_commit_once_even_if_it_has_arrived(stalled):
    meta, command = stalled.node.client, SetSetting(name="unused", value="1")

    async def change():
        await call_admin(partial(meta.control, command, deadline=soon()))
        await meta.refresh_view(deadline=soon())
        stalled.fill_disk()
        await stalled.leader.checkpoint(CONTROL_GROUP, deadline=soon())
        await meta.refresh_view(deadline=soon())

    with pytest.raises(Unavailable, match=r"^a change was committed, but this node's"):
        await call_admin(partial(call_admin, change))


async def test_refusal_names_no_commit_that_preceded_the_method(stalled):
    stalled.fill_disk()
    await stalled.node.client.control(SetSetting(name="unused", value="1"), deadline=soon())
    with pytest.raises(Unavailable, match=r"^this node's .*no space left"):
        await call_admin(partial(stalled.node.client.refresh_view, deadline=soon()))


async def test_later_step_of_a_stream_names_its_commit(stalled):
    async def recover(_message):
        yield iam_pb2.IamName()
        await stalled.node.client.control(SetSetting(name="unused", value="1"), deadline=soon())
        await stalled.node.client.refresh_view(deadline=soon())

    replies = calls.run_server_stream(Middleware(), build_request(), iam_pb2.IamName(), recover)
    stalled.fill_disk()
    await anext(replies)
    with pytest.raises(Unavailable, match="was committed, but"):
        await anext(replies)


async def test_iam_api_names_its_commit(stalled):
    create = await create_role(stalled)
    stalled.fill_disk()
    with pytest.raises(Unavailable) as refused:
        await IamApi(stalled.build_admin_context()).run_change(lambda _: create(), None)
    for render in (render_iam_error, render_admin_error):
        assert b"A change was committed" in render(refused.value, "1")[1]


async def test_gateway_worker_is_refused_early(stalled):
    metadata = Mock(host=stalled.node.host, client=stalled.node.client, **{"databases.generation_number": lambda _: 1})
    handler = WorkerRpcHandler(
        Mock(), metadata, Mock(), Mock(), Mock(), Mock(), running=Mock(), await_first_check=Mock()
    )
    handlers, counters = handler.handlers(Mock(spawn=lambda work, **_: work.close() or Mock())), Mock()
    line = Mock(call=lambda verb, group, payload, deadline: handlers[verb](IpcCall(group, payload, deadline)))
    daemon = DaemonPeer(line, counters, Mock())
    copy = DaemonFreshness(ConsensusProxy(Mock(), daemon, Mock(), Mock()), daemon, CLOCK)
    await copy.refresh(soon())
    counters.look.assert_called()
    stalled.fill_disk()
    await stalled.leader.set_bucket_document(BUCKET, "cors", b"unseen", fenced=False, deadline=soon())
    async with asyncio.timeout(PATIENCE_SECONDS / 2):
        with pytest.raises(Unavailable, match="no space left"):
            await copy.refresh(soon())


async def test_queued_iam_change_is_not_planned_from_an_expired_view(stalled):
    handler = IamApi(stalled.build_admin_context())

    async def change(name):
        await store_document(stalled.context, BUCKET, name, b"new", deadline=soon())

    stalled.fill_disk()
    first, second = await asyncio.gather(
        handler.run_change(change, "cors"), handler.run_change(change, "website"), return_exceptions=True
    )
    assert first is None
    assert isinstance(second, Unavailable)
    assert "website" not in await stalled.read_stored()
