"""Records requests in the audit log. Events never contain headers, query strings or bodies.

Strict auditing is a bucket's highest audit level: a request fails if its record cannot be written.

Invariants:
* under strict auditing, a request's record is durable before the request changes anything or gets a response. Only a
  refusal may be sent earlier;
* without strict auditing, this module refuses a request only if it needs a record and the log is short of space.

To keep refused requests from flooding the log, time is divided into periods of REFUSALS_SECONDS. The first refusals of
a period get individual records, and the rest are summarized as counts.

Invariants:
* every refusal is in exactly one record;
* the refusals of one period produce at most SINGLES_MAX + SOURCES_MAX records, plus one for each pair of API and error
  code.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome, decode_event, encode_event
from dwd.base.units import KIB, MIB
from dwd.features.audit.recording.core.space import Limit
from dwd.features.audit.recording.ports import AuditLog
from dwd.net.middleware.request import ALWAYS_RECORDED, Audit, Effect, Interface, Request
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.worker import Progress

CLAIM_CHARACTERS_MAX = 32
"""The longest credential ID that is recorded.

IDs of keys and tokens are shorter than this, and their secrets are longer. Users sometimes swap the two, and the limit
keeps such a secret out of the log.
"""
NAME_CHARACTERS_MAX = 1_024
NAMES = ("action", "credential", "certificate", "bucket", "target")
KINDS = {
    Effect.LOOK: Kind.READ,
    Effect.LIST: Kind.READ,
    Effect.READ: Kind.READ,
    Effect.WRITE: Kind.WRITE,
    Effect.DELETE: Kind.WRITE,
    Effect.POLICY: Kind.ADMIN,
    Effect.INSPECT: Kind.ADMIN,
    Effect.ADMIN: Kind.ADMIN,
    Effect.SIGN_IN: Kind.SIGN_IN,
    Effect.QUERY: Kind.READ,
}
SINGLES_PER_SOURCE = 20
SINGLES_MAX = 1_000
SOURCES_MAX = 1_024
STRANGERS_BYTES_MAX = MIB
STRANGERS_BYTES_A_PERIOD = 16 * KIB
"""How many bytes each period adds to the budget for recording refused anonymous requests.

The amount is small, because records are kept for years.
"""

Source = tuple[str, str, str, str]
"""The key by which refusals are counted: the API, the caller, the address and the error code."""
RECORD_WAIT_SECONDS = 1.0
"""The response to an administrative request waits this long for its record, and is then sent anyway."""
REFUSALS_SECONDS = 60.0
KEY_USE_SECONDS = 3_600.0
KEY_USES_MAX = 16_384
"""The most pairs of access key and IP address that are remembered, so that their use is not recorded again.

At this limit, all pairs are forgotten.
"""
IN_VAIN_MAX = 1_000
STRANGERS_IN_VAIN_MAX = 20
"""The most write requests per period that may get a "begun" audit record and then be refused.

Further write requests fail with Busy. IN_VAIN_MAX applies to each caller, and STRANGERS_IN_VAIN_MAX to all anonymous
callers together.
"""
WHILE_FULL_MAX = 20
"""How many queries and bucket rule changes each caller may still make per period while the audit log is full."""
_NEEDS = {Effect.WRITE: Audit.WRITES, Effect.DELETE: Audit.WRITES, Effect.READ: Audit.ALL, Effect.LIST: Audit.ALL}
_WITH_SESSIONS = frozenset({Interface.CONSOLE, Interface.RUNBOOK})

_FAILED_CLOSED = counter(
    "dwd.audit.failed_closed",
    "Requests rejected because their audit records could not be made durable",
    "{request}",
    labels=("door",),
    needed_by=Audience.ON_CALL,
)


class RequestAuditor:
    """Records requests in the audit log, as the middleware's audit hook.

    The middleware calls `require_space` as a quota check, and `observe` as a request observer. The worker method `work`
    ends the periods over which refusals and uses of access keys are counted.
    """

    name = "audit.witness"
    idle_seconds = REFUSALS_SECONDS / 4

    def __init__(
        self,
        audit: AuditLog,
        clock: Clock,
        refused: Callable[[], Limit] = lambda: Limit.NONE,
        is_disk_low: Callable[[], bool] = lambda: False,
    ) -> None:
        self._is_disk_low = is_disk_low
        self._audit, self._clock, self._refused = audit, clock, refused
        self._while_full = Counter[str]()
        self._known, self._anonymous = RefusalCounts(), RefusalCounts(STRANGERS_BYTES_MAX)
        """The refusal counts of known and anonymous callers.

        They are separate, so that anonymous callers cannot crowd out the records about known callers.
        """
        self._refused_after_begin = Counter[str]()
        self._uses: set[tuple[str, str]] = set()
        self._refusals_since = self._uses_since = clock.monotonic()

    def require_space(self, request: Request) -> None:
        """Raises Busy audit.full if the audit log has no space for the request's record."""
        if not self._is_log_full_for(request) or request.canary or not _needs_record(request):
            return
        if request.effect is Effect.DELETE and not is_anonymous(request) and self._is_disk_low():
            return  # only deletes can free the disk
        if request.effect in ALWAYS_RECORDED and not is_anonymous(request):
            self._while_full[request.who] += 1
            if request.role == "admin" or self._while_full[request.who] <= WHILE_FULL_MAX:
                return
        raise Busy(
            "audit.full",
            "this request must be audited, but the audit log is low on space",
            hint="retry later; operators can see the cause with `dwctl audit status`",
        )

    async def begin(self, request: Request) -> None:
        """Durably records that a request is about to run.

        Raises Unavailable if that fails, and Busy if too many of the caller's recent changes were refused.
        """
        if self._refused_after_begin[request.who] >= (IN_VAIN_MAX if request.who else STRANGERS_IN_VAIN_MAX):
            request.refused = True
            raise Busy("audit.too_many_refusals", "too many changes were rejected recently", hint="retry in a minute")
        await self._record_or_refuse(request, Outcome.BEGUN)
        request.begun = True

    async def conclude(self, request: Request) -> None:
        """Records a request's outcome before its response is sent.

        Under strict auditing, raises Unavailable if the record cannot be made durable.
        """
        if _can_be_summarized(request) or request.begun or request.effect is Effect.LOOK:
            return
        if request.audit is Audit.STRICT:
            await self._record_or_refuse(request, outcome_of(request))
            request.recorded = True
        elif request.audit_copy and _describes(request.audit_copy.event, request):
            request.recorded = True  # the copy keeps the record durable until the log has it
            self._audit.note(request.audit_copy.event)
        elif self._audit.available():
            request.recorded = True  # the log keeps an event that it could not confirm in time
            with suppress(DwError, TimeoutError):
                async with asyncio.timeout(RECORD_WAIT_SECONDS):
                    await self._audit.record(build_audit_event(request, outcome_of(request), self._clock.unix_ms()))

    def observe(self, request: Request) -> None:
        if request.who and request.door not in _WITH_SESSIONS:
            # Anybody may hold a presigned URL, so its addresses are not the key's.
            use = request.credential or request.certificate, "" if request.presigned else request.address
            if use not in self._uses and not request.unproven:
                self._record_key_use(request, use)
        if not (request.refused or _needs_record(request)):
            return
        if _can_be_summarized(request):
            self._record_refusal(request)
        elif not request.recorded:
            self._audit.note(build_audit_event(request, outcome_of(request), self._clock.unix_ms()))

    async def work(self) -> Progress:
        """Records the refusal counts every REFUSALS_SECONDS, and forgets seen access keys every KEY_USE_SECONDS."""
        now = self._clock.monotonic()
        if now - self._refusals_since >= REFUSALS_SECONDS:
            self.close_period()
        if now - self._uses_since >= KEY_USE_SECONDS:
            self._uses, self._uses_since = set(), now
        return Progress.IDLE

    def close_period(self) -> None:
        """Records the refusal counts and starts a new counting period. The node also calls this when it stops."""
        self._refusals_since = self._clock.monotonic()
        self._refused_after_begin.clear()
        self._while_full.clear()
        for event in (*self._known.close(), *self._anonymous.close()):
            self._audit.note(event)

    def _is_log_full_for(self, request: Request) -> bool:
        return self._refused() >= (Limit.ANONYMOUS if is_anonymous(request) else Limit.EVERYBODY)

    async def _record_or_refuse(self, request: Request, outcome: Outcome) -> None:
        with suppress(Unavailable):
            if self._audit.available():
                return await self._audit.record(build_audit_event(request, outcome, self._clock.unix_ms()))
        request.refused = True
        if not request.canary:
            _FAILED_CLOSED.add(1, door=request.door.value)
        raise Unavailable(
            "audit.unavailable",
            "access to this bucket must be audited, but the audit log is unavailable",
            hint="retry later; run `dwctl doctor` to find the cause",
        )

    def _record_key_use(self, request: Request, use: tuple[str, str]) -> None:
        if len(self._uses) >= KEY_USES_MAX:
            self._uses.clear()
        self._uses.add(use)
        event = build_audit_event(
            request.create_sibling(request.action, request.effect), Outcome.OK, self._clock.unix_ms()
        )
        self._audit.note(replace(event, kind=Kind.KEY_USE, action=f"{request.door}:UseKey"))

    def _record_refusal(self, request: Request) -> None:
        if request.begun:
            self._refused_after_begin[request.who] += 1
            self._audit.note(build_audit_event(request, outcome_of(request), self._clock.unix_ms()))
            return
        counts = self._known if request.who else self._anonymous
        if event := counts.add(request, self._clock.unix_ms(), brief=self._is_log_full_for(request)):
            self._audit.note(event)


def _describes(encoded: bytes, request: Request) -> bool:
    """Returns whether the event is exactly the record of the finished request."""
    return encoded == encode_event(build_audit_event(request, outcome_of(request), decode_event(encoded).at_ms))


def _can_be_summarized(request: Request) -> bool:
    """Returns whether the request is a refusal that may be merged into a summary count.

    Failed anonymous requests count as refusals, because anybody can cause them.

    A query that was refused after it had read something may have returned rows, so it keeps its own record.
    """
    if request.refused:
        return not (request.size and request.effect is Effect.QUERY)
    return bool(request.code and not request.who)


def _needs_record(request: Request) -> bool:
    if request.effect in ALWAYS_RECORDED:
        return True
    return request.audit is not Audit.OFF and request.effect in _NEEDS and request.audit >= _NEEDS[request.effect]


@dataclass(slots=True)
class _SourceCounts:
    singles: int = 0
    counted: int = 0
    common: AuditEvent | None = None
    """The summary event. Each field in NAMES is blanked unless all counted refusals have the same value for it."""
    last_ms: int = 0


class RefusalCounts:
    """Counts the refusals of one period.

    `bytes_max` is a budget for the size of their audit records. Refusals get individual records until half of the
    budget is used. The other half is for summary counts.
    """

    def __init__(self, bytes_max: float = math.inf) -> None:
        self._bytes_max = self._bytes_left = bytes_max
        self._sources: dict[Source, _SourceCounts] = {}
        self._singles = 0

    def add(self, request: Request, at_ms: int, *, brief: bool = False) -> AuditEvent | None:
        """Adds a refused request. Returns its own audit event, or None if it only goes into a summary count.

        With `brief`, the refusal always goes only into the count.
        """
        source: Source = (request.door, request.who, request.address, request.code)
        crowded = len(self._sources) >= SOURCES_MAX or self._bytes_left <= 0
        nameless = (brief and is_anonymous(request)) or (crowded and source not in self._sources)
        if nameless:
            source = (request.door, "", "", request.code)
        counts = self._sources.get(source) or self._sources.setdefault(source, _SourceCounts())
        has_room = self._singles < SINGLES_MAX and self._bytes_left >= self._bytes_max / 2
        if has_room and counts.singles < SINGLES_PER_SOURCE and not (nameless or brief):
            counts.singles += 1
            self._singles += 1
            return self._charge_budget(build_audit_event(request, outcome_of(request), at_ms))
        counts.counted, counts.last_ms = counts.counted + 1, at_ms
        if (common := counts.common) is None:
            event = build_audit_event(request, outcome_of(request), at_ms)
            event = replace(event, user="", address="", bucket="", target="") if nameless else event
            counts.common = self._charge_budget(
                replace(event, request_id="", purpose="", before="", after="", detail="")
            )
            return None
        for name, text in zip(NAMES, extract_name_fields(request), strict=True):
            if (shared := getattr(common, name)) and shared != text:
                counts.common = common = replace(common, **{name: ""})  # type: ignore[arg-type]
        return None

    def close(self) -> list[AuditEvent]:
        """Returns a summary event for each source of counted refusals, and begins the next period."""
        tallies, self._sources, self._singles = self._sources.values(), {}, 0
        self._bytes_left = min(self._bytes_max, max(0, self._bytes_left) + STRANGERS_BYTES_A_PERIOD)
        return [
            replace(tally.common, detail=f"count={tally.counted} until_ms={tally.last_ms}")
            for tally in tallies
            if tally.common is not None
        ]

    def _charge_budget(self, event: AuditEvent) -> AuditEvent:
        self._bytes_left -= len(encode_event(event))
        return event


def is_anonymous(request: Request) -> bool:
    """Returns whether the caller is unknown. That includes presigned URLs, which anybody may hold."""
    return request.presigned or not request.who


def outcome_of(request: Request) -> Outcome:
    if not request.code:
        return Outcome.OK
    return Outcome.REFUSED if request.refused else Outcome.FAILED


def build_audit_event(request: Request, outcome: Outcome, at_ms: int) -> AuditEvent:
    action, credential, certificate, bucket, target = extract_name_fields(request)
    return AuditEvent(
        at_ms=at_ms,
        kind=KINDS[request.effect],
        outcome=outcome,
        action=action,
        door=request.door,
        user=request.who,
        credential=credential,
        certificate=certificate,
        address=request.address,
        bucket=bucket,
        target=target,
        request_id=request.id,
        code=request.code,
        purpose=request.purpose,
        before=request.before,
        after=request.after,
        detail=_format_detail(request),
    )


def extract_name_fields(request: Request) -> tuple[str, str, str, str, str]:
    """Returns the request's action, credential, certificate, bucket and target, as its audit event records them."""
    return (
        action_of(request),
        request.credential if len(request.credential) <= CLAIM_CHARACTERS_MAX else "",
        request.certificate,
        request.bucket[:NAME_CHARACTERS_MAX],
        (request.key or request.target)[:NAME_CHARACTERS_MAX],
    )


def action_of(request: Request) -> str:
    """Returns the action name for the request's audit event, such as "s3:GetObject".

    The prefix is normally the API that received the request. Admin methods always get "admin:", and an action that
    already has a prefix keeps it.
    """
    if ":" in request.action and "/" not in request.action:
        return request.action
    _, of_service, method = request.action.rpartition("/")
    return f"admin:{method}" if of_service or request.door is Interface.GRPC else f"{request.door}:{method}"


def _format_detail(request: Request) -> str:
    whole = request.whole
    words = (
        request.fields,
        f"bytes={request.size}" if request.size else "",
        f"version={request.version[:NAME_CHARACTERS_MAX]}" if request.version else "",
        f"to={whole.bucket}/{whole.key}" if whole is not None and whole.key else "",
        "presigned" if request.presigned else "",
        "self-test" if request.canary else "",
        request.notes,
    )
    return " ".join(filter(None, words))
