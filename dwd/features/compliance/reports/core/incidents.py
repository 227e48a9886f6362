"""Defines incident records and the rules for updating them.

Invariants: a note is never changed or removed. An incident is closed only with a cause, and then stays as it is.
"""

from collections.abc import Iterable
from dataclasses import replace

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.remarks import mask_secrets, sanitize_remark
from dwd.base.units import join_first_few

SEVERITIES = ("low", "medium", "high", "critical")
OPEN, CONTAINED, CLOSED = "open", "contained", "closed"
TITLE_CHARACTERS_MAX = 120
TEXT_CHARACTERS_MAX = 500
NOTES_MAX = 50
EVENTS_MAX = 100
SUBJECTS_MAX = 32
"""The most subjects (alerts and resources) that one incident may concern.

Together with the limits above, it ensures that a timeline fits in one stored record.
"""


@frozen
class Incident:
    id: str
    title: str
    severity: str
    status: str = OPEN
    owner: str
    began_unix_ms: int
    opened_unix_ms: int
    updated_unix_ms: int
    """When the incident was last updated. For a closed incident, this is when it was closed."""
    cause: str = ""


@frozen
class TimelineEntry:
    """An entry of the timeline: a person's note, or a copy of the event with the id `event`."""

    unix_ms: int
    text: str
    by: str = ""
    event: str = ""


@frozen
class Timeline:
    """An incident's notes and related cluster events.

    The events are copies, because the originals expire. `about` lists what the incident concerns, such as alerts.
    """

    about: tuple[str, ...] = ()
    notes: tuple[TimelineEntry, ...] = ()
    events: tuple[TimelineEntry, ...] = ()
    more_events: bool = False

    def sorted_entries(self) -> list[TimelineEntry]:
        return sorted((*self.events, *self.notes), key=lambda moment: moment.unix_ms)


@frozen
class Change:
    """An update to an incident. Empty fields change nothing."""

    note: str = ""
    severity: str = ""
    status: str = ""
    owner: str = ""
    cause: str = ""
    about: tuple[str, ...] = ()


def apply_incident_change(
    incident: Incident, timeline: Timeline, change: Change, *, by: str, now_ms: int
) -> tuple[Incident, Timeline]:
    """Returns the updated incident, and its timeline with a note of the change. Raises InvalidArgument, Conflict."""
    _validate_change(incident, timeline, change)
    fields = {"status": change.status, "severity": change.severity, "owner": change.owner, "cause": change.cause}
    added = [subject for subject in dict.fromkeys(change.about) if subject not in timeline.about]
    descriptions = [f"{name}: {value}" for name, value in fields.items() if value and value != getattr(incident, name)]
    descriptions += [f"about {join_first_few(added, 2)}"] if added else []
    if not (text := "; ".join(filter(None, (change.note, *descriptions)))):
        raise InvalidArgument("incident.no_change", "nothing to change", hint="pass --note or another option")
    incident = replace(
        incident,
        status=change.status or incident.status,
        severity=change.severity or incident.severity,
        owner=change.owner or incident.owner,
        cause=mask_secrets(change.cause),
        updated_unix_ms=now_ms,
    )
    note = TimelineEntry(unix_ms=now_ms, text=mask_secrets(text), by=by)
    return incident, replace(timeline, about=(*timeline.about, *added), notes=(*timeline.notes, note))


def with_events(timeline: Timeline, events: Iterable[TimelineEntry]) -> Timeline:
    """Returns the timeline with the new events appended. Only the first EVENTS_MAX events are kept."""
    events_by_id = {moment.event: moment for moment in (*timeline.events, *events)}
    retained = tuple(events_by_id.values())[:EVENTS_MAX]
    return replace(timeline, events=retained, more_events=timeline.more_events or len(events_by_id) > EVENTS_MAX)


def sanitize_line(text: str, what: str, most: int = TEXT_CHARACTERS_MAX) -> str:
    """Validates the text and returns it in the form to store. Raises InvalidArgument."""
    return sanitize_remark(text, "compliance.text", what, most=most)


def _validate_change(incident: Incident, timeline: Timeline, change: Change) -> None:
    sanitize_line(change.note, "the note")
    sanitize_line(change.cause, "the cause")
    sanitize_line(change.owner, "the owner", TITLE_CHARACTERS_MAX)
    if change.severity not in {"", *SEVERITIES}:
        raise InvalidArgument("incident.severity", "unknown severity", hint=f"use one of: {', '.join(SEVERITIES)}")
    if change.status not in {"", OPEN, CONTAINED, CLOSED}:
        raise InvalidArgument("incident.status", "unknown status", hint=f"use {OPEN} or {CONTAINED}")
    if incident.status == CLOSED:
        raise Conflict(
            "incident.closed", f"incident {incident.id} is closed", hint="open a new incident that refers to it"
        )
    if change.status == CLOSED and not change.cause.strip():
        hint = f"run `dwctl incident close {incident.id} --cause TEXT`"
        raise InvalidArgument("incident.no_cause", "a cause is required to close an incident", hint=hint)
    if len({*timeline.about, *change.about}) > SUBJECTS_MAX:
        hint = "specify only the most relevant alerts"
        raise InvalidArgument("incident.subjects", f"an incident can have at most {SUBJECTS_MAX} subjects", hint=hint)
    if len(timeline.notes) >= NOTES_MAX and change.status != CLOSED:
        raise Conflict(
            "incident.full",
            f"an incident can have at most {NOTES_MAX} notes",
            hint="close the incident and open a new one",
        )
