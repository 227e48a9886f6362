"""Sends the audit log to each SIEM sink. This runs on the leader of the log's Raft group (the audit group).

Recent records are read from the audit group, and older ones from the archive. Each sink has a cursor that marks the
next record to send.

Invariants:
* a cursor passes a record only once the sink has it, so a sink gets each record at least once, and in order;
* a receiver that may have crashed gets its last records again, since it may not have stored them;
* no sink waits for another sink, and the audit log waits for no sink;
* every skip or rewind of a cursor is itself recorded in the audit log.
"""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import accumulate
from typing import Protocol

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.formats.audit.records import Record
from dwd.base.ids import stamp_ms
from dwd.base.units import HOUR_MS, KIB
from dwd.features.audit.recording.context import AuditContext
from dwd.features.audit.recording.core.queries import Head
from dwd.features.audit.recording.metrics import SIEM_EVENTS, SIEM_LAG
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.audit.siem.core.events import shorten_record
from dwd.features.audit.siem.core.sinks import Cursor, Receipt, Sink
from dwd.features.audit.siem.delivery import cluster_name, deliver
from dwd.features.audit.siem.store import SinkStore
from dwd.features.context import FeatureContext
from dwd.meta.records import Kept
from dwd.runtime.delivery import Destination, start_rounds
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress, Worker

BATCH_RECORDS = 200
BATCH_BYTES = 256 * KIB
ROUND_SECONDS = 10.0
"""The worker sends batches to a sink for this long, and then checks whether it should continue."""
SAVE_SECONDS = 5.0
"""The minimum interval between saves of a cursor in the control Raft group.

The audit group's next leader may resend the records that were sent after the last save.
"""
BACK_OFF_SECONDS_MAX = 60.0
PAUSED_MS = 60_000
UNSTORED_SECONDS = 30.0
"""How long a receiver is assumed to keep an accepted record only in memory, at least."""
RESENDS_MAX = 3
"""How often a sink is rewound to the same record. A sink that often fails must still make progress."""
_NOT_KNOWN = 0
"""Stands for the first record that the previous leader sent in its last UNSTORED_SECONDS."""

Send = Callable[[Sink, str, Sequence[Record]], Awaitable[Receipt]]

_log = structlog.get_logger("dwd.siem")


@dataclass(slots=True, kw_only=True)
class _Route(Destination):
    """This node's delivery state for one sink. `cursor` may be ahead of the cursor in the control group."""

    kept: Kept[Sink]
    cursor: Cursor
    batch: int = BATCH_RECORDS
    read: Sequence[Record] = field(default=(), repr=False)
    """The records read last. An archived segment is read once, and sent in many batches."""
    waiting_since_ms: int = 0
    saved: float = -math.inf
    recent: deque[tuple[float, Cursor]] = field(default_factory=lambda: deque(maxlen=2))
    """Where the sink's last two periods of UNSTORED_SECONDS began, and when."""
    rewinds: deque[int] = field(default_factory=lambda: deque(maxlen=RESENDS_MAX))
    """The records to which the sink was last rewound."""
    resent_until: int = 0
    """The records before this one have been resent RESENDS_MAX times, and are not resent again."""

    def __post_init__(self) -> None:
        if self.cursor.taken_ms and not self.cursor.failure:
            self.recent.append((-math.inf, replace(self.cursor, next=_NOT_KNOWN, previous=b"")))


class SiemExporter:
    """A worker that starts a sending task for each sink that has none running."""

    name = "siem.courier"
    idle_seconds = 1.0

    def __init__(self, store: SinkStore, outbox: Outbox, send: Send, clock: Clock, tasks: Tasks) -> None:
        self._store, self._outbox, self._send, self._clock, self._tasks = store, outbox, send, clock, tasks
        self._routes: dict[str, _Route] = {}
        self._worked_ms = clock.unix_ms()

    async def work(self) -> Progress:
        """Starts the due delivery rounds on the leader, and cancels those of changed or removed sinks."""
        self._worked_ms = self._clock.unix_ms()
        sinks = {entry.name: entry for entry in self._store.list_cached()} if self._outbox.leads() else {}
        for name, route in list(self._routes.items()):
            if name not in sinks or not _has_same_settings(sinks[name].value, route.kept.value):
                self._routes.pop(name).cancel()
        routes = (
            (kept, self._routes.setdefault(name, _Route(kept=kept, cursor=kept.value.cursor)))
            for name, kept in sinks.items()
        )
        start_rounds(routes, self._run_round, self._tasks, name=self.name)
        return Progress.IDLE

    def lags(self) -> Iterator[tuple[float, dict[str, str]]]:
        """Yields each sink's lag in seconds.

        If an operator pauses this worker, every sink counts as lagging. The pause is itself an audit record, which no
        sink has received.
        """
        now_ms = self._clock.unix_ms()
        since = {name: route.waiting_since_ms for name, route in self._routes.items()}
        if now_ms - self._worked_ms > PAUSED_MS:
            sinks = self._store.list_cached() if self._outbox.leads() else ()
            since = {kept.name: since.get(kept.name) or self._worked_ms for kept in sinks}
        for name, since_ms in since.items():
            yield max(0, now_ms - (since_ms or now_ms)) / 1000, {"sink": name}

    async def _run_round(self, kept: Kept[Sink], route: _Route) -> None:
        route.kept, began = kept, self._clock.monotonic()
        try:
            while route.due <= self._clock.monotonic() < began + ROUND_SECONDS:
                if not await self._send_batch(route):
                    break
                await asyncio.sleep(0)  # nothing else yields if the sink filters out every record
        except DwError as error:
            self._record_failure(route, f"this node cannot send: {error.message}")
        if route.cursor != route.kept.value.cursor and self._clock.monotonic() >= route.saved + SAVE_SECONDS:
            route.saved = self._clock.monotonic()
            with suppress(DwError):  # sending goes on without control, and a later round saves the cursor
                await self._store.save_cursor(route.kept, route.cursor)

    async def _send_batch(self, route: _Route) -> bool:
        """Sends one batch. Returns whether there may be more."""
        records, sink = await self._read_next_batch(route), route.kept.value
        route.waiting_since_ms = stamp_ms(records[0].stamp) if records else 0
        if not records:
            route.cursor = route.cursor.without_failure()
            return False
        wanted, secret = (
            [record for record in records if sink.accepts_event(record.act)],
            self._store.secret(route.kept),
        )
        receipt, form = await self._send(sink, secret, wanted) if wanted else Receipt(taken=0), "whole"
        if receipt.blames_event and len(wanted) == 1:
            receipt, form = await self._send(sink, secret, [shorten_record(wanted[0])]), "shortened"
        SIEM_EVENTS.add(receipt.taken, sink=sink.name, form=form)
        if not receipt.failure:
            last, route.pause_seconds = records[-1], 0.0
            if wanted:
                self._note_accepted(route)
            route.cursor = Cursor(next=last.sequence + 1, previous=last.hash, taken_ms=stamp_ms(last.stamp))
            route.batch = min(BATCH_RECORDS, 2 * route.batch)
            return True
        if receipt.may_have_crashed and route.recent:
            await self._rewind(route)
            self._record_failure(route, receipt.failure)
            return True
        first_unsent = wanted[receipt.taken]
        route.cursor = replace(
            route.cursor,
            next=first_unsent.sequence,
            previous=first_unsent.previous,
            taken_ms=stamp_ms(first_unsent.stamp),
        )
        if receipt.blames_event and len(wanted) > 1:
            route.batch = 1  # the event that it objects to is found by sending it alone
        else:
            self._record_failure(route, receipt.failure)
        return True

    def _note_accepted(self, route: _Route) -> None:
        """Remembers the cursor of the batch that was just accepted, if it begins a period."""
        now = self._clock.monotonic()
        if route.cursor.next < route.resent_until or (route.recent and now - route.recent[-1][0] < UNSTORED_SECONDS):
            return
        route.recent.append((now, route.cursor.without_failure()))

    async def _rewind(self, route: _Route) -> None:
        (_, cursor), failed = route.recent[0], route.cursor
        if cursor.next == _NOT_KNOWN:
            first = await self._outbox.find_first_since(cursor.taken_ms - int(UNSTORED_SECONDS * 1000))
            cursor = replace(cursor, next=min(first, failed.next))
        route.cursor = replace(cursor, failure=failed.failure, failing_since_ms=failed.failing_since_ms)
        route.rewinds.append(cursor.next)
        if route.rewinds.count(cursor.next) == RESENDS_MAX:
            route.resent_until = failed.next
        route.read = ()
        route.recent.clear()

    async def _read_next_batch(self, route: _Route) -> Sequence[Record]:
        route.read = [record for record in route.read if record.sequence >= route.cursor.next]
        if not route.read:
            route.cursor, route.read = await self._outbox.read(route.kept.name, route.cursor, route.batch)
        records = route.read[: route.batch]
        fitting = sum(size <= BATCH_BYTES for size in accumulate(len(record.body) for record in records))
        return records[: max(1, fitting)]

    def _record_failure(self, route: _Route, failure: str) -> None:
        if not route.cursor.failure:
            _log.warning(
                "a sink is not accepting events",
                sink=route.kept.name,
                reason=failure,
                hint="run `dwctl security siem test`",
            )
        since_ms = route.cursor.failing_since_ms or self._clock.unix_ms()
        route.cursor = replace(route.cursor, failure=failure, failing_since_ms=since_ms)
        route.waiting_since_ms = route.waiting_since_ms or since_ms
        route.back_off(self._clock.monotonic(), 1.0, BACK_OFF_SECONDS_MAX)


def _has_same_settings(left: Sink, right: Sink) -> bool:
    return replace(left, cursor=right.cursor) == right


REWOUND_ACTION = "siem:SinkRewound"
SKIPPED_ACTION = "siem:SinkSkipped"
REWIND_MS = HOUR_MS
"""How far back in time a cursor is moved when a recovery has removed records that the sink already received.

The sink must next get every record written since the recovery. Those records have later timestamps than the lost ones,
unless a clock is wrong. This margin allows for such a clock error.
"""


class ArchivedRecords(Protocol):
    """Reads archived audit records. `FullLog` implements it.

    `first` returns the sequence number of the oldest unexpired record. `sealed` reads archived records by sequence
    number.
    """

    async def first(self) -> int: ...

    async def sealed(self, first: int, last: int) -> list[Record]: ...


class Outbox:
    """Reads the records that a sink needs next. Raises whatever the audit log and its archive raise."""

    def __init__(self, audit: AuditLog, reader: AuditReader, sealed: ArchivedRecords, clock: Clock) -> None:
        self._audit, self._reader, self._sealed, self._clock = audit, reader, sealed, clock

    def leads(self) -> bool:
        """Returns whether this node leads the audit group."""
        return self._reader.leads()

    async def read(self, sink: str, cursor: Cursor, limit: int) -> tuple[Cursor, Sequence[Record]]:
        """Returns the sink's cursor and the next records to send.

        The returned cursor skips ahead if records have expired, and is rewound if the audit log has lost records.

        A read from an archived segment may return more than `limit` records.
        """
        head = await self._reader.head()
        if cursor.next > head.last + 1:
            head = await self._reader.head(fresh=True)
        if cursor.next < head.first and cursor.next < (oldest := await self._sealed.first()):
            why = f"records {cursor.next} to {oldest - 1} expired before they were delivered to the sink"
            cursor = await self._move_cursor(sink, cursor, oldest, SKIPPED_ACTION, why)
        records = await self._read_records(head, cursor.next, limit)
        previous = records[0].previous if records else head.hash
        if cursor.next <= head.last + 1 and cursor.previous in {b"", previous}:
            return cursor, records
        first = await self.find_first_since(cursor.taken_ms - REWIND_MS, head)
        why = f"the audit log has lost record {cursor.next - 1}, which the sink received; resending from record {first}"
        cursor = await self._move_cursor(sink, cursor, first, REWOUND_ACTION, why)
        return cursor, await self._read_records(head, first, limit)

    async def _read_records(self, head: Head, first: int, limit: int) -> Sequence[Record]:
        if first < head.first:
            return await self._sealed.sealed(first, head.first - 1)
        return await self._reader.read(first, limit) if first <= head.last else ()

    async def find_first_since(self, since_ms: int, head: Head | None = None) -> int:
        """Finds the first record logged at or after `since_ms`. Timestamps never decrease, so it bisects."""
        head = head or await self._reader.head()
        low, high = await self._sealed.first() if since_ms > 0 else head.first, head.last + 1
        while low < high:
            middle = (low + high) // 2
            if stamp_ms((await self._read_records(head, middle, 1))[0].stamp) < since_ms:
                low = middle + 1
            else:
                high = middle
        return low

    async def _move_cursor(self, sink: str, cursor: Cursor, to: int, action: str, why: str) -> Cursor:
        now_ms = self._clock.unix_ms()
        await self._audit.record(
            AuditEvent(at_ms=now_ms, kind=Kind.SYSTEM, outcome=Outcome.FAILED, action=action, target=sink, detail=why)
        )
        _log.warning("moved the cursor of a sink", sink=sink, reason=why, hint="check the sink for gaps or repeats")
        return replace(cursor, next=to, previous=b"")


async def workers(context: FeatureContext) -> tuple[Worker, ...]:
    """Builds the SIEM exporter and registers its lag gauge."""

    async def send(sink: Sink, secret: str, records: Sequence[Record]) -> Receipt:
        return await deliver(sink, secret, records, cluster_name(context.meta.view))

    store = SinkStore(context.meta, context.clock, context.keyring())
    tasks = Tasks("siem", lambda sink, error: _log.error("sending failed", sink=sink, exc_info=error))
    audit = context.get(AuditContext)
    outbox = Outbox(audit.recorder, audit.reader, retention_context(context).history, context.clock)
    exporter = SiemExporter(store, outbox, send, context.clock, await context.stack.enter_async_context(tasks))
    context.stack.callback(SIEM_LAG.watch(exporter.lags))
    return (exporter,)
