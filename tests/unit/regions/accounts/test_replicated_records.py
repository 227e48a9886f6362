"""Typed records between regions, and their copies for release 1.4."""

import asyncio
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from dwd.api.admin import deleted_keys
from dwd.base import gates
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.features.backup.control import snapshot_records
from dwd.meta.core.control.iam.entities import LDAP_KEY, LDAP_USER
from dwd.meta.records import UPDATE_ATTEMPTS
from dwd.meta.replicated.records import DEFAULT, VALUE_BYTES_MAX, RecordKind, ReplicatedRecords
from dwd.objects.iam import revoked_sessions
from dwd.objects.iam.directory import DIRECTORY, StoredDirectory, has_directory, remove_directory, store_directory
from dwd.objects.iam.issuer import ensure_sealing_key
from dwd.regions.accounts import receiver, sender
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.iam import serving
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.regions import CLOCK, clusters, federation, later
from tests.support.fakes.release_1_4 import LEAKED, revoke_key_as_release_1_4
from tests.support.fakes.waiting import until

pytestmark = pytest.mark.slow
OLD = gates.REPLICATED_RECORDS - 1


@frozen(kw_only=False)
class Letters:
    text: str


LATEST = RecordKind(name="latest", shape=Letters)
UNION = RecordKind(name="union", shape=Letters, merge=lambda a, b: Letters("".join(sorted({*a.text, *b.text}))))


def writer(kind, node):
    return ReplicatedRecords(kind, meta=node.meta, clock=CLOCK, ring=node.ring)


async def read(kind, node, name=DEFAULT):
    await node.meta.refresh_view(deadline=soon())
    return kind.find_with_secret(node.meta.view, node.ring, name)


@pytest.fixture(autouse=True)
def _quick_workers(monkeypatch):
    monkeypatch.setattr(sender, "RETRY_SECONDS", 0.05)
    monkeypatch.setattr(sender.AccountSender, "idle_seconds", 0.05)
    monkeypatch.setattr(receiver, "RECORD_CHECK_SECONDS", 0.05)
    monkeypatch.setattr(receiver.AccountReceiver, "idle_seconds", 0.05)


@pytest.fixture
def _old_us(monkeypatch):
    def start(root, **options):
        return object_node(root, **options, **({"version": OLD} if root.name == "us" else {}))

    monkeypatch.setattr("tests.support.fakes.regions.object_node", start)


async def test_records_from_before_joining_merge_by_their_rule(tmp_path):
    async with clusters(tmp_path, "eu", "us") as world:
        eu, us = (site.node for site in world.sites)
        for node, text in ((eu, "a"), (us, "b")):
            await writer(UNION, node).put(DEFAULT, Letters(text))
        await world.federate()
        await world.converge()
        assert [await read(UNION, node) for node in (eu, us)] == [(Letters("ab"), b"")] * 2
        await writer(UNION, us).remove(DEFAULT)
        await world.converge()
        assert (await read(UNION, eu), UNION.list_names(eu.meta.view)) == ((None, b""), [])


async def test_concurrent_writes_and_deletions_end_alike_in_both_regions(tmp_path):
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = (site.node for site in world.sites)
        world.wires.cut("eu", "us")
        for name, secret in (("both", b"first"), ("sealed", b"first"), ("plain", b"")):
            await writer(LATEST, eu).put(name, Letters("a"), secret=secret)
        await later()
        await writer(LATEST, us).put("both", Letters("b"), secret=b"\xff\0second")
        await writer(LATEST, us).put("both", Letters("c"))
        for name in ("sealed", "plain"):
            await writer(LATEST, us).remove(name)
        world.wires.heal()
        await world.converge()
        for site in world.sites:
            values = [await read(LATEST, site.node, name) for name in ("both", "sealed", "plain")]
            assert values == [(Letters("c"), b"\xff\0second"), (None, b""), (Letters("a"), b"")]
            assert "second" not in str([account.notes for account in site.meta.view.list_key_accounts("replicated/")])


@pytest.mark.usefixtures("_old_us")
async def test_region_that_finalizes_later_fetches_the_records_and_their_secrets(tmp_path, monkeypatch):
    monkeypatch.setattr("dwd.node.regions.OLDEST_SERVED", OLD)  # builds the state that release 1.4 has left
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = (site.node for site in world.sites)
        await writer(LATEST, eu).put(DEFAULT, Letters("a"), secret=b"secret")
        await writer(UNION, eu).put(DEFAULT, Letters("b"))
        await world.converge()
        with pytest.raises(Conflict, match="requires group version"):
            await writer(UNION, us).put(DEFAULT, Letters("c"))
        world.wires.cut("eu", "us")
        await us.meta.set_version(CONTROL_GROUP, OLD + 1, deadline=soon())
        await until(lambda: UNION.find(us.meta.view, DEFAULT), "the record without a secret")
        assert await read(LATEST, us) == (None, b"")
        world.wires.heal()
        await until(lambda: LATEST.find(us.meta.view, DEFAULT), "the record with a secret")
        assert await read(LATEST, us) == (Letters("a"), b"secret")


async def test_concurrent_revocations_are_all_in_the_record_and_count_once(tmp_path, monkeypatch):
    monkeypatch.setattr(deleted_keys, "_choose_page", lambda _: "00")
    names = [f"key{number}" for number in range(6)]
    async with object_node(tmp_path) as node, serving(node) as world:
        for name in names:
            await world.key("u", id=name, secret="leaked secret")
        await asyncio.gather(*(world.admin("DeleteAccessKey", id=name) for name in names))
        monkeypatch.setattr(deleted_keys, "PAGES", replace(deleted_keys.PAGES, former=None))
        for name in names:
            assert deleted_keys.count_revocations(node.meta.view, name) == 1
            assert deleted_keys.is_revoked(node.meta.view, node.ring, name, "leaked secret")
            assert not deleted_keys.is_revoked(node.meta.view, node.ring, name, "other secret")


async def test_revocations_from_before_joining_are_sent_even_if_release_1_4_stored_them(tmp_path):
    async with clusters(tmp_path, "eu", "us") as world:
        eu, us = (site.node for site in world.sites)
        async with serving(eu) as first, serving(us) as second:
            await revoke_key_as_release_1_4(first, "old")
            await second.key("u", id="new", secret=LEAKED)
            await second.admin("DeleteAccessKey", id="new")
        await world.federate()
        for node, key_id in ((us, "old"), (eu, "new")):
            await until(partial(deleted_keys.was_deleted, node.meta.view, key_id), "the other region's revocation")
            found = [deleted_keys.is_revoked(node.meta.view, node.ring, key_id, text) for text in (LEAKED, "other")]
            assert found == [True, False]


async def test_directory_follows_the_changes_of_another_region(tmp_path):
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = (site.node for site in world.sites)
        for source, target, text in ((eu, us, "first"), (us, eu, "second")):
            await store_directory(source.meta, CLOCK, source.ring, text, text)
            await world.converge()
            assert await read(DIRECTORY, target) == (StoredDirectory(settings=text), text.encode())
        await remove_directory(us.meta, CLOCK)
        await world.converge()
        assert (await read(DIRECTORY, eu), has_directory(eu.meta.view)) == ((None, b""), False)


async def test_no_command_lists_or_changes_what_is_kept_for_the_earlier_release(tmp_path):
    async with object_node(tmp_path) as node, serving(node) as world:
        await store_directory(node.meta, CLOCK, node.ring, "{}", "password")
        assert LDAP_USER not in str(await world.admin("ListUsers"))
        for method, fields in (
            ("GetUser", {"name": LDAP_USER}),
            ("SetUser", {"name": LDAP_USER, "enabled": True}),
            ("DeleteUser", {"name": LDAP_USER}),
            ("CreateAccessKey", {"user": LDAP_USER}),
            ("SetAccessKey", {"id": LDAP_KEY, "enabled": False}),
            ("DeleteAccessKey", {"id": LDAP_KEY}),
            ("CreateIamRole", {"name": "role", "users": [LDAP_USER]}),
        ):
            with pytest.raises((NotFound, InvalidArgument), match=r"_ldap|directory"):
                await world.admin(method, **fields)
        assert has_directory(node.meta.view)


async def test_backup_has_a_kind_that_nobody_declared_to_it(tmp_path):
    async with dr_node(tmp_path) as node:
        await writer(LATEST, node.parts).put("a", Letters("a"), secret=b"secret")
        with pytest.raises(InvalidArgument, match="would exceed"):
            await writer(LATEST, node.parts).put("b", Letters("b" * VALUE_BYTES_MAX))
        saved = (await snapshot_records(node.parts, {})).records
        assert [(record.path, record.secret) for record in saved] == [(LATEST.build_path("a"), b"secret")]


async def test_many_people_revoke_their_sessions_at_once(tmp_path):
    people = [SimpleNamespace(web_identity=str(number), issued_unix_ms=1) for number in range(3 * UPDATE_ATTEMPTS)]
    async with object_node(tmp_path) as node:
        await ensure_sealing_key(node.meta, node.ring, soon())
        calls = (revoked_sessions.revoke_sessions(node.meta, CLOCK, session) for session in people)
        assert [error for error in await asyncio.gather(*calls, return_exceptions=True) if error] == []
        record, _ = await read(replace(revoked_sessions.REVOCATIONS, former=None), node)
        assert len(record.entries) == len(people)
