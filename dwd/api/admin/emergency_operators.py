"""Admits the operators that `dwd operator-issue` created on this node while the control group had no quorum.

Such an operator can run `dwctl cluster recover`. The node adds it to the cluster as soon as the quorum is back.

    data_dir/emergency-operators.json   {"operators": [EmergencyOperator, ...]}

Invariants:
* Only a caller with this node's key creates an entry, and only this node honors it.
* An entry ends after one day, or when the cluster changes the operator of that name, for example by revoking it.
* The audit log records the beginning and the end of each entry.
"""

import asyncio
from pathlib import Path

import structlog

from dwd.api.admin import scopes
from dwd.api.admin.context import AdminContext
from dwd.api.plugins.access import role_name
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Corrupt, DwError, OutcomeUnknown
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.units import format_time
from dwd.meta.core.control.commands import AddOperator
from dwd.meta.core.control.queries import ListOperators
from dwd.meta.core.control.rows import OperatorRow, Role, Standing
from dwd.net.pki.peers import Peer
from dwd.runtime.files import Files

ACTION = "admin:EmergencyOperator"
ENTRIES_MAX = 16
RETRY_SECONDS = 0.5
_log = structlog.get_logger("dwd.admin")


@frozen
class EmergencyOperator:
    """An operator that the control group does not list yet. `key` is the SHA-256 of its public key."""

    name: str
    role: Role
    key: bytes
    added_by: str
    issued_unix_ms: int
    """The time of issue. It is never before the last change of this name that the node had seen."""
    until_unix_ms: int
    certificate_ends_unix_ms: int

    def is_in_force(self, row: OperatorRow | None, now_ms: int) -> bool:
        """Returns whether the entry still counts. `row` is the cluster's operator of the same name."""
        return now_ms < self.until_unix_ms and (row is None or stamp_ms(row.changed) <= self.issued_unix_ms)

    def matches(self, row: OperatorRow | None) -> bool:
        """Returns whether the cluster lists this operator, with the same key and role."""
        return row is not None and (row.key, row.role, row.standing) == (self.key, self.role, Standing.ENABLED)


@frozen
class _Stored:
    operators: tuple[EmergencyOperator, ...]


class EmergencyOperators:
    """This node's emergency operators. They survive a restart."""

    def __init__(self, files: Files, path: Path, clock: Clock) -> None:
        self._files, self._path, self._clock = files, path, clock
        self._entries: dict[str, EmergencyOperator] = {}
        self._lock, self._added = asyncio.Lock(), asyncio.Event()
        try:
            if files.exists(path):
                self._entries = {entry.name: entry for entry in from_json(_Stored, files.read(path)).operators}
        except Corrupt:
            _log.warning("ignoring a damaged file", path=str(path), hint="run `dwd operator-issue` again")

    def find_role(self, peer: Peer, row: OperatorRow | None) -> Role | None:
        """Returns the caller's role if it is an emergency operator. `row` is the cluster's operator of that name."""
        entry = self._entries.get(peer.name)
        if entry is not None and entry.key == peer.key and entry.is_in_force(row, self._clock.unix_ms()):
            return entry.role
        return None

    async def admit(self, context: AdminContext, entry: EmergencyOperator) -> None:
        """Stores the entry, in place of any of the same name. Raises Busy."""
        async with self._lock:
            if entry.name not in self._entries and len(self._entries) >= ENTRIES_MAX:
                message = f"{ENTRIES_MAX} operators already wait for a quorum on this node"
                raise Busy("operator.too_many", message, hint=f"use one of their names, such as {min(self._entries)}")
            if (former := self._entries.get(entry.name)) is not None:
                _record(context, former, Outcome.FAILED, "was replaced by a later certificate")
            self._entries[entry.name] = entry
            await self._save()
        until = format_time(entry.until_unix_ms)
        _record(context, entry, Outcome.BEGUN, f"issued without a quorum; only this node admits it, until {until}")
        self._added.set()

    async def register_all(self, context: AdminContext) -> None:
        """Adds each entry to the cluster's operators once the control group has a quorum. Runs until it is canceled."""
        while True:
            self._added.clear()
            for entry in list(self._entries.values()):
                try:
                    await self._register(context, entry)
                except DwError as error:
                    if not error.retryable and not isinstance(error, OutcomeUnknown):
                        await self._end(context, entry, Outcome.FAILED, f"was refused by the cluster: {error.message}")
            await (asyncio.sleep(RETRY_SECONDS) if self._entries else self._added.wait())

    async def _register(self, context: AdminContext, entry: EmergencyOperator) -> None:
        if self._clock.unix_ms() >= entry.until_unix_ms:
            await self._end(context, entry, Outcome.FAILED, "expired before the quorum was back")
            return
        # A recovery may have emptied the local replica, from which the active version and the scopes are read.
        await context.meta.refresh_view(deadline=context.deadline())
        listing = await context.meta.read(ListOperators(), deadline=context.deadline())
        old = next((row for row in listing.operators if row.name == entry.name), None)
        if self._entries.get(entry.name) != entry:
            return
        if not entry.matches(old):
            if not entry.is_in_force(old, self._clock.unix_ms()):
                await self._end(context, entry, Outcome.FAILED, "ended, because the cluster has changed this operator")
                return
            if old is not None and entry.role is not Role.ADMIN:
                scope = scopes.scope_of(context.meta.view, old.name, old.key)
                await scopes.store_scope(context, entry.name, entry.key, entry.role, scope)
            command = AddOperator(
                name=entry.name,
                role=entry.role,
                key=entry.key,
                expires_unix_ms=entry.certificate_ends_unix_ms,
                added_by=entry.added_by,
                replace=True,
            )
            await context.meta.control(command, deadline=context.deadline())
            if old is not None and (old.key != entry.key or entry.role is Role.ADMIN):
                await scopes.remove_scope(context, old.name, old.key)
        await context.meta.refresh_view(deadline=context.deadline())  # this node must admit it without the entry
        issued = format_time(entry.issued_unix_ms)
        await self._end(
            context, entry, Outcome.OK, f"issued without a quorum at {issued}, and now an ordinary operator"
        )

    async def _end(self, context: AdminContext, entry: EmergencyOperator, outcome: Outcome, detail: str) -> None:
        async with self._lock:
            if self._entries.get(entry.name) == entry:
                _record(context, entry, outcome, detail)
                del self._entries[entry.name]
                await self._save()

    async def _save(self) -> None:
        """Writes the file if it can. A full disk must not prevent a recovery, so the entries then last until a stop."""
        content = to_json(_Stored(operators=tuple(self._entries.values())))
        try:
            await asyncio.to_thread(self._files.write_durably, self._path, content)
        except DwError as error:
            _log.warning(
                "cannot save the emergency operators", path=str(self._path), error=error.message, hint="check the disk"
            )


def _record(context: AdminContext, entry: EmergencyOperator, outcome: Outcome, detail: str) -> None:
    """Logs the event, and spools it until the audit group has a leader."""
    role = role_name(entry.role)
    _log.warning(
        "emergency operator",
        operator=entry.name,
        role=role,
        by=entry.added_by,
        detail=detail,
        hint="if unexpected, see `dwctl operator list`",
    )
    context.note_event(
        AuditEvent(
            at_ms=context.clock.unix_ms(),
            kind=Kind.ADMIN,
            outcome=outcome,
            action=ACTION,
            user=entry.added_by,
            certificate=entry.key.hex(),
            target=f"operator/{entry.name}",
            request_id=f"{entry.name}-{entry.issued_unix_ms}",
            after=role,
            detail=detail,
        )
    )
