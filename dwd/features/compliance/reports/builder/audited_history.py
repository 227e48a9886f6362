"""Reads the stored history of compliance checks for a report, and corrects it where the audit log disagrees."""

import asyncio
import json
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace

from dwd.base.errors import Corrupt, DeadlineExceeded, NotFound, Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind
from dwd.base.formats.compliance import CheckId, Scope, State
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.units import format_time
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.compliance.enforcement.assessor import RETEST_MS, SELF_TEST, STATE_CHANGED, STATE_CONFIRMED
from dwd.features.compliance.enforcement.check_store import CheckStore, scope_record_prefix
from dwd.features.compliance.enforcement.core.catalogue import checks_of
from dwd.features.compliance.enforcement.core.history import Entry, StatePeriod
from dwd.features.compliance.reports.core.comparison import UNCONFIRMED, Change, compute_corrections
from dwd.features.compliance.reports.core.report import Period
from dwd.features.context import FeatureContext

SEARCH_SECONDS = 30.0
"""The timeout of each of the two audit log searches. The archive has no index, so a full search can be slow."""
_UNREADABLE = (Unavailable, DeadlineExceeded, Corrupt, NotFound)
_UNCONFIRMED_CAVEAT = (
    "The audit log does not confirm some stored states, so they count as not assessed. "
    "The cause can be a crash, a quorum recovery or a database edit."
)
_Changes = defaultdict[tuple[str, str], list[Change]]
"""Maps (`scope_record_prefix`, check ID) to the audit events about that check, newest first."""


@frozen
class AuditedHistory:
    """The history of each check, after comparison with the audit log.

    `spans` lists the periods that each check spent in each state. `caveat` names anything that the audit log could not
    confirm.
    """

    spans: Mapping[CheckId, tuple[StatePeriod, ...]]
    caveat: str


async def read_audited_history(context: FeatureContext, scope: Scope, period: Period) -> AuditedHistory:
    """Returns the stored history of checks, corrected with the audit log.

    Raises the errors of a call to the control Raft group. If the audit log is unreadable, the result says so in
    `caveat`, and no error is raised.
    """
    log, store = retention_context(context).history, CheckStore(meta=context.meta, clock=context.clock)
    now_ms, changes = context.clock.unix_ms(), _Changes(list)
    query = Query(kind=Kind.SYSTEM, action=STATE_CHANGED, target_prefix=f"{scope.framework}/", newest_first=True)
    caveat, read_from_ms = await _read_changes(log, query, scope, period, changes)
    stored = await store.timelines(scope, 0, now_ms)  # an event follows its entry, so the log is read first
    if not caveat and any(line and line[0].at_ms < read_from_ms for line in stored.values()):
        # The log is new after `dwctl audit restart` or a restore.
        caveat = _format_caveat("The oldest states", f"it starts at {format_time(read_from_ms)}")
    corrected = await asyncio.to_thread(_find_corrections, scope, stored, changes, now_ms, complete=not caveat)
    if caveat or any(line[-1].at_ms > period.from_unix_ms for lines in corrected.values() for line in lines):
        # A confirmation or a self-test that passed can replace a missing event. These are numerous, so read them last.
        since_ms = max(read_from_ms, period.from_unix_ms - 2 * RETEST_MS)
        confirmation_query = replace(query, action="", since_ms=since_ms, until_ms=period.to_unix_ms + 2 * RETEST_MS)
        with suppress(TimeoutError, *_UNREADABLE):
            async with asyncio.timeout(SEARCH_SECONDS):
                await _read_events(log, confirmation_query, scope, changes, (STATE_CONFIRMED, SELF_TEST))
        corrected = await asyncio.to_thread(_find_corrections, scope, stored, changes, now_ms, complete=not caveat)
    spans = await store.read_periods(scope, from_ms=period.from_unix_ms, to_ms=period.to_unix_ms, corrections=corrected)
    if any(span.why == UNCONFIRMED for line in spans.values() for span in line):
        caveat = f"{caveat} {_UNCONFIRMED_CAVEAT}".lstrip()
    return AuditedHistory(spans=spans, caveat=caveat)


async def _read_changes(log: FullLog, query: Query, scope: Scope, period: Period, into: _Changes) -> tuple[str, int]:
    """Reads the state changes from the audit log and adds them to `into`.

    Changes since the start of the period are read first, then older ones. Returns a caveat and a time. The caveat is a
    remark for the report, and is empty if no change is missing. All changes since the returned time were read.
    """
    what = "The states"
    try:
        async with asyncio.timeout(SEARCH_SECONDS):
            head = await log.reader.head(fresh=True)
            await _read_events(log, replace(query, since_ms=period.from_unix_ms), scope, into)
            what = "The states at the start of the period"
            if period.from_unix_ms:
                await _read_events(log, replace(query, until_ms=period.from_unix_ms), scope, into)
            if await log.first() > 1:
                return _format_caveat(what, "its oldest records are no longer kept"), 0
            async with aclosing(log.iter_pages(1, min(1, head.last))) as pages:
                if page := await anext(pages, None):
                    return "", stamp_ms(page[0].stamp)
            why = "it is empty"
    except TimeoutError:
        why = "the search timed out"
    except _UNREADABLE as error:
        why = error.message
    return _format_caveat(what, why), min((line[-1].at_ms for line in into.values()), default=period.to_unix_ms)


def _format_caveat(what: str, why: str) -> str:
    return f"{what} were not fully compared with the audit log: {why}."


async def _read_events(
    log: FullLog, query: Query, scope: Scope, into: _Changes, actions: Collection[str] = (STATE_CHANGED,)
) -> None:
    cursor = 0
    while True:
        page = await log.query(query, cursor=cursor)
        for event in (record.act for record in page.records):
            if event.action in actions and (not scope.bucket or event.bucket in {"", scope.bucket}):
                folder = scope_record_prefix(replace(scope, bucket=event.bucket))
                before = event.before if event.action == STATE_CHANGED else None
                for check, state in _parse_states(event).items():
                    into[folder, check].append(Change(at_ms=event.at_ms, after=state, before=before))
        if not (cursor := page.cursor):
            return


def _parse_states(event: AuditEvent) -> Mapping[str, str]:
    """Returns the states that an event shows, by check."""
    if event.action == STATE_CONFIRMED:
        return dict[str, str](json.loads(event.after))
    is_state = event.action == STATE_CHANGED or event.after == State.ENFORCED
    return {event.target.partition("/")[2]: event.after} if is_state else {}


def _find_corrections(
    scope: Scope, stored: Mapping[str, Sequence[Entry]], changes: _Changes, now_ms: int, *, complete: bool
) -> dict[CheckId, list[list[Entry]]]:
    by_check: dict[CheckId, list[list[Entry]]] = defaultdict(list)
    for folder in sorted({*stored, *(folder for folder, _ in changes)}):
        for check in checks_of(scope.framework):
            logged = reversed(changes[folder, check])
            if timeline := compute_corrections(check, stored.get(folder, ()), logged, now_ms=now_ms, complete=complete):
                by_check[check].append(timeline)
    return by_check
