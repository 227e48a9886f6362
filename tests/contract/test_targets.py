"""What holds for every place that a repository can lie in."""

import asyncio

import pytest

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.ids import stamp_from_unix_ms
from dwd.features.backup.repository.inventory import list_needed_files
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.targets import directory
from dwd.features.backup.repository.targets.locations import open_target
from dwd.meta.core.control.commands import CreateUser
from dwd.runtime.clock import SystemClock
from tests.support.fakes.backup_data import IDENTITY, back_up, contents, new_writer, version
from tests.support.fakes.gateway import ALICE, gateway
from tests.support.fakes.lying_target import LyingTarget
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.features.backup import on_s3


@pytest.fixture(params=["twin", "directory", "s3"])
async def target(request, tmp_path, monkeypatch):
    if request.param == "twin":
        yield LyingTarget()
    elif request.param == "directory":
        monkeypatch.setattr(directory, "NAMES_AT_ONCE", 2)
        async with open_target(str(tmp_path / "new" / "place")) as opened:
            yield opened
    else:
        async with gateway() as running, on_s3(running, monkeypatch, "bkt") as opened:
            yield opened


async def test_one_put_wins_when_several_create_a_file(target):
    won = await asyncio.gather(*(target.put("a/b", [b"by ", b"%d" % n]) for n in range(4)))
    assert sum(won) == 1
    assert await target.get("a/b") == b"by %d" % won.index(True)


async def test_a_range_is_cut_when_the_file_ends(target):
    await target.put("a", [b"0123456789"])
    assert [await target.get("a", offset, 4) for offset in (0, 3, 8, 10, 50)] == [b"0123", b"3456", b"89", b"", b""]


async def test_a_file_is_missing_when_it_was_deleted(target):
    await target.put("a/b", [b"x"])
    assert await target.exists("a/b")
    await target.delete("a/b")
    await target.delete("a/b")
    assert not await target.exists("a/b")
    with pytest.raises(Corrupt, match="a/b is missing"):
        await target.get("a/b")


async def test_a_listing_goes_on_in_order_when_given_a_cursor(target):
    paths = ["a-b/x", "a/1", "a/2/x", "a/2/y", "a/3", "a0", "b/x"]
    for path in reversed(paths):
        await target.put(path, [path.encode()])
    for at, after in enumerate(["", *paths]):
        assert [one.path async for one in target.files(after=after)] == paths[at:]
    assert [(one.path, one.size) async for one in target.files("a/2/")] == [("a/2/x", 5), ("a/2/y", 5)]
    assert [one async for one in target.files("none/")] == []


async def test_a_backup_is_read_when_only_the_identity_is_left(target, tmp_path):
    versions = [version("a"), version("b", blobs=[b"1", b"2"])]
    await back_up(await new_writer(target, tmp_path), versions, 10)
    assert await contents(await Reader(await open_repository(target, IDENTITY, scratch=tmp_path)).view_at()) == versions


async def test_files_are_locked_when_the_bucket_has_object_lock(tmp_path, monkeypatch):
    async with object_node(tmp_path / "node") as node, gateway(objects=node.service) as running:
        await node.meta.control(CreateUser(name=ALICE.user), deadline=soon())
        async with on_s3(running, monkeypatch, "plain") as plain:
            with pytest.raises(InvalidArgument, match="no_lock"):
                await new_writer(plain, tmp_path, lock_days=1)
            assert [one async for one in plain.files()] == []
        async with on_s3(running, monkeypatch, "bkt", {"x-amz-bucket-object-lock-enabled": "true"}) as locked:
            writer, now = await new_writer(locked, tmp_path, lock_days=1), SystemClock().unix_ms()
            manifests = [  # a shorter retention, and one that is over, are no errors
                await back_up(writer, [version("a", blobs=[b"1"])], stamp_from_unix_ms(cut))
                for cut in (now, now - 5000, now - 10**9)
            ]
            needed = {writer.repository.config.path}
            for manifest in manifests[:2]:
                needed.update(await list_needed_files(writer.repository, manifest))
            async for file in locked.files():
                answer = await running.call("GET", f"/bkt/backups/{file.path}?retention")
                assert (b"COMPLIANCE" in answer.body) == (file.path in needed), file.path
            for held, status in ((True, b">ON<"), (False, b">OFF<")):
                await locked.hold("manifests/0000000003", held=held)
                assert status in (await running.call("GET", "/bkt/backups/manifests/0000000003?legal-hold")).body
            with pytest.raises(Corrupt, match="is missing"):
                await locked.hold("packs/none", held=True)


@pytest.mark.parametrize("location", ["", "s3://", "remote:bucket/x", "https://host/x", "s3://key:secret@bucket"])
async def test_a_location_is_refused_when_it_is_neither_directory_nor_s3(location):
    with pytest.raises(InvalidArgument, match="bad_location"):
        async with open_target(location):
            pass
