"""What only the forms of release 1.4 have counts at once, and becomes a replicated record."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin import deleted_keys
from dwd.api.admin.record_conversion import convert_records
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.commands import ChangeIam
from dwd.meta.core.control.iam.entities import LDAP_KEY, STS_USER, Entity, build_edit
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.replicated import release_1_4
from dwd.meta.replicated.records import DEFAULT
from dwd.objects.iam import revoked_sessions
from dwd.objects.iam.directory import DIRECTORY, StoredDirectory, has_directory, remove_directory, store_directory
from dwd.objects.iam.issuer import ensure_sealing_key
from tests.support.fakes.iam import World, serving
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.release_1_4 import LEAKED, revoke_key_as_release_1_4

ANN: Any = SimpleNamespace(web_identity="ann", issued_unix_ms=1)
BOB: Any = SimpleNamespace(web_identity="bob", issued_unix_ms=1)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with object_node(tmp_path) as node, serving(node) as world:
        await ensure_sealing_key(node.meta, node.ring, soon())
        yield world


async def convert(world: World) -> None:
    await convert_records(world.node.meta, world.clock, world.node.ring)


async def revoke_session_as_release_1_4(world: World, session: Any, until_ms: int) -> None:
    name = f"revoked:{revoked_sessions._hash_identity(session)}:{until_ms}"
    edit = build_edit(Entity.USER, STS_USER, {name: "KEY"})
    await world.node.meta.control(ChangeIam(edits=(edit,)), deadline=soon())


async def store_as_release_1_4(world: World) -> None:
    await revoke_key_as_release_1_4(world, "app")
    await revoke_session_as_release_1_4(world, ANN, world.clock.unix_ms())
    await revoke_session_as_release_1_4(world, BOB, world.clock.unix_ms() - revoked_sessions.KEPT_MS)
    await release_1_4.write_directory_key(world.node.meta, world.node.ring, "old", "password", soon())
    await world.node.meta.refresh_view(deadline=soon())


def check_all_count(world: World) -> None:
    view, ring = world.node.meta.view, world.node.ring
    assert [deleted_keys.is_revoked(view, ring, "app", secret) for secret in (LEAKED, "fresh")] == [True, False]
    assert deleted_keys.count_revocations(view, "app") == 1
    assert revoked_sessions.is_session_revoked(view, ANN)
    assert DIRECTORY.find_with_secret(view, ring, DEFAULT) == (StoredDirectory(settings="old"), b"password")


@pytest.mark.parametrize("writes_before_kill", [0, 1, 2])
async def test_interrupted_conversion_is_completed_by_the_next(world: World, monkeypatch, writes_before_kill) -> None:
    meta = world.node.meta
    await store_as_release_1_4(world)
    control, allowed = meta.control, iter(range(writes_before_kill))

    async def propose_until_killed(*args, **options):
        if next(allowed, None) is None:
            raise asyncio.CancelledError
        return await control(*args, **options)

    with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):  # noqa: PT012
        patch.setattr(meta, "control", propose_until_killed)
        await convert(world)
    check_all_count(world)
    await convert(world)
    position = meta.position(CONTROL_GROUP)
    await convert(world)
    assert meta.position(CONTROL_GROUP) == position
    monkeypatch.setattr(deleted_keys, "PAGES", replace(deleted_keys.PAGES, former=None))
    monkeypatch.setattr(revoked_sessions, "REVOCATIONS", replace(revoked_sessions.REVOCATIONS, former=None))
    monkeypatch.setitem(globals(), "DIRECTORY", replace(DIRECTORY, former=None))
    check_all_count(world)
    assert not revoked_sessions.is_session_revoked(meta.view, BOB)


async def test_new_revocations_are_only_records_and_keep_the_old_ones(world: World) -> None:
    meta = world.node.meta
    await store_as_release_1_4(world)
    before = meta.view.records("key.deleted/"), meta.view.iam_attributes(Entity.USER, STS_USER)
    await revoked_sessions.revoke_sessions(meta, world.clock, BOB)
    check_all_count(world)
    await world.key("u", id="app", secret="second secret")
    await world.admin("DeleteAccessKey", id="app")
    assert (meta.view.records("key.deleted/"), meta.view.iam_attributes(Entity.USER, STS_USER)) == before
    assert deleted_keys.count_revocations(meta.view, "app") == 2
    assert all(deleted_keys.is_revoked(meta.view, world.node.ring, "app", text) for text in (LEAKED, "second secret"))
    record, _ = revoked_sessions.REVOCATIONS.read_stored(meta.view, DEFAULT)
    assert json.loads(record.values[0])["entries"][-1]["keys"] == []  # release 1.5 requires the field


async def test_full_page_of_release_1_4_displaces_no_newer_revocation(world: World, monkeypatch) -> None:
    monkeypatch.setattr(deleted_keys, "_choose_page", lambda _: "00")
    monkeypatch.setattr(deleted_keys, "PAGE_BYTES_MAX", 120)  # three entries
    await revoke_key_as_release_1_4(world, "old1", "old2", "old3")
    names = ("new1", "new2", "new3")
    for name in names:
        await world.key("u", id=name, secret=LEAKED)
        await world.admin("DeleteAccessKey", id=name)
    assert all(deleted_keys.was_deleted(world.node.meta.view, name) for name in names)


async def test_record_of_the_directory_follows_what_release_1_4_did_later(world: World) -> None:
    meta, ring, record = world.node.meta, world.node.ring, replace(DIRECTORY, former=None)
    await store_directory(meta, world.clock, ring, "first", "one")
    await release_1_4.write_directory_key(meta, ring, "second", "two", soon())
    await convert(world)
    assert record.find_with_secret(meta.view, ring, DEFAULT) == (StoredDirectory(settings="second"), b"two")
    await release_1_4.delete_directory_key(meta, soon())
    await meta.refresh_view(deadline=soon())
    assert not has_directory(meta.view)
    await convert(world)
    assert record.find(meta.view, DEFAULT) is None


async def test_standalone_record_of_the_next_release_needs_no_former_form(world: World) -> None:
    meta, ring = world.node.meta, world.node.ring
    standalone = SetRecord(path=DIRECTORY.build_path(DEFAULT), body=b'{"settings":"next","standalone":true}\n')
    await store_directory(meta, world.clock, ring, "first", "")
    assert meta.view.access_key(LDAP_KEY).key  # release 1.5 needs it
    await meta.control(standalone, deadline=soon())
    await convert(world)
    assert DIRECTORY.find(meta.view, DEFAULT) == StoredDirectory(settings="next")
    await release_1_4.delete_directory_key(meta, soon())
    await convert(world)
    assert has_directory(meta.view)
    await remove_directory(meta, world.clock)
    assert not has_directory(meta.view)
