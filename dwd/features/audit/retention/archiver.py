"""Archives records in locked segments, maintains their retention, and trims what is safely archived.

Invariant: a record is trimmed only after its segment was read back and its records matched the signed root.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt
from dwd.base.formats.audit.merkle import Tree
from dwd.base.formats.audit.records import Record
from dwd.base.formats.audit.roots import Root
from dwd.base.ids import stamp_ms
from dwd.features.audit.recording.core.queries import Head
from dwd.features.audit.retention import segments
from dwd.features.audit.retention.archive import Archive
from dwd.features.audit.retention.expiry import Expiry
from dwd.features.audit.retention.exports import Pages, signed
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.reconciler import Reconciler
from dwd.features.audit.retention.settings import HOT_PERIOD, SEAL_AFTER
from dwd.meta.view import ControlView
from dwd.runtime.worker import Progress

RELOCKS_A_TURN = 100


class Archiver:
    """A worker on the leader of the audit group.

    `needed_from` returns the oldest record that has to stay in the group, if any.
    """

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
        needed_from: Callable[[], Awaitable[int | None]] | None = None,
    ) -> None:
        self._needed_from = needed_from
        self._history, self._reader, self._archive = history, history.reader, archive
        self._view, self._clock, self._reconciler, self._expiry = view, clock, reconciler, expiry

    async def work(self) -> Progress:
        if not self._reader.leads() or self._stores_nothing():
            return Progress.IDLE
        head, state = await self._reader.head(), self._archive.state()
        if state.bucket and (state.relock_after is not None or state.years < self._archive.years()):
            await self._archive.relock(RELOCKS_A_TURN)
        elif state.bucket and self._reconciler.is_due(state):
            await self._reconciler.step()
        elif await self._is_due(head, state.sealed):
            await self.seal(head.rooted)
        elif root := await self._trimmable(head, state.sealed):
            await self._require_sealed(root)
            await self._reader.trim(root.number)
        elif not (state.bucket and await self._expiry.step(head)):
            return Progress.IDLE
        return Progress.BUSY

    async def seal(self, through: int) -> int:
        """Archives the next segment, up to `through` at most, on any node. Returns the last archived record."""
        while self._reconciler.is_due(state := (await self._archive.open()).value):
            await self._reconciler.step()
        if state.sealed >= through:
            return state.sealed
        records = await self._next_records(state.sealed + 1, through)
        first, last = records[0].sequence, records[-1].sequence
        key = await self._reader.public_key()
        content = b"".join([piece.data async for piece in signed(self._history, _paged(records), first, last)])
        if key != await self._reader.public_key():  # no one key would verify it
            return state.sealed
        segment = await segments.store(self._archive, state, records, content)
        await segments.records_of(self._archive, segment, self._reader)
        return await self._archive.note_sealed(state, last)

    def _stores_nothing(self) -> bool:
        return self._view.topology_or_none() is None or bool((known := self._view.federation()) and known.own.witness)

    async def _is_due(self, head: Head, sealed: int) -> bool:
        """Returns whether a segment is due. Only records under a signed root are archived."""
        if not head.first <= sealed + 1 <= head.rooted:
            return False
        (oldest,) = await self._reader.read(sealed + 1, 1)
        return stamp_ms(oldest.stamp) + 1000 * SEAL_AFTER.of(self._view.topology()) <= self._clock.unix_ms()

    async def _next_records(self, first: int, through: int) -> list[Record]:
        records, size = [], 0
        async with aclosing(
            self._history.pages(first, min(through, first + segments.SEGMENT_RECORDS_MAX - 1))
        ) as pages:
            async for page in pages:
                for record in page:
                    records.append(record)
                    if (size := size + len(record.body)) >= segments.SEGMENT_BYTES_MAX:
                        return records
        return records

    async def _trimmable(self, head: Head, sealed: int) -> Root | None:
        root = await self._reader.root_of(head.first) if head.first <= sealed else None
        if root is None or root.last > sealed:
            return None
        if stamp_ms(root.stamp) + 1000 * HOT_PERIOD.of(self._view.topology()) > self._clock.unix_ms():
            return None
        needed = await self._needed_from() if self._needed_from else None
        return root if needed is None or root.last < needed else None

    async def _require_sealed(self, root: Root) -> None:
        tree = Tree()
        while root.first + tree.size <= root.last:
            for record in await self._history.sealed(root.first + tree.size, root.last):
                tree.add(record.hash)
        if tree.root() != root.tree:
            raise Corrupt(
                "audit.segment_broken",
                f"the sealed records {root.first} to {root.last} are not those of root {root.number}",
                hint="nothing is trimmed; run `dwctl audit verify`, and keep an export",
            )


async def _paged(records: Sequence[Record]) -> Pages:
    yield records
