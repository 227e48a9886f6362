"""Archives audit records, maintains the archive's object locks, and trims archived records from the audit log.

The log lives in its own Raft group, the audit group. To trim a record is to delete it there. The archive is a bucket of
segments, which are locked objects that each hold a range of records.

Invariant: a record is trimmed only after its segment was read back and its records matched the signed Merkle root.
"""

from collections.abc import Callable, Sequence
from contextlib import aclosing
from itertools import takewhile

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.formats.audit.merkle import Tree
from dwd.base.formats.audit.records import Record
from dwd.base.formats.audit.roots import Root
from dwd.base.ids import stamp_ms
from dwd.base.units import DAY_MS, years_to_seconds
from dwd.features.audit.recording.core.queries import Head
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.audit.retention import segments
from dwd.features.audit.retention.archive import Archive, ArchiveState
from dwd.features.audit.retention.exports import Pages, export_signed
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.settings import HOT_PERIOD, SEAL_AFTER
from dwd.meta.view import ControlView
from dwd.runtime.worker import Progress

RELOCKS_A_TURN = 100
EXPIRY_ACTION = "audit:SegmentExpired"
RECONCILE_ACTION = "audit:SealedRecordsLost"
_log = structlog.get_logger("dwd.audit")


class Archiver:
    """The worker that archives and trims the audit log, on the audit group's leader."""

    name = "audit.seal"
    idle_seconds = 30.0

    def __init__(
        self,
        *,
        history: FullLog,
        archive: Archive,
        view: ControlView,
        clock: Clock,
        reconciler: Reconciler,
        expiry: Expiry,
    ) -> None:
        self._history, self._reader, self._archive = history, history.reader, archive
        self._view, self._clock, self._reconciler, self._expiry = view, clock, reconciler, expiry

    async def work(self) -> Progress:
        """On the leader, runs one step: updates locks, or compares, archives, trims or expires records."""
        if not self._reader.leads() or self._cannot_store_objects():
            return Progress.IDLE
        head, state = await self._reader.head(), self._archive.state()
        if state.bucket and (state.relock_after is not None or state.years < self._archive.retention_years()):
            await self._archive.update_locks(RELOCKS_A_TURN)
        elif state.bucket and self._reconciler.is_due(state):
            await self._reconciler.compare_next_segment()
        elif await self._is_due(head, state.sealed):
            await self.archive_segment(head.rooted)
        elif root := await self._find_trimmable_root(head, state.sealed):
            await self._verify_archived(root)
            await self._reader.trim(root.number)
        elif not (state.bucket and await self._expiry.delete_next_expired(head)):
            return Progress.IDLE
        return Progress.BUSY

    async def archive_segment(self, through: int) -> int:
        """Archives the next segment, ending at record `through` or earlier. Any node may call this.

        Returns the sequence number of the last archived record.
        """
        while self._reconciler.is_due(state := (await self._archive.open()).value):
            await self._reconciler.compare_next_segment()
        if state.sealed >= through:
            return state.sealed
        records = await self._read_segment_records(state.sealed + 1, through)
        first, last = records[0].sequence, records[-1].sequence
        key = await self._reader.public_key()
        content = b"".join(
            [piece.data async for piece in export_signed(self._history, _yield_as_page(records), first, last)]
        )
        if key != await self._reader.public_key():  # no one key would verify it
            return state.sealed
        segment = await segments.store(self._archive, state, records, content)
        await segments.read_segment_records(self._archive, segment, self._reader)
        return await self._archive.record_archived(state, last)

    def _cannot_store_objects(self) -> bool:
        return self._view.topology_or_none() is None or bool(
            (federation := self._view.federation()) and federation.own.witness
        )

    async def _is_due(self, head: Head, sealed: int) -> bool:
        """Returns whether the oldest unarchived record is covered by a signed root and old enough to be archived."""
        if not head.first <= sealed + 1 <= head.rooted:
            return False
        (oldest,) = await self._reader.read(sealed + 1, 1)
        return (
            stamp_ms(oldest.stamp) + 1000 * SEAL_AFTER.effective_value(self._view.topology()) <= self._clock.unix_ms()
        )

    async def _read_segment_records(self, first: int, through: int) -> list[Record]:
        records, size = [], 0
        async with aclosing(
            self._history.iter_pages(first, min(through, first + segments.SEGMENT_RECORDS_MAX - 1))
        ) as pages:
            async for page in pages:
                for record in page:
                    records.append(record)
                    if (size := size + len(record.body)) >= segments.SEGMENT_BYTES_MAX:
                        return records
        return records

    async def _find_trimmable_root(self, head: Head, sealed: int) -> Root | None:
        root = await self._reader.root_of(head.first) if head.first <= sealed else None
        if root is None or root.last > sealed:
            return None
        if stamp_ms(root.stamp) + 1000 * HOT_PERIOD.effective_value(self._view.topology()) > self._clock.unix_ms():
            return None
        return root

    async def _verify_archived(self, root: Root) -> None:
        tree = Tree()
        while root.first + tree.size <= root.last:
            for record in await self._history.sealed(root.first + tree.size, root.last):
                tree.add(record.hash)
        if tree.root() != root.tree:
            raise Corrupt(
                "audit.segment_broken",
                f"archived records {root.first} to {root.last} do not match root {root.number}",
                hint="nothing was trimmed; run `dwctl audit verify`, and keep an export",
            )


async def _yield_as_page(records: Sequence[Record]) -> Pages:
    yield records


class Expiry:
    """Deletes archived segments whose retention has ended, oldest first.

    It checks only once a day, because listing the archive wakes idle metadata shards.

    Invariant: a segment is deleted only if it has no legal hold, its records were trimmed, and the audit log has
    recorded its deletion.
    """

    def __init__(self, *, archive: Archive, reader: AuditReader, audit: AuditLog, clock: Clock) -> None:
        self._archive, self._reader, self._audit, self._clock = archive, reader, audit, clock
        self._due_ms = 0

    async def delete_next_expired(self, head: Head) -> bool:
        """Deletes at most one expired segment, and returns whether it did."""
        if self._clock.unix_ms() < self._due_ms:
            return False
        self._due_ms = self._clock.unix_ms() + DAY_MS
        state = await self._archive.fetch_state()
        if state.hold or state.relock_after is not None:
            return False
        root = await self._reader.root_of(head.first)
        needed = root.first if root else head.first  # trimming reads all records of a root once more
        for folder in segments.folders(state):
            oldest = await segments.find_oldest_segment(self._archive, folder)
            if oldest is None or not self._has_expired(oldest, state) or self._archive.is_protected(oldest.entry):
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
        entry, years = segment.entry, max(state.years, self._archive.retention_years())
        until_ms = max(entry.lock.until_unix_ms, entry.modified_unix_ms + 1000 * years_to_seconds(years))
        return until_ms <= self._clock.unix_ms()

    async def _delete(self, segment: segments.Segment, expired: int) -> None:
        entry, detail = segment.entry, f"the retention of records {segment.first} to {segment.last} has expired"
        await self._audit.record(
            AuditEvent(
                at_ms=self._clock.unix_ms(),
                kind=Kind.SYSTEM,
                outcome=Outcome.OK,
                action=EXPIRY_ACTION,
                bucket=entry.bucket,
                target=entry.key,
                detail=detail,
            )
        )
        await self._archive.delete(entry, expired)


class Reconciler:
    """Resumes archiving after a recovery from quorum loss, or after a restart of the audit log.

    The log may then have lost records that were already archived, and it reuses their sequence numbers. Locked segments
    cannot be replaced, so new ones go into a separate folder, starting at the first record that differs.

    `recoveries` returns the number of recoveries and restarts so far.

    Invariant: only a recovery or restart recorded in the control Raft group starts a folder. Any other difference
    between the log and its segments is an error.
    """

    def __init__(
        self, *, history: FullLog, archive: Archive, audit: AuditLog, clock: Clock, recoveries: Callable[[], int]
    ) -> None:
        self._history, self._archive, self._audit, self._clock = history, archive, audit, clock
        self._recoveries = recoveries
        self._compared = (0, 0)
        """The comparison's progress: the recovery count it applies to, and the last record that matched the archive."""

    def is_due(self, state: ArchiveState) -> bool:
        return state.recoveries < self._recoveries()

    async def compare_next_segment(self) -> None:
        """Compares the next archived segment with the log.

        Starts a new archive folder if the two differ, or if all segments have been compared.
        """
        recoveries, record = self._recoveries(), await self._archive.open()
        if record.value.recoveries >= recoveries:
            return
        head, sealed = await self._history.reader.head(fresh=True), record.value.sealed
        first = max(head.first, self._compared[1] + 1 if self._compared[0] == recoveries else 1)
        if first <= (last := min(sealed, head.last)):
            equal, whole = await self._compare(first, last)
            first += equal
            if whole:
                self._compared = (recoveries, first - 1)
                return
        if first <= sealed:
            await self._record_loss(record.value.bucket, first, sealed)
        await self._archive.start_new_folder(record, first, recoveries)

    async def _compare(self, first: int, last: int) -> tuple[int, bool]:
        """Returns how many records of a segment match the log before the first difference, and whether all match."""
        try:
            sealed = await self._history.sealed(first, last)
        except Corrupt as error:
            if error.code not in {"audit.segment_broken", "audit.segment_missing"}:
                raise
            return 0, False
        hot = [record async for page in self._history.iter_pages(first, sealed[-1].sequence) for record in page]
        equal = len(list(takewhile(bool, (old.hash == new.hash for old, new in zip(sealed, hot, strict=True)))))
        return equal, equal == len(sealed)

    async def _record_loss(self, bucket: str, first: int, last: int) -> None:
        detail = (
            f"after a recovery, the audit log is missing archived records {first} to {last} and reuses their "
            "numbers; their segments are kept and can be verified offline"
        )
        now_ms = self._clock.unix_ms()
        await self._audit.record(
            AuditEvent(
                at_ms=now_ms,
                kind=Kind.SYSTEM,
                outcome=Outcome.FAILED,
                action=RECONCILE_ACTION,
                bucket=bucket,
                detail=detail,
            )
        )
        _log.warning(
            "the audit log has lost records that were already archived",
            first=first,
            last=last,
            bucket=bucket,
            hint="run `dwctl audit verify`",
        )
