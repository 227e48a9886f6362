"""Stores destructive operations in the control Raft group, and records their changes in the event history.

A record is named REGION/ID, with the number of its region, or LOCAL. Each region's records fit in one page, so they can
be read from the local replica, and one region cannot displace those of another.
"""

import hmac
import json
from dataclasses import replace

from dwd.base.errors import Conflict, NotFound
from dwd.base.escaping import escape_invisible
from dwd.features.approvals.core.operation import Operation, State
from dwd.features.context import FeatureContext
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Kept, Records, retry_on_conflict
from dwd.regions.approval_delay import Activation, note_activation

OPERATIONS, LOCAL = "approval.operation", "local"
RECORDS_MAX = 200
TEXT_BYTES_MAX = 600


class OperationStore:
    """Async methods raise whatever `Records` raises. The others read the local replica."""

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._view = context, context.meta.view
        self.records = Records(OPERATIONS, Operation, meta=context.meta, clock=context.clock)
        self._decoded: dict[str, tuple[object, tuple[Kept[Operation], ...]]] = {}

    def list_from(self, source: str = LOCAL) -> tuple[Kept[Operation], ...]:
        """Returns one region's operations. They are decoded again only if their rows have changed."""
        rows = self._view.records(f"{OPERATIONS}/{source}/")
        if source not in self._decoded or self._decoded[source][0] != rows:
            self._decoded[source] = rows, self.records.read_local(self._view, f"{source}/")
        return self._decoded[source][1]

    def list_all(self) -> list[Kept[Operation]]:
        """Returns the operations of all regions. A request of a removed region can do no harm, and is left out."""
        federation, records = self._view.federation(), list(self.list_from())
        for region in federation.charter.regions if federation else ():
            is_member, now = federation and region in federation.other_regions(), self._context.clock.unix_ms()
            records += [kept for kept in self.list_from(str(region.number)) if is_member or not kept.value.is_open(now)]
        return records

    async def refresh(self) -> None:
        await self._context.meta.refresh_view(deadline=self._context.deadline())

    async def find(self, operation_id: str) -> Kept[Operation]:
        """Returns the current record of an operation of any region. Raises NotFound."""
        await self.refresh()
        for kept in self.list_all():
            if kept.value.id == operation_id:
                return kept
        message = f"request {operation_id[:40]!r} not found"
        raise NotFound("approval.not_found", message, hint="see `dwctl approval list --all`")

    def advance(self, operation: Operation) -> Operation:
        """Returns the record that `save` would store."""
        federation = self._view.federation()
        members = (region.number for region in (federation.other_regions() if federation else ()))
        recipients = tuple(sorted({*operation.recipients, *members}))
        return replace(operation, sequence=operation.sequence + 1, recipients=recipients, unsent=recipients)

    async def save(self, operation: Operation) -> Operation:
        """Stores a new state of a local operation. Raises Conflict if its state has changed since it was read."""
        changed = self.advance(operation)
        if not await self.put_if_newer(LOCAL, changed):
            message = f"request {operation.id} was changed concurrently"
            raise Conflict("approval.changed", message, hint=f"see `dwctl approval show {operation.id}`")
        return changed

    async def put_if_newer(self, source: str, operation: Operation) -> bool:
        name = f"{source}/{operation.id}"

        async def attempt() -> bool:
            old = await self.records.find(name)
            if old is None:
                await self._make_room(source)
            elif old.value.sequence >= operation.sequence:
                return False
            stamped = replace(operation, changed_unix_ms=self._context.clock.unix_ms())
            await self.records.put(name, stamped, expected=old.revision if old else ABSENT, event=_build_event(stamped))
            return True

        return await retry_on_conflict(name, attempt)

    async def cancel(self, operation: Operation, by: str) -> Operation:
        """Cancels a local request, unless it is cancelled already. Raises Conflict if it is otherwise closed."""
        if operation.state is State.CANCELLED:
            return operation
        self.require_open(operation)
        return await self.save(replace(operation, state=State.CANCELLED, cancelled_by=by))

    def require_open(self, operation: Operation) -> None:
        if not operation.is_open(now := self._context.clock.unix_ms()):
            message = f"request {operation.id} is closed: its state is {operation.state_at(now)}"
            raise Conflict("approval.closed", message, hint="see `dwctl approval list` for the open requests")

    async def prepare_activation(self) -> None:
        """Notes the time, unless a delay is in force already. Call it before storing a delay."""
        await self.refresh()
        await note_activation(self._context.meta, self._context.clock)

    async def compute_fingerprint(self, content: bytes) -> str:
        context = self._context
        records = Records("approval.key", Activation, meta=context.meta, clock=context.clock, ring=context.keyring())
        key = await records.ensure_key("fingerprint", Activation(unix_ms=context.clock.unix_ms()))
        return hmac.digest(key, content, "sha256").hex()

    async def _make_room(self, source: str) -> None:
        now = self._context.clock.unix_ms()

        def rank(kept: Kept[Operation]) -> tuple[bool, bool, bool, int]:
            """A running call may yet be refused, so it must not displace an alert."""
            operation, took_effect = kept.value, kept.value.state in {State.RUNNING, State.DONE}
            is_due = operation.is_recently_done(now) or (operation.state is State.DONE and bool(operation.unsent))
            return operation.is_open(now), is_due, took_effect, operation.changed_unix_ms

        for kept in sorted(self.list_from(source), key=rank, reverse=True)[RECORDS_MAX - 1 :]:
            await self.records.remove(kept.name)


def fit_text(text: str) -> str:
    """Escapes invisible characters, and shortens the text until its JSON has at most TEXT_BYTES_MAX bytes."""
    text = escape_invisible(text[:TEXT_BYTES_MAX])[:TEXT_BYTES_MAX]
    while len(json.dumps(text)) > TEXT_BYTES_MAX:
        text = text[:-1]
    return text


def _build_event(operation: Operation) -> RecordEvent | None:
    if operation.state in {State.RUNNING, State.FAILED}:
        return None
    deciders = {State.READY: operation.approved_by, State.CANCELLED: operation.cancelled_by}
    return RecordEvent(
        kind=f"approval.{operation.state}",
        text=f"Request {operation.id} of {operation.who} in {operation.origin} is {operation.state}: {operation.what}",
        severity=Severity.WARNING,
        by=deciders.get(operation.state, operation.who),
    )
