"""Splits and merges open no gap in a continuous backup, and its archive does not grow for ever."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import Stamp
from dwd.features.backup.capture import archiver, holds, run_job
from dwd.features.backup.capture.archiver import Archiver
from dwd.features.backup.capture.policy_cursors import source_of
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.catalogue.entries import Policy, gaps, policies
from dwd.features.backup.core.saved import Scope
from dwd.meta.core.shard.changelog.commands import GetHolds, TrimHistory
from dwd.runtime.pacing import PACE_FULL
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import USER
from tests.support.fakes.waiting import until
from tests.support.features import restore_among_splits
from tests.unit.features.backup.maintenance.conftest import BUCKET, Keep

pytestmark = pytest.mark.slow

Reshard = Callable[[], Awaitable[None]]


@pytest.fixture
def reshard(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> Reshard:
    """Splits the only shard within the bucket, or merges the two."""
    site: Any = SimpleNamespace(node=keep.node, meta=keep.parts.meta)
    monkeypatch.setattr("tests.support.features.restore_among_splits.CUT", f"{BUCKET}\0m".encode())
    return lambda: restore_among_splits.reshard(site, *site.meta.shards())


async def change(keep: Keep) -> None:
    """Writes on both sides of the cut, and notes each state by the stamp of its last write."""
    for key, data in (("a", None), ("z", None), ("b", b"%d" % len(keep.states)), ("y", b"%d" % -len(keep.states))):
        await keep.put(key, data)
        keep.states[await holds.Hold(keep.parts, "none", keep.parts.meta.shards()).take_watermark()] = dict(keep.held)


async def require_no_gap(keep: Keep) -> None:
    assert await keep.restorable() == list(keep.states)
    assert not [kept async for kept in gaps(keep.parts, "r").each()]


@pytest.mark.parametrize("shipped", [False, True], ids=["backlog", "shipped between"])
async def test_every_write_comes_back_when_shards_split_and_merge(
    keep: Keep, reshard: Reshard, *, shipped: bool
) -> None:
    await keep.retain(continuous=True)
    await keep.back_up("a", "z")
    for _ in range(3):
        await change(keep)
        await reshard()
        if shipped:
            await keep.ship("c")
    await keep.ship("c")
    await change(keep)
    await reshard()
    await keep.back_up()
    await keep.ship("c")
    await require_no_gap(keep)
    assert len({one.hold for one in await (await keep.reader()).manifests()}) == 1
    await keep.done("backup.verify", repo="r")


async def test_archive_is_whole_when_a_trim_reached_one_shard_before_a_merge(
    keep: Keep, reshard: Reshard, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def dying(hold: holds.Hold, command: Any, shards: Any = None) -> Any:
        if isinstance(command, TrimHistory) and command.through:
            await send(hold, command, shards[1:])
            raise Unavailable("test.died", "the archiver died")
        return await send(hold, command, shards)

    await keep.retain(continuous=True)
    await reshard()
    await keep.back_up()
    await change(keep)
    send = holds.Hold.send
    with monkeypatch.context() as patch:
        patch.setattr(holds.Hold, "send", dying)
        patch.setattr(archiver, "SEGMENT_BYTES", 2048)
        with pytest.raises(Unavailable):
            await keep.ship("c")
    await reshard()
    await keep.ship("c")
    await require_no_gap(keep)


async def test_hold_leaves_a_child_without_keys_of_its_bucket_once_all_is_shipped(
    keep: Keep, reshard: Reshard, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def holders() -> list[int]:
        await HoldSweeper(keep.parts).work()
        return [len((await meta.read_group(one, GetHolds(), deadline=soon())).holds) for one in meta.shards()]

    meta, keep.policy = keep.parts.meta, Policy(repo="r", scope=Scope(bucket=BUCKET), continuous=True, urgent=True)
    monkeypatch.setattr("tests.support.features.restore_among_splits.CUT", b"zebras\0")
    await policies(keep.parts).put("p", keep.policy)
    await keep.node.node.service.create_bucket(USER, "zebras", deadline=soon())
    await keep.back_up()
    await keep.put("a")
    await reshard()
    assert await holders() == [1, 1]
    await keep.ship("b")
    assert await holders() == [1, 0]
    await keep.put("a")
    await reshard()
    await keep.ship("b")
    await require_no_gap(keep)


async def swept_bound(keep: Keep) -> int:
    await HoldSweeper(keep.parts).work()
    (shard,) = keep.parts.meta.shards()
    return (await keep.parts.meta.read_group(shard, GetHolds(), deadline=soon())).holds[0].bytes_max


async def test_merge_opens_no_gap_when_both_backlogs_exceed_one_hold(keep: Keep, reshard: Reshard) -> None:
    keep.policy = replace(keep.policy, continuous=True, hold_bytes=30_000)
    await policies(keep.parts).put("p", keep.policy)
    await reshard()
    await keep.back_up("a", "z")
    await change(keep)
    await reshard()
    await HoldSweeper(keep.parts).work()
    await keep.ship("c")
    await require_no_gap(keep)
    assert await swept_bound(keep) == 30_000


async def test_lower_bound_of_an_operator_holds_at_once_despite_a_backlog(keep: Keep) -> None:
    await keep.back_up("a")
    await keep.put("a")
    await policies(keep.parts).put("p", replace(keep.policy, hold_bytes=10_000))
    assert await swept_bound(keep) == 10_000


async def archive_until_the_next_backup(keep: Keep, patch: pytest.MonkeyPatch) -> Stamp:
    before = len(keep.files("manifests"))
    patch.setattr(Archiver, "idle_seconds", 0.02)
    keep.node.workers.add(Archiver(keep.parts), pace=PACE_FULL)
    await until(lambda: len(keep.files("manifests")) > before and not keep.parts.jobs.live())
    return (await (await keep.reader()).manifests())[-1].cut


async def test_archive_with_a_stream_for_each_shard_is_replaced_without_a_gap(
    keep: Keep, reshard: Reshard, monkeypatch: pytest.MonkeyPatch
) -> None:
    await keep.retain(continuous=True)
    await reshard()
    with monkeypatch.context() as patch:
        epoch = keep.parts.meta.view.topology().shard_map.epoch  # release 1.1 tied each source to the shard map
        patch.setattr(run_job, "source_of", lambda *given: replace(source_of(*given), shard_map_epoch=epoch))
        for module in (run_job, archiver):
            patch.setattr(module, "is_source_outdated", lambda _: False)
        await keep.back_up("a")
        await change(keep)
        await keep.ship("c")
    await change(keep)
    await archive_until_the_next_backup(keep, monkeypatch)
    await require_no_gap(keep)
    assert [len(one.positions) for one in await (await keep.reader()).manifests()] == [2, 1]


async def test_archive_without_a_schedule_is_pruned_and_displaces_no_backup(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    await keep.retain(continuous=True, last=1)
    asked = await keep.back_up("a")
    await keep.ship("a")
    await keep.ship("a")
    old = [one for one in keep.files("archive") if one.parent.name != "control"]
    monkeypatch.setattr(archiver, "UNSCHEDULED_MS", -60_000)
    cut = await archive_until_the_next_backup(keep, monkeypatch)
    keep.states[cut] = dict(keep.held)
    await keep.done("backup.prune", repo="r")
    assert await keep.restorable() == [asked, cut]
    assert [one.exists() for one in old] == [False, False]
