"""Stores records that cannot be forged by editing the database.

Each record carries an encrypted digest of its body, which is checked when the record is read.
"""

import hashlib
from collections.abc import AsyncIterator, Callable
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, VersionRefused
from dwd.base.json_form import from_json, to_json
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT, ListRecords, RecordRow
from dwd.meta.records import Records, iter_record_rows, retry_on_conflict
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.rewrap import RECORD_PURPOSE

OPENED_MAX = 4_096


class VerifiedRecords[V]:
    """The records of one kind. A record whose digest does not match counts as absent."""

    def __init__(self, kind: str, shape: type[V], *, meta: MetaClient, clock: Clock, ring: Keyring) -> None:
        self._folder, self._shape, self._meta, self._clock = f"{kind}/", shape, meta, clock
        self._records = Records(kind, shape, meta=meta, clock=clock, ring=ring)
        self._ring = ring.for_purpose(RECORD_PURPOSE)
        self._opened: dict[str, tuple[tuple[RecordRow, ...], dict[str, V]]] = {}

    def read_cached(self, prefix: str = "") -> dict[str, V]:
        """Returns the values by name from this node's replica, up to one page of records.

        The result is cached until a record changes.
        """
        rows = self._meta.view.records(self._folder + prefix)
        seen, values = self._opened.get(prefix, (None, {}))
        if seen is not rows:
            values = values if seen == rows else dict(filter(None, map(self._verify_and_decode, rows)))
            if len(self._opened) >= OPENED_MAX:
                self._opened.clear()
            self._opened[prefix] = rows, values
        return values

    async def each(self, prefix: str = "") -> AsyncIterator[tuple[str, V]]:
        """Yields the current names and values from the control Raft group.

        Afterward, `read_cached` returns values that are at least as recent.
        """
        meta, query = self._meta, ListRecords(prefix=self._folder + prefix, limit=100)
        async for row in iter_record_rows(
            lambda page: meta.read(page, deadline=self._clock.monotonic() + CALL_SECONDS), query
        ):
            if opened := self._verify_and_decode(row):
                yield opened

    async def put(self, name: str, value: V, *, expected: int | None = None) -> None:
        """Stores a value. Once this returns, `read_cached` sees the value."""
        await self._records.put(name, value, expected=expected, secret=hashlib.sha256(to_json(value)).digest())
        await self._records.find(name)

    async def update(self, name: str, change: Callable[[V | None], V]) -> V:
        """Stores the result of `change`, which is called again after each concurrent write."""
        path = self._folder + name

        async def attempt() -> V:
            row = await self._read_row(path)
            opened = self._verify_and_decode(row) if row else None
            value = change(opened[1] if opened else None)
            await self.put(name, value, expected=row.revision if row else ABSENT)
            return value

        return await retry_on_conflict(path, attempt)

    async def remove(self, name: str) -> None:
        await self._records.remove(name)
        await self._records.find(name)

    async def remove_unchanged(self, name: str, seen: V) -> None:
        """Removes the record only if its value is still `seen`."""
        row = await self._read_row(self._folder + name)
        if row is not None and self._verify_and_decode(row) == (name, seen):
            with suppress(Conflict):
                await self._records.remove(name, expected=row.revision)
            await self._records.find(name)

    async def _read_row(self, path: str) -> RecordRow | None:
        query = ListRecords(prefix=path, limit=1)
        answer = await self._meta.read(query, deadline=self._clock.monotonic() + CALL_SECONDS)
        return next((row for row in answer.records if row.path == path), None)

    def _verify_and_decode(self, row: RecordRow) -> tuple[str, V] | None:
        with suppress(Corrupt, VersionRefused):
            if self._ring.open(row.sealed, context=row.path.encode()) == hashlib.sha256(row.body).digest():
                return row.path.removeprefix(self._folder), from_json(self._shape, row.body)
        return None
