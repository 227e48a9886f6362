"""Stores the alert engine's state as records in the control Raft group, and changes it one transaction at a time.

    alerts/head              the root record, which every change rewrites with compare-and-swap
    alerts/open/KIND/NAME    alerts, incidents, deliveries, silences, policies, rule overrides and report keys
    alerts/message/NUMBER    a message body, deleted with its last delivery
    alerts/history/NUMBER    the latest resolved alerts

Invariant: the revision of alerts/head identifies the state of all other records, and is read before them. If a change
happens during a read, the reader is left with an old revision. Any write based on that read is then rejected.
"""

import asyncio
import hashlib
import json
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Protocol

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.json_form import from_json, to_json
from dwd.base.work import Work, collect
from dwd.features.alerting.channels.core.notification import Notification
from dwd.features.alerting.engine.core.engine_state import Draft, EngineState, Tenure
from dwd.features.alerting.engine.core.values import (
    Alert,
    Delivery,
    Head,
    Incident,
    Policy,
    Posted,
    RuleOverride,
    Silence,
)
from dwd.meta.core.control.records.commands import ABSENT, ListRecords, RecordRow, SetRecord, SetRecords
from dwd.meta.core.query import Query
from dwd.meta.records import (
    ReadRecords,
    RecordBackend,
    RecordCopy,
    iter_record_rows,
    retry_on_conflict,
    zero_padded_name,
)
from dwd.runtime.turns import run_in_steps

HEAD, OPEN, MESSAGES, HISTORY = "alerts/head", "alerts/open/", "alerts/message/", "alerts/history/"
HISTORY_MAX = 5_000
READ_SECONDS = 3.0
WRITE_SECONDS = 8.0
PIECE = 200
"""How many records are read or written before yielding to the event loop."""


class Control(RecordBackend, Protocol):
    """The part of `MetaClient` that the store uses."""

    async def read_nearby[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A: ...


@frozen(kw_only=False)
class _Table:
    """Describes one mapping in `EngineState`: its value type, and the function that returns a value's key."""

    shape: type
    key: Callable[[Any], object]


_TABLES = {
    "alerts": _Table(Alert, lambda alert: alert.key),
    "incidents": _Table(Incident, lambda incident: incident.number),
    "deliveries": _Table(Delivery, lambda delivery: delivery.number),
    "silences": _Table(Silence, lambda silence: silence.number),
    "policies": _Table(Policy, lambda policy: policy.name),
    "tunings": _Table(RuleOverride, lambda tuning: tuning.rule),
    "posted": _Table(Posted, lambda posted: posted.key),
}
SILENCES = f"{OPEN}silences/"


class EngineStore:
    """Reads and changes the engine's state, and raises whatever proposals and queries raise.

    `unix_ms` returns the wall clock time, corrected for a local clock that has jumped or is skewed.
    """

    def __init__(self, control: Control, clock: Clock, unix_ms: Callable[[], int]) -> None:
        self._control, self._clock, self._unix_ms = control, clock, unix_ms
        self._revision, self._stored = ABSENT, EngineState()
        self._decoded: dict[str, tuple[int, object]] = {}
        self._changing = asyncio.Lock()

    @property
    def last_state(self) -> EngineState:
        """The state that this store most recently read or wrote."""
        return self._stored

    async def read(self, *, nearby: bool = False) -> EngineState:
        """Reads the state linearizably. With `nearby`, reads the local replica instead, which needs no quorum."""
        return (await self._load(self._make_reader(nearby=nearby)))[1]

    async def change[A](self, edit: Callable[[Draft], A], *, tenure: Tenure | None = None) -> A:
        """Applies `edit` to the newest state, stores the change, and returns the result of `edit`.

        `edit` runs again after a concurrent change. If it raises, nothing is changed.
        """

        def work(draft: Draft) -> Work[A]:
            yield from ()
            return edit(draft)

        return await self.change_in_pieces(work, tenure=tenure)

    async def change_in_pieces[A](
        self, edit: Callable[[Draft], Work[A]], *, tenure: Tenure | None = None, nearby: bool = False
    ) -> A:
        """Works like `change`, but `edit` may yield to the event loop.

        With `nearby`, the first attempt reads the local replica, so an edit that changes nothing needs no quorum.
        """

        async def attempt() -> A:
            nonlocal nearby
            read, nearby = self._make_reader(nearby=nearby), False
            revision, before = await self._load(read)
            draft = Draft(before, self._unix_ms(), tenure)
            result = await run_in_steps(edit(draft))
            records = await run_in_steps(collect(_diff_records(before, draft), PIECE))
            if records or draft.events or draft.head != before.head:
                await self._write(revision, draft, records)
            return result

        try:
            async with self._changing:
                return await retry_on_conflict(HEAD, attempt)
        except Busy as error:
            if error.code != "meta.record_contended":
                raise
            raise Busy("alert.contended", "too many concurrent changes to alerts", hint="retry the command") from None

    async def change_deliveries(
        self, edit: Callable[[Draft, Sequence[str], str], list[Delivery]], names: Sequence[str], channel: str
    ) -> list[Delivery]:
        """Calls `edit` with the names and the channel that select deliveries, and returns those that it changed.

        The whole outbox does not fit in one command, so it is changed one channel at a time.
        """

        async def change_queue(queue: str) -> list[Delivery]:
            return await self.change(lambda draft: edit(draft, names, queue))

        if names or channel:
            return await change_queue(channel)
        queues = sorted({delivery.channel for delivery in (await self.read()).deliveries.values()})
        changed = [delivery for queue in queues for delivery in await change_queue(queue)]
        return sorted(changed, key=lambda delivery: delivery.number)

    async def read_message(self, number: int) -> Notification | None:
        """Returns a stored message, or None once it has no deliveries left."""
        row = await _find(self._make_reader(nearby=False), MESSAGES + zero_padded_name(number))
        return None if row is None else from_json(Notification, row.body)

    async def history(self, *, nearby: bool = False) -> AsyncIterator[Alert]:
        """Yields the resolved alerts in the order in which they were resolved."""
        async for row in iter_record_rows(self._make_reader(nearby=nearby), ListRecords(prefix=HISTORY, limit=PIECE)):
            yield from_json(Alert, row.body)

    async def _write(self, revision: int, draft: Draft, records: list[SetRecord]) -> None:
        after = draft.stored()
        head = SetRecord(path=HEAD, body=to_json(after.head), expected=revision)
        command = SetRecords(records=(head, *records), events=tuple(draft.events))
        receipt = await self._control.control(command, deadline=self._clock.monotonic() + WRITE_SECONDS)
        self._revision, self._stored = receipt.index, after

    async def _load(self, read: ReadRecords) -> tuple[int, EngineState]:
        head = await _find(read, HEAD)
        if head is None:
            return ABSENT, EngineState()
        if head.revision == self._revision:
            return self._revision, self._stored
        tables: dict[str, dict[Any, Any]] = {name: {} for name in _TABLES}
        decoded: dict[str, tuple[int, object]] = {}
        async for row in iter_record_rows(read, ListRecords(prefix=OPEN, limit=PIECE)):
            name = row.path.removeprefix(OPEN).partition("/")[0]
            if table := _TABLES.get(name):
                revision, value = self._decoded.get(row.path, (ABSENT, None))
                value = value if revision == row.revision else from_json(table.shape, row.body)
                decoded[row.path], tables[name][table.key(value)] = (row.revision, value), value
        stored = EngineState(head=from_json(Head, head.body), **tables)
        self._decoded = decoded
        # A copy that is behind could name this revision later, so only what surely belongs to it is kept under it.
        if (again := await _find(read, HEAD)) is not None and again.revision == head.revision:
            self._revision, self._stored = head.revision, stored
        return head.revision, stored

    def _make_reader(self, *, nearby: bool) -> ReadRecords:
        ask = partial(self._control.read_nearby, CONTROL_GROUP) if nearby else self._control.read
        return lambda query: ask(query, deadline=self._clock.monotonic() + READ_SECONDS)


def maintenance_windows(copy: RecordCopy) -> tuple[Silence, ...]:
    """Returns the maintenance windows in the local replica: future, current, and ended within the last day.

    A window without matchers covers the whole cluster.
    """
    silences = (from_json(Silence, row.body) for row in copy.records(SILENCES))
    return tuple(
        silence for silence in silences if silence.maintenance and silence.starts_unix_ms < silence.ends_unix_ms
    )


def _diff_records(before: EngineState, draft: Draft) -> Iterator[SetRecord]:
    for name in _TABLES:
        old: Mapping[object, object] = getattr(before, name)
        new: Mapping[object, object] = getattr(draft, name)
        for key, value in new.items():
            if old.get(key) is not value:
                yield SetRecord(path=_make_record_path(name, key), body=to_json(value))
        yield from (SetRecord(path=_make_record_path(name, key), body=b"") for key in old if key not in new)
    needed = {delivery.message for delivery in draft.deliveries.values()}
    for number in sorted(needed & draft.messages.keys()):
        yield SetRecord(path=MESSAGES + zero_padded_name(number), body=to_json(draft.messages[number]))
    for number in sorted({delivery.message for delivery in before.deliveries.values()} - needed):
        yield SetRecord(path=MESSAGES + zero_padded_name(number), body=b"")
    for number, alert in draft.history.items():
        yield SetRecord(path=HISTORY + zero_padded_name(number), body=to_json(alert))
        if number > HISTORY_MAX:
            yield SetRecord(path=HISTORY + zero_padded_name(number - HISTORY_MAX), body=b"")


def _make_record_path(table: str, key: object) -> str:
    """Returns the path of the record that stores `key` of `table`.

    Integer keys are zero-padded, so that their paths sort numerically. Other keys may be any text, so they are hashed.
    """
    name = zero_padded_name(key) if isinstance(key, int) else hashlib.sha256(json.dumps(key).encode()).hexdigest()[:32]
    return f"{OPEN}{table}/{name}"


async def _find(read: ReadRecords, path: str) -> RecordRow | None:
    return next((row for row in (await read(ListRecords(prefix=path, limit=1))).records if row.path == path), None)
