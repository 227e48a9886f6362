"""Serves a query worker's requests to scan system tables. Nothing in a request is trusted."""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from itertools import islice

from dwd.api.admin.events.reader import read_history
from dwd.base.ids import event_name
from dwd.base.limits import CALL_SECONDS
from dwd.features.context import FeatureContext
from dwd.features.sql.api.repair_history import repair_rows
from dwd.features.sql.core import tables
from dwd.features.sql.core.catalogue import Table
from dwd.features.sql.core.errors import stale_table_error
from dwd.features.sql.core.pages import Row, encode_page
from dwd.features.sql.core.ranges import ranges_contain
from dwd.features.sql.core.scans import OperatorTable, Scan, decode_scan
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.points import SQL_TABLES
from dwd.features.sql.ports import Requester
from dwd.features.sql.tables.objects import ObjectScan
from dwd.features.sql.tables.rights import USAGE, Right, ScanGuard, visible_tables
from dwd.meta.core.control.events.commands import EventRow, ListEvents
from dwd.meta.usage import iter_bucket_usage
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.bucket_listing import list_own_buckets
from dwd.objects.context import Context
from dwd.objects.values import BucketInfo
from dwd.runtime.turns import run_in_steps

PAGE_ROWS = 1_000
PAGE_BUCKETS = 100
_ACTIONS = {
    "versioning": Action.GET_BUCKET_VERSIONING,
    "object_lock": Action.GET_BUCKET_OBJECT_LOCK_CONFIGURATION,
    "encryption": Action.GET_ENCRYPTION_CONFIGURATION,
}


def operator_tables() -> dict[str, OperatorTable]:
    """Returns the tables that only operators may scan, by name."""
    events = OperatorTable(tables.EVENTS, "Events/ListEvents", event_rows)
    repairs = OperatorTable(tables.LEDGER, "Healing/ListRepairs", repair_rows)
    added = sorted(SQL_TABLES.load_all(), key=lambda entry: entry.table.name)
    return {entry.table.name: entry for entry in (events, *added, repairs)}


def all_tables() -> tuple[Table, ...]:
    return tables.OBJECTS, tables.OBJECT_VERSIONS, tables.BUCKETS, *(item.table for item in operator_tables().values())


class SystemTables:
    """Scans the system tables with one requester's permissions. It implements `Tables`."""

    def __init__(self, context: FeatureContext, throttle: ReadThrottle, requester: Requester) -> None:
        self.tables = visible_tables(requester, all_tables())
        """The tables in the caller's catalog."""
        self.notices: list[str] = []
        self._context, self._throttle, self._operator_tables = context, throttle, operator_tables()
        self._access = ScanGuard(context.meta.view, context.middleware, requester)

    def list_unreadable(self) -> list[str]:
        return [name for name, table in self._operator_tables.items() if not self._access.may_inspect(table.method)]

    async def scan(self, request: bytes) -> AsyncGenerator[bytes]:
        scan = decode_scan(request, self.tables)
        objects = self._context.regions.objects
        if table := self._operator_tables.get(scan.table):
            await self._access.authorize(scan.table, table.method)
            if table.notice and (notice := table.notice(self._context)) and notice not in self.notices:
                self.notices.append(notice)
            pages = self._encode_pages(table.rows(self._context, scan), scan)
        elif scan.table == tables.BUCKETS.name:
            pages = self._encode_pages(bucket_rows(objects, self._access, scan), scan)
        else:
            pages = ObjectScan(objects, self._access, self._throttle, scan).iter_pages()
        async with aclosing(pages):
            async for page in pages:
                yield page

    async def _encode_pages(self, batches: AsyncGenerator[Iterable[Row]], scan: Scan) -> AsyncGenerator[bytes]:
        async with aclosing(batches):
            async for batch in batches:
                rows = iter(batch)
                while page := await run_in_steps(encode_page(islice(rows, PAGE_ROWS), scan.columns)):
                    yield page


async def bucket_rows(context: Context, access: ScanGuard, scan: Scan) -> AsyncGenerator[Iterable[Row]]:
    """Yields pages of bucket rows. Raises PermissionDenied if a bucket policy denies a requested column."""
    async with access.passing(Right.LIST_BUCKETS):
        buckets = await list_own_buckets(context, access.caller, deadline=context.clock.monotonic() + CALL_SECONDS)
    names, actions = scan.ranges("name"), [_ACTIONS[column] for column in scan.columns if column in _ACTIONS]
    for start in range(0, len(buckets), PAGE_BUCKETS):
        deadline = context.clock.monotonic() + CALL_SECONDS
        page = [
            bucket
            for bucket in buckets[start : start + PAGE_BUCKETS]
            if access.reaches(bucket.name) and ranges_contain(names, bucket.name)
        ]
        for info in page if actions else ():
            bucket_access = await load_bucket_access(context, access.caller, info.name, deadline=deadline)
            for action in actions:
                bucket_access.require(action)
        sums = {info.name: dict.fromkeys(USAGE, 0) for info in page}
        if not set(USAGE).isdisjoint(scan.columns):
            async for held in iter_bucket_usage(context.meta, sums, deadline=deadline):
                for column, amount in zip(USAGE, (held.current, held.bytes, held.stored), strict=True):
                    sums[held.bucket][column] += amount
        yield [{**_to_row(info), **sums[info.name]} for info in page]


async def event_rows(context: FeatureContext, scan: Scan) -> AsyncGenerator[Iterable[Row]]:
    since, until = scan.period()
    before, more = 0, since < until
    while more:
        query = ListEvents(before=before, since_unix_ms=since, latest=True)
        page, stale = await read_history(context, query)
        if stale:
            raise stale_table_error("events", "dwctl events")
        yield (_event_to_row(event) for event in reversed(page.events) if event.unix_ms < until)
        before, more = page.events[0].event if page.events else 0, page.more


def _to_row(info: BucketInfo) -> Row:
    return {
        "name": info.name,
        "owner": info.owner,
        "created": info.created_unix_ms,
        "versioning": info.versioning.name.lower(),
        "object_lock": info.locks,
        "encryption": info.encryption.mode.value,
        "profile": info.policy.profile,
        "compression": info.compression,
    }


def _event_to_row(event: EventRow) -> Row:
    return {
        "id": event_name(event.event),
        "time": event.unix_ms,
        "kind": event.kind,
        "severity": event.severity.name.lower(),
        "text": event.text,
        "about": event.about,
        "cause": event_name(event.cause) if event.cause else None,
        "who": event.by or None,
    }
