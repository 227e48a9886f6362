"""System tables in memory. They give exactly the rows and columns that a scan asks for, and note each scan."""

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence

from dwd.base.work import run_to_completion
from dwd.features.sql.core.pages import Cell, Row, encode_page
from dwd.features.sql.core.ranges import Ranges, encode_time_bound
from dwd.features.sql.core.scans import Scan, decode_scan
from dwd.features.sql.tables.system_tables import all_tables


class MemoryTables:
    def __init__(self, rows: Mapping[str, Sequence[Row]], *, page_rows: int = 1_000) -> None:
        self.rows, self.page_rows = rows, page_rows
        self.scans: list[Scan] = []
        self.pages_given = 0

    def pages(self, request: bytes) -> Iterator[bytes]:
        scan = decode_scan(request, all_tables())
        self.scans.append(scan)
        rows = [
            row
            for row in self.rows[scan.table]
            if any(all(_holds(ranges, row.get(column)) for column, ranges in case.items()) for case in scan.filter)
        ]
        for start in range(0, len(rows), self.page_rows):
            self.pages_given += 1
            yield run_to_completion(encode_page(rows[start : start + self.page_rows], scan.columns))

    async def scan(self, request: bytes) -> AsyncIterator[bytes]:
        for page in self.pages(request):
            yield page


def _holds(ranges: Ranges, cell: Cell) -> bool:
    value = encode_time_bound(cell) if isinstance(cell, int) else cell.encode() if isinstance(cell, str) else None
    return value is not None and any(first <= value < end for first, end in ranges)
