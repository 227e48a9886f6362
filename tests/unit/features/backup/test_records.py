"""Records in control, and the schedules that are kept in them."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

import pytest

from dwd.base.errors import Conflict, InvalidArgument
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.schedules import Schedule, Scheduler, schedules, set_schedule
from dwd.meta.core.control.queries import ListBoxes
from dwd.meta.core.control.records import table
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.control.rows import BoxKind
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.net.pki.rewrap import Rewrapper
from tests.support.fakes.dr_node import DrNode, dr_node


@dataclass(frozen=True, slots=True, kw_only=True)
class Note:
    count: int = 0
    digest: bytes = b"\xff\x00"


class Echo:
    name = "test.echo"

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        return JobPlan(steps=("say",))

    async def run(self, job: RunningJob) -> None:
        await job.report(done=1)

    async def verify(self, job: RunningJob) -> None:
        job.conclude(job.arguments["word"])

    cancelled = run


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[DrNode]:
    async with dr_node(tmp_path, lambda _: [Echo()]) as made:
        yield made


async def test_records_stay_apart_when_names_begin_alike(node: DrNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "PAGE_MAX", 2)
    notes = node.parts.records("note", Note)
    await node.parts.records("notes", Note).put("other", Note())
    for name in ("ab", "abc", "b"):
        await notes.put(name, Note(count=len(name)))
    assert await notes.find("a") is None
    assert [kept.value async for kept in notes.each()] == [Note(count=2), Note(count=3), Note(count=1)]
    assert await notes.remove("ab")
    assert [kept.name async for kept in notes.each("a")] == ["abc"]


async def test_no_update_is_lost_when_writers_race(node: DrNode) -> None:
    notes = node.parts.records("note", Note)
    made = await asyncio.gather(*(notes.update("n", lambda old: Note(count=(old or Note()).count + 1)) for _ in "abc"))
    assert sorted(note.count for note in made) == [1, 2, 3]
    with pytest.raises(Conflict):
        await notes.put("n", Note(), expected=ABSENT)


async def test_secret_stays_when_the_value_changes_and_the_keyring_rotates(node: DrNode) -> None:
    notes, ring = node.parts.records("note", Note), node.parts.ring
    await notes.put("n", Note(), secret=b"open sesame")
    await notes.put("n", Note(count=1))
    (box,) = (await node.parts.meta.read(ListBoxes(kind=BoxKind.RECORD), deadline=node.parts.deadline())).boxes
    assert b"sesame" not in box.box
    kept = await notes.find("n")
    assert kept
    ring.replace_keys(ring.with_new_key())
    again = Rewrapper(ring).rewrap_record_secret(box.name, box.box)
    ring.replace_keys(ring.without_old_keys())
    assert notes.decrypt_secret(replace(kept, sealed=again)) == b"open sesame"


async def overdue(node: DrNode, kind: str) -> Schedule:
    """Returns what the scheduler leaves of a schedule whose time has long passed."""
    parts, rarely = node.parts, Timetable(cron="0 0 29 2 *")
    made = await set_schedule(parts, "s", kind=kind, arguments={"word": "hi"}, timetable=rarely, asked_by="op")
    await schedules(parts).put("s", replace(made, due_unix_ms=1))
    await Scheduler(parts).work()
    kept = await schedules(parts).find("s")
    assert kept
    assert kept.value.due_unix_ms == made.due_unix_ms
    return kept.value


async def test_job_starts_once_when_many_times_were_missed(node: DrNode) -> None:
    job = (await overdue(node, Echo.name)).last_job
    assert job
    assert (await node.ended(job)).result == "hi"
    await Scheduler(node.parts).work()
    assert [kept.value.last_job async for kept in schedules(node.parts).each()] == [job]


async def test_schedule_says_why_when_its_job_is_refused(node: DrNode) -> None:
    assert "unknown job kind" in (await overdue(node, "test.unknown")).trouble


def at(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp()) * 1000


def test_run_is_kept_when_summer_time_skips_its_hour() -> None:
    nightly = Timetable(cron="30 2 * * *", zone="Europe/Berlin", window_seconds=3600)
    assert nightly.next_after(at("2026-03-28T12:00Z")) == at("2026-03-29T03:00+02:00")
    assert nightly.is_in_start_window(at("2026-03-28T03:29+01:00"))
    assert not nightly.is_in_start_window(at("2026-03-28T03:31+01:00"))


@pytest.mark.parametrize(("cron", "zone"), [("often", "UTC"), ("0 0 31 2 *", "UTC"), ("daily", "../x"), ("daily", "X")])
def test_timetable_is_refused_when_it_names_no_time(cron: str, zone: str) -> None:
    with pytest.raises(InvalidArgument):
        Timetable(cron=cron, zone=zone).next_after(0)
