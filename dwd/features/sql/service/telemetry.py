"""Records the metrics and traces of SQL queries."""

from __future__ import annotations

from dwd.features.sql.service.history import Entry, State
from dwd.runtime.observability import sampling
from dwd.runtime.observability.metrics import Audience, counter, histogram
from dwd.runtime.observability.tracing import Attribute, Recording

SCANNED = counter(
    "dwd.sql.scanned", "Bytes read by queries from objects and system tables", "By", needed_by=Audience.OWNERS
)
DELAYED = counter(
    "dwd.sql.delayed",
    "Queries delayed or rejected because their user had too many failed queries",
    "{query}",
    needed_by=Audience.ON_CALL,
)
_QUERIES = counter(
    "dwd.sql.queries",
    "Finished queries, by outcome: done, failed, refused or cancelled",
    "{query}",
    labels=("door", "outcome"),
    needed_by=Audience.ON_CALL,
)
_SECONDS = histogram(
    "dwd.sql.seconds", "Duration of completed queries, including wait time", "s", needed_by=Audience.ON_CALL
)


def record_finished(entry: Entry, trace: Recording | None, *, own_fault: bool) -> None:
    """Counts a finished query and ends its trace. `own_fault` marks a server-side failure."""
    _QUERIES.add(1, door=entry.door, outcome=entry.state.value)
    if entry.state is State.DONE:
        _SECONDS.record(entry.seconds)
    if trace is not None:
        attributes: dict[str, Attribute] = {
            "dwd.door": entry.door,
            "dwd.error": entry.code,
            "dwd.sql.rows": entry.rows,
            "dwd.sql.scanned_bytes": entry.scanned_bytes,
        }
        error = entry.code if own_fault else ""
        sampling.end_request(
            trace, "sql.query", attributes, request_id=entry.id, error=error, body_bytes=entry.scanned_bytes
        )
