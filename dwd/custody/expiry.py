"""Deletes sealed segments whose retention has ended, oldest first.

Invariant: a segment goes only without a legal hold, after its records were trimmed, and after the trail has a record
of its deletion.
"""

from __future__ import annotations

from dwd.audit.core.queries import Head
from dwd.audit.ports import Trail, TrailReader
from dwd.base.audit.acts import Act, Kind, Outcome
from dwd.base.clock import Clock
from dwd.base.units import DAY_MS, years_seconds
from dwd.custody import segments
from dwd.custody.vault import Vault, VaultState

ACTION = "audit:SegmentExpired"


class Expiry:
    """It looks once a day, because a listing wakes the shards."""

    def __init__(self, *, vault: Vault, reader: TrailReader, trail: Trail, clock: Clock) -> None:
        self._vault, self._reader, self._trail, self._clock = vault, reader, trail, clock
        self._due_ms = 0

    async def step(self, head: Head) -> bool:
        """Returns whether it has deleted a segment."""
        if self._clock.unix_ms() < self._due_ms:
            return False
        self._due_ms = self._clock.unix_ms() + DAY_MS
        state = await self._vault.current()
        if state.hold or state.relock_after is not None:
            return False
        root = await self._reader.root_of(head.first)
        needed = root.first if root else head.first  # trimming reads all records of a root once more
        for folder in segments.folders(state):
            oldest = await segments.oldest_in(self._vault, folder)
            if oldest is None or not self._has_expired(oldest, state) or self._vault.is_kept(oldest.entry):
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

    def _has_expired(self, segment: segments.Segment, state: VaultState) -> bool:
        entry, years = segment.entry, max(state.years, self._vault.years())
        until_ms = max(entry.lock.until_unix_ms, entry.modified_unix_ms + 1000 * years_seconds(years))
        return until_ms <= self._clock.unix_ms()

    async def _delete(self, segment: segments.Segment, expired: int) -> None:
        entry, detail = segment.entry, f"the retention of the records {segment.first} to {segment.last} has ended"
        await self._trail.record(
            Act(
                at_ms=self._clock.unix_ms(),
                kind=Kind.SYSTEM,
                outcome=Outcome.OK,
                action=ACTION,
                bucket=entry.bucket,
                target=entry.key,
                detail=detail,
            )
        )
        await self._vault.delete(entry, expired)
