"""Repositories are added, attached and removed."""

from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import (
    AlreadyExists,
    Conflict,
    InvalidArgument,
    PermissionDenied,
)
from dwd.features.backup.catalogue.entries import Repo, policies, repos
from dwd.features.backup.maintenance import registry
from dwd.features.backup.repository.identities import new_identity
from dwd.features.backup.schedules import schedules
from dwd.runtime import unit_sandbox
from tests.unit.features.backup.maintenance.conftest import Keep


async def test_a_repository_is_attached_again_with_its_escrow(keep: Keep) -> None:
    stamp, escrow, location = await keep.back_up("a"), new_identity(), str(keep.directory)
    await keep.call("ChangeRecipients", add_escrows=[escrow.recipient], remove=[keep.identity.recipient])
    with pytest.raises(AlreadyExists, match="already registered as r"):
        await keep.call("AddRepository", "twice", location=location + "/", identity=escrow.text())
    with pytest.raises(Conflict, match="policy p"):
        await keep.call("RemoveRepository")
    await (await keep.reader()).repository.take_over("another")
    await policies(keep.parts).remove("p")
    await keep.call("RemoveRepository")
    assert not [one async for one in schedules(keep.parts).each()]
    with pytest.raises(PermissionDenied):
        await keep.call("AddRepository", location=location, identity=keep.identity.text())
    assert (await keep.call("AddRepository", location=location, identity=escrow.text())).owner == "another"
    with pytest.raises(Conflict, match="read-only"):
        await keep.node.start("backup.prune", repo="r")
    await keep.call("AddRepository", location=location, identity=escrow.text(), take_over=True)
    await keep.done("backup.prune", repo="r")
    assert await keep.restorable() == [stamp]


async def test_unfit_places_are_refused(keep: Keep, tmp_path: Path) -> None:
    keep.parts = replace(keep.parts, own_directories=(tmp_path / "node",))
    (tmp_path / "link").symlink_to(tmp_path / "node")
    for location in ("relative", "/a\0b", "s3://bucket", str(tmp_path / "link" / "inside"), str(tmp_path)):
        with pytest.raises(InvalidArgument):
            await keep.call("AddRepository", "new", location=location, recipients=[keep.identity.recipient])
    spec = registry.RepoSpec(name="new", location=str(tmp_path / "here"), by="", recipients=(keep.identity.recipient,))
    with pytest.raises(InvalidArgument, match="not the same directory"):
        await registry.add_repo(keep.parts, spec, lambda at, file: registry.check_directory(keep.parts, at + "2", file))
    await repos(keep.parts).put("far", Repo(location="minio:backups"))
    await registry.check_remote_unused(keep.parts, "min")
    with pytest.raises(Conflict, match="far"):
        await registry.check_remote_unused(keep.parts, "minio")


async def test_unit_must_let_every_node_write_unless_the_repository_is_only_read(
    keep: Keep, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("INVOCATION_ID", "1")
    monkeypatch.setattr(unit_sandbox, "_read_unit", lambda: {"Id": "dwd.service", "ProtectSystem": "strict"})
    share = tmp_path / "share"
    with pytest.raises(InvalidArgument, match=r"the sandbox of dwd\.service") as raised:
        await keep.call("AddRepository", "new", location=str(share), recipients=[keep.identity.recipient])
    assert "on every node" in raised.value.hint
    assert not share.exists()
    with pytest.raises(InvalidArgument, match=r"the sandbox of dwd\.service"):  # as another node asks it
        await registry.check_directory(keep.parts, str(share), "partial/token")
    await policies(keep.parts).remove("p")
    await keep.call("RemoveRepository")
    await keep.call("AddRepository", location=str(keep.directory), identity=keep.identity.text())
