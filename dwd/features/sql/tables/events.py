"""Produces the rows of the SQL system table `events`, newest first."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable

from dwd.api.admin.events.reader import read_history
from dwd.base.ids import event_name
from dwd.features.context import FeatureContext
from dwd.features.sql.core.errors import stale_table_error
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.scans import Scan
from dwd.meta.core.control.events.commands import EventRow, ListEvents


async def event_rows(context: FeatureContext, scan: Scan) -> AsyncGenerator[Iterable[Row]]:
    since, until = scan.period()
    before, more = 0, since < until
    while more:
        query = ListEvents(before=before, since_unix_ms=since, latest=True)
        page, stale = await read_history(context, query)
        if stale:
            raise stale_table_error("events", "dwctl events")
        yield (_to_row(event) for event in reversed(page.events) if event.unix_ms < until)
        before, more = page.events[0].event if page.events else 0, page.more


def _to_row(event: EventRow) -> Row:
    return {
        "id": event_name(event.event),
        "time": event.unix_ms,
        "kind": event.kind,
        "severity": event.severity.name.lower(),
        "text": event.text,
        "about": event.about,
        "cause": event_name(event.cause) if event.cause else None,
        "who": event.by or None,
    }
