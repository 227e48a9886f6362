"""Searches a bucket, or all buckets, for an object version that is not encrypted, in steps of bounded size.

Turning encryption on leaves older objects as they are, so the setting of a bucket proves nothing about them. The search
keeps its position in the control Raft group, and any node can take the next step.
"""

from dataclasses import replace

from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import CheckFinding, NotRefused, Scope, State
from dwd.base.frozen import frozen
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS, counted, format_time
from dwd.features.compliance.enforcement.check_store import SEARCHES, scope_record_prefix
from dwd.features.compliance.enforcement.checks.buckets import buckets_of
from dwd.features.compliance.enforcement.core.catalogue import violation
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.shard.column_scan.queries import ObjectFact, ScanObjects
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.range_scan import next_page
from dwd.meta.records import Kept, Records, retry_on_conflict
from dwd.net.keys.data_keys import FORMAT, Scheme
from dwd.objects.context import Context

ROWS_A_STEP, PAGES_A_STEP = 65_536, 200
REPEAT_MS = DAY_MS
"""The minimum interval between searches that take several steps.

A search that finishes in a single step is instead repeated by every self-test.
"""
_PLAIN = (b"[]", f"[{FORMAT:02X}{Scheme.NONE:02X}]".encode())
_UNFINISHED = "the search for unencrypted objects is still running"
_WAIT = "wait for the search to finish"
_STORE_AGAIN = "upload the objects again, and delete their old versions"


@frozen
class Search:
    """The state of a search for unencrypted objects.

    `rows` counts the object versions and delete markers that were scanned. The `clean_*` fields describe the last
    search that finished and found no unencrypted object.
    """

    began_ms: int = 0
    """When the running search began, in Unix ms, or 0 if no search is running."""
    bucket: str = ""
    first: bytes = b""
    below: int = 0
    rows: int = 0
    steps: int = 0
    found: bool = False
    clean_ms: int = 0
    clean_rows: int = 0
    clean_steps: int = 0

    @property
    def is_running(self) -> bool:
        return self.began_ms > 0

    def mark_started(self, now_ms: int) -> Search:
        return replace(self, began_ms=now_ms)

    def mark_finished(self) -> Search:
        return Search(clean_ms=self.began_ms, clean_rows=self.rows, clean_steps=self.steps + 1)


@frozen(kw_only=False)
class PlaintextSearch:
    objects: Context

    async def probe(self, scope: Scope) -> CheckFinding | None:
        """Advances a running search by one step. If no search is running, it makes no remote call."""
        known = self._records().read_local(self.objects.meta.view, scope_record_prefix(scope))
        if not known or not known[0].value.is_running:
            return None
        search = await self._advance(scope, begin=False)
        if search.found:
            return violation(_describe_plaintext(search), _STORE_AGAIN)
        return None if search.clean_ms else CheckFinding(state=State.NOT_ASSESSED, why=_UNFINISHED, hint=_WAIT)

    async def verify_no_plaintext(self, scope: Scope) -> str:
        """Advances the search, and describes the last complete search that found no plaintext.

        Raises NotRefused if plaintext was found, and Unavailable until a search has finished.
        """
        search = await self._advance(scope, begin=True)
        if search.found:
            raise NotRefused("compliance.unencrypted", _describe_plaintext(search), hint=_STORE_AGAIN)
        if not search.clean_ms:
            raise Unavailable("compliance.searching", _UNFINISHED, hint=_WAIT)
        seen = counted(search.clean_rows, "version")
        return f"a search of all {seen}, started {format_time(search.clean_ms)}, found no plaintext"

    async def _advance(self, scope: Scope, *, begin: bool) -> Search:
        records, name = self._records(), scope_record_prefix(scope)

        async def attempt() -> Search:
            record: Kept[Search] | None = await records.find(name)
            old, now_ms = record.value if record else Search(), self.objects.clock.unix_ms()
            is_due = old.clean_steps <= 1 or not 0 <= now_ms - old.clean_ms < REPEAT_MS
            search = old.mark_started(now_ms) if begin and is_due and not old.is_running else old
            if search.is_running:
                search = await self._scan_pages(scope, search)
            if search != old:
                await records.put(name, search, expected=record.revision if record else ABSENT)
            return search

        return await retry_on_conflict(f"{SEARCHES}/{name}", attempt)

    async def _scan_pages(self, scope: Scope, search: Search) -> Search:
        """Scans a bounded number of pages. It stops before a page with plaintext, so the next step rechecks it."""
        meta, clock, pages, rows_max = self.objects.meta, self.objects.clock, 0, search.rows + ROWS_A_STEP
        async for row in buckets_of(meta.view, scope):
            if row.name < search.bucket:
                continue
            if row.name > search.bucket:
                search = replace(search, bucket=row.name, first=b"", below=0)
            query: ScanObjects | None = ScanObjects(
                bucket=row.name,
                first=search.first,
                below=search.below,
                end=LAST,
                facts=(ObjectFact.SEALING,),
                versions=True,
            )
            while query is not None:
                search = replace(search, first=query.first, below=query.below)
                if pages >= PAGES_A_STEP or search.rows >= rows_max:
                    return replace(search, steps=search.steps + 1, found=False)
                page, query = await next_page(meta, query, deadline=clock.monotonic() + CALL_SECONDS)
                if any(plain in column for column in page.columns for plain in _PLAIN):
                    return replace(search, found=True, clean_ms=0)
                pages, search = pages + 1, replace(search, rows=search.rows + page.rows)
        return search.mark_finished()

    def _records(self) -> Records[Search]:
        return Records(SEARCHES, Search, meta=self.objects.meta, clock=self.objects.clock)


def _describe_plaintext(search: Search) -> str:
    return f"{search.bucket} contains objects written before encryption was enabled"
