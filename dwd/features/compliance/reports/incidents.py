"""Stores incidents in the control Raft group, and builds their timelines from the cluster's event history.

It uses these records, where N is the incident's number:

    incident.open/N, incident.closed/N   the incident; one page of a record listing holds all open incidents
    incident.story/N                     its timeline of notes and events
    incident.count/all                   the last incident number that was assigned

One atomic command updates an incident's records and adds a cluster event about the update.
"""

from collections import deque
from collections.abc import AsyncIterator
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, NotFound
from dwd.base.formats.compliance import CheckFinding, NotRefused, Scope
from dwd.base.frozen import frozen
from dwd.base.ids import event_name
from dwd.base.json_form import to_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.numbers import parse_number
from dwd.base.units import join_first_few
from dwd.features.compliance.enforcement.core.catalogue import violation
from dwd.features.compliance.reports.core import incidents as rules
from dwd.features.compliance.reports.core.incidents import CLOSED, Change, Incident, Timeline, TimelineEntry
from dwd.features.compliance.settings import INCIDENT_SILENCE
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import ListEvents, RecordEvent, Severity
from dwd.meta.core.control.records.commands import ABSENT, SetRecord, SetRecords
from dwd.meta.records import Kept, Records, retry_on_conflict, zero_padded_name

OPEN_MAX = 200
INCIDENTS_MAX = 10_000
"""The most incidents that a cluster stores. They are never removed, so they could otherwise fill the control group."""
LEAD_MS = 15 * 60_000
"""How long before the incident its timeline starts."""
_OPEN, _CLOSED, _TIMELINE, _COUNT = (f"incident.{kind}" for kind in ("open", "closed", "story", "count"))


@frozen(kw_only=False)
class _Count:
    last: int


class Incidents:
    """Opens, updates and lists incidents. It is stateless, and raises the errors of control group calls."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._open = Records(_OPEN, Incident, meta=meta, clock=clock)
        self._closed = Records(_CLOSED, Incident, meta=meta, clock=clock)
        self._timelines = Records(_TIMELINE, Timeline, meta=meta, clock=clock)
        self._count = Records(_COUNT, _Count, meta=meta, clock=clock)

    async def open(self, title: str, change: Change, *, began_ms: int, by: str) -> Incident:
        """Opens an incident under the next number. Raises InvalidArgument, AlreadyExists, Conflict."""
        title = rules.sanitize_line(title, "the title", rules.TITLE_CHARACTERS_MAX)
        now_ms = self._clock.unix_ms()
        if not title.strip():
            raise InvalidArgument(
                "incident.title", "an incident requires a title", hint="specify a title, or pass --alert"
            )
        if not 0 <= began_ms <= now_ms:
            raise InvalidArgument(
                "incident.began", "the incident's start time must be in the past", hint="correct --began"
            )

        async def attempt() -> Incident:
            count = await self._count.find("all")
            number = count.value.last + 1 if count else 1
            await self._require_room(number, title)
            blank = Incident(
                id=f"i{number}",
                title=title,
                severity="",
                status="",
                owner="",
                began_unix_ms=began_ms or now_ms,
                opened_unix_ms=now_ms,
                updated_unix_ms=now_ms,
            )
            first = replace(change, status=rules.OPEN, severity=change.severity or "medium", owner=change.owner or by)
            incident, timeline = rules.apply_incident_change(blank, Timeline(), first, by=by, now_ms=now_ms)
            set_count = SetRecord(
                path=f"{_COUNT}/all", body=to_json(_Count(number)), expected=count.revision if count else ABSENT
            )
            await self._store(incident, timeline, "opened", revision=ABSENT, also=(set_count,))
            return incident

        return await retry_on_conflict("incidents", attempt)

    async def change(self, name: str, change: Change, *, by: str) -> Incident:
        """Updates or closes an incident. Raises NotFound, InvalidArgument, Conflict."""

        async def attempt() -> Incident:
            old, stored = await self._find(name)
            incident, timeline = rules.apply_incident_change(
                old, stored.value, change, by=by, now_ms=self._clock.unix_ms()
            )
            await self._store(
                incident, timeline, CLOSED if change.status == CLOSED else "updated", revision=stored.revision
            )
            return incident

        return await retry_on_conflict("incidents", attempt)

    async def get_with_timeline(self, name: str) -> tuple[Incident, Timeline]:
        """Returns an incident and its timeline, with the events up to now if it is open. Raises NotFound."""
        incident, stored = await self._find(name)
        return incident, stored.value if incident.status == CLOSED else await self._add_events(incident, stored.value)

    async def each(self, *, closed: bool) -> AsyncIterator[Incident]:
        """Yields the closed incidents if `closed` is set, then the open ones. Each group comes oldest first."""
        still_open = {record.name: record.value async for record in self._open.each()}
        if closed:
            async for record in self._closed.each():
                still_open.pop(record.name, None)
                yield record.value
        for incident in still_open.values():
            yield incident

    async def list_latest(self, most: int, *, closed: bool) -> tuple[list[Incident], bool]:
        """Returns up to `most` incidents, and whether there are more.

        Open incidents come first, followed by closed ones if `closed` is set. Each group is sorted newest first.
        """
        newest: deque[Incident] = deque(maxlen=most + 1)
        async for incident in self.each(closed=closed):
            newest.appendleft(incident)
        return list(newest)[:most], len(newest) > most

    async def probe(self, _scope: Scope) -> CheckFinding | None:
        """Reports open incidents without a recent update, for the check operations.incidents."""
        view = self._meta.view
        oldest_ms = self._clock.unix_ms() - INCIDENT_SILENCE.effective_value(view.topology()) * 1000
        silent = [record.value.id for record in self._open.read_local(view) if record.value.updated_unix_ms < oldest_ms]
        if not silent:
            return None
        hint = f"add an update with `dwctl incident update {silent[0]} --note TEXT`"
        return violation(f"no recent update on open incident {join_first_few(silent)}", hint)

    async def self_test(self, _scope: Scope) -> str:
        """Checks that closing an incident without a cause is rejected.

        The test incident is never stored, because stored incidents cannot be removed.
        """
        canary = Incident(
            id="i0", title="", severity="", owner="", began_unix_ms=0, opened_unix_ms=0, updated_unix_ms=0
        )
        try:
            rules.apply_incident_change(canary, Timeline(), Change(status=CLOSED), by="", now_ms=0)
        except InvalidArgument:
            return "closing a test incident without a cause was rejected"
        raise NotRefused("incident.not_refused", "an incident could be closed without a cause")

    async def _find(self, name: str) -> tuple[Incident, Kept[Timeline]]:
        """Returns an incident and its stored timeline. Raises NotFound.

        The timeline is read first, so the incident is never older than the timeline's revision.
        """
        key = _to_record_name(name)
        timeline = await self._timelines.find(key)
        record = timeline and (await self._open.find(key) or await self._closed.find(key))
        if not timeline or not record:
            raise NotFound("incident.not_found", f"incident {name[:32]!r} not found", hint="see `dwctl incident list`")
        return record.value, timeline

    async def _require_room(self, number: int, title: str) -> None:
        open_incidents = [record.value async for record in self._open.each()]
        if duplicate := next((incident for incident in open_incidents if incident.title == title), None):
            hint = f"update it with `dwctl incident update {duplicate.id}`, or use another title"
            raise AlreadyExists("incident.exists", f"open incident {duplicate.id} already has this title", hint=hint)
        if number > INCIDENTS_MAX:
            message = f"a cluster can have at most {INCIDENTS_MAX:,} incidents, including closed ones"
            raise Conflict("incident.too_many", message, hint="record further incidents elsewhere")
        if len(open_incidents) >= OPEN_MAX:
            message = f"a cluster can have at most {OPEN_MAX} open incidents"
            raise Conflict("incident.too_many", message, hint="close the incidents that are resolved")

    async def _store(
        self, incident: Incident, timeline: Timeline, verb: str, *, revision: int, also: tuple[SetRecord, ...] = ()
    ) -> None:
        key, body, timeline = (
            _to_record_name(incident.id),
            to_json(incident),
            await self._add_events(incident, timeline),
        )
        records = [SetRecord(path=f"{_TIMELINE}/{key}", body=to_json(timeline), expected=revision), *also]
        records.append(SetRecord(path=f"{_OPEN}/{key}", body=b"" if incident.status == CLOSED else body))
        if incident.status == CLOSED:
            records.append(SetRecord(path=f"{_CLOSED}/{key}", body=body))
        event = RecordEvent(
            kind=f"incident.{verb}",
            text=f"Incident {incident.id} was {verb}: {incident.title}",
            about=(f"incident/{incident.id}",),
            by=timeline.notes[-1].by,
        )
        await self._meta.control(SetRecords(records=tuple(records), events=(event,)), deadline=self._deadline())

    async def _add_events(self, incident: Incident, timeline: Timeline) -> Timeline:
        """Returns the timeline with the relevant cluster events added, starting LEAD_MS before the incident.

        It first adds the events about the alerts and resources in `timeline.about`, and then all warnings.
        """
        since = ListEvents(since_unix_ms=max(1, incident.began_unix_ms - LEAD_MS), limit=rules.EVENTS_MAX + 1)
        queries = [replace(since, about=(subject,)) for subject in timeline.about]
        for query in (*queries, replace(since, severity=Severity.WARNING)):
            rows = (await self._meta.read(query, deadline=self._deadline())).events
            moments = (
                TimelineEntry(unix_ms=row.unix_ms, text=row.text, by=row.by, event=event_name(row.event))
                for row in rows
            )
            timeline = rules.with_events(timeline, moments)
        return timeline

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def _to_record_name(name: str) -> str:
    return zero_padded_name(parse_number(name.removeprefix("i")) or 0)
