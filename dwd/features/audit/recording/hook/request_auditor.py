"""Records requests in the audit log.

Invariants: until its record is durable, a strict request changes nothing and gets no response except a refusal. Other
requests are refused only while the log is short of space, and only if they would be recorded.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, Unavailable
from dwd.base.formats.audit.events import Kind, Outcome
from dwd.features.audit.recording.core.space import Limit
from dwd.features.audit.recording.hook.events import event_of, outcome_of
from dwd.features.audit.recording.hook.refusals import STRANGERS_BYTES_MAX, RefusalCounts, is_anonymous
from dwd.features.audit.recording.ports import AuditLog
from dwd.net.middleware.request import ALWAYS_RECORDED, Audit, Effect, Interface, Request
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.worker import Progress

RECORD_WAIT_SECONDS = 1.0
"""The response to an administrative request waits this long for its record, and is then sent anyway."""
REFUSALS_SECONDS = 60.0
KEY_USE_SECONDS = 3_600.0
KEY_USES_MAX = 16_384
"""A new period starts when there are more pairs of key and address than this."""
IN_VAIN_MAX = 1_000
STRANGERS_IN_VAIN_MAX = 20
"""Limits per period on changes that are announced and then refused: for one caller, and for all anonymous ones."""
WHILE_FULL_MAX = 20
"""While the log is full, a caller may make this many queries and changes to bucket rules in a period."""
_NEEDS = {Effect.WRITE: Audit.WRITES, Effect.DELETE: Audit.WRITES, Effect.READ: Audit.ALL, Effect.LIST: Audit.ALL}
_WITH_SESSIONS = frozenset({Interface.CONSOLE, Interface.RUNBOOK})

_FAILED_CLOSED = counter(
    "dwd.audit.failed_closed",
    "Requests that were refused because their records could not be made durable",
    "{request}",
    labels=("door",),
    needed_by=Audience.ON_CALL,
)


class RequestAuditor:
    """Implements the middleware's audit hook. `limit` is a quota, `observe` an observer, and `work` ends periods."""

    name = "audit.witness"
    idle_seconds = REFUSALS_SECONDS / 4

    def __init__(self, audit: AuditLog, clock: Clock, refused: Callable[[], Limit] = lambda: Limit.NONE) -> None:
        self._audit, self._clock, self._refused = audit, clock, refused
        self._while_full = Counter[str]()
        self._known, self._strangers = RefusalCounts(), RefusalCounts(STRANGERS_BYTES_MAX)
        """They are separate, so that anonymous callers cannot displace the refusals of known callers."""
        self._in_vain = Counter[str]()
        self._uses: set[tuple[str, str]] = set()
        self._refusals_since = self._uses_since = clock.monotonic()

    def limit(self, request: Request) -> None:
        """Raises Busy audit.full if the audit log has no space for the request's record."""
        if not self._is_limited(request) or request.canary or not _is_wanted(request):
            return
        if request.effect in ALWAYS_RECORDED and not is_anonymous(request):
            self._while_full[request.who] += 1
            if request.role == "admin" or self._while_full[request.who] <= WHILE_FULL_MAX:
                return
        raise Busy(
            "audit.full",
            "this request must be recorded, and the audit trail is short of space",
            hint="try again later; operators see the cause in `dwctl audit status`",
        )

    async def begin(self, request: Request) -> None:
        if self._in_vain[request.who] >= (IN_VAIN_MAX if request.who else STRANGERS_IN_VAIN_MAX):
            request.refused = True
            raise Busy("audit.too_many_refusals", "too many changes were refused just now", hint="wait a minute")
        await self._demand(request, Outcome.BEGUN)
        request.begun = True

    async def conclude(self, request: Request) -> None:
        if _is_coalesced(request) or request.begun or request.effect is Effect.LOOK:
            return
        if request.audit is Audit.STRICT:
            await self._demand(request, outcome_of(request))
            request.recorded = True
        elif self._audit.available():
            request.recorded = True  # the log keeps an event that it could not confirm in time
            with suppress(DwError, TimeoutError):
                async with asyncio.timeout(RECORD_WAIT_SECONDS):
                    await self._audit.record(event_of(request, outcome_of(request), self._clock.unix_ms()))

    def observe(self, request: Request) -> None:
        if request.who and request.door not in _WITH_SESSIONS:
            # Anybody may hold a presigned URL, so its addresses are not the key's.
            use = request.credential or request.certificate, "" if request.presigned else request.address
            if use not in self._uses and not request.unproven:
                self._note_use(request, use)
        if not (request.refused or _is_wanted(request)):
            return
        if _is_coalesced(request):
            self._note_refusal(request)
        elif not request.recorded:
            self._audit.note(event_of(request, outcome_of(request), self._clock.unix_ms()))

    async def work(self) -> Progress:
        now = self._clock.monotonic()
        if now - self._refusals_since >= REFUSALS_SECONDS:
            self.close_period()
        if now - self._uses_since >= KEY_USE_SECONDS:
            self._uses, self._uses_since = set(), now
        return Progress.IDLE

    def close_period(self) -> None:
        """Records the counts of refusals. The node calls it once more when it stops."""
        self._refusals_since = self._clock.monotonic()
        self._in_vain.clear()
        self._while_full.clear()
        for event in (*self._known.close(), *self._strangers.close()):
            self._audit.note(event)

    def _is_limited(self, request: Request) -> bool:
        return self._refused() >= (Limit.ANONYMOUS if is_anonymous(request) else Limit.EVERYBODY)

    async def _demand(self, request: Request, outcome: Outcome) -> None:
        with suppress(Unavailable):
            if self._audit.available():
                return await self._audit.record(event_of(request, outcome, self._clock.unix_ms()))
        request.refused = True
        if not request.canary:
            _FAILED_CLOSED.add(1, door=request.door.value)
        raise Unavailable(
            "audit.unavailable",
            "this bucket is used only while the audit trail can record it, and the trail cannot now",
            hint="try again; `dwctl doctor` tells what the trail lacks",
        )

    def _note_use(self, request: Request, use: tuple[str, str]) -> None:
        if len(self._uses) >= KEY_USES_MAX:
            self._uses.clear()
        self._uses.add(use)
        event = event_of(request.next(request.action, request.effect), Outcome.OK, self._clock.unix_ms())
        self._audit.note(replace(event, kind=Kind.KEY_USE, action=f"{request.door}:UseKey"))

    def _note_refusal(self, request: Request) -> None:
        if request.begun:
            self._in_vain[request.who] += 1
            self._audit.note(event_of(request, outcome_of(request), self._clock.unix_ms()))
            return
        counts = self._known if request.who else self._strangers
        if event := counts.add(request, self._clock.unix_ms(), brief=self._is_limited(request)):
            self._audit.note(event)


def _is_coalesced(request: Request) -> bool:
    """Returns whether the request is counted as a refusal. Anonymous failures are, because anybody can cause them.

    A query that was refused after it had read something may have returned rows, so it keeps its own record.
    """
    if request.refused:
        return not (request.size and request.effect is Effect.QUERY)
    return bool(request.code and not request.who)


def _is_wanted(request: Request) -> bool:
    if request.effect in ALWAYS_RECORDED:
        return True
    return request.audit is not Audit.OFF and request.effect in _NEEDS and request.audit >= _NEEDS[request.effect]
