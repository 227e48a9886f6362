"""Provides the SQL table `audit`, which lists audit records newest first.

Each record is verified against its hash, as in `dwctl audit`.
"""

from collections.abc import AsyncGenerator, Iterable, Mapping

from dwd.base.formats.audit.coverage import describe_omitted_regions, list_omitted_regions
from dwd.base.formats.audit.events import TEXT_FIELDS, split_event
from dwd.base.formats.audit.records import Record
from dwd.base.ids import NodeId, hex_id
from dwd.features.audit.recording.core.queries import MATCHED, Query
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.context import FeatureContext
from dwd.features.sql.core.errors import stale_table_error
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.scans import OperatorTable, Scan
from dwd.features.sql.core.tables import INTEGER, TEXT, TIME, table

PAGE_RECORDS = 100
"""The number of records per page. It is small enough that a page fits even if every record has the maximum size."""
_COLUMN_OF = {field: "who" if field == "user" else field for field in TEXT_FIELDS}
"""Maps event fields to column names. `user` becomes `who`, because `user` is a function in SQL."""

AUDIT = table(
    "audit",
    "This region's audit log, including archived records. Text columns that do not apply are NULL.",
    ("sequence", INTEGER, "Sequence number of the record in the hash chain."),
    ("time", TIME, "Time of the event, by the clock of the node that recorded it."),
    ("node", TEXT, "Name of that node, or its ID if it has been removed."),
    ("kind", TEXT, "Event kind, such as admin, sign-in, read or write."),
    ("outcome", TEXT, "ok, refused, failed or begun."),
    ("action", TEXT, "The action, such as s3:PutObject."),
    ("door", TEXT, "The API that received the request, such as s3 or rest."),
    ("who", TEXT, "The caller, such as user/alice or operator/bob."),
    ("credential", TEXT, "The ID of the access key, token or session."),
    ("certificate", TEXT, "The hash of an operator's public key."),
    ("address", TEXT, "The caller's IP address."),
    ("bucket", TEXT, "The bucket that was accessed."),
    ("target", TEXT, "The object key, or the name of another target resource."),
    ("request_id", TEXT, "Request ID, shared by all records of one request."),
    ("code", TEXT, "The error code."),
    ("purpose", TEXT, "The stated purpose of access to protected data."),
    ("before", TEXT, "The setting or policy before a change."),
    ("after", TEXT, "The setting or policy after a change."),
    ("detail", TEXT, "Additional details from the API."),
    ("hash", TEXT, "The hash of the record, in hex."),
    pushed_down=("time", "kind", "outcome", "action", "who", "credential", "address", "bucket", "request_id"),
)


async def scan_audit_rows(history: FullLog, nodes: Mapping[NodeId, str], scan: Scan) -> AsyncGenerator[Iterable[Row]]:
    """Yields pages of matching rows. Raises whatever `FullLog` raises, and Unavailable without a quorum."""
    since, until = scan.period()
    texts = {field: scan.only(_COLUMN_OF[field]) for field in MATCHED}
    query = Query(since_ms=since, until_ms=until, newest_first=True, aliases=frozenset(), **texts)
    if (await history.head())[1]:
        raise stale_table_error("audit", "dwctl audit")
    cursor, more = 0, since < until
    while more:
        page = await history.query(query, cursor=cursor, limit=PAGE_RECORDS)
        yield (_to_row(record, nodes) for record in page.records)
        cursor, more = page.cursor, bool(page.cursor)


def _to_row(record: Record, nodes: Mapping[NodeId, str]) -> Row:
    unix_ms, texts = split_event(record.body)
    return {
        "sequence": record.sequence,
        "time": unix_ms,
        "node": nodes.get(record.node) or hex_id(record.node),
        "hash": record.hash.hex(),
        **{column: text or None for column, text in zip(_COLUMN_OF.values(), texts, strict=True)},
    }


def _scan(context: FeatureContext, scan: Scan) -> AsyncGenerator[Iterable[Row]]:
    nodes = {row.node: row.name for row in context.meta.view.topology().nodes}
    return scan_audit_rows(retention_context(context).history, nodes, scan)


def _describe_coverage(context: FeatureContext) -> str:
    return describe_omitted_regions(list_omitted_regions(context.meta.view.federation()))


TABLE = OperatorTable(AUDIT, "Audit/QueryAudit", _scan, _describe_coverage)
