"""The default verification compares every size, and reads the content in turns. Backups inherit no such damage."""

import re
from dataclasses import replace

import pytest

from dwd.features.backup.catalogue.entries import repos
from dwd.features.backup.maintenance import verify_job
from dwd.features.backup.repository import repository, sizes
from dwd.features.backup.repository.identities import new_identity
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from tests.unit.features.backup.maintenance.conftest import BUCKET, USER, Keep, flip, soon


@pytest.fixture
def set_budget(monkeypatch):
    def set_budget(size: int) -> None:
        monkeypatch.setattr(verify_job, "VERIFY_BUDGET", replace(verify_job.VERIFY_BUDGET, default=size))

    return set_budget


def restart() -> None:
    """Forgets the sizes that this process has confirmed."""
    repository._get_index_cache.cache_clear()


@pytest.mark.slow
async def test_every_needed_file_is_reported_when_it_is_one_byte_short(keep: Keep, set_budget) -> None:
    set_budget(0)
    await keep.retain(continuous=True)
    await keep.put("small", b"s" * 1_000)
    await keep.back_up("a")
    await keep.ship("b")
    await keep.done("backup.prune", repo="r")
    spare = ("index/", "reached/", "reserve")
    paths = [str(file.relative_to(keep.directory)) for file in keep.files("")]
    for path in (path for path in paths if not path.startswith(spare)):
        data = (file := keep.directory / path).read_bytes()
        file.write_bytes(data[:-1])
        restart()
        assert path in await keep.failed("backup.verify")
        file.write_bytes(data)
    assert "all sizes compared, 0% of the content read" in await keep.done("backup.verify", repo="r")


async def test_lost_end_of_a_partly_used_body_pack_is_reported(keep: Keep, set_budget) -> None:
    set_budget(0)
    for key in "abc":
        await keep.put(key, key.encode() * 1_000)
    await keep.back_up()
    await keep.node.node.service.delete(USER, BUCKET, "a", deadline=soon())
    await keep.back_up()
    await keep.done("backup.prune", repo="r")
    (pack,) = keep.files("packs")
    restart()
    await keep.done("backup.verify", repo="r")
    pack.write_bytes(pack.read_bytes()[:-1])
    restart()
    assert pack.name in await keep.failed("backup.verify")


async def test_index_saves_reading_the_packs(keep: Keep, set_budget, monkeypatch) -> None:
    async def get(target, path, *more):
        read.append(path)
        return await original(target, path, *more)

    set_budget(0)
    monkeypatch.setattr("dwd.features.backup.repository.blobs.PACK_BYTES", 1)
    monkeypatch.setattr(sizes, "TABLES_READ_MAX", 2)
    await keep.back_up(*"abc")
    (pack := keep.files("packs")[0]).write_bytes(b"")
    restart()
    read, original = [], DirectoryTarget.get
    monkeypatch.setattr(DirectoryTarget, "get", get)
    assert re.search(f"{pack.name} has 0 bytes instead of 20,", await keep.failed("backup.verify"))
    assert {path for path in read if path.startswith("packs/")} == {f"packs/{pack.name}"}


@pytest.mark.parametrize("full", ["false", "true"])
async def test_backup_stores_a_truncated_pack_again_without_a_verification(keep: Keep, full: str) -> None:
    await keep.back_up("a")
    (pack,) = keep.files("packs")
    pack.write_bytes(pack.read_bytes()[:-1])
    restart()
    await keep.done("backup.run", policy="p", full=full)
    keep.states.clear()
    stamp = await keep.back_up()
    assert await keep.restorable() == [stamp]


@pytest.mark.slow
async def test_all_content_is_read_in_turns_within_the_budget(keep: Keep, set_budget, monkeypatch) -> None:
    async def check_file(opened, path):
        turns[-1].append(path)
        await opened.check(path)

    monkeypatch.setattr("dwd.features.backup.repository.blobs.PACK_BYTES", 1)
    monkeypatch.setattr(verify_job, "check_file", check_file)
    await keep.back_up(*"abcde")
    set_budget(30_000)
    turns = []
    for _ in range(3):
        turns.append([])
        assert re.search(r", 3\d(\.\d+)?% of the content read|, 4\d", await keep.done("backup.verify", repo="r"))
    packs = [f"packs/{file.name}" for file in keep.files("packs")]
    assert [[path for path in turn if path in packs] for turn in turns] == [packs[:2], packs[2:4], [packs[4], packs[0]]]
    set_budget(1 << 20)
    turns.append([])
    assert "all read" in await keep.done("backup.verify", repo="r")
    assert sorted(turns[-1]) == sorted({path for turn in turns[:3] for path in turn})


@pytest.mark.slow
@pytest.mark.parametrize("read_only", [False, True])
async def test_sampled_damage_is_reported_until_the_file_is_intact(keep: Keep, set_budget, monkeypatch, read_only):
    monkeypatch.setattr("dwd.features.backup.repository.blobs.PACK_BYTES", 1)
    await keep.back_up(*"abcd")
    record = await repos(keep.parts).find("r")
    secret = repos(keep.parts).decrypt_secret(record)
    await repos(keep.parts).put("r", replace(record.value, read_only=read_only), secret=secret)
    set_budget(10_000)
    flip(pack := keep.files("packs")[0])
    for _ in range(2):
        assert re.search(f"FAILED: 1 missing or damaged.*{pack.name}", await keep.failed("backup.verify"))
    assert "to clear this alarm, run `dwctl backup verify r" in (await keep.call("ShowRepository")).alarms[0]
    flip(pack)
    await keep.done("backup.verify", repo="r")
    assert not (await keep.call("ShowRepository")).alarms


async def test_lost_newest_configuration_is_reported_until_another_is_written(keep: Keep) -> None:
    await keep.back_up("a")
    recipient = new_identity().recipient
    await keep.call("ChangeRecipients", add=[recipient])
    await keep.done("backup.verify", repo="r")
    (newest := keep.files("config")[-1]).unlink()
    assert f"config/{newest.name} is missing" in await keep.failed("backup.verify")
    await keep.call("ChangeRecipients", add=[recipient])
    await keep.done("backup.verify", repo="r")
