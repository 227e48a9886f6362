"""Deletes sealed segments whose retention has ended, oldest first.

Invariant: a segment goes only without a legal hold, after its records were trimmed, and after the trail has a record
of its deletion.
"""

from __future__ import annotations

from dwd.base.clock import Clock
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.units import DAY_MS, years_seconds
from dwd.features.audit.recording.core.queries import Head
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.audit.retention import segments
from dwd.features.audit.retention.archive import Archive, ArchiveState

ACTION = "audit:SegmentExpired"


class Expiry:
    """It looks once a day, because a listing wakes the shards."""

    def __init__(self, *, archive: Archive, reader: AuditReader, audit: AuditLog, clock: Clock) -> None:
        self._archive, self._reader, self._audit, self._clock = archive, reader, audit, clock
        self._due_ms = 0

    async def step(self, head: Head) -> bool:
        """Returns whether it has deleted a segment."""
        if self._clock.unix_ms() < self._due_ms:
            return False
        self._due_ms = self._clock.unix_ms() + DAY_MS
        state = await self._archive.current()
        if state.hold or state.relock_after is not None:
            return False
        root = await self._reader.root_of(head.first)
        needed = root.first if root else head.first  # trimming reads all records of a root once more
        for folder in segments.folders(state):
            oldest = await segments.oldest_in(self._archive, folder)
            if oldest is None or not self._has_expired(oldest, state) or self._archive.is_kept(oldest.entry):
                continue
            replaced, last = oldest.first > folder.last, min(oldest.last, folder.last)
            if replaced or folder.first > folder.last:
                await self._delete(oldest, 0)
            elif last < needed:
                await self._delete(oldest, last)
            else:
                continue
            self._due_ms = 0
            return True
        return False

    def _has_expired(self, segment: segments.Segment, state: ArchiveState) -> bool:
        entry, years = segment.entry, max(state.years, self._archive.years())
        until_ms = max(entry.lock.until_unix_ms, entry.modified_unix_ms + 1000 * years_seconds(years))
        return until_ms <= self._clock.unix_ms()

    async def _delete(self, segment: segments.Segment, expired: int) -> None:
        entry, detail = segment.entry, f"the retention of the records {segment.first} to {segment.last} has ended"
        await self._audit.record(
            AuditEvent(
                at_ms=self._clock.unix_ms(),
                kind=Kind.SYSTEM,
                outcome=Outcome.OK,
                action=ACTION,
                bucket=entry.bucket,
                target=entry.key,
                detail=detail,
            )
        )
        await self._archive.delete(entry, expired)
