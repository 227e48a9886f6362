"""Verification names what is wrong, and later runs do not inherit it."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import (
    Unavailable,
)
from dwd.features.backup.catalogue.entries import Repo, repos
from dwd.features.backup.maintenance import verify_job, watch
from tests.unit.features.backup.maintenance.conftest import Keep, flip


@pytest.mark.slow
async def test_damage_is_named_and_the_next_run_is_whole(keep: Keep) -> None:
    await keep.back_up("a")
    harms: list[tuple[str, Callable[[Path], None]]] = [("packs", flip), ("packs", Path.unlink), ("pages", flip)]
    for number, (folder, harm) in enumerate(harms, 1):
        (file,) = keep.files(folder)
        harm(file)
        assert f"{folder}/{file.name}" in await keep.failed("backup.verify", depth="content")
        assert f"needed by b{number}" in await keep.failed("backup.verify")
        assert len((await keep.call("ShowRepository")).alarms) == 2
        stamp = await keep.back_up()
        await keep.done("backup.prune", repo="r")
        assert await keep.restorable() == [stamp]
    for depth in ("catalogue", "content"):
        assert (await keep.done("backup.verify", repo="r", depth=depth)).startswith("SUCCESSFUL")
    assert not (await keep.call("ShowRepository")).alarms


async def test_a_cut_off_end_shows_even_after_the_next_run(keep: Keep) -> None:
    await keep.back_up("a")
    await keep.back_up()
    keep.files("manifests")[-1].unlink()
    assert "manifests/0000000002 is missing" in await keep.failed("backup.verify")
    await keep.back_up()
    listed = await keep.call("ListBackups")
    assert ([one.backup for one in listed.backups], len(listed.damage)) == (["b1", "b3"], 1)


async def test_a_lost_segment_or_entry_of_control_is_named(keep: Keep) -> None:
    await keep.retain(continuous=True)
    for step in (keep.back_up, keep.ship, keep.ship):
        await step("a")
    assert len((await keep.call("ListBackups")).windows) == 1
    for lost in (keep.files("archive")[-1], keep.files("archive")[0]):
        lost.unlink()
        assert f"{lost.parent.name}/{lost.name[:16]}" in await keep.failed("backup.verify")


async def test_content_goes_on_where_it_was_until_time_is_over(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.back_up("a")
    read: list[str] = []

    async def failing(_repository: object, path: str) -> None:
        read.append(path)
        if read.count(path) == 1:
            raise Unavailable("test.died", "the target is away")

    monkeypatch.setattr(verify_job, "check_file", failing)
    await keep.done("backup.verify", repo="r", depth="content")
    assert {read.count(path) for path in read} == {2}
    assert set(keep.files("packs")) < {keep.directory / path for path in read}
    assert "TIMED_OUT" in await keep.failed("backup.verify", timeout="0s")


async def test_an_alarm_sounds_when_a_verification_is_overdue(keep: Keep) -> None:
    await keep.retain()
    await repos(keep.parts).put("r", Repo(location=str(keep.directory), added_unix_ms=1))
    await keep.done("backup.verify", repo="r")
    (alarm,) = (await keep.call("ShowRepository")).alarms
    assert "content verification of r is overdue" in alarm
    await watch.VerifyWatch(keep.parts).work()
    readings: Any = watch._OVERDUE.callbacks()[-1]()
    assert [labels["depth"] for value, labels in readings if value] == ["content"]
    assert not (await keep.call("ScheduleUpkeep", work="content", cron="off")).alarms
