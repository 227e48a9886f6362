"""The declarations of kinds fit together, and backups and rollbacks follow a new one without any other change."""

from collections import Counter
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from pydantic import SecretStr

from dwd.api.admin.kinds.declaration import KINDS, Kind, RollbackCheck, list_kinds
from dwd.api.admin.kinds.handler import InvalidField
from dwd.api.admin.kinds.named_keys import NamedKeyEntry, NamedKeyHandler, VaultEntry
from dwd.api.admin.rpc.keys import KeysServicer
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS
from dwd.base.errors import SafetyRefused
from dwd.features.backup.control import snapshot_records
from dwd.features.upgrade.rollback_guard import RollbackGuard
from dwd.meta.core.control.backup_rules import Saved
from dwd.net.keys import vault
from dwd.pb.admin.v1.keys_pb2 import PutVaultKeyRequest
from dwd.runtime import lazy
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.iam import admin_context
from tests.support.fakes.object_node import object_node


def test_each_name_table_and_record_has_one_owner() -> None:
    kinds = [kind for declared in KINDS.load_all() for kind in declared]
    for names in ([kind.name for kind in kinds], [name for kind in kinds for name in (*kind.tables, *kind.records)]):
        assert [name for name, count in Counter(names).items() if count > 1] == []


def test_each_kind_names_its_storage_and_follows_its_dependencies() -> None:
    kinds, earlier = {kind.name: kind for kind in list_kinds()}, set[str]()
    for kind in kinds.values():
        storage = kinds[kind.stored_with or kind.name]
        assert storage.tables or storage.records
        assert earlier.issuperset(kind.after)
        assert not kind.handler or PREFIX + lazy.load_now(kind.handler).read_method in METHODS
        earlier.add(kind.name)


async def test_declaration_alone_backs_up_a_record_and_blocks_a_rollback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    check = RollbackCheck(version=20, when="a note", find=AsyncMock(return_value=["a"]), message="note {} is new")
    kind = Kind(name="notes", records={"note": Saved("note")}, rollback_checks=(check,))
    monkeypatch.setitem(lazy._loaded, "notes:KINDS", (kind,))
    async with dr_node(tmp_path) as node:
        await node.parts.records("note", dict).put("a", {})
        assert (await snapshot_records(node.parts, {})).records == ()
        monkeypatch.setattr(KINDS, "registered", [*KINDS.registered, KINDS.add("notes:KINDS")])
        assert [record.path for record in (await snapshot_records(node.parts, {})).records] == ["note/a"]
        guard = RollbackGuard(AsyncMock(), node.parts)
        assert await guard.way_back(20) == ()
        with pytest.raises(SafetyRefused, match="note a is new"):
            await guard.way_back(19)


async def test_key_in_vault_reads_as_applied_and_keeps_its_token_for_that_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def wrap(transit: vault.Transit, _key: bytes, *, cache_seconds: int, **_options: object) -> vault.VaultKey:
        return vault.VaultKey(transit=transit, ciphertext="c" * 90, fingerprint="f" * 64, cache_seconds=cache_seconds)

    monkeypatch.setattr(vault, "wrap", wrap)
    monkeypatch.setattr(vault, "unwrap", AsyncMock(return_value=bytes(32)))
    monkeypatch.setattr("dwd.api.admin.rpc.keys.describe_expiry", AsyncMock(return_value=""))
    server = VaultEntry(endpoint="https://127.0.0.1:1/", key="transit/dwd", namespace="/team/")
    async with object_node(tmp_path) as node:
        handler = NamedKeyHandler(admin_context(node))
        assert await handler.read() == {}
        wanted = handler.normalize("k", NamedKeyEntry(vault=server, vault_secret=SecretStr("token")), None)
        (call,) = await handler.plan_put("k", wanted, None)
        await KeysServicer(handler.context).PutVaultKey(PutVaultKeyRequest(**call.fields), None)
        current = (await handler.read())["k"]
        assert current == wanted == handler.normalize("k", NamedKeyEntry(vault=server), current)
        renewal = PutVaultKeyRequest(name="k", endpoint=server.endpoint, key=server.key, secret="token")
        await KeysServicer(handler.context).PutVaultKey(renewal, None)
        assert (await handler.read())["k"] == current, "omitted settings stay"
        moved = NamedKeyEntry(vault=VaultEntry(endpoint="https://127.0.0.1:2", key="transit/dwd"))
        for entry, message in ((moved, "is missing"), (NamedKeyEntry(), "cannot leave")):
            with pytest.raises(InvalidField, match=message):
                await handler.plan_put("k", handler.normalize("k", entry, current), current)


@pytest.mark.parametrize(
    ("handler_name", "limit"),
    [
        ("users:UserHandler", "USERS_MAX"),
        ("iam:GroupHandler", "ENTITIES_MAX"),
        ("named_keys:NamedKeyHandler", "NAMED_KEYS_MAX"),
    ],
)
async def test_planned_entries_count_against_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, handler_name: str, limit: str
) -> None:
    async with object_node(tmp_path) as node:
        handler = lazy.load_now(f"dwd.api.admin.kinds.{handler_name}")(admin_context(node))
        monkeypatch.setattr(f"{handler.__module__}.{limit}", len(await handler.read()) + 1)
        assert await handler.plan_put("first", handler.model(), None)
        with pytest.raises(InvalidField, match="at most"):
            await handler.plan_put("second", handler.model(), None)
