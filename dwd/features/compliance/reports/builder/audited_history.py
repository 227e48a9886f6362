"""Reads the history of checks for a report, and corrects it with the audit log."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import Corrupt, DeadlineExceeded, NotFound, Unavailable
from dwd.base.formats.audit.events import Kind
from dwd.base.formats.compliance import CheckId, Scope, State
from dwd.base.frozen import frozen
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.compliance.enforcement.assessor import RETEST_MS, SELF_TEST, STATE_CHANGED
from dwd.features.compliance.enforcement.check_store import CheckStore, folder_of
from dwd.features.compliance.enforcement.core.catalogue import checks_of
from dwd.features.compliance.enforcement.core.history import Entry, StatePeriod
from dwd.features.compliance.reports.core.comparison import Change, corrections
from dwd.features.compliance.reports.core.report import Period
from dwd.features.context import FeatureContext

SEARCH_SECONDS = 30.0
"""The limit for each of the two searches. The archive has no index, so years of it can take much longer."""
_UNREADABLE = (Unavailable, DeadlineExceeded, Corrupt, NotFound)
_Changes = defaultdict[tuple[str, str], list[Change]]
"""Audit events by the folder of their scope and by their check, newest first."""


@frozen
class AuditedHistory:
    """`caveat` is a sentence about what could not be compared, or empty."""

    spans: Mapping[CheckId, tuple[StatePeriod, ...]]
    caveat: str


async def audited_history(context: FeatureContext, scope: Scope, period: Period) -> AuditedHistory:
    """Raises the errors of a call to the control group. An unreadable audit log only causes a caveat."""
    log, store = retention_context(context).history, CheckStore(meta=context.meta, clock=context.clock)
    now_ms, changes = context.clock.unix_ms(), _Changes(list)
    query = Query(kind=Kind.SYSTEM, action=STATE_CHANGED, target_prefix=f"{scope.framework}/", newest_first=True)
    caveat = await _read_changes(log, query, scope, period, changes)
    stored = await store.timelines(scope, 0, now_ms)  # an event follows its entry, so the log is read first
    found = await asyncio.to_thread(_corrections, scope, stored, changes, now_ms, complete=not caveat)
    if any(line[-1].at_ms > period.from_unix_ms for lines in found.values() for line in lines):
        # A crash can lose the event of a change. The next self-test that passes confirms the state instead.
        since_ms = max(0, period.from_unix_ms - 2 * RETEST_MS)
        tests = replace(query, action=SELF_TEST, since_ms=since_ms, until_ms=period.to_unix_ms)
        with suppress(TimeoutError, *_UNREADABLE):
            async with asyncio.timeout(SEARCH_SECONDS):
                await _read(log, tests, scope, changes)
        found = await asyncio.to_thread(_corrections, scope, stored, changes, now_ms, complete=not caveat)
    spans = await store.spans(scope, from_ms=period.from_unix_ms, to_ms=period.to_unix_ms, corrections=found)
    return AuditedHistory(spans=spans, caveat=caveat)


async def _read_changes(log: FullLog, query: Query, scope: Scope, period: Period, into: _Changes) -> str:
    """Reads the changes since the start of the period, then the older ones. Returns a caveat if some are missing."""
    what = "The states"
    try:
        async with asyncio.timeout(SEARCH_SECONDS):
            await log.reader.head(fresh=True)
            await _read(log, replace(query, since_ms=period.from_unix_ms), scope, into)
            what = "The states at the start of the period"
            if period.from_unix_ms:
                await _read(log, replace(query, until_ms=period.from_unix_ms), scope, into)
            why = "its oldest records are no longer kept" if await log.first() > 1 else ""
    except TimeoutError:
        why = "the search timed out"
    except _UNREADABLE as error:
        why = error.message
    return why and f"{what} were not fully compared with the audit log: {why}."


async def _read(log: FullLog, query: Query, scope: Scope, into: _Changes) -> None:
    cursor = 0
    while True:
        page = await log.query(query, cursor=cursor)
        for event in (record.act for record in page.records):
            is_change = event.action == STATE_CHANGED
            if (is_change or event.after == State.ENFORCED) and (
                not scope.bucket or event.bucket in {"", scope.bucket}
            ):
                key = folder_of(replace(scope, bucket=event.bucket)), event.target.partition("/")[2]
                into[key].append(
                    Change(at_ms=event.at_ms, after=event.after, before=event.before if is_change else None)
                )
        if not (cursor := page.cursor):
            return


def _corrections(
    scope: Scope, stored: Mapping[str, Sequence[Entry]], changes: _Changes, now_ms: int, *, complete: bool
) -> dict[CheckId, list[list[Entry]]]:
    found: dict[CheckId, list[list[Entry]]] = defaultdict(list)
    for folder in sorted({*stored, *(folder for folder, _ in changes)}):
        for check in checks_of(scope.framework):
            logged = reversed(changes[folder, check])
            if line := corrections(check, stored.get(folder, ()), logged, now_ms=now_ms, complete=complete):
                found[check].append(line)
    return found
