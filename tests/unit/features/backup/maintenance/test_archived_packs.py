"""Packs that a lifecycle rule has moved to an archive storage class are listed, but cannot be read."""

import pytest

from dwd.base.errors import Conflict, Corrupt
from dwd.features.backup.capture import flush
from dwd.features.backup.repository import repository
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from tests.unit.features.backup.maintenance.conftest import Keep


@pytest.fixture
async def pack(keep: Keep, monkeypatch):
    """The only pack of a backup. It has been archived, and the node has restarted since."""
    await keep.back_up("a")
    (pack,), read = keep.files("packs"), DirectoryTarget.get

    async def get(target, path, *arguments):
        if path.endswith(pack.name):
            raise Conflict("remote.archived", "the operation is not valid for the object's storage class", file=path)
        return await read(target, path, *arguments)

    monkeypatch.setattr(DirectoryTarget, "get", get)
    repository._get_index_cache.cache_clear()
    return pack


async def test_backups_go_on(keep: Keep, pack) -> None:
    await keep.back_up("b")
    assert pack in keep.files("packs")


async def test_flush_succeeds_unless_the_pack_is_empty(keep: Keep, pack) -> None:
    await flush.require_restorable(keep.parts, "p")
    pack.write_bytes(b"")
    with pytest.raises(Corrupt, match="0 bytes"):
        await flush.require_restorable(keep.parts, "p")


async def test_default_verification_says_what_it_could_not_read(keep: Keep, pack) -> None:
    summary = await keep.done("backup.verify", repo="r")
    assert ("all read" in summary, "1 file in an archive storage class" in summary) == (False, True)
    assert "storage class" in await keep.failed("backup.verify", depth="content")
    pack.write_bytes(b"")
    assert "has 0 bytes" in await keep.failed("backup.verify")
