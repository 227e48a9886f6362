"""Uploads of a repository's former owner arrive after its successor has pruned."""

from dataclasses import replace

import pytest

from dwd.base.errors import SafetyRefused
from dwd.features.backup.maintenance import prune_job
from dwd.features.backup.repository.chain import append_manifest, write_end_marker
from dwd.features.backup.repository.core.values import ArchiveEnd
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.writer import open_writer
from tests.support.fakes.backup_data import back_up, change, contents, ship, version

FORMER = "f" * 32
FIRST, SECOND, LATE = (version(key, blobs=[key.encode() * 8]) for key in "abc")


@pytest.fixture
async def former(keep):
    repository = (await keep.reader()).repository
    await repository.take_over(FORMER)
    return await open_writer(repository, FORMER)


async def take_over(keep):
    await (await keep.reader()).repository.take_over(keep.parts.cluster)


async def delay_until_after_a_prune(keep, path):
    content = (file := keep.directory / path).read_bytes()
    file.unlink()
    await take_over(keep)
    await keep.done("backup.prune", repo="r")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)


async def read_latest(keep):
    return await contents(await (await keep.reader()).view_at())


async def test_late_manifest_is_not_listed(keep, former):
    await back_up(former, [FIRST], 10)
    await delay_until_after_a_prune(keep, (await back_up(former, [LATE], 20)).path)
    assert await read_latest(keep) == [FIRST]
    await keep.done("backup.verify", repo="r", depth="content")
    assert await keep.back_up("a") in await keep.restorable()


@pytest.mark.parametrize("archived", [[], [SECOND]])
async def test_late_segment_does_not_extend_the_archive(keep, former, archived):
    await back_up(former, [FIRST], 10)
    if archived:
        await ship(former, 0, 20, [change(15, SECOND)])
    late = await ship(former, len(archived), 30, [change(25, LATE)])
    await delay_until_after_a_prune(keep, late.path)
    await write_end_marker(former.repository, late.policy, ArchiveEnd(hold=late.hold, stamp=late.watermark), None)
    assert await read_latest(keep) == [FIRST, *archived]
    await keep.done("backup.verify", repo="r", depth="content")
    await keep.done("backup.prune", repo="r")
    assert not (keep.directory / late.path).exists()


async def test_paused_writer_takes_no_later_number(keep, former):
    async def pause(*_):
        former.announce_manifest = None
        await take_over(keep)
        await keep.back_up("a")

    former.announce_manifest = pause
    with pytest.raises(SafetyRefused):
        await back_up(former, [LATE], 10)


async def test_no_number_is_skipped_when_the_successor_has_taken_a_backup(keep, former):
    await back_up(former, [FIRST], 10)
    await take_over(keep)
    await keep.back_up("a")
    await keep.done("backup.prune", repo="r")
    await keep.back_up("a")
    assert (await (await keep.reader()).manifests())[-1].id == "b3"


async def test_archive_continues_when_its_cluster_takes_the_repository_back(keep, former):
    await back_up(former, [FIRST], 10)
    await take_over(keep)
    await keep.done("backup.prune", repo="r")
    await former.repository.take_over(FORMER)
    await ship(former, 0, 20, [change(15, SECOND)])
    assert await read_latest(keep) == [FIRST, SECOND]


async def test_state_is_restored_when_a_late_segment_overlaps_its_replacement(keep, former):
    await back_up(former, [FIRST], 10)
    late = await ship(former, 0, 20, [change(15, SECOND)])
    former.blobs.set_excluded_packs([f"packs/{pack.name}" for pack in keep.files("packs")])
    await ship(former, 0, 30, [change(15, SECOND), change(25, LATE)])
    await delay_until_after_a_prune(keep, late.path)
    assert await read_latest(keep) == [FIRST, SECOND, LATE]


@pytest.mark.slow
@pytest.mark.parametrize("watermark", [30, 40])
async def test_late_segment_does_not_count_when_its_cluster_takes_the_repository_back(keep, former, watermark):
    await back_up(former, [FIRST], 10)
    await delay_until_after_a_prune(keep, (await ship(former, 0, 30, [change(25, LATE)])).path)
    await former.repository.take_over(FORMER)
    assert await read_latest(keep) == [FIRST]
    await ship(await open_writer(former.repository, FORMER), 0, watermark, [change(25, LATE)])
    await take_over(keep)
    await keep.done("backup.prune", repo="r")
    assert await read_latest(keep) == [FIRST, LATE]
    await keep.done("backup.verify", repo="r", depth="content")


@pytest.mark.parametrize("cause", ["too many folders", "release 1.3"])
async def test_late_segment_does_not_count_after_an_unusual_takeover(keep, former, monkeypatch, cause):
    async def change_only_the_owner(self, cluster):
        await self._write_next_config(replace(self.config, owner=cluster, takeover_number=0))

    if cause == "release 1.3":
        monkeypatch.setattr(Repository, "take_over", change_only_the_owner)
    else:
        monkeypatch.setattr(prune_job, "FENCES_MAX", 1)
    first = await back_up(former, [FIRST], 10)
    await append_manifest(former.repository, replace(first, policy="other"))
    await ship(former, 0, 20, [change(15, SECOND)])
    await delay_until_after_a_prune(keep, (await ship(former, 1, 30, [change(25, LATE)])).path)
    assert await read_latest(keep) == [FIRST, SECOND]
    assert len(keep.files("stubs")) == 1
    await keep.done("backup.verify", repo="r", depth="content")
