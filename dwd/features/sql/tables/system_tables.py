"""Answers the scans of one query's worker. Nothing in a request is trusted."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from itertools import islice

from dwd.base.errors import InvariantViolation
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.context import FeatureContext
from dwd.features.metrics.wiring import cluster_history
from dwd.features.slo.reader import SloReader
from dwd.features.sql.api.repair_history import repair_rows
from dwd.features.sql.core import tables
from dwd.features.sql.core.pages import Row, page_of
from dwd.features.sql.core.scans import Scan, decode_scan
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.ports import Requester
from dwd.features.sql.tables.audit import audit_rows
from dwd.features.sql.tables.buckets import bucket_rows
from dwd.features.sql.tables.events import event_rows
from dwd.features.sql.tables.metrics import metric_rows
from dwd.features.sql.tables.objects import ObjectScan
from dwd.features.sql.tables.rights import OF_TABLES, ScanGuard, tables_of
from dwd.features.sql.tables.slo import slo_rows
from dwd.net.middleware.chain import Middleware
from dwd.runtime.turns import in_turns

PAGE_ROWS = 1_000


class SystemTables:
    """Implements `Tables`."""

    def __init__(
        self, context: FeatureContext, middleware: Middleware, yielding: ReadThrottle, asker: Requester
    ) -> None:
        self.tables = tables_of(asker)
        """What the asker's catalogue has."""
        self._context, self._yielding = context, yielding
        self._gate = ScanGuard(context.meta.view, middleware, asker)

    def unreadable(self) -> list[str]:
        return [table for table in OF_TABLES if not self._gate.may_inspect(table)]

    async def scan(self, request: bytes) -> AsyncGenerator[bytes, None]:
        scan = decode_scan(request, self.tables)
        if scan.table in OF_TABLES:
            async with self._gate.inspecting(scan.table):
                pass
        if scan.table in {tables.OBJECTS.name, tables.OBJECT_VERSIONS.name}:
            pages = ObjectScan(self._context.regions.objects, self._gate, self._yielding, scan).pages()
        else:
            pages = self._pages(scan)
        async with aclosing(pages):
            async for page in pages:
                yield page

    async def _pages(self, scan: Scan) -> AsyncGenerator[bytes, None]:
        async with aclosing(self._rows(scan)) as batches:
            async for batch in batches:
                rows = iter(batch)
                while page := await in_turns(page_of(islice(rows, PAGE_ROWS), scan.columns)):
                    yield page

    def _rows(self, scan: Scan) -> AsyncGenerator[Iterable[Row], None]:
        context = self._context
        match scan.table:
            case tables.BUCKETS.name:
                return bucket_rows(context.regions.objects, self._gate, scan)
            case tables.EVENTS.name:
                return event_rows(context, scan)
            case tables.AUDIT.name:
                nodes = {row.node: row.name for row in context.meta.view.topology().nodes}
                return audit_rows(retention_context(context).history, nodes, scan)
            case tables.METRICS.name:
                return metric_rows(cluster_history(context), context.clock, scan)
            case tables.SLO.name:
                return slo_rows(SloReader(context.meta, context.clock))
            case tables.LEDGER.name:
                return repair_rows(context, scan)
            case _:
                raise InvariantViolation(f"nothing makes the rows of the table {scan.table}")
