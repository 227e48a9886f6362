"""Reads the records that a sink lacks: from the audit group, or from the archive once the group has trimmed them.

Invariant: a cursor jumps in the chain only if an audit record says so.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

import structlog

from dwd.base.clock import Clock
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.formats.audit.records import Record
from dwd.base.ids import stamp_ms
from dwd.base.units import HOUR_MS
from dwd.features.audit.recording.core.queries import Head
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.audit.siem.core.sinks import Cursor

REWOUND_ACTION = "siem:SinkRewound"
SKIPPED_ACTION = "siem:SinkSkipped"
REWIND_MS = HOUR_MS
"""Records after a recovery are younger than the lost ones, unless a clock is wrong by more than this."""

_log = structlog.get_logger("dwd.siem")


class ArchivedRecords(Protocol):
    """Reads archived records. `FullLog` implements it."""

    async def first(self) -> int: ...

    async def sealed(self, first: int, last: int) -> list[Record]: ...


class Outbox:
    """Every call raises what the trail and the segments raise."""

    def __init__(self, audit: AuditLog, reader: AuditReader, sealed: ArchivedRecords, clock: Clock) -> None:
        self._audit, self._reader, self._sealed, self._clock = audit, reader, sealed, clock

    def leads(self) -> bool:
        return self._reader.leads()

    async def read(self, sink: str, cursor: Cursor, limit: int) -> tuple[Cursor, Sequence[Record]]:
        """Returns the cursor to go by, and the next records. Those of a segment may be more than `limit`."""
        head = await self._reader.head()
        if cursor.next > head.last + 1:
            head = await self._reader.head(fresh=True)
        if cursor.next < head.first and cursor.next < (oldest := await self._sealed.first()):
            why = f"the records {cursor.next} to {oldest - 1} have expired before the sink took them"
            cursor = await self._move(sink, cursor, oldest, SKIPPED_ACTION, why)
        records = await self._records(head, cursor.next, limit)
        previous = records[0].previous if records else head.hash
        if cursor.next <= head.last + 1 and cursor.previous in {b"", previous}:
            return cursor, records
        first = await self._first_since(head, cursor.taken_ms - REWIND_MS)
        why = f"the trail has lost record {cursor.next - 1}, which the sink has; it is sent all from {first} on"
        cursor = await self._move(sink, cursor, first, REWOUND_ACTION, why)
        return cursor, await self._records(head, first, limit)

    async def _records(self, head: Head, first: int, limit: int) -> Sequence[Record]:
        if first < head.first:
            return await self._sealed.sealed(first, head.first - 1)
        return await self._reader.read(first, limit) if first <= head.last else ()

    async def _first_since(self, head: Head, since_ms: int) -> int:
        """Returns the first record that the trail took at that time or later. Stamps never fall."""
        low, high = await self._sealed.first() if since_ms > 0 else head.first, head.last + 1
        while low < high:
            middle = (low + high) // 2
            if stamp_ms((await self._records(head, middle, 1))[0].stamp) < since_ms:
                low = middle + 1
            else:
                high = middle
        return low

    async def _move(self, sink: str, cursor: Cursor, to: int, action: str, why: str) -> Cursor:
        now_ms = self._clock.unix_ms()
        await self._audit.record(
            AuditEvent(at_ms=now_ms, kind=Kind.SYSTEM, outcome=Outcome.FAILED, action=action, target=sink, detail=why)
        )
        _log.warning("the cursor of a sink is moved", sink=sink, reason=why)
        return replace(cursor, next=to, previous=b"")
