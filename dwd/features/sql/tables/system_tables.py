"""Serves a query worker's requests to scan system tables. Nothing in a request is trusted."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from itertools import islice

from dwd.features.context import FeatureContext
from dwd.features.sql.api.repair_history import repair_rows
from dwd.features.sql.core import tables
from dwd.features.sql.core.catalogue import Table
from dwd.features.sql.core.pages import Row, encode_page
from dwd.features.sql.core.scans import OperatorTable, Scan, decode_scan
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.points import SQL_TABLES
from dwd.features.sql.ports import Requester
from dwd.features.sql.tables.buckets import bucket_rows
from dwd.features.sql.tables.events import event_rows
from dwd.features.sql.tables.objects import ObjectScan
from dwd.features.sql.tables.rights import ScanGuard, visible_tables
from dwd.runtime.turns import run_in_steps

PAGE_ROWS = 1_000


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
