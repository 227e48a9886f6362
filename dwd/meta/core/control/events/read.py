"""Answers queries about the cluster's event history.

The history is empty until the control Raft group is upgraded to a version that has the event tables.
"""

from dwd.meta.core.control.events import table
from dwd.meta.core.control.events.commands import (
    PAGE_MAX,
    EventAnswer,
    EventQuery,
    EventRow,
    EventsAnswer,
    GetEvent,
    ListEvents,
    Severity,
)
from dwd.meta.core.stored_texts import reword_event
from dwd.meta.core.tx import Reader, Row, Value

PAGE_CHARACTERS = 256 * 1024
"""The size limit of a page. The event that exceeds it is the last one included."""
CAUSES_MAX = 32
EFFECTS_MAX = 100
_COLUMNS = "event, unix_ms, kind, text, about, severity, cause, asked_by"


def run_query(reader: Reader, query: EventQuery) -> EventsAnswer | EventAnswer:
    if isinstance(query, GetEvent):
        return _read_causal_chain(reader, query.event) if table.is_supported(reader) else EventAnswer()
    return list_events(reader, query)


def list_events(reader: Reader, query: ListEvents) -> EventsAnswer:
    """Returns a page of the events that match the query. It is empty if the group has no event tables yet."""
    return _read_page(reader, query) if table.is_supported(reader) else EventsAnswer()


def _read_page(reader: Reader, query: ListEvents) -> EventsAnswer:
    ends = reader.row("SELECT (SELECT min(event) FROM events), (SELECT max(event) FROM events)") or (0, 0)
    oldest, newest = ends[0] or 0, ends[1] or 0
    after = max(query.after, _find_last_before(reader, query.since_unix_ms, oldest, newest))
    conditions = ["event > ?", "event < ?", "severity >= ?", table.kinds_condition(query.kinds)]
    values: list[Value] = [
        after,
        query.before or newest + 1,
        query.severity,
        *table.kinds_parameters(query.kinds),
        *query.about,
    ]
    source = "event_subjects AS first CROSS JOIN events USING (event)" if query.about else "events"
    has_subject = "EXISTS (SELECT 1 FROM event_subjects AS other WHERE other.subject = ? AND other.event = first.event)"
    conditions += ["first.subject = ?", *[has_subject] * (len(query.about) - 1)] if query.about else []
    order = "DESC" if query.latest else "ASC"
    statement = f"SELECT {_COLUMNS} FROM {source} WHERE {' AND '.join(conditions)} ORDER BY event {order}"
    rows: list[EventRow] = []
    limit, size, more = max(1, min(query.limit, PAGE_MAX)), 0, False
    for row in reader.rows(statement, values):
        more = len(rows) == limit or size > PAGE_CHARACTERS
        if more:
            break
        rows.append(_decode_event(row))
        size += len(row[3]) + len(row[4])
    return EventsAnswer(events=tuple(rows[::-1] if query.latest else rows), more=more, oldest=oldest, newest=newest)


def _find_last_before(reader: Reader, unix_ms: int, oldest: int, newest: int) -> int:
    """Finds the number of the last event before `unix_ms` by binary search.

    Event times never decrease, but event numbers may have gaps.
    """
    low, high = oldest - 1, newest if unix_ms else 0
    while low < high:
        middle = (low + high + 1) // 2
        row = reader.row("SELECT unix_ms FROM events WHERE event >= ? ORDER BY event LIMIT 1", (middle,))
        low, high = (middle, high) if row is not None and row[0] < unix_ms else (low, middle - 1)
    return low


def _read_causal_chain(reader: Reader, number: int) -> EventAnswer:
    event = _read_event(reader, number)
    if event is None:
        return EventAnswer()
    causes: list[EventRow] = []
    earlier = event
    while len(causes) < CAUSES_MAX and (cause := _read_event(reader, earlier.cause)) is not None:
        causes.append(earlier := cause)
    later = reader.rows(
        "WITH RECURSIVE effects (event) AS (SELECT ? UNION ALL SELECT events.event FROM effects"
        " JOIN events ON cause = effects.event AND cause > 0 ORDER BY 1 LIMIT ?) SELECT event FROM effects",
        (number, EFFECTS_MAX + 2),
    )
    numbers = [row[0] for row in later][1:]
    effects = tuple(filter(None, (_read_event(reader, effect) for effect in numbers[:EFFECTS_MAX])))
    return EventAnswer(
        event=event, causes=tuple(causes[::-1]), effects=effects, more_effects=len(numbers) > EFFECTS_MAX
    )


def _read_event(reader: Reader, number: int) -> EventRow | None:
    row = reader.row(f"SELECT {_COLUMNS} FROM events WHERE event = ?", (number,))
    return None if row is None else _decode_event(row)


def _decode_event(row: Row) -> EventRow:
    event, unix_ms, kind, text, about, severity, cause, by = row
    return EventRow(
        event=event,
        unix_ms=unix_ms,
        kind=kind,
        text=reword_event(kind, text),
        about=table.split_subjects(about),
        severity=Severity(severity),
        cause=cause,
        by=by,
    )
