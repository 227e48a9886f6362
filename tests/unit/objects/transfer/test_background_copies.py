"""Changes go on beside a mirror's large objects, and neither its cursor nor its lag passes an unfinished one."""

import asyncio
from collections import defaultdict
from contextlib import asynccontextmanager, suppress
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.units import MIB
from dwd.objects.transfer import background_copies, follower
from dwd.objects.transfer.background_copies import AT_ONCE, Lane
from dwd.objects.transfer.core.marks import read_digests
from dwd.objects.transfer.core.progress import OpenUpload, decode_status
from dwd.objects.transfer.mirror_records import Findings
from tests.support.fakes.mirror_site import MirrorSite
from tests.support.fakes.two_sides import held, put_in_parts
from tests.support.fakes.waiting import until

LARGE, OTHER = bytes(MIB + 1), b"\1" * (MIB + 1)


class SlowSite(MirrorSite):
    """A site whose uploads of large objects wait for the gates of their keys."""

    def __init__(self, monkeypatch) -> None:
        super().__init__(delete="yes", every="604800")
        self.gates, self.begun, self.refused = defaultdict(asyncio.Event), [], set()
        self.rounds, put, read = 0, self.target.put, self.sides.feed.read
        put_part = self.target.put_part

        async def put_slowly(key, body, **more):
            if body.length > MIB:
                self.begun.append(key)
                await self.gates[key].wait()
            if key in self.refused:
                raise PermissionDenied("remote.denied", "no")
            return await put(key, body, **more)

        async def put_part_slowly(key, *more):
            await self.gates[key].wait()
            return await put_part(key, *more)

        async def count_round(positions):
            self.rounds += 1
            return await read(positions)

        monkeypatch.setattr(self.target, "put", put_slowly)
        monkeypatch.setattr(self.target, "put_part", put_part_slowly)
        monkeypatch.setattr(self.sides.feed, "read", count_round)
        monkeypatch.setattr(follower, "POLL_SECONDS", 0.001)

    @asynccontextmanager
    async def running(self):
        """Runs the mirror, and ends it as an error would. The next run does not begin with a check."""
        self.job.wait = lambda _seconds: asyncio.sleep(0.001)
        self.task = asyncio.create_task(self.kind.run(self.job))  # noqa: TID251 - awaited below
        try:
            await self.settle()
            yield
        finally:
            self.task.cancel()
            with suppress(asyncio.CancelledError):
                await self.task

    async def settle(self, seconds: float = 60) -> None:
        """Lets time pass, and the mirror save and report what it then knows."""
        for _ in range(2):
            self.advance(seconds / 2)
            await until(lambda wanted=self.rounds + 5: self.rounds >= wanted or self.task.done())

    async def change(self, objects) -> None:
        await self.write(self.source, objects)
        await self.settle()

    async def change_in_parts(self, key: str) -> None:
        await put_in_parts(self.source, key, [LARGE])
        await self.settle()

    async def finish(self, *keys: str) -> None:
        for key in keys:
            self.gates[key].set()
        await self.settle()

    def read_lag(self) -> float | None:
        return self.status().following.lag_seconds(self.clock.unix_ms())


@pytest.fixture
async def site(monkeypatch) -> SlowSite:
    created = SlowSite(monkeypatch)
    await created.sides.open()
    await created.write(created.source, {"a": b"old", "b": b"old"})
    return created


async def test_changes_overtake_a_large_one_whose_age_is_the_lag(site) -> None:
    async with site.running():
        await site.change({"first": LARGE})
        await site.delete(site.source, "b")
        await site.change({"a": b"new", "second": LARGE})
        assert await held(site.target) == {"a": b"new"}
        assert site.read_lag() >= 130
        await site.finish("first")
        assert 120 <= site.read_lag() <= 130
        await site.finish("second")
        assert (site.read_lag(), await site.differences(), site.status().following.tally.copied) == (0, {}, 5)


async def test_changes_overtake_the_large_objects_of_a_check_whose_cursor_waits(site) -> None:
    keys = [f"large {number}" for number in range(AT_ONCE[Lane.CHECK] + 1)]
    await site.write(site.source, dict.fromkeys(keys, LARGE))
    async with site.running():
        site.gates["photo"].set()
        await site.change({"a": b"new", "photo": LARGE})
        assert await held(site.target) == {"a": b"new", "b": b"old", "photo": LARGE}
        assert (decode_status(site.job.cursor).tally.after, site.read_lag()) == ("", None)
        await site.finish(*keys)
        assert (site.status().health, await site.differences()) == ("in sync", {})


@pytest.mark.parametrize("last", [b"small", OTHER, None], ids=["small", "large", "deleted"])
async def test_change_of_a_key_in_flight_follows_its_copy(site, last) -> None:
    async with site.running():
        await site.change({"a": LARGE})
        await (site.change({"a": last}) if last else site.delete(site.source, "a"))
        await site.settle()
        assert (site.begun, (await held(site.target))["a"]) == (["a"], b"old")
        await site.finish("a")
        assert (site.status().health, (await held(site.target)).get("a"), site.read_lag()) == ("in sync", last, 0)


@pytest.mark.parametrize("has_failed", [False, True])
async def test_next_run_repeats_an_unfinished_copy_without_a_check(site, has_failed) -> None:
    async with site.running():
        checked_ms = site.status().checked_ms
        if has_failed:
            site.refused.add("a")
            await site.finish("a")
        await site.change({"a": LARGE})
        site.refused.clear()
        site.gates["a"].clear()
        await site.change({"b": b"new"})
        await site.settle(1_200)
    async with site.running():
        await site.finish("a")
        assert (await site.differences(), site.status().health, site.status().checked_ms) == ({}, "in sync", checked_ms)


async def test_waiting_copy_gives_way_to_a_change_and_to_a_foreign_edit(site, monkeypatch) -> None:
    monkeypatch.setitem(AT_ONCE, Lane.MEDIUM_CHANGE, 1)
    async with site.running():
        await site.change({"first": LARGE})
        await site.change({"a": LARGE, "b": LARGE, "c": LARGE})
        await site.target.set_tags("b", {"scan": "clean"})
        await site.change({"a": b"small", "c": OTHER})
        assert (await held(site.target))["a"] == b"small"
        await site.finish("first", "b")
        assert (site.begun, site.status().health) == (["first", "c"], "foreign writes")
        assert await site.differences() == {"b": "changed_both", "c": "missing"}


async def test_replaced_waiting_copy_keeps_its_age(site, monkeypatch) -> None:
    monkeypatch.setitem(AT_ONCE, Lane.MEDIUM_CHANGE, 1)
    async with site.running():
        for objects in ({"first": LARGE}, {"a": LARGE}, {"a": OTHER}):
            await site.change(objects)
        await site.finish("first")
        assert site.read_lag() >= 190


async def test_mirror_reads_no_changes_while_too_many_copies_are_unfinished(site, monkeypatch) -> None:
    monkeypatch.setattr(background_copies, "COPIES_MAX", 1)
    async with site.running():
        await site.write(site.source, {"first": LARGE})
        await until(lambda: site.begun)
        rounds, waited = site.rounds, asyncio.Event()

        async def note_wait(_seconds) -> None:
            waited.set()
            await asyncio.sleep(0.001)

        site.job.wait = note_wait
        await waited.wait()
        assert site.rounds == rounds
        await site.write(site.source, {"a": b"new"})
        await site.finish("first")
        assert await site.differences() == {}


async def move(site, old: str, new: str) -> None:
    await site.delete(site.source, old)
    await site.change({new: LARGE})


async def test_moved_object_stays_in_the_target_until_its_copy_has_arrived(site) -> None:
    await site.write(site.source, {"old": LARGE})
    site.gates["old"].set()
    async with site.running():
        await site.delete(site.source, "b")
        await move(site, "old", "new")
        assert (await held(site.target)).keys() == {"a", "old"}
    site.restart()
    async with site.running():
        assert (await held(site.target)).keys() == {"a", "old"}
        await site.finish("new")
        assert ((await held(site.target)).keys(), site.status().health) == ({"a", "new"}, "in sync")


async def test_moved_object_stays_in_the_target_while_its_copy_fails(site) -> None:
    await site.write(site.source, {"old": LARGE})
    site.gates["old"].set()
    site.refused.add("new")
    async with site.running():
        await move(site, "old", "new")
        await site.finish("new")
        await site.settle(1_200)
        assert (site.begun.count("new") > 1, (await held(site.target)).keys()) == (True, {"a", "b", "old"})
    site.refused.clear()
    async with site.running():
        await site.settle(1_200)
        assert ((await held(site.target)).keys(), site.status().health) == ({"a", "b", "new"}, "in sync")


async def test_deletion_goes_on_when_the_waiting_copy_of_its_move_is_dropped(site, monkeypatch) -> None:
    monkeypatch.setitem(AT_ONCE, Lane.MEDIUM_CHANGE, 1)
    await site.write(site.source, {"old": LARGE})
    site.gates["old"].set()
    async with site.running():
        await site.change({"first": OTHER})
        await move(site, "old", "new")
        await move(site, "new", "newer")
        assert "old" in await held(site.target)
        await site.delete(site.source, "newer")
        await site.settle()
        assert (await held(site.target)).keys() == {"a", "b"}


async def test_large_objects_on_their_way_count_against_a_mass_deletion(site, monkeypatch) -> None:
    monkeypatch.setattr(follower, "MASS_OBJECTS_MIN", 2)
    async with site.running():
        await site.delete(site.source, "a", "b")
        await site.change({"c": LARGE, "d": OTHER})
        await site.finish("c", "d")
        assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_change_that_the_feed_has_lost_follows_a_running_copy(site, monkeypatch) -> None:
    async with site.running():
        await site.change({"a": LARGE})
        find_end = site.sides.feed.find_end

        async def find_end_and_expire():
            site.sides.feed.expired = (end := await find_end())[1]
            return end

        monkeypatch.setattr(site.sides.feed, "find_end", find_end_and_expire)
        await site.change({"a": b"small"})
        await site.finish("a")
        assert (site.status().health, await site.differences()) == ("in sync", {})


@pytest.mark.parametrize("last", [b"small", None], ids=["small", "deleted"])
async def test_upload_is_aborted_when_its_object_is_gone(site, monkeypatch, last) -> None:
    monkeypatch.setattr(site.target, "abort_upload", abort := AsyncMock(wraps=site.target.abort_upload))
    async with site.running():
        site.gates["a"].set()
        monkeypatch.setattr(
            site.target, "complete_upload", AsyncMock(side_effect=PermissionDenied("remote.denied", "no"))
        )
        await site.change_in_parts("a")
    await (site.write(site.source, {"a": last}) if last else site.delete(site.source, "a"))
    async with site.running():
        assert (await site.differences(), decode_status(site.job.cursor).tally.uploads) == ({}, ())
        assert abort.await_count == 1


@pytest.mark.parametrize("ending", ["resumed", "deleted", "cancelled"])
async def test_uploads_without_room_in_the_cursor_are_not_left_behind(site, monkeypatch, ending) -> None:
    keys, calls = [letter * 1_000 for letter in "uvwxyz"], {}
    for name in ("begin_upload", "complete_upload", "abort_upload"):
        monkeypatch.setattr(site.target, name, calls.setdefault(name, AsyncMock(wraps=getattr(site.target, name))))
    async with site.running():
        for key in keys:
            await site.change_in_parts(key)
    await site.delete(site.source, *(keys if ending == "deleted" else ()))
    site.restart()
    if ending == "cancelled":
        await site.kind.cancelled(site.job)
    else:
        async with site.running():
            await site.finish(*keys)
    counts = [call.await_count for call in calls.values()]
    assert counts == ([6, 6, 0] if ending == "resumed" else [6, 0, 6])


async def test_uploads_without_room_in_the_cursor_are_aborted_when_a_cancellation_is_retried(monkeypatch) -> None:
    site = MirrorSite(outward="no")
    await site.sides.open()
    await site.follow()
    upload = OpenUpload(key="k", etag="", upload=await site.target.begin_upload("k"), part_bytes=MIB)
    await site.records.save_findings(Findings(uploads=(upload,)), site.job.fence)
    monkeypatch.setattr(site.target, "abort_upload", abort := AsyncMock(side_effect=[Unavailable("a.b", "no"), None]))
    with pytest.raises(Unavailable):
        await site.kind.cancelled(site.job)
    assert len(site.meta.rows) == 1  # the history is gone, so a new mirror need not wait
    await site.kind.cancelled(site.job)
    assert (abort.await_count, site.meta.rows) == (2, {})


async def test_uploads_of_failed_copies_are_aborted_when_there_are_too_many(site, monkeypatch) -> None:
    monkeypatch.setattr(follower, "UPLOADS_MAX", 0)
    monkeypatch.setattr(site.target, "abort_upload", abort := AsyncMock(wraps=site.target.abort_upload))
    monkeypatch.setattr(site.target, "put_part", AsyncMock(side_effect=PermissionDenied("remote.denied", "no")))
    async with site.running():
        await site.change_in_parts("a")
    assert abort.called


@pytest.mark.parametrize("in_parts", [False, True])
async def test_copy_that_outlasts_the_upgrade_gets_digests(site, in_parts) -> None:
    site.meta.active_version = 22
    async with site.running():
        await (site.change_in_parts("a") if in_parts else site.change({"a": LARGE}))
        site.meta.active_version = 23
        await site.settle()
        await site.finish("a")
        assert read_digests(await site.target.find("a"))
        await site.change({"a": b"small"})
        assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_tags_that_the_source_gets_during_an_upload_are_no_foreign_edit(site, monkeypatch) -> None:
    find = site.target.find

    async def overwrite_after_upload(key):
        if key == "a" and (found := await find(key)).size > MIB and (await site.source.find(key)).size > MIB:
            await site.write(site.source, {"a": b"small"})
            return found
        return await find(key)

    async with site.running():
        await site.change_in_parts("a")
        await site.source.set_tags("a", {"scan": "clean"})
        await site.settle()
        monkeypatch.setattr(site.target, "find", overwrite_after_upload)
        monkeypatch.setattr(site.target, "set_tags", set_tags := AsyncMock(wraps=site.target.set_tags))
        await site.finish("a")
        assert (site.status().health, await site.differences(), set_tags.await_count) == ("in sync", {}, 0)


async def test_waiting_copy_of_a_check_stays_pending_when_its_second_lookup_fails(site, monkeypatch) -> None:
    monkeypatch.setitem(AT_ONCE, Lane.CHECK, 1)
    await site.write(site.source, {"first": LARGE, "second": OTHER})
    await site.write(site.target, {"second": b"old"})
    find, errors = site.target.find, [PermissionDenied("remote.denied", "no")]

    async def fail_once(key):
        if key == "second" and errors:
            raise errors.pop()
        return await find(key)

    async with site.running():
        monkeypatch.setattr(site.target, "find", fail_once)
        await site.finish("first")
    async with site.running():
        await site.finish("second")
        assert (errors, site.status().health, await site.differences()) == ([], "in sync", {})
