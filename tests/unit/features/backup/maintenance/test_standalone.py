"""The verbs of dwctl that need no cluster."""

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.keys import create_named_key
from dwd.api.admin.rpc.keys import KeysServicer
from dwd.base.ids import stamp_from_unix_ms
from dwd.base.json_form import to_json
from dwd.base.versions import Versioning
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import dr_context
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.writer import open_writer
from dwd.meta.core.control.rows import AtRest
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.pb.admin.v1.keys_pb2 import SetNamedKeyRequest
from dwd.runtime.private_files import write_private
from tests.support.cli.scripted_node import Ran
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import USER
from tests.unit.dwctl.conftest import dwctl
from tests.unit.features.backup.maintenance.conftest import BUCKET, Keep, flip

__all__ = ["dwctl"]


@pytest.mark.slow
async def test_plain_bytes_come_back_across_an_air_gap(
    keep: Keep, dwctl: Callable[..., Ran], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    key, tapes, copy, out = (tmp_path / name for name in ("key", "tapes", "copy", "out"))
    printed: list[str] = []
    monkeypatch.setattr("dwctl.output.print_exact", printed.append)  # the node logs to the same stream

    async def backup(*words: object) -> Ran:
        printed.clear()
        ran = await asyncio.to_thread(dwctl, "backup", *map(str, words), "--identity", str(key), "--json")
        return Ran(ran.code, "\n".join(printed), ran.err)

    dwctl("backup", "keygen", str(key))
    await keep.call("ChangeRecipients", add=printed)
    assert (key.stat().st_mode & 0o777, dwctl("backup", "keygen", str(key)).code) == (0o600, 8)
    assert "first line has its recipient" in dwctl("backup", "keygen", str(key)).err
    assert key.read_text().startswith("# recipient: ")
    await keep.back_up("a", "gone")
    await keep.node.node.service.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    await keep.node.node.service.delete(USER, BUCKET, "gone", deadline=soon())
    await keep.parts.meta.set_bucket_at_rest(BUCKET, AtRest(compression=3), deadline=soon())
    monkeypatch.setattr("dwd.objects.put.NEW_KEY", SimpleNamespace(check=len))  # earlier releases took any key
    for name in ("a", "a/b", "../../escaped", str(tmp_path / "escaped"), "folder/", "x" * 300):
        await keep.put(name, name.encode())
    for size in (0, 300, 3_000_000):
        await keep.put(f"sealed/{size}", b"abc" * size, encryption=Encryption(mode=EncryptionMode.CLUSTER))
    await keep.put("theirs", b"x", encryption=Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=bytes(32)))
    await keep.back_up("plain")
    del keep.held["gone"], keep.held["theirs"]

    assert (await backup("export", keep.directory, "--to", tapes, "--volume-size", "1KB")).code == 2
    assert (await backup("export", keep.directory, "--to", tapes, "--volume-size", "200KB")).code == 0
    assert len((await backup("export", keep.directory, "--to", tmp_path / "one")).document["volumes"]) == 1
    first, *others = sorted(tapes.iterdir())
    partly = await backup("import", *others, "--to", copy)
    assert (partly.document["lacking"], partly.code) == ([1], 1)
    assert (await backup("open", copy)).code == 3
    for file in (first / "INVENTORY.json", first / "manifests" / "0000000001"):
        flip(file)
        assert file.name in (await backup("import", first, "--to", copy)).err
        flip(file)
    assert (await backup("import", first, "--to", copy)).document["complete"]

    assert len((await backup("open", copy)).document["backups"]) == 2
    assert len((await backup("open", copy, "--objects", "--backup", "b1")).out.splitlines()) == 2
    assert (await backup("open", copy, "--verify")).document["verdict"] == "SUCCESSFUL"
    assert (await backup("open", copy, "--extract", out, "--bucket", "mistyped")).code == 3
    ran = await backup("open", copy, "--extract", out)
    assert (ran.code, ran.document["failed"]) == (1, 1)
    found = {str(one.relative_to(out)): one for one in (out / BUCKET).rglob("*") if one.is_file()}
    found |= {one.read_text(): one.with_suffix("") for one in out.glob("_keys/*.key")}
    assert {name.removeprefix(f"{BUCKET}/"): file.read_bytes() for name, file in found.items()} == keep.held
    assert not (tmp_path / "escaped").exists()
    flip(pack := next(copy.glob("packs/*")))
    assert pack.name in (await backup("open", copy, "--verify")).document["findings"][0]
    for pack in copy.glob("packs/*"):
        pack.write_bytes(b"")
    ran = await backup("open", copy, "--extract", rest := tmp_path / "rest")
    listed = [json.loads(line) for line in (rest / "_missing.jsonl").read_text().splitlines()]
    assert (ran.code, ran.document["failed"], ran.document["objects"]) == (
        1,
        len(listed),
        len(keep.held) + 1 - len(listed),
    )
    assert "packs/" in {entry["key"]: entry["reason"] for entry in listed}["plain"]


async def test_objects_under_a_key_that_was_disabled_since_are_extracted_with_a_warning(
    keep: Keep, dwctl: Callable[..., Ran], tmp_path: Path
) -> None:
    async def extracted(folder: str, *more: str) -> tuple[int, list[str], bool]:
        words = ("backup", "open", keep.directory, "--identity", key, "--backup", "b1", "--extract", tmp_path / folder)
        ran = await asyncio.to_thread(dwctl, *map(str, words), *more)
        return ran.code, sorted(one.name for one in (tmp_path / folder / BUCKET).iterdir()), "payroll" in ran.err

    parts = keep.parts
    context: Any = FakeContext(
        components={dr_context: parts}, meta=parts.meta, deadline=soon, keyring=lambda: parts.ring
    )
    write_private(key := tmp_path / "key", keep.identity.text().encode())
    await create_named_key(context, "payroll")
    await keep.put("salary", encryption=Encryption(mode=EncryptionMode.NAMED_KEY, named_key="payroll"))
    await keep.back_up("plain")
    reply = await KeysServicer(context).SetNamedKey(SetNamedKeyRequest(name="payroll"), context)
    await policies(parts).put("other", keep.policy)
    await keep.done("backup.run", policy="other")
    repository = (await keep.reader()).repository
    await repository.take_over("heir")  # it has never had that key
    cut = stamp_from_unix_ms(parts.clock.unix_ms() + 1_000)
    await (await open_writer(repository, "heir")).commit(
        "", policy="other", scope=Scope(), hold=cut, cut=cut, positions={}, control=to_json(SavedControl())
    )

    assert await extracted("all") == (0, ["plain", "salary"], True)
    assert await extracted("out", "--skip-disabled-keys") == (0, ["plain"], True)
    assert "repositories of this cluster: r" in reply.warning
