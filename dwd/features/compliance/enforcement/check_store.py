"""Stores the status and the history of each compliance check in the control Raft group.

Records are kept per scope, which is one framework on one bucket or on the whole cluster:

    compliance.sheet/FRAMEWORK/BUCKET/           the current `ScopeStatus`; BUCKET is * for the cluster
    compliance.history/FRAMEWORK/BUCKET/TIME     the states of the checks from that time on
    compliance.search/FRAMEWORK/BUCKET/          the progress of the search for unencrypted objects

The search record is removed together with the status.

Invariant: a status and its history entries are written atomically, and only if the status is unchanged since it was
read.
Hazard: these records are not authenticated, so a direct database edit could falsify them. To detect that, reports
compare the history with the audit log.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence

from dwd.base.clock import Clock
from dwd.base.formats.compliance import CheckId, Scope
from dwd.base.json_form import to_json
from dwd.base.limits import CALL_SECONDS
from dwd.features.compliance.enforcement.core.catalogue import checks_of
from dwd.features.compliance.enforcement.core.history import (
    NOT_ENABLED,
    CheckStatus,
    Entry,
    ScopeStatus,
    StatePeriod,
    build_history_entries,
    not_assessed_status,
    periods_of,
    worst,
)
from dwd.features.compliance.enforcement.guards import get_enabled_frameworks
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.records.commands import ABSENT, SetRecord, SetRecords
from dwd.meta.core.control.records.table import RECORDS_MAX
from dwd.meta.records import Kept, Records, zero_padded_name

STATUSES, HISTORY, SEARCHES = "compliance.sheet", "compliance.history", "compliance.search"
ENTRIES_KEPT = 2_000
"""The most history entries kept for one scope.

Only a change adds an entry, and the audit log keeps all changes for its whole retention.
"""
ALL_ENTRIES_KEPT = RECORDS_MAX // 2
"""The most history entries of all enabled scopes. A full control group refuses new alerts and backups."""
DISABLED_ENTRIES_KEPT = RECORDS_MAX // 8
"""The same for all scopes that are no longer enabled. Each keeps at least two records."""
CLUSTER = "*"


class CheckStore:
    """Stores the status and history of compliance checks.

    Every method except `find_cached` raises the errors of a call to the control group.
    """

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._statuses = Records(STATUSES, ScopeStatus, meta=meta, clock=clock)
        self._entries = Records(HISTORY, Entry, meta=meta, clock=clock)

    def find_cached(self, scope: Scope) -> Kept[ScopeStatus] | None:
        """Returns the local copy of the scope's status."""
        return next(iter(self._statuses.read_local(self._meta.view, scope_record_prefix(scope))), None)

    async def find(self, scope: Scope) -> Kept[ScopeStatus] | None:
        return await self._statuses.find(scope_record_prefix(scope))

    async def statuses(self, prefix: str = "") -> list[ScopeStatus]:
        return [record.value async for record in self._statuses.each(prefix)]

    async def write(
        self, scope: Scope, old: Kept[ScopeStatus] | None, new: ScopeStatus | None, *events: RecordEvent
    ) -> None:
        """Replaces the scope's status and extends its history. If `new` is None, the status is removed.

        Raises Conflict meta.record_changed if the stored status is no longer `old`.
        """
        folder, now = scope_record_prefix(scope), new.looked_ms if new else self._clock.unix_ms()
        entries = build_history_entries(old.value if old else None, new, now)
        records = (
            SetRecord(
                path=f"{STATUSES}/{folder}", body=to_json(new) if new else b"", expected=old.revision if old else ABSENT
            ),
            *(
                SetRecord(path=f"{HISTORY}/{folder}{zero_padded_name(entry.at_ms)}", body=to_json(entry))
                for entry in entries
            ),
            *(() if new else (SetRecord(path=f"{SEARCHES}/{folder}", body=b""),)),
        )
        command = SetRecords(records=records, events=events)
        await self._meta.control(command, deadline=self._clock.monotonic() + CALL_SECONDS)
        await self.find(scope)

    async def trim(self, scope: Scope) -> None:
        """Deletes the oldest entries of an enabled scope."""
        scopes = len(get_enabled_frameworks(self._meta.view).scopes)
        await self._trim_folder(scope_record_prefix(scope), min(ENTRIES_KEPT, ALL_ENTRIES_KEPT // max(1, scopes)))

    async def trim_disabled(self, enabled: Collection[Scope]) -> None:
        """Deletes the oldest entries of all other scopes."""
        skipped, counts = set(map(scope_record_prefix, enabled)), Counter[str]()
        async for record in self._entries.each():
            if record.value.at_ms and (folder := _get_folder(record)) not in skipped:
                counts[folder] += 1
            await asyncio.sleep(0)
        kept = max(1, DISABLED_ENTRIES_KEPT // max(1, len(counts)))
        for folder in counts if counts.total() > DISABLED_ENTRIES_KEPT else ():
            if counts[folder] > kept + 1:  # the gap is a record too
                await self._trim_folder(folder, kept)

    async def _trim_folder(self, folder: str, kept: int) -> None:
        """Deletes all but the newest entries. A gap takes their place, because they may have shown a violation."""
        names = [record.name async for record in self._entries.each(folder) if record.value.at_ms]
        if len(names) > kept:
            await self._entries.put(folder + zero_padded_name(0), Entry(at_ms=0, gap=True))
            for name in names[:-kept]:
                await self._entries.remove(name)

    async def read_check_statuses(self, scope: Scope) -> tuple[CheckStatus, ...]:
        """Returns the current status of every check of the scope's framework.

        If the scope names no bucket, each check has the worst state that it has in any enabled scope.
        """
        now = self._clock.unix_ms()
        results = [result for status in await self._find_relevant_statuses(scope) for result in status.statuses_at(now)]
        return tuple(
            worst(
                [result for result in results if result.check is check]
                or [not_assessed_status(check, scope, NOT_ENABLED)]
            )
            for check in checks_of(scope.framework)
        )

    async def read_periods(
        self, scope: Scope, *, from_ms: int, to_ms: int, corrections: Mapping[CheckId, Sequence[Sequence[Entry]]] = {}
    ) -> Mapping[CheckId, tuple[StatePeriod, ...]]:
        """Returns the history of each of the framework's checks between `from_ms` and `to_ms`.

        Each history is a sequence of adjoining periods, oldest first. `corrections` adds further timelines for a check.
        Where timelines disagree, the worst state applies.
        """
        timelines = (await self.timelines(scope, from_ms, to_ms)).values()
        periods = {}
        for check in checks_of(scope.framework):
            periods[check] = periods_of(check, (*timelines, *corrections.get(check, ())), from_ms, to_ms)
            await asyncio.sleep(0)
        return periods

    async def enabled_since(self, scope: Scope) -> int:
        """Returns when the framework was last enabled for exactly this scope, or 0 if it is not enabled.

        The result is never earlier than the oldest retained history entry.
        """
        since = 0
        async for record in self._entries.each(scope_record_prefix(scope)):
            since = (since or record.value.at_ms) if record.value.marks or record.value.gap else 0
            await asyncio.sleep(0)
        return since

    async def _find_relevant_statuses(self, scope: Scope) -> list[ScopeStatus]:
        return [status for prefix in _prefixes(scope) for status in await self.statuses(prefix)]

    async def timelines(self, scope: Scope, from_ms: int, to_ms: int) -> Mapping[str, Sequence[Entry]]:
        """Returns the history entries that apply between `from_ms` and `to_ms`, keyed by `scope_record_prefix`."""
        timelines: dict[str, list[Entry]] = defaultdict(list)
        counts, oldest = Counter[str](), dict[str, int]()
        for prefix in _prefixes(scope):
            async for record in self._entries.each(prefix):
                line = timelines[folder := _get_folder(record)]
                counts[folder] += 1
                oldest.setdefault(folder, record.value.at_ms)
                if record.value.at_ms <= from_ms:
                    line.clear()
                if record.value.at_ms < to_ms:
                    line.append(record.value)
                await asyncio.sleep(0)
        for folder, count in counts.items():
            if count >= ENTRIES_KEPT and oldest[folder] > from_ms:  # release 1.4 trimmed without a gap
                timelines[folder].insert(0, Entry(at_ms=from_ms, gap=True))
        for status in await self._find_relevant_statuses(scope):
            if status.is_stale(self._clock.unix_ms()):
                timelines[scope_record_prefix(status.scope)].append(Entry(at_ms=status.looked_ms + 1, gap=True))
        return timelines


def scope_record_prefix(scope: Scope) -> str:
    return f"{scope.framework}/{scope.bucket or CLUSTER}/"


def _get_folder(record: Kept[Entry]) -> str:
    return record.name.rpartition("/")[0] + "/"


def _prefixes(scope: Scope) -> tuple[str, ...]:
    """Returns the record name prefixes that are relevant to a scope.

    For a bucket, these cover the bucket and the cluster. For the cluster, they also cover every bucket.
    """
    return (
        (scope_record_prefix(scope), scope_record_prefix(Scope(framework=scope.framework)))
        if scope.bucket
        else (f"{scope.framework}/",)
    )
