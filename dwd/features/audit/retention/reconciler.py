"""Resumes archiving after a recovery, which may have lost records that were already archived.

The audit log then reuses their sequence numbers. Locked segments cannot be replaced, so new ones go into a separate
folder, starting at the first record that differs.

Invariant: only a recovery or restart recorded in the control group starts a folder. Any other difference between the
log and its segments is an error.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import takewhile

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.audit.retention.archive import Archive, ArchiveState
from dwd.features.audit.retention.full_log import FullLog

ACTION = "audit:SealedRecordsLost"
_log = structlog.get_logger("dwd.audit")


class Reconciler:
    """Compares the log with its archive. `recoveries` counts the cluster's recoveries and the log's restarts."""

    def __init__(
        self, *, history: FullLog, archive: Archive, audit: AuditLog, clock: Clock, recoveries: Callable[[], int]
    ) -> None:
        self._history, self._archive, self._audit, self._clock = history, archive, audit, clock
        self._recoveries = recoveries
        self._compared = (0, 0)
        """A number of recoveries, and the last record that was found equal after them."""

    def is_due(self, state: ArchiveState) -> bool:
        return state.recoveries < self._recoveries()

    async def step(self) -> None:
        """Compares one segment with the log. Starts the new folder after the last segment or at a difference."""
        recoveries, kept = self._recoveries(), await self._archive.open()
        if kept.value.recoveries >= recoveries:
            return
        head, sealed = await self._history.reader.head(fresh=True), kept.value.sealed
        first = max(head.first, self._compared[1] + 1 if self._compared[0] == recoveries else 1)
        if first <= (last := min(sealed, head.last)):
            equal, whole = await self._compare(first, last)
            first += equal
            if whole:
                self._compared = (recoveries, first - 1)
                return
        if first <= sealed:
            await self._tell(kept.value.bucket, first, sealed)
        await self._archive.branch(kept, first, recoveries)

    async def _compare(self, first: int, last: int) -> tuple[int, bool]:
        """Returns how many records of a segment match the log, and whether all do."""
        try:
            sealed = await self._history.sealed(first, last)
        except Corrupt as error:
            if error.code not in {"audit.segment_broken", "audit.segment_missing"}:
                raise
            return 0, False
        hot = [record async for page in self._history.pages(first, sealed[-1].sequence) for record in page]
        equal = len(list(takewhile(bool, (one.hash == other.hash for one, other in zip(sealed, hot, strict=True)))))
        return equal, equal == len(sealed)

    async def _tell(self, bucket: str, first: int, last: int) -> None:
        detail = (
            f"after a recovery the trail lacks the sealed records {first} to {last}, and gives their numbers again; "
            "their segments stay, and verify offline"
        )
        now_ms = self._clock.unix_ms()
        await self._audit.record(
            AuditEvent(
                at_ms=now_ms, kind=Kind.SYSTEM, outcome=Outcome.FAILED, action=ACTION, bucket=bucket, detail=detail
            )
        )
        _log.warning("the audit trail has lost sealed records", first=first, last=last, bucket=bucket)
