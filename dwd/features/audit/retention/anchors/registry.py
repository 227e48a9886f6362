"""Manages anchors, the external services that store the audit log's Merkle roots, and sends the newest root to each.

Invariant: a slow or failed anchor delays neither the audit log, which the worker only reads, nor any other anchor.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import (
    AlreadyExists,
    Conflict,
    Corrupt,
    DeadlineExceeded,
    DwError,
    InvalidArgument,
    InvariantViolation,
    NotFound,
    Unavailable,
)
from dwd.base.formats.audit.roots import Root
from dwd.base.ids import stamp_ms
from dwd.base.units import KIB
from dwd.features.audit.recording.bootstrap import Restart
from dwd.features.audit.recording.ports import AuditReader
from dwd.features.audit.retention.anchors.ports import CALL_SECONDS, Anchor, AnchorKind, AnchorRow
from dwd.features.audit.retention.anchors.remote import RemoteAnchor
from dwd.features.audit.retention.settings import ANCHOR_NAME, YEARS_MIN
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Kept, Records
from dwd.runtime.worker import Progress

ANCHORS_MAX = 8
PLACE_CHARACTERS_MAX = 512
AUTHORITY_BYTES_MAX = 16 * KIB


class Anchors:
    """Manages the anchors. It is also a worker, which runs on the leader of the audit log's Raft group.

    `opened` builds an anchor's client from its name and its stored settings (`AnchorRow`).
    """

    name = "audit.anchor"
    idle_seconds = 30.0

    def __init__(
        self,
        *,
        meta: MetaClient,
        reader: AuditReader,
        clock: Clock,
        opened: Callable[[str, AnchorRow], Anchor],
        years: Callable[[], int] = lambda: YEARS_MIN,
    ) -> None:
        self._years = years
        self._view, self._reader, self._clock, self._opened = meta.view, reader, clock, opened
        self._records = Records("audit.anchor", AnchorRow, meta=meta, clock=clock)
        self._restart = Restart(meta=meta, clock=clock)
        self._waiting_since_ms: dict[str, int | None] = {}

    async def rows(self) -> list[Kept[AnchorRow]]:
        """Reads the current anchors from the control Raft group."""
        return [self._reset_if_restarted(record) async for record in self._records.each()]

    def list_cached_anchors(self) -> tuple[Kept[AnchorRow], ...]:
        """Returns the anchors from the local copy of the control state."""
        return tuple(map(self._reset_if_restarted, self._records.read_local(self._view)))

    async def add(self, name: str, row: AnchorRow) -> AnchorRow:
        """Sends a root to a new anchor, and stores the anchor if it accepts the root.

        Raises InvalidArgument, AlreadyExists, or any error from the anchor.
        """
        ANCHOR_NAME.check(name)
        if len(row.place) > PLACE_CHARACTERS_MAX or len(row.authority) > AUTHORITY_BYTES_MAX:
            raise InvalidArgument("audit.anchor_place", "the anchor's location or certificates are too long")
        names = [record.name for record in await self.rows()]
        if name in names:
            raise AlreadyExists("audit.anchor_exists", f"anchor {name} already exists", hint="choose another name")
        if len(names) >= ANCHORS_MAX:
            raise InvalidArgument(
                "audit.anchors", f"at most {ANCHORS_MAX} anchors are allowed", hint="remove one first"
            )
        if (root := await self._reader.root_now()) is None:
            raise Unavailable("audit.empty", "the audit log has no records to anchor yet", hint="retry later")
        row = await self._deposit(
            name, replace(row, added_ms=self._clock.unix_ms(), restarts=self._restart.count()), root
        )
        await self._records.put(name, row, expected=ABSENT)
        return row

    async def remove(self, name: str) -> None:
        """Removes the anchor, but not the roots that it stores. Raises NotFound."""
        ANCHOR_NAME.check(name)
        if not await self._records.remove(name):
            raise NotFound("audit.no_such_anchor", f"anchor {name} not found", hint="see `dwctl audit status`")

    async def list_anchored_roots(self, kept: Kept[AnchorRow]) -> AsyncGenerator[tuple[int, bytes]]:
        """Yields the number and digest of each root that the anchor stores.

        Raises Corrupt if the anchor has lost the newest root that it accepted.
        """
        newest = 0
        async with aclosing(self._opened(kept.name, kept.value).held()) as held:
            async for number, digest in held:
                newest = max(newest, number)
                yield number, digest
        if newest < kept.value.anchored:
            raise Corrupt("audit.anchor_lost", f"the anchor accepted root {kept.value.anchored} but no longer has it")

    def measure_lags(self) -> list[tuple[float, dict[str, str]]]:
        """Returns how many seconds each anchor lags behind the audit log, for the ANCHOR_BEHIND gauge. Does no I/O."""
        now, waiting = self._clock.unix_ms(), self._waiting_since_ms if self._reader.leads() else {}
        return [(max(0, now - (since or now)) / 1000, {"anchor": name}) for name, since in waiting.items()]

    async def work(self) -> Progress:
        """On the leader, sends the newest root to lagging anchors, and extends locks on up-to-date S3 anchors."""
        anchors = self.list_cached_anchors() if self._reader.leads() else ()
        self._waiting_since_ms = {record.name: await self._find_lag_start(record.value) for record in anchors}
        if late := [record for record in anchors if self._waiting_since_ms[record.name] is not None]:
            (root,) = await self._reader.roots((await self._reader.head()).roots, 1)
            await asyncio.gather(*(self._catch_up(record, root) for record in late))
        remotes = (record for record in anchors if record.value.kind is AnchorKind.REMOTE and record not in late)
        await asyncio.gather(*map(self._extend_locks, remotes))
        return Progress.IDLE

    async def _extend_locks(self, record: Kept[AnchorRow]) -> None:
        """Extends the object locks of the roots on a remote S3 server, after the retention period was raised.

        Stops after CALL_SECONDS, and saves its position for the next call.
        """
        row, anchor = record.value, self._opened(record.name, record.value)
        if (years := self._years()) > row.years:
            row = replace(row, years=years, relock_at=())
        begun, failure = row.relock_at, f"the locks on its roots have not been extended to {row.years} years yet"
        try:
            async with asyncio.timeout(CALL_SECONDS):
                while row.relock_at is not None and isinstance(anchor, RemoteAnchor):
                    row = replace(row, relock_at=await anchor.extend_locks(row.years, row.relock_at), error="")
        except TimeoutError:
            row = replace(row, error=f"{failure}: the request timed out" if row.relock_at == begun else "")
        except InvariantViolation:
            raise
        except DwError as error:
            row = replace(row, error=f"{failure}: {error.message}")
        await self._save(record, row)

    def _reset_if_restarted(self, record: Kept[AnchorRow]) -> Kept[AnchorRow]:
        """Returns the anchor's record, with its progress reset if the audit log was restarted after the last save.

        The anchor has no roots of the new log yet.
        """
        if (restarts := self._restart.count()) <= record.value.restarts:
            return record
        return replace(record, value=replace(record.value, anchored=0, anchored_ms=0, restarts=restarts))

    async def _find_lag_start(self, row: AnchorRow) -> int | None:
        lacking = await self._reader.roots(row.anchored + 1, 1)
        return max(stamp_ms(lacking[0].stamp), row.added_ms) if lacking else None

    async def _catch_up(self, record: Kept[AnchorRow], root: Root) -> None:
        try:
            row = await self._deposit(record.name, record.value, root)
            self._waiting_since_ms[record.name] = None
        except InvariantViolation:
            raise
        except DwError as error:
            row = replace(record.value, error=error.message)
        await self._save(record, row)

    async def _save(self, record: Kept[AnchorRow], row: AnchorRow) -> None:
        if row != record.value:
            with suppress(Conflict):  # it was removed meanwhile
                await self._records.put(record.name, row, expected=record.revision)

    async def _deposit(self, name: str, row: AnchorRow, root: Root) -> AnchorRow:
        try:
            async with asyncio.timeout(CALL_SECONDS):
                await self._opened(name, row).deposit(root)
        except TimeoutError:
            raise DeadlineExceeded("audit.anchor_silent", f"no response within {CALL_SECONDS:g} s") from None
        return replace(row, anchored=root.number, anchored_ms=self._clock.unix_ms(), error="")
