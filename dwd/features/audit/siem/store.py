"""Stores SIEM sinks, the external systems that receive the audit log, in the control Raft group.

A sink's settings, encrypted secret and cursor (the next audit record to send) share one control group record.
"""

from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, InvalidArgument, NotFound
from dwd.features.audit.siem.core.sinks import Cursor, Sink
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Kept, Records
from dwd.net.keys.keyring import Keyring

KIND = "siem.sink"
SINKS_MAX = 8
"""The maximum number of sinks. It ensures that all sinks fit in the single page that `list_cached` reads."""


class SinkStore:
    """Stores sinks. The async methods are linearizable and raise whatever `Records` raises."""

    def __init__(self, meta: MetaClient, clock: Clock, ring: Keyring | None = None) -> None:
        self._view = meta.view
        self._records = Records(KIND, Sink, meta=meta, clock=clock, ring=ring)

    def list_cached(self) -> tuple[Kept[Sink], ...]:
        """Returns the sinks from this node's copy of the control state."""
        return self._records.read_local(self._view)

    async def all(self) -> list[Sink]:
        return [kept.value async for kept in self._records.each()]

    async def find(self, name: str) -> Kept[Sink]:
        """Returns the named sink. Raises NotFound."""
        if (kept := await self._records.find(name)) is None:
            hint = "see `dwctl security siem list`"
            raise NotFound("siem.no_such_sink", f"sink {name[:64]!r} not found", hint=hint)
        return kept

    def secret(self, kept: Kept[Sink]) -> str:
        return self._records.decrypt_secret(kept).decode()

    async def add(self, sink: Sink, secret: str, *, replacing: bool, keeps_cursor: bool) -> Sink:
        """Stores a sink and returns it as stored. Raises AlreadyExists, or InvalidArgument beyond SINKS_MAX."""
        others = {existing.name: existing for existing in await self.all()}
        old = others.pop(sink.name, None)
        if old is not None and not replacing:
            message = f"sink {sink.name} already exists"
            raise AlreadyExists("siem.sink_exists", message, hint="pass --replace to overwrite it")
        if len(others) >= SINKS_MAX:
            message = f"at most {SINKS_MAX} sinks are allowed"
            raise InvalidArgument("siem.sinks_full", message, hint="remove one with `dwctl security siem remove`")
        if old is not None and keeps_cursor:
            sink = replace(sink, cursor=old.cursor.without_failure())
        await self._records.put(sink.name, sink, expected=None if replacing else ABSENT, secret=secret.encode())
        return sink

    async def save_cursor(self, kept: Kept[Sink], cursor: Cursor) -> None:
        """Saves the sink's cursor. Raises Conflict if the sink was changed or removed meanwhile."""
        await self._records.put(kept.name, replace(kept.value, cursor=cursor), expected=kept.revision)

    async def remove(self, name: str) -> None:
        """Deletes the named sink. Raises NotFound."""
        await self.find(name)
        await self._records.remove(name)
