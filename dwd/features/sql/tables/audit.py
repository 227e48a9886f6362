"""The table `audit`, newest first. Its records are checked against their hashes, as those of `dwctl audit` are."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Mapping

from dwd.base.formats.audit.events import TEXT_FIELDS, split_event
from dwd.base.formats.audit.records import Record
from dwd.base.ids import NodeId, hex_id
from dwd.features.audit.recording.core.queries import MATCHED, Query
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.sql.core.errors import stale_table
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.scans import Scan

PAGE_RECORDS = 100
"""So many of the largest records still fit a page."""
_COLUMN_OF = {field: "who" if field == "user" else field for field in TEXT_FIELDS}
"""`user` is a function in SQL."""


async def audit_rows(history: FullLog, nodes: Mapping[NodeId, str], scan: Scan) -> AsyncGenerator[Iterable[Row], None]:
    """Raises what `FullLog` raises, and Unavailable while the trail has no quorum."""
    since, until = scan.period()
    texts = {field: scan.only(_COLUMN_OF[field]) for field in MATCHED}
    query = Query(since_ms=since, until_ms=until, newest_first=True, **texts)
    if (await history.head())[1]:
        raise stale_table("audit", "dwctl audit")
    cursor, more = 0, since < until
    while more:
        page = await history.query(query, cursor=cursor, limit=PAGE_RECORDS)
        yield (_row(record, nodes) for record in page.records)
        cursor, more = page.cursor, bool(page.cursor)


def _row(record: Record, nodes: Mapping[NodeId, str]) -> Row:
    unix_ms, texts = split_event(record.body)
    return {
        "sequence": record.sequence,
        "time": unix_ms,
        "node": nodes.get(record.node) or hex_id(record.node),
        "hash": record.hash.hex(),
        **{column: text or None for column, text in zip(_COLUMN_OF.values(), texts, strict=True)},
    }
