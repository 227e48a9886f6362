"""Stores named values of one type, each with an optional secret, in all regions.

Replication, backups and keyring rotation cover every kind without knowing it. A deleted record leaves a small
tombstone in a federation, so a kind should draw its names from a bounded set.

Hazard: another release may read a record. A stored type may therefore only gain fields, each with a default.
"""

import asyncio
import secrets
from collections.abc import Callable
from dataclasses import field
from functools import partial, reduce
from typing import Protocol
from weakref import WeakValueDictionary

from dwd.base import gates
from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json, to_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import KIB
from dwd.meta.client import MetaClient
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.records.commands import ABSENT, RecordRow, SetRecord
from dwd.meta.core.control.replication.record_accounts import PREFIX, SECRET_LINE
from dwd.meta.records import retry_on_conflict
from dwd.meta.view import ControlView
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.rewrap import RECORD_PURPOSE

DEFAULT = "default"
"""The name of the record, for kinds that have only one."""
VALUE_BYTES_MAX = 256 * KIB
"""The concurrent values of several regions must fit into one command."""
_SECRET_ID_BYTES = 8
_WRITE_LOCKS = WeakValueDictionary[tuple[MetaClient, str], asyncio.Lock]()
"""A node writes each record one change at a time, so that a burst of changes does not use up their retries."""


@frozen
class Stored:
    """What the local replica has of one record: its concurrent values as JSON, oldest first."""

    values: tuple[bytes, ...] = ()
    revision: int = ABSENT
    open_secret: Callable[[Keyring], bytes] | None = None


@frozen
class Write:
    """A change of one record. An empty value deletes it."""

    name: str
    value: bytes
    secret: bytes = field(repr=False)


class FormerFormat(Protocol):
    """Reads the form in which an earlier release stores a kind. It is merged into every read."""

    def list_names(self, view: ControlView, prefix: str, /) -> list[str]: ...
    def read(self, view: ControlView, name: str, /) -> Stored: ...
    def combine(self, record: Stored, former: Stored, /) -> Stored: ...


def keep_latest[V](_earlier: V, later: V) -> V:
    return later


@frozen
class RecordKind[V]:
    """Declares a kind of replicated record, and reads it from the local replica, which may be stale."""

    name: str
    shape: type[V]
    merge: Callable[[V, V], V] = keep_latest
    """Combines an earlier and a later value that regions wrote concurrently. The later secret always wins."""
    since: int = gates.REPLICATED_RECORDS
    """The active version from which this kind can be written."""
    former: FormerFormat | None = None

    def find(self, view: ControlView, name: str) -> V | None:
        """Returns the merged value, or None if the record does not exist. Raises Corrupt."""
        return self.decode(self.combine(*self.read_stored(view, name)))

    def find_with_secret(self, view: ControlView, ring: Keyring, name: str) -> tuple[V | None, bytes]:
        """Returns the merged value and its secret, which is empty if there is none. Raises Corrupt."""
        stored = self.combine(*self.read_stored(view, name))
        return self.decode(stored), stored.open_secret(ring) if stored.open_secret else b""

    def list_names(self, view: ControlView, prefix: str = "") -> list[str]:
        """Returns the names under which something is stored, in either format."""
        names = {path.removeprefix(self.build_path("")) for path in view.list_record_paths(self.build_path(prefix))}
        return sorted(names.union(self.former.list_names(view, prefix) if self.former else ()))

    def build_path(self, name: str) -> str:
        return f"{PREFIX}{self.name}/{name}"

    def read_stored(self, view: ControlView, name: str) -> tuple[Stored, Stored]:
        """Returns the record itself, and its copy in the former format."""
        former = self.former.read(view, name) if self.former else Stored()
        if (row := view.find_record(self.build_path(name))) is None:
            return Stored(), former
        open_secret = partial(open_record_secret, row) if row.sealed else None
        return Stored(values=split_values(row.body), revision=row.revision, open_secret=open_secret), former

    def combine(self, record: Stored, former: Stored) -> Stored:
        return self.former.combine(record, former) if self.former else record

    def decode(self, stored: Stored) -> V | None:
        values = [from_json(self.shape, value) for value in stored.values]
        return reduce(lambda old, new: new if old == new else self.merge(old, new), values) if values else None


class ReplicatedRecords[V]:
    """Writes the records of one kind. Only kinds with secrets need `ring`.

    A write returns once the local replica shows it or is no longer trusted. Other regions follow in the background. It
    raises Conflict before the kind's version is active, InvalidArgument for a value that is too large, and the errors
    of a proposal.
    """

    def __init__(self, kind: RecordKind[V], *, meta: MetaClient, clock: Clock, ring: Keyring | None = None) -> None:
        self._kind, self._meta, self._clock, self._ring = kind, meta, clock, ring

    async def put(self, name: str, value: V, *, secret: bytes | None = None) -> None:
        await self.update(name, lambda _: value, secret=secret)

    async def remove(self, name: str) -> None:
        await self.update(name, lambda _: None, secret=b"")

    async def update(self, name: str, change: Callable[[V | None], V | None], *, secret: bytes | None = None) -> None:
        """Stores what `change` makes of the current value, where None stands for no record.

        After a concurrent write, `change` is called again. Without `secret`, the existing secret stays.
        """
        if self._meta.version(CONTROL_GROUP) < self._kind.since:
            raise version_needed_error(f"storing {self._kind.name}", self._kind.since)
        path = self._kind.build_path(name)
        async with _WRITE_LOCKS.setdefault((self._meta, path), asyncio.Lock()):
            await retry_on_conflict(path, partial(self._try_update, name, change, secret))
        await self._meta.freshness.refresh_or_expire()

    async def copy_to_record(self, name: str) -> None:
        """Makes the record alone say what it says together with its former format. Writes only if they differ."""
        await retry_on_conflict(self._kind.build_path(name), partial(self._try_copy, name))
        await self._meta.refresh_view(deadline=self._deadline())

    async def _try_update(self, name: str, change: Callable[[V | None], V | None], secret: bytes | None) -> None:
        await self._write_record(*await self._plan_write(name, change, secret))

    async def _try_copy(self, name: str) -> None:
        record, write = await self._plan_write(name, lambda value: value, None)
        value = from_json(self._kind.shape, write.value) if write.value else None
        if (self._kind.decode(record), self._open_secret(record)) != (value, write.secret):
            await self._write_record(record, write)

    def _open_secret(self, stored: Stored) -> bytes:
        return stored.open_secret(require_keyring(self._ring)) if stored.open_secret else b""

    async def _plan_write(
        self, name: str, change: Callable[[V | None], V | None], secret: bytes | None
    ) -> tuple[Stored, Write]:
        await self._meta.refresh_view(deadline=self._deadline())
        record, former = self._kind.read_stored(self._meta.view, name)
        old = self._kind.combine(record, former)
        value = change(self._kind.decode(old))
        encoded = b"" if value is None else to_json(value)
        if len(encoded) > VALUE_BYTES_MAX:
            message = f"{self._kind.name} would exceed {VALUE_BYTES_MAX} bytes"
            raise InvalidArgument("meta.blob_length", message, hint="remove entries that are no longer needed")
        if secret is None:
            secret = self._open_secret(old)
        return record, Write(name=name, value=encoded, secret=secret if encoded else b"")

    async def _write_record(self, old: Stored, write: Write) -> None:
        path, body, sealed = self._kind.build_path(write.name), write.value and write.value + b"\n", b""
        if write.secret:
            body = SECRET_LINE + secrets.token_hex(_SECRET_ID_BYTES).encode() + b"\n" + body
            sealed = seal_record_secret(require_keyring(self._ring), path, write.secret)
        command = SetRecord(path=path, body=body, expected=old.revision, sealed=sealed)
        await self._meta.control(command, deadline=self._deadline())

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def split_values(body: bytes) -> tuple[bytes, ...]:
    return tuple(line for line in body.splitlines() if not line.startswith(SECRET_LINE))


def seal_record_secret(ring: Keyring, path: str, secret: bytes) -> bytes:
    return ring.for_purpose(RECORD_PURPOSE).seal(secret, context=path.encode())


def open_record_secret(row: RecordRow, ring: Keyring) -> bytes:
    return ring.for_purpose(RECORD_PURPOSE).open(row.sealed, context=row.path.encode())


def require_keyring(ring: Keyring | None) -> Keyring:
    if ring is None:
        raise InvariantViolation("records with secrets were opened without a keyring")
    return ring
