"""Stores the cluster's event history in the control Raft group, from its schema version 15 on.

The table `events` has one row per event. The table `event_subjects` indexes the events by subject, which is a resource
that an event concerns, such as a node.

Invariants:
* The events of a command are written in the command's own transaction, so that none is lost or duplicated.
* Order and times come from the control group's log, not from the replica's clock. Times never decrease.
* A cause comes before its effect.
* An event's `rows_before` counts the rows that all earlier events added to both tables. In the oldest event, the column
  instead counts all rows deleted so far, including those of newer events that were deleted early. Subtracting that
  count from all rows ever added gives the number of stored rows, which ROWS_MAX limits.
* Old events are deleted only when a new one is written, so an idle cluster writes nothing.

Hazard: one log timestamp far in the future would make every event look expired. So ages are measured with `elapsed_ms`,
which advances by at most a day between two events. To allow for one such jump, events are kept a day longer than
KEPT_MS.
"""

import hashlib
import re
from collections.abc import Iterable
from dataclasses import replace
from typing import LiteralString

from dwd.base import gates, subjects
from dwd.base.errors import InvalidArgument
from dwd.base.ids import stamp_ms
from dwd.base.units import DAY_MS
from dwd.meta.core.control.events.commands import Cause, RecordEvent
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.fencing import Fence
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, Value, has_version

VERSION = gates.EVENTS
KEPT_MS = 30 * DAY_MS
GAP_MS_MAX = DAY_MS
ROWS_MAX = 300_000
"""The maximum number of rows in both tables together."""
BUCKET_WINDOW_VERSION = gates.BUCKET_EVENT_WINDOW
BUCKET_WINDOW_EVENTS = 50_000
"""A `bucket.*` event is deleted once this many newer events exist.

Clients can cause such events, and could otherwise fill the table with them.
"""
SUBJECTS_MAX = 1_024
SUBJECT_CHARACTERS_MAX = 320
KIND_CHARACTERS_MAX = 64
KINDS_MAX = 16
CAUSES_MAX = 8
TEXT_CHARACTERS_MAX = 400
BY_CHARACTERS_MAX = 128
TRIMMED_ROWS_MAX = 2 * SUBJECTS_MAX
"""Roughly the most old rows that are deleted when an event is added.

This exceeds the rows that one event can add, but is small enough to delete quickly.
"""
SEARCHED_MAX = 2_000
"""How many of the latest events about a resource are searched for the cause of a new event."""
_KIND = re.compile(r"[a-z][a-z0-9_]*(\.[a-z][a-z0-9_]*)*")
_TABLES = (
    """
CREATE TABLE events (
    event INTEGER PRIMARY KEY,
    unix_ms INTEGER NOT NULL,          -- by the stamps of the log
    kind TEXT NOT NULL,
    text TEXT NOT NULL,
    about TEXT NOT NULL,               -- subjects, one a line
    severity INTEGER NOT NULL,
    cause INTEGER NOT NULL,            -- an earlier event; 0: none
    asked_by TEXT NOT NULL,
    key BLOB,                          -- a digest, where the event may be sent again
    elapsed_ms INTEGER NOT NULL,       -- since the first event, long gaps shortened
    rows_before INTEGER NOT NULL       -- rows that all earlier events took
) STRICT
""",
    "CREATE INDEX events_cause ON events (cause) WHERE cause > 0",
    "CREATE UNIQUE INDEX events_key ON events (key) WHERE key IS NOT NULL",
    "CREATE TABLE event_subjects (subject TEXT, event INTEGER, PRIMARY KEY (subject, event)) STRICT, WITHOUT ROWID",
)


def create(tx: Tx) -> None:
    for statement in _TABLES:
        tx.run(statement)


def is_supported(reader: Reader) -> bool:
    return has_version(reader, VERSION)


def validate_event(event: RecordEvent) -> None:
    """Raises InvalidArgument for an event that may not be appended."""
    kinds = (event.kind, *(kind for cause in event.causes for kind in cause.kinds))
    if not all(is_kind(kind) for kind in kinds):
        raise InvalidArgument("event.kind", "a kind of event is words with dots between them")
    if len(event.causes) > CAUSES_MAX or any(len(c.kinds) > KINDS_MAX or c.within_ms < 0 for c in event.causes):
        raise InvalidArgument("event.causes", f"an event names up to {CAUSES_MAX} causes of {KINDS_MAX} kinds each")
    if len(event.about) > SUBJECTS_MAX or not all(is_subject(subject) for subject in event.about):
        raise InvalidArgument("event.subjects", f"an event is about up to {SUBJECTS_MAX} subjects with short names")


def is_kind(kind: str) -> bool:
    return len(kind) <= KIND_CHARACTERS_MAX and _KIND.fullmatch(kind) is not None


def is_subject(subject: str) -> bool:
    return 0 < len(subject) <= SUBJECT_CHARACTERS_MAX and all(letter >= " " for letter in subject)


def find_by_key(reader: Reader, key: str) -> int:
    """Returns the number of the event with this idempotency key, or 0."""
    row = reader.row("SELECT event FROM events WHERE key = ?", (_hash_key(key),)) if key else None
    return 0 if row is None else int(row[0])


def append(tx: Tx, event: RecordEvent, unix_ms: int) -> int:
    """Writes the event and returns its number. Also deletes some old events that exceed the age or row limit."""
    last = tx.row("SELECT event, unix_ms, elapsed_ms, rows_before, about FROM events ORDER BY event DESC LIMIT 1")
    number, elapsed_ms, rows_before = 1, 0, 0
    if last is not None:
        unix_ms = max(unix_ms, last[1])
        number, elapsed_ms = last[0] + 1, last[2] + min(unix_ms - last[1], GAP_MS_MAX)
        rows_before = last[3] + 1 + len(split_subjects(last[4]))
    cause = next(filter(None, (find(tx, cause, unix_ms) for cause in event.causes)), 0)
    about = tuple(dict.fromkeys(filter(is_subject, event.about)))
    tx.run(
        "INSERT INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            number,
            unix_ms,
            event.kind,
            _sanitize_text(event.text, TEXT_CHARACTERS_MAX),
            "\n".join(about),
            event.severity,
            cause,
            _sanitize_text(event.by, BY_CHARACTERS_MAX),
            _hash_key(event.key) if event.key else None,
            elapsed_ms,
            rows_before,
        ),
    )
    tx.run_many("INSERT INTO event_subjects VALUES (?, ?)", [(subject, number) for subject in about])
    leaving = number - BUCKET_WINDOW_EVENTS
    row = tx.row("SELECT about FROM events WHERE event = ? AND kind GLOB 'bucket.*'", (leaving,))
    if row is not None and has_version(tx, BUCKET_WINDOW_VERSION):
        _remove(tx, leaving, row[0])
    _trim(tx, elapsed_ms - KEPT_MS - GAP_MS_MAX, rows_before + 1 + len(about) - ROWS_MAX)
    return number


def split_subjects(column: str) -> tuple[str, ...]:
    return tuple(column.split("\n")) if column else ()


def kinds_condition(kinds: tuple[str, ...]) -> LiteralString:
    """Returns an SQL condition that matches these kinds and their subkinds. `kinds_parameters` gives its parameters."""
    condition = " OR ".join(["(kind >= ? AND kind < ?)"] * len(kinds)) or "1"
    return f"({condition})"


def kinds_parameters(kinds: tuple[str, ...]) -> list[Value]:
    # Of the letters of a kind, only the dot sorts before the slash.
    return [bound for kind in kinds for bound in (kind, f"{kind}/")]


def find(reader: Reader, cause: Cause, now_unix_ms: int = 0) -> int:
    """Returns the number of the latest event that matches `cause`, or 0 if there is none."""
    latest = "event_subjects WHERE subject = ?" if cause.about else "events WHERE ? = ''"
    row = reader.row(
        f"SELECT event, unix_ms FROM events WHERE event IN (SELECT event FROM {latest} ORDER BY event DESC LIMIT ?)"
        f" AND {kinds_condition(cause.kinds)} ORDER BY event DESC LIMIT 1",
        (cause.about, SEARCHED_MAX, *kinds_parameters(cause.kinds)),
    )
    return 0 if row is None or 0 < cause.within_ms < now_unix_ms - row[1] else int(row[0])


def _trim(tx: Tx, elapsed_ms_min: int, rows_before_min: int) -> None:
    removed = 0
    while removed < TRIMMED_ROWS_MAX:
        oldest = tx.row("SELECT event, about, elapsed_ms, rows_before FROM events ORDER BY event LIMIT 1")
        if oldest is None or (oldest[2] >= elapsed_ms_min and oldest[3] >= rows_before_min):
            return
        removed += _remove(tx, oldest[0], oldest[1])


def _remove(tx: Tx, number: int, about: str) -> int:
    """Deletes an event, and returns the number of rows deleted from both tables."""
    ((removed,),) = tx.rows("SELECT rows_before FROM events ORDER BY event LIMIT 1")
    subjects = [(subject, number) for subject in split_subjects(about)]
    tx.run_many("DELETE FROM event_subjects WHERE subject = ? AND event = ?", subjects)
    tx.run("DELETE FROM events WHERE event = ?", (number,))
    rows = 1 + len(subjects)
    if has_version(tx, BUCKET_WINDOW_VERSION):
        tx.run("UPDATE events SET rows_before = ? WHERE event = (SELECT min(event) FROM events)", (removed + rows,))
    return rows


def _hash_key(key: str) -> bytes:
    return hashlib.sha256(key.encode()).digest()[:16]


def _sanitize_text(text: str, characters_max: int) -> str:
    """Truncates a text and replaces control characters, since it may quote clients and be shown on terminals."""
    cut = text if len(text) <= characters_max else f"{text[: characters_max - 1]}…"
    return "".join(" " if letter < " " or "\x7f" <= letter <= "\x9f" else letter for letter in cut)


def record_event(control: Control, command: RecordEvent, at: At, fence: Fence | None) -> Receipt:
    """Applies RecordEvent, or raises DwError before the first write."""
    validate_event(command)
    if fence is not None and not command.key:
        command = replace(command, key="\n".join((subjects.job(fence.job), command.kind, *command.about)))
    existing = find_by_key(control.tx, command.key)
    number = existing or write(control, (command,), at, fence)
    return Receipt(index=at.index, stamp=at.stamp, count=number, existed=bool(existing))


def write(control: Control, events: Iterable[RecordEvent], at: At, fence: Fence | None) -> int:
    """Appends the events, and returns the number of the last one, or 0 if there are none.

    If a job sent the command, `fence` names that job, and the events are attributed to it.
    """
    number = 0
    for event in events:
        number = append(control.tx, event if fence is None else _attribute_to_job(event, fence), stamp_ms(at.stamp))
        control.touched.add(Part.EVENTS)
    return number


def _attribute_to_job(event: RecordEvent, fence: Fence) -> RecordEvent:
    job = subjects.job(fence.job)
    return replace(event, about=(*event.about, job), causes=(*event.causes, Cause(about=job, kinds=("job.started",))))
