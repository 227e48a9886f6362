"""Records each destructive operation, and refuses it while it has to wait.

A refused call leaves a request, and its caller repeats the call once that is ready. The cluster never runs a stored
call, so it keeps none of its secrets, and a requester who was revoked meanwhile achieves nothing.

Invariants: a request is used once. Without a delay, a failure to record an operation does not fail the operation.
"""

import asyncio
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import structlog

from dwd.base import errors
from dwd.base.errors import DwError, InvalidArgument, SafetyRefused
from dwd.base.escaping import escape_invisible
from dwd.base.json_form import to_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.settings.proposal import Proposal
from dwd.base.units import format_time
from dwd.features.approvals import threats
from dwd.features.approvals.core.operation import Operation, State, Threat
from dwd.features.approvals.identities import name_caller, read_identities
from dwd.features.approvals.messages import CancelOperation, ShareApprovalDelay, ShareOperation
from dwd.features.approvals.notices import DirectNotice
from dwd.features.approvals.sharing import Sharing
from dwd.features.approvals.signals import export_gauges
from dwd.features.approvals.store import LOCAL, RECORDS_MAX, OperationStore, fit_text
from dwd.features.context import FeatureContext
from dwd.net.middleware.guard import APPROVAL_REQUIRED, Change
from dwd.net.middleware.request import Request
from dwd.regions.approval_delay import DELAY, read_delay_seconds
from dwd.runtime.worker import Worker

OPEN_MAX = RECORDS_MAX * 3 // 4
OPEN_PER_CALLER_MAX = 50
"""All credentials of one person share this limit. So do all that cannot be traced to a person."""
RECORD_SECONDS = 0.5
RECORD_PAUSES_SECONDS = (0, 2, 10, *[60] * 60)
RECORDINGS_MAX = 32
_REFUSALS = (
    errors.AlreadyExists,
    errors.Busy,
    errors.Conflict,
    errors.InvalidArgument,
    errors.NotFound,
    errors.PermissionDenied,
    errors.SafetyRefused,
    errors.VersionRefused,
)
"""The errors after which an operation has certainly not happened."""

_log = structlog.get_logger("dwd.approvals")


class ApprovalGuard:
    """Implements `dwd.net.middleware.guard.Guard`."""

    def __init__(self, context: FeatureContext, sharing: Sharing) -> None:
        self._context, self._view, self._sharing = context, context.meta.view, sharing
        self._store = OperationStore(context)
        self._recordings: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def wrap(self, request: Request, change: Change | None = None) -> AsyncIterator[None]:
        new_delay = await self._prepare_delay(change) if isinstance(change, Proposal) else None
        threat = None if request.canary else await threats.assess(self._context, request, change)
        if threat is None or (not threat.treatment.always_alerts and not read_delay_seconds(self._view)):
            yield
        else:
            async with self._track(request, threat):
                yield
        if new_delay is not None:
            await self._sharing.broadcast(ShareApprovalDelay(seconds=new_delay))

    async def require_approvals(self, requests: Sequence[Request]) -> None:
        operations = []
        for request in requests if read_delay_seconds(self._view) else ():
            threat = await threats.predict(self._context, request)
            if threat is not None and threat.treatment.waits:
                operations.append(await self._find_or_request(request, threat))
        self._require_ready(operations)

    @asynccontextmanager
    async def _track(self, request: Request, threat: Threat) -> AsyncIterator[None]:
        if threat.treatment.waits and read_delay_seconds(self._view):
            operation = await self._find_or_request(request, threat)
            self._require_ready([operation])
            if_refused, operation = operation.state, await self._store.save(replace(operation, state=State.RUNNING))
        else:
            operation = self._build_operation(request, threat)
            if_refused, operation = State.FAILED, await self._record(self._find(operation) or operation, State.RUNNING)
        notice, outcome = DirectNotice(self._context, threat.channels), State.DONE
        if threat.isolates:
            await self._sharing.broadcast(ShareOperation(operation=to_json(operation)))
        try:
            yield
        except DwError as error:
            started_no_job = request.action == "Jobs/StartJob" and not isinstance(error, errors.OutcomeUnknown)
            if threat.is_atomic and (started_no_job or isinstance(error, _REFUSALS)):
                outcome = if_refused
            raise
        finally:
            if outcome is State.DONE:
                notice.send(operation)
            await self._record(operation, outcome)

    async def _record(self, operation: Operation, state: State) -> Operation:
        """Stores the state in the background, and waits for the first attempt. Without a delay, it waits briefly."""
        operation, attempted = self._store.advance(replace(operation, state=state)), asyncio.Event()
        if len(self._recordings) >= RECORDINGS_MAX:
            await self._try_store(operation)
            return operation
        with suppress(TimeoutError, errors.Busy, errors.Unavailable):
            task = self._context.tasks.spawn(self._store_with_retries(operation, attempted), name="approvals.record")
            self._recordings.add(task)
            task.add_done_callback(self._recordings.discard)
            async with asyncio.timeout(CALL_SECONDS if read_delay_seconds(self._view) else RECORD_SECONDS):
                await attempted.wait()
        return operation

    async def _store_with_retries(self, operation: Operation, attempted: asyncio.Event) -> None:
        for pause in RECORD_PAUSES_SECONDS:
            await asyncio.sleep(pause)
            is_stored = await self._try_store(operation)
            attempted.set()
            if is_stored:
                return

    async def _try_store(self, operation: Operation) -> bool:
        try:
            await self._store.put_if_newer(LOCAL, operation)
        except DwError as error:
            _log.warning(
                "cannot record a destructive operation",
                who=operation.who,
                what=operation.what,
                error=str(error),
                hint="review it in `dwctl audit query`",
            )
            return False
        return True

    async def _find_or_request(self, request: Request, threat: Threat) -> Operation:
        await self._store.refresh()
        wanted = self._build_operation(request, threat)
        if (wanted.what, wanted.details) != (escape_invisible(threat.what), escape_invisible(threat.details)):
            message = "the operation is too long to show to an approver"
            raise InvalidArgument("approval.too_long", message, hint="split it into smaller operations")
        if threat.hidden:
            wanted = replace(wanted, fingerprint=await self._store.compute_fingerprint(threat.hidden))
        if existing := self._find(wanted):
            return existing
        person = read_identities(self._view).find_person(wanted.who)
        requesters = [operation.person for operation in self._list_open()]
        if len(requesters) >= OPEN_MAX or requesters.count(person) >= OPEN_PER_CALLER_MAX:
            hint = "carry out or cancel some of those in `dwctl approval list`"
            raise SafetyRefused("approval.too_many", "too many requests for approval are open", hint=hint)
        ready_unix_ms = wanted.requested_unix_ms + read_delay_seconds(self._view) * 1000
        return await self._store.save(replace(wanted, ready_unix_ms=ready_unix_ms, person=person))

    def _list_open(self) -> list[Operation]:
        now = self._context.clock.unix_ms()
        return [kept.value for kept in self._store.list_from() if kept.value.is_open(now)]

    def _find(self, wanted: Operation) -> Operation | None:
        """Returns the open request for the same call by the same credential. Of several, it prefers an approved one."""
        key = (wanted.who, wanted.credential, wanted.what, wanted.details)
        matches = (each for each in self._list_open() if (each.who, each.credential, each.what, each.details) == key)
        if wanted.fingerprint:  # a call that does not have to wait has none
            matches = (each for each in matches if each.fingerprint == wanted.fingerprint)
        return min(matches, key=lambda each: (not each.approved_by, each.ready_unix_ms), default=None)

    def _require_ready(self, operations: Sequence[Operation]) -> None:
        now = self._context.clock.unix_ms()
        if waiting := [operation for operation in operations if operation.state_at(now) is not State.READY]:
            ready_unix_ms, ids = max(each.ready_unix_ms for each in waiting), " ".join(each.id for each in waiting)
            more = f", and {len(waiting) - 1} more," if waiting[1:] else ""
            approval = f"or once a second admin has run `dwctl approval approve {ids}`"
            raise SafetyRefused(
                APPROVAL_REQUIRED,
                f"request {waiting[0].id} to {waiting[0].what}{more} must wait until {format_time(ready_unix_ms)}",
                hint=f"repeat the call then, {approval}" if waiting[0].person else "repeat the call then",
                approval=ids,
                ready_unix_ms=ready_unix_ms,
            )

    def _build_operation(self, request: Request, threat: Threat) -> Operation:
        federation, cluster, now = self._view.federation(), self._view.topology().cluster, self._context.clock.unix_ms()
        who = name_caller(self._view, request.who) or "an anonymous client"
        if who.startswith("user/") and request.credential:
            who += f" with key {request.credential}"
        return Operation(
            id=f"r{secrets.token_hex(5)}",
            origin=federation.own.name if federation else cluster.name if cluster else self._context.cluster,
            who=fit_text(who),
            what=fit_text(threat.what),
            details=fit_text(threat.details),
            credential=request.certificate,
            requested_unix_ms=now,
            ready_unix_ms=now,
        )

    async def _prepare_delay(self, proposal: Proposal) -> int | None:
        """Returns the delay that the proposal sets, if any. Raises InvalidArgument on a witness."""
        before, after = (DELAY.effective_value(stored) or 0 for stored in (proposal.before, proposal.after))
        if after > before:
            if (federation := self._view.federation()) and federation.own.witness:
                hint = "set it in a data region"
                raise InvalidArgument("approval.witness", "a witness cannot set a delay", hint=hint)
            await self._store.prepare_activation()
        return None if after == before else after


def start(context: FeatureContext) -> None:
    """Installs the guard in the node's middleware, and answers the other regions."""
    sharing, links = Sharing(context), context.regions.links
    context.middleware.guard = ApprovalGuard(context, sharing)
    export_gauges(context)
    links.serve(ShareOperation, sharing.receive_operation)
    links.serve(ShareApprovalDelay, sharing.receive_delay)
    links.serve(CancelOperation, sharing.receive_cancellation)


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    return (Sharing(context),)
