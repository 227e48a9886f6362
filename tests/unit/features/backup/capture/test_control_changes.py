"""Backups follow the control state by reading what changed, and reach the same result as by reading all of it."""

from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dwd.base.json_form import from_json, to_json
from dwd.base.settings.frameworks import ENABLED, Framework
from dwd.base.work import run_to_completion
from dwd.features.backup import control
from dwd.features.backup.capture import control_drift, scope_watcher
from dwd.features.backup.capture.control_drift import ControlDrift
from dwd.features.backup.capture.policy_cursors import control_digest
from dwd.features.backup.capture.scope_watcher import ScopeWatcher
from dwd.features.backup.control import snapshot_control
from dwd.features.backup.core.control_changes import ControlChanges, apply_changes, find_changes
from dwd.features.backup.core.control_json import Fingerprints, encode_control, subtract_fingerprints, wrap_fingerprint
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import SavedControl, SavedEntity, SavedRecord, SavedRecords, SavedUser
from dwd.meta.core.control import commands
from dwd.meta.core.control.iam.entities import Entity, IamAttribute, IamEdit, Verb
from dwd.meta.core.control.records.commands import SetRecord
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
        edit(Entity.POLICY, "staff", Verb.CREATE, created="2"),
        edit(Entity.GROUP, "aides", Verb.CREATE, created="3"),
        edit(Entity.GROUP, "staff", Verb.UPDATE, description="everybody"),
        edit(Entity.POLICY, "staff", Verb.DELETE),
        SetRecord(path="sql.view/a", body=b"{}"),
        SetRecord(path="sql.view/a", body=b""),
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


async def test_changed_entity_and_kind_of_record_are_all_that_is_read(dr, monkeypatch):
    groups = (edit(Entity.GROUP, name, Verb.CREATE, created="1") for name in ("aides", "staff"))
    await send(dr, *groups, SetRecord(path="sql.view/a", body=b"{}"))
    watcher = ScopeWatcher(dr, Scope())
    await watcher.look()
    attributes, records = Mock(wraps=dr.meta.view.iam_attributes), Mock(wraps=control.decrypt_record)
    monkeypatch.setattr(dr.meta.view, "iam_attributes", attributes)
    monkeypatch.setattr(control, "decrypt_record", records)
    await send(dr, edit(Entity.GROUP, "staff", Verb.UPDATE, description="all"))
    await send(dr, SetRecord(path="runbook.source/b", body=b"{}"), SetRecord(path="unsaved/c", body=b"{}"))
    await watcher.look()
    assert {call.args[1] for call in attributes.mock_calls if call.args[0] is Entity.GROUP} == {"staff"}
    assert [call.args[1].path for call in records.mock_calls] == ["runbook.source/b"]
    assert watcher.control == await snapshot_control(dr, Scope())


@st.composite
def states(draw):
    """Lists in any order, which share most of their items with those of other states."""

    def draw_items():
        changed = draw(st.dictionaries(st.integers(0, 599), st.sampled_from(["", "new"]), max_size=4))
        items = [
            (f"n{n:03}", value) for n in range(draw(st.sampled_from([0, 3, 600]))) if (value := changed.get(n, "old"))
        ]
        return items[::-1] if draw(st.booleans()) else items

    users = (SavedUser(name=name, admin=value == "new", standing=Standing.ENABLED) for name, value in draw_items())
    entities = (SavedEntity(kind=Entity.GROUP, name=name, iam=(("a", value),)) for name, value in draw_items())
    records = SavedRecords(records=tuple(SavedRecord(path=name, body=value.encode()) for name, value in draw_items()))
    return SavedControl(
        users=tuple(users),
        entities=tuple(entities),
        records=draw(st.sampled_from([records, None])),
        as_minio=draw(st.booleans()),
    )


@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(states(), states())
def test_changes_rebuild_the_state_and_its_fingerprint(base, state):
    changes, _ = run_to_completion(find_changes(base, b"digest", state))
    assert apply_changes(base, from_json(ControlChanges, to_json(changes))) == state
    known = Fingerprints()
    old, new = (known.get(run_to_completion(encode_control(each, known))[1]) for each in (base, state))
    assert known.get(wrap_fingerprint(old + run_to_completion(subtract_fingerprints(state, base)))) == new
