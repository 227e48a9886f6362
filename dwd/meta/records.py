"""Stores named values of one type as JSON in the control group, which is the Raft group for cluster-wide state.

Hazard: a record may be read by another release than the one that wrote it. A stored type may therefore only gain
fields, and each new field needs a default.
"""

import asyncio
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import field, replace
from typing import Any, Protocol

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.limits import CALL_SECONDS
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.records.commands import ABSENT, ListRecords, RecordRow, RecordsAnswer, SetRecord, SetRecords
from dwd.meta.core.fencing import Fence
from dwd.meta.core.query import Query
from dwd.meta.core.receipt import Receipt
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.rewrap import RECORD_PURPOSE

ReadRecords = Callable[[ListRecords], Awaitable[RecordsAnswer]]

UPDATE_ATTEMPTS = 20


class RecordBackend(Protocol):
    """The metadata calls that records need. `MetaClient` and `JobMeta` provide them."""

    async def control(self, command: ControlCommand, *, deadline: float, fence: Fence | None = None) -> Receipt: ...

    async def read[A](self, query: Query[A], *, deadline: float) -> A: ...


class RecordCopy(Protocol):
    """Reads records from the local replica. `ControlView` implements it."""

    def records(self, prefix: str) -> tuple[RecordRow, ...]: ...


@frozen
class Kept[V]:
    """A stored record with its decoded value, revision and encrypted secret."""

    name: str
    value: V
    revision: int
    sealed: bytes = field(repr=False)


class Records[V]:
    """Reads and writes the records of one kind. Reads are linearizable. Every call may raise proposal or query errors.

    A background job passes its fencing token as `fence`, so that its writes fail once it has lost its lease. `ring` is
    the keyring that encrypts secrets. Only records with secrets need it.
    """

    def __init__(
        self, kind: str, shape: type[V], *, meta: RecordBackend, clock: Clock, ring: Keyring | None = None
    ) -> None:
        self._folder, self._meta, self._clock = f"{kind}/", meta, clock
        self._shape = shape
        self._ring = ring.for_purpose(RECORD_PURPOSE) if ring else None

    async def find(self, name: str) -> Kept[V] | None:
        """Returns the record, or None if it does not exist."""
        path = self._folder + name
        answer = await self._meta.read(ListRecords(prefix=path, limit=1), deadline=self._deadline())
        return next((self._decode_record(row) for row in answer.records if row.path == path), None)

    async def each(self, prefix: str = "") -> AsyncIterator[Kept[V]]:
        """Yields the records whose names start with `prefix`, in name order."""
        query = ListRecords(prefix=self._folder + prefix)
        async for row in iter_record_rows(lambda page: self._meta.read(page, deadline=self._deadline()), query):
            yield self._decode_record(row)

    def read_local(self, copy: RecordCopy, prefix: str = "") -> tuple[Kept[V], ...]:
        """Returns the records in the local replica, which may be stale.

        This needs no quorum, and sends no Raft messages. Use it only for kinds that fit in one page: 1,000 records and
        512 KiB.
        """
        return tuple(map(self._decode_record, copy.records(self._folder + prefix)))

    async def put(
        self,
        name: str,
        value: V,
        *,
        expected: int | None = None,
        secret: bytes | None = None,
        event: RecordEvent | None = None,
        fence: Fence | None = None,
    ) -> int:
        """Stores the value and returns the record's new revision. Without `secret`, the existing secret stays.

        `event` is recorded atomically with the change. Raises Conflict meta.record_changed unless the record has the
        `expected` revision, which is ABSENT for a new record.
        """
        change = self.build_put(name, value, expected=expected, secret=secret)
        command = change if event is None else SetRecords(records=(change,), events=(event,))
        return (await self._meta.control(command, deadline=self._deadline(), fence=fence)).index

    def build_put(self, name: str, value: V, *, expected: int | None = None, secret: bytes | None = None) -> SetRecord:
        """Returns the command that `put` proposes, for use in a larger one."""
        path = self._folder + name
        sealed = self._require_keyring().seal(secret, context=path.encode()) if secret else secret
        return SetRecord(path=path, body=to_json(value), expected=expected, sealed=sealed)

    async def update(self, name: str, change: Callable[[V | None], V], *, fence: Fence | None = None) -> V:
        """Passes the record's current value to `change`, then stores and returns the result.

        The value is None if the record does not exist. After a concurrent write, `change` is called again.
        """

        async def try_update() -> V:
            old = await self.find(name)
            value = change(old.value if old else None)
            await self.put(name, value, expected=old.revision if old else ABSENT, fence=fence)
            return value

        return await retry_on_conflict(self._folder + name, try_update)

    async def ensure_key(self, name: str, value: V) -> bytes:
        """Returns the record's secret. A missing record is created with `value` and a random 256-bit secret."""

        async def attempt() -> bytes:
            if kept := await self.find(name):
                return self.decrypt_secret(kept)
            key = secrets.token_bytes(32)
            await self.put(name, value, expected=ABSENT, secret=key)
            return key

        return await retry_on_conflict(self._folder + name, attempt)

    async def remove(self, name: str, *, expected: int | None = None, fence: Fence | None = None) -> bool:
        """Deletes the record and returns whether it existed. Raises Conflict as `put` does."""
        command = SetRecord(path=self._folder + name, body=b"", expected=expected)
        return (await self._meta.control(command, deadline=self._deadline(), fence=fence)).existed

    async def trim(
        self,
        keep: int,
        *,
        prefix: str = "",
        spare: Callable[[V], bool] = lambda _: False,
        details: Records[Any] | None = None,
        fence: Fence | None = None,
    ) -> None:
        """Deletes all but the last `keep` records in name order.

        Records for which `spare` returns True are neither deleted nor counted. `details` holds child records, named
        "NAME/..." after their parent. Children are deleted first, so that none is orphaned.
        """
        names = [record.name async for record in self.each(prefix) if not spare(record.value)]
        for name in names[: max(0, len(names) - keep)]:
            if details is not None:
                await details.trim(0, prefix=f"{name}/", fence=fence)
            await self.remove(name, fence=fence)

    def decrypt_secret(self, kept: Kept[V]) -> bytes:
        """Decrypts the record's secret, which is empty if it has none. Raises Corrupt or VersionRefused."""
        return kept.sealed and self._require_keyring().open(kept.sealed, context=(self._folder + kept.name).encode())

    def _require_keyring(self) -> Keyring:
        if self._ring is None:
            raise InvariantViolation(f"the records {self._folder} were opened without a keyring")
        return self._ring

    def _decode_record(self, row: RecordRow) -> Kept[V]:
        name, value = row.path.removeprefix(self._folder), from_json(self._shape, row.body)
        return Kept(name=name, value=value, revision=row.revision, sealed=row.sealed)

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


async def iter_record_rows(read: ReadRecords, query: ListRecords) -> AsyncIterator[RecordRow]:
    """Yields the rows of all pages of the query, in the order of their paths."""
    after, more = query.after, True
    while more:
        answer = await read(replace(query, after=after))
        more = answer.more
        for row in answer.records:
            after = row.path
            yield row
        if more:
            await asyncio.sleep(0)  # a read of the local replica does not yield


async def retry_on_conflict[V](
    path: str,
    attempt: Callable[[], Awaitable[V]],
    *,
    conflict: str = "meta.record_changed",
    busy: Busy | None = None,
) -> V:
    """Runs `attempt`, a read followed by a conditional write, until it ends without a conflict.

    Raises Busy after UPDATE_ATTEMPTS conflicts.
    """
    for _ in range(UPDATE_ATTEMPTS):
        try:
            return await attempt()
        except Conflict as error:
            if error.code != conflict:
                raise
    raise busy or Busy("meta.record_contended", f"too many concurrent changes to {path}", hint="try again")


def zero_padded_name(number: int) -> str:
    """Returns a zero-padded name that sorts in numeric order."""
    return f"{number:020}"
