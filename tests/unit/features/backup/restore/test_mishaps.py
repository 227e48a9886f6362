"""Blocks move or vanish under a backup, and one archive gives way to the next."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from dwd.base.errors import Conflict, NotFound, Unavailable
from dwd.base.ids import BlockId, Stamp, stamp_from_unix_ms
from dwd.features.backup.capture import copier, flush
from dwd.features.backup.capture.archiver import Archiver, Shipper
from dwd.features.backup.capture.policy_cursors import end_archive
from dwd.features.backup.capture.status import Status, read_policy_status
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.repository.writer import Writer
from dwd.features.backup.restore.core.spec import format_stamp_time
from dwd.features.backup.restore.sources import Sources
from dwd.meta.core.shard.commands import ReplaceBlock
from dwd.meta.jobs.runner import JobRunner
from dwd.objects.restores_port import OBJECT_LOST
from dwd.runtime.pacing import PACE_FULL
from tests.support.fakes.meta_nodes import CLOCK, SHARD, soon
from tests.support.fakes.regions import later
from tests.support.fakes.restore_site import Site
from tests.support.fakes.waiting import PATIENCE_SECONDS

pytestmark = pytest.mark.slow

LARGE = bytes(range(256)) * 100
CONTINUOUS = Policy(repo="vault", continuous=True, urgent=True)


@pytest.fixture(autouse=True)
async def continuous(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Archiver, "idle_seconds", 0.02)
    monkeypatch.setattr(flush, "WAIT_SECONDS", 2 * PATIENCE_SECONDS)
    monkeypatch.setattr(JobRunner, "_compute_backoff", lambda *_: 0.0)
    await policies(site.parts).put("all", CONTINUOUS)
    await site.back_up()


async def status(site: Site, wanted: Any = lambda _: True) -> Status:
    async with asyncio.timeout(2 * PATIENCE_SECONDS):
        while not wanted(found := await read_policy_status(site.parts, "all", CONTINUOUS)):  # noqa: ASYNC110 - polls
            await asyncio.sleep(0.02)
    return found


async def archiving(site: Site) -> Status:
    site.node.workers.add(Archiver(site.parts), pace=PACE_FULL)
    return await status(site, lambda one: one.track.archive and not one.held_bytes)


async def test_all_else_is_saved_and_the_loss_named_when_a_block_is_unreadable(site: Site, fresh: Site) -> None:
    await site.put("bad", LARGE)
    gone = site.shelf.held.popitem()
    await site.put("good", LARGE)
    await archiving(site)
    assert "'bad'" in (await status(site, lambda one: one.alarms and one.rpo_seconds)).alarms[0]
    assert "CANNOT BE RESTORED: 1" in await fresh.plan()
    assert "1 unreadable version, such as photos/'bad'" in (await site.node.run("backup.run", policy="all")).error
    async with fresh.halted_restore() as job:
        with pytest.raises(Unavailable):
            await fresh.get("bad")
    assert "'bad'" in (await fresh.node.ended(job)).error
    assert [await fresh.try_get(key) for key in ("bad", "good")] == [OBJECT_LOST, LARGE]

    site.shelf.held.update([gone])
    await site.back_up()
    await status(site, lambda one: not one.alarms)
    await fresh.restore()
    assert await fresh.get("bad") == LARGE


@pytest.mark.parametrize("mishap", ["converted", "away", "away for good"])
async def test_block_is_given_up_only_when_it_stays_away(
    site: Site, monkeypatch: pytest.MonkeyPatch, mishap: str
) -> None:
    read = site.shelf.read

    async def disturbed(block: Any, **more: Any) -> Any:
        if mishap != "away for good":
            monkeypatch.setattr(site.shelf, "read", read)
        if mishap != "converted":
            raise Unavailable("blocks.unreadable", "no device answers")
        new = replace(block, block=BlockId(block.block[:-2] + b"zz"))
        await site.meta.shard(SHARD, ReplaceBlock(old=block, new=new), deadline=soon())
        site.shelf.held[new.block] = site.shelf.held.pop(block.block)
        return await read(block, **more)

    await site.put("k", LARGE)
    monkeypatch.setattr(site.shelf, "read", disturbed)
    monkeypatch.setattr(copier, "AGAIN_SECONDS", 0)
    if mishap == "away for good":
        monkeypatch.setattr(copier, "ABSENCE_SECONDS", 0)
        monkeypatch.setattr(copier, "ABSENCE_SHARE", 0)
        assert "'k'" in (await site.node.run("backup.run", policy="all")).error
    else:
        await site.back_up()
        assert (await site.restore(bucket="photos", to_bucket="back")).proven == 1


async def test_backup_does_not_wait_for_a_block_that_is_known_lost(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(*_: Any, **__: Any) -> Any:
        raise Unavailable("blocks.unreadable", "its device has failed", known_lost=True)

    await site.put("k", LARGE)
    monkeypatch.setattr(site.shelf, "read", fail)
    monkeypatch.setattr(copier.Copier, "_has_waited_in_vain", lambda _: waits.append(True) or True)
    waits = list[bool]()
    assert "'k'" in (await site.node.run("backup.run", policy="all")).error
    assert not waits


async def test_idle_time_is_restored_and_a_full_backup_leaves_no_gap(site: Site) -> None:
    await site.put("k", b"kept")
    await archiving(site)
    await later()
    assert (await site.restore(at=format_stamp_time(stamp_from_unix_ms(CLOCK.unix_ms())))).proven == 1
    with pytest.raises(NotFound, match="cannot restore to that time"):
        await site.plan(at="2099-01-01T00:00:00Z")
    assert not (await site.node.run("backup.run", policy="all", full="true")).error
    assert not await (await Sources(site.parts).reader("vault")).gaps()


async def test_later_writes_are_found_when_a_full_backup_ended_right_after_its_manifest(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    commit = Writer.commit

    async def last_act(*arguments: Any, **more: Any) -> None:
        monkeypatch.setattr(Writer, "commit", commit)
        await commit(*arguments, **more)
        raise Conflict("test.ended", "the job ends here")

    await archiving(site)
    monkeypatch.setattr(Writer, "commit", last_act)
    assert (await site.node.run("backup.run", policy="all", full="true")).error
    await status(site, lambda one: one.track.archive)
    await site.put("k", b"later")
    await status(site, lambda one: not one.held_bytes)
    assert (await site.restore()).proven == 1


async def test_archiver_that_wakes_takes_nothing_from_a_newer_archive(site: Site) -> None:
    track = (await status(site)).track
    sleeper = Shipper(site.parts, "all", CONTINUOUS, track)
    await end_archive(site.parts, "all", track.archive, Stamp(track.archive), "a bucket has lost its key")
    await site.back_up()
    await site.put("k", b"later")
    await sleeper.archive_changes(Stamp(0))
    await archiving(site)
    assert (await site.restore()).proven == 1
