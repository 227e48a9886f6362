"""Incidents on a real control."""

import asyncio
from dataclasses import replace

import pytest

from dwd.base.errors import DwError
from dwd.base.formats.compliance import Framework, NotRefused, Scope, State
from dwd.base.json_form import to_json
from dwd.base.units import DAY_SECONDS
from dwd.features.compliance.reports.core import incidents as rules
from dwd.features.compliance.reports.core.incidents import CLOSED, Change, Timeline, TimelineEntry
from dwd.features.compliance.reports.incidents import Incidents
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events import table as events
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.state import BLOB_BYTES_MAX
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import soon

SCOPE = Scope(framework=Framework.ISO27001)


async def happen(meta: MetaClient, text: str, about: str, severity: Severity = Severity.INFO) -> None:
    await meta.control(RecordEvent(kind="test.it", text=text, about=(about,), severity=severity), deadline=soon())


async def test_time_line_has_its_events_and_warnings_and_ends_when_it_is_closed(
    meta: MetaClient, clock: ManualClock
) -> None:
    incidents = Incidents(meta, clock)
    await happen(meta, "before", "node/n3")
    await happen(meta, "elsewhere", "node/n4")
    made = await incidents.open("n3 is gone", Change(about=("node/n3",)), began_ms=0, by="ann")
    await happen(meta, "a warning", "node/n4", Severity.WARNING)
    assert {one.text for one in (await incidents.get_with_timeline(made.id))[1].events} == {"before", "a warning"}
    await incidents.change(made.id, Change(status=CLOSED, cause="a fuse"), by="bob")
    await happen(meta, "afterwards", "node/n3")
    closed, timeline = await incidents.get_with_timeline(made.id)
    assert (closed.cause, closed.owner, [one.by for one in timeline.notes]) == ("a fuse", "ann", ["ann", "bob"])
    assert {one.text for one in timeline.events} == {"before", "a warning"}
    assert await incidents.list_latest(9, closed=False) == ([], False)
    assert await incidents.list_latest(9, closed=True) == ([closed], False)


async def test_bad_changes_are_refused_and_change_nothing(meta: MetaClient, clock: ManualClock) -> None:
    incidents = Incidents(meta, clock)
    await incidents.open("one", Change(), began_ms=0, by="ann")
    await incidents.open("two", Change(), began_ms=0, by="ann")
    await incidents.change("i2", Change(status=CLOSED, cause="a fuse"), by="ann")
    before = [await incidents.get_with_timeline(name) for name in ("i1", "i2")]
    for code, attempt in (
        ("incident.no_cause", incidents.change("i1", Change(status=CLOSED, cause="  "), by="ann")),
        ("incident.no_change", incidents.change("i1", Change(status="open"), by="ann")),
        ("incident.severity", incidents.change("i1", Change(severity="dire"), by="ann")),
        ("compliance.text", incidents.change("i1", Change(note="\x1b[2J"), by="ann")),
        ("incident.closed", incidents.change("i2", Change(note="late"), by="ann")),
        ("incident.not_found", incidents.change("../i1", Change(note="x"), by="ann")),
        ("incident.exists", incidents.open("one", Change(), began_ms=0, by="ann")),
        ("incident.title", incidents.open(" ", Change(), began_ms=0, by="ann")),
        ("incident.began", incidents.open("soon", Change(), began_ms=clock.unix_ms() + 1, by="ann")),
    ):
        with pytest.raises(DwError) as refused:
            await attempt
        assert refused.value.code == code
    assert [await incidents.get_with_timeline(one.id) async for one in incidents.each(closed=True)] == before[::-1]


async def test_card_number_is_masked_wherever_it_is_written(meta: MetaClient, clock: ManualClock) -> None:
    incidents, text = Incidents(meta, clock), "found 4111111111111111"
    await incidents.open(text, Change(note=text), began_ms=0, by="ann")
    await incidents.change("i1", Change(status=CLOSED, cause=text), by="ann")
    assert text not in repr(await incidents.get_with_timeline("i1"))


async def test_writers_at_the_same_time_lose_no_incident_and_no_note(meta: MetaClient, clock: ManualClock) -> None:
    incidents = Incidents(meta, clock)
    made = await asyncio.gather(*(incidents.open(title, Change(), began_ms=0, by="ann") for title in "abc"))
    assert sorted(one.id for one in made) == ["i1", "i2", "i3"]
    await asyncio.gather(*(incidents.change("i1", Change(note=note), by="ann") for note in "xyz"))
    assert sorted(one.text for one in (await incidents.get_with_timeline("i1"))[1].notes[1:]) == ["x", "y", "z"]


async def test_check_is_violated_while_nobody_attends_to_an_open_incident(
    meta: MetaClient, clock: ManualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    incidents = Incidents(meta, clock)
    await incidents.open("one", Change(), began_ms=0, by="ann")
    await incidents.get_with_timeline("i1")
    assert await incidents.probe(SCOPE) is None
    clock.advance(8 * DAY_SECONDS)
    assert (await incidents.probe(SCOPE)).state is State.VIOLATED
    await incidents.change("i1", Change(note="still at it"), by="ann")
    await incidents.get_with_timeline("i1")
    assert await incidents.probe(SCOPE) is None
    assert "was rejected" in await incidents.self_test(SCOPE)
    monkeypatch.setattr(rules, "_validate_change", lambda *_: None)
    with pytest.raises(NotRefused):
        await incidents.self_test(SCOPE)


def test_fullest_story_fits_a_record() -> None:
    wide = "\N{MUSICAL SYMBOL G CLEF}"
    event = TimelineEntry(unix_ms=2**50, text=wide * events.TEXT_CHARACTERS_MAX, by=wide * events.BY_CHARACTERS_MAX)
    note = replace(event, text=wide * (rules.TEXT_CHARACTERS_MAX + 2 * events.SUBJECT_CHARACTERS_MAX))
    timeline = Timeline(
        about=("s" * events.SUBJECT_CHARACTERS_MAX,) * rules.SUBJECTS_MAX, notes=(note,) * rules.NOTES_MAX
    )
    timeline = rules.with_events(timeline, (replace(event, event=f"e{number}") for number in range(500)))
    assert timeline.more_events
    assert len(to_json(timeline)) < BLOB_BYTES_MAX - 20_000


async def test_closing_is_advised_only_where_it_makes_room(
    meta: MetaClient, clock: ManualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    incidents = Incidents(meta, clock)
    await incidents.open("first", Change(), began_ms=0, by="ann")
    for limit, advice in (("OPEN_MAX", "close the incidents"), ("INCIDENTS_MAX", "elsewhere")):
        monkeypatch.setattr(f"dwd.features.compliance.reports.incidents.{limit}", 1)
        with pytest.raises(DwError) as refusal:
            await incidents.open("second", Change(), began_ms=0, by="ann")
        assert advice in refusal.value.hint
