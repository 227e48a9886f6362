"""Backups follow the control state by reading what changed, and reach the same result as by reading all of it."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from dwd.base.json_form import to_json
from dwd.base.settings.frameworks import ENABLED, Framework
from dwd.base.work import run_to_completion
from dwd.features.backup import control
from dwd.features.backup.capture import control_drift, scope_watcher
from dwd.features.backup.capture.control_drift import ControlDrift
from dwd.features.backup.capture.policy_cursors import control_digest
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.control import snapshot_control
from dwd.features.backup.core.control_json import Fingerprints, encode_control
from dwd.features.backup.core.saved import Scope
from dwd.meta.core.control import commands
from dwd.meta.core.control.iam.entities import Entity, IamAttribute, IamEdit, Verb
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.control.state import Part
from dwd.net.keys.access_keys import encrypt_secret, new_access_key
from tests.support.fakes.dr_node import backup_kinds, dr_node
from tests.support.fakes.meta_nodes import soon

HIPAA = ENABLED[Framework.HIPAA]


async def send(dr, *changes):
    for command in changes:
        receipt = await dr.meta.control(command, deadline=soon())
    return receipt


async def add_customer(dr, name):
    bucket = commands.CreateBucket(name=name, owner=name, profile="auto")
    await send(dr, commands.CreateUser(name=name), bucket)


async def delete_customer(dr, name):
    epoch = (await send(dr, commands.BeginDeleteBucket(name=name))).count
    await send(dr, commands.FinishDeleteBucket(name=name, epoch=epoch), commands.DeleteUser(name=name))


async def hash_state(dr):
    return control_digest(to_json(await snapshot_control(dr, Scope())))


def edit(kind, name, verb, **attributes):
    changes = tuple(IamAttribute(name=key, value=value) for key, value in attributes.items())
    return commands.ChangeIam(edits=(IamEdit(kind=kind, name=name, verb=verb, attributes=changes),))


@pytest.fixture
async def dr(tmp_path, monkeypatch):
    monkeypatch.setattr(control_drift, "REREAD_MAX", 0)
    async with dr_node(tmp_path, backup_kinds) as node:
        yield node.parts


async def test_every_kind_of_change_is_followed_and_counts_as_unsaved(dr):
    await add_customer(dr, "ann")
    key, quota = new_access_key(), commands.Quota(bytes=5)
    watcher, drift = ScopeWatcher(dr, Scope()), ControlDrift(dr, Scope())
    await watcher.look()
    for command in (
        commands.CreateUser(name="bob"),
        commands.CreateAccessKey(access_key=key.id, user="bob", sealed_secret=encrypt_secret(dr.ring, key)),
        edit(Entity.KEY, key.id, Verb.UPDATE, description="laptop"),
        edit(Entity.USER, "ann", Verb.UPDATE, description="customer"),
        edit(Entity.GROUP, "staff", Verb.CREATE, created="1"),
        commands.SetAccessKeyState(access_key=key.id, standing=Standing.DISABLED),
        commands.SetUserState(name="bob", standing=Standing.DISABLED),
        commands.SetQuota(holder=commands.Holder.USER, name="bob", quota=quota),
        commands.SetQuota(holder=commands.Holder.BUCKET, name="ann", quota=quota),
        commands.SetBucketDocument(bucket="ann", kind="cors", document=b'"buckets":['),
        commands.SetBucketPolicy(name="ann", profile="rs-4-2"),
        commands.SetSetting(name=HIPAA.key(bucket="ann"), value="on"),
        commands.CreateNamedKey(name="users", sealed_key=b"box"),
        commands.DeleteAccessKey(access_key=key.id),
        commands.DeleteUser(name="bob"),
    ):
        encoded, saved = run_to_completion(encode_control(watcher.control, dr.fingerprints))
        assert (encoded, saved) == (to_json(watcher.control), await hash_state(dr))
        assert await drift.find_equal({saved}) == {saved}
        await send(dr, command)
        assert not await drift.find_equal({saved}), command
        await watcher.look()
        assert watcher.control == await snapshot_control(dr, Scope()), command


async def test_new_user_and_bucket_are_all_that_is_read(dr, monkeypatch):
    for name in ("ann", "bob", "cid"):
        await add_customer(dr, name)
    watcher, drift, saved = ScopeWatcher(dr, Scope()), ControlDrift(dr, Scope()), await hash_state(dr)
    await watcher.look()
    assert await drift.find_equal({saved}) == {saved}
    await add_customer(dr, "new")
    users, buckets = Mock(wraps=dr.meta.view.read_user_state), Mock(wraps=control.snapshot_bucket)
    monkeypatch.setattr(dr.meta.view, "read_user_state", users)
    monkeypatch.setattr(control, "snapshot_bucket", buckets)
    monkeypatch.setattr(scope_watcher, "snapshot_bucket", buckets)
    assert not await drift.find_equal({saved})
    await watcher.look()
    _, newer = run_to_completion(encode_control(watcher.control, dr.fingerprints))
    assert await drift.find_equal({saved, newer}) == {newer}
    await delete_customer(dr, "new")
    assert await drift.find_equal({saved, newer}) == {saved}
    assert {call.args[0] for call in users.mock_calls} == {call.args[1].name for call in buckets.mock_calls} == {"new"}


async def test_state_that_another_node_saved_is_compared_by_reading_everything_once(dr, monkeypatch):
    drift, first = ControlDrift(dr, Scope()), await hash_state(dr)
    assert await drift.find_equal({first}) == {first}
    await add_customer(dr, "ann")
    _, second = run_to_completion(encode_control(await snapshot_control(dr, Scope()), Fingerprints()))
    assert await drift.find_equal({second, b"other"}) == {second}
    monkeypatch.setattr(dr.meta.view, "iter_user_names", Mock(side_effect=AssertionError))
    await add_customer(dr, "bob")
    assert not await drift.find_equal({second, b"other"})


@pytest.mark.parametrize("is_journal_lost", [False, True])
async def test_deleted_bucket_and_its_owner_stay_until_they_are_forgotten(dr, is_journal_lost):
    await add_customer(dr, "ann")
    watcher = ScopeWatcher(dr, Scope())
    await watcher.look()
    before = watcher.control
    await delete_customer(dr, "ann")
    if is_journal_lost:
        dr.meta.view._on_commit(frozenset(Part))
    for command in (commands.CreateUser(name="bob"), commands.DeleteUser(name="bob")):
        await send(dr, command)
        await watcher.look()
    assert watcher.control == before
    watcher.forget_deleted()
    assert before != watcher.control == await snapshot_control(dr, Scope())
