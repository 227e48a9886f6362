"""Answers queries about the audit log, whose records are stored in hash-chained batches (chunks).

Invariants:
* A record is returned only after its whole chunk is verified. The chunk's last hash must match the one stored with the
  next chunk, or with the head of the log.
* Where a result page ends depends only on the query and the records. All replicas therefore return the same page, so
  their answers can be compared.
"""

from hashlib import sha256
from typing import Any

from dwd.base.errors import Corrupt, InvalidArgument, NotFound
from dwd.base.formats.audit.events import TEXT_FIELDS, split_event
from dwd.base.formats.audit.records import hash_record
from dwd.base.ids import Stamp
from dwd.base.units import MIB
from dwd.meta.core.audit.chunks import INDEXED, PACKED_HEAD, hash_search_term, split_events
from dwd.meta.core.audit.commands import GetTrailHead, ListRoots, RootsAnswer, Selection, SelectRecords, TrailHead
from dwd.meta.core.audit.rows import AuditLogRow, count_roots, find_root, read_audit_log_row, read_voters, roots_between
from dwd.meta.core.query import Query
from dwd.meta.core.tx import INTEGER_MAX, Reader, Row

LONG = (SelectRecords, ListRoots)
"""The slow queries, which run off the event loop."""
SELECTED_MAX = 4_096
SELECTED_BYTES = 2 * MIB
"""The limits on the records and bytes that one query returns. The record that reaches a limit is included."""
RANGE_MAX = 1 << 24
"""The most records that one query searches."""
SPANS_READ_MAX = 256
"""The most spans that one query reads. A span is a run of records that share one entry in the search index."""
ROOTS_MAX = 1_000

_TARGET = TEXT_FIELDS.index("target")
_BY_ORDER = {
    False: "SELECT * FROM chunks WHERE first BETWEEN ? AND ? ORDER BY first",
    True: "SELECT * FROM chunks WHERE first BETWEEN ? AND ? ORDER BY first DESC",
}
_SPANS = """
SELECT first, last FROM spans WHERE first BETWEEN ? AND ? AND latest_ms >= ? AND earliest_ms < ? {terms}
ORDER BY first {order} LIMIT ?
"""


def run_query(reader: Reader, query: Query[Any]) -> Any:
    """Answers the query, or raises one of the errors that it documents."""
    match query:
        case GetTrailHead():
            return _read_head(reader)
        case SelectRecords():
            return _Selector(reader, query).select()
        case ListRoots():
            return _list_roots(reader, query)
        case _:
            raise InvalidArgument("meta.wrong_group", f"{type(query).__name__} is not an audit log query")


def _read_head(reader: Reader) -> TrailHead:
    row = read_audit_log_row(reader)
    newest = reader.row("SELECT * FROM chunks ORDER BY first DESC LIMIT 1")
    if (row.first - 1 if newest is None else newest[0] + len(_verify_chunk(reader, row, newest)[0]) - 1) != row.last:
        raise _build_chain_error(row.last)
    (index,) = reader.row("SELECT log_index FROM position") or (0,)
    signed = find_root(reader, row.signed)
    return TrailHead(
        index=index,
        holders=read_voters(reader),
        first=row.first,
        last=row.last,
        hash=row.hash,
        stamp=Stamp(row.stamp),
        roots=count_roots(reader),
        signed=row.signed,
        cut=row.cut,
        rooted=0 if signed is None else signed.last,
    )


def _list_roots(reader: Reader, query: ListRoots) -> RootsAnswer:
    first, last = query.first, min(query.last, query.first + ROOTS_MAX - 1)
    if query.covering:
        row = reader.row("SELECT number FROM roots WHERE last >= ? ORDER BY last LIMIT 1", (query.covering,))
        if row is None or not query.first <= row[0] <= query.last:
            return RootsAnswer(roots=())
        first = last = row[0]
    return RootsAnswer(roots=roots_between(reader, first, last))


class _Selector:
    def __init__(self, reader: Reader, query: SelectRecords) -> None:
        self._reader, self._query, self._trail = reader, query, read_audit_log_row(reader)
        self._step = -1 if query.newest_first else 1
        self._low, self._high = query.first, query.last
        if query.newest_first:
            self._low = max(query.first, query.last - RANGE_MAX + 1)
        else:
            self._high = min(query.last, query.first + RANGE_MAX - 1)
        self._wanted = [(field, text) for field, text in enumerate(query.texts[: len(TEXT_FIELDS)]) if text]
        self._needle = max((query.target_prefix, *query.texts), key=len).encode()
        self._filters = bool(self._needle or query.since_ms or query.until_ms)
        self._until_ms = query.until_ms or INTEGER_MAX
        self._packed: list[bytes] = []
        self._bytes = 0

    def select(self) -> Selection:
        query, first = self._query, self._trail.first
        if query.first < first:
            raise NotFound("audit.trimmed", f"the audit log starts at record {first}", first=first)
        after = self._scan_range() + self._step
        records = b"".join(self._packed)
        return Selection(
            records=b"" if query.digest_only else records,
            digest=sha256(records).digest(),
            cursor=after if query.first <= after <= query.last else 0,
        )

    def _scan_range(self) -> int:
        """Collects matches until a limit is reached, and returns the last sequence number examined."""
        if not self._filters:
            return self._collect_matches(self._low, self._high) or self._last_in_scan_order(self._low, self._high)
        opened = 0
        for first, last in self._find_candidate_spans():
            low, high = max(first, self._low), min(last, self._high)
            if full_at := self._collect_matches(low, high):
                return full_at
            opened += last < self._query.last  # the newest span may have grown on another replica
            if opened == SPANS_READ_MAX:
                return self._last_in_scan_order(low, high)
        return self._last_in_scan_order(self._low, self._high)

    def _last_in_scan_order(self, low: int, high: int) -> int:
        return low if self._query.newest_first else high

    def _find_candidate_spans(self) -> list[Row]:
        """Returns the spans that may hold a match."""
        start = self._reader.row("SELECT max(first) FROM spans WHERE first <= ?", (self._low,))
        if start is None or start[0] is None:
            raise _build_chain_error(self._low)
        terms = [hash_search_term(text.encode()) for field, text in self._wanted if field in INDEXED]
        order = "DESC" if self._query.newest_first else "ASC"
        statement = _SPANS.format(terms="AND instr(terms, ?) " * len(terms), order=order)
        bounds = (start[0], self._high, self._query.since_ms, self._until_ms)
        return list(self._reader.rows(statement, (*bounds, *terms, SPANS_READ_MAX + 1)))

    def _collect_matches(self, low: int, high: int) -> int:
        """Collects the matches in a range. Returns the sequence number at which the page became full, or 0."""
        start = self._reader.row("SELECT max(first) FROM chunks WHERE first <= ?", (low,))
        if start is None or start[0] is None:
            raise _build_chain_error(low)
        for chunk in self._reader.rows(_BY_ORDER[self._query.newest_first], (start[0], high)):
            if self._needle in chunk[4] and (full_at := self._collect_from_chunk(chunk, low, high)):
                return full_at
        return 0

    def _collect_from_chunk(self, chunk: Row, low: int, high: int) -> int:
        first, stamp, node = chunk[:3]
        events, hashes = _verify_chunk(self._reader, self._trail, chunk)
        limit = min(self._query.limit, SELECTED_MAX)
        for index in range(max(low - first, 0), min(high - first + 1, len(events)))[:: self._step]:
            event = events[index]
            if self._filters and not self._matches(event):
                continue
            self._packed.append(
                PACKED_HEAD.pack(first + index, stamp, node, hashes[index], hashes[index + 1], len(event)) + event
            )
            self._bytes += len(event)
            if len(self._packed) >= limit or self._bytes >= SELECTED_BYTES:
                return int(first + index)
        return 0

    def _matches(self, event: bytes) -> bool:
        if self._needle not in event:
            return False
        at_ms, texts = split_event(event)
        return (
            self._query.since_ms <= at_ms < self._until_ms
            and all(texts[field] == text for field, text in self._wanted)
            and texts[_TARGET].startswith(self._query.target_prefix)
        )


def _verify_chunk(reader: Reader, trail: AuditLogRow, chunk: Row) -> tuple[list[bytes], list[bytes]]:
    """Verifies a chunk against the hash chain, and returns its events and hashes. Raises Corrupt.

    The hashes start with that of the record before the chunk, followed by one for each record in the chunk.
    """
    first, stamp, node, digest, joined = chunk
    if min(first, stamp, node) < 0:
        raise _build_chain_error(first)
    events, hashes = split_events(joined), [digest]
    for sequence, event in enumerate(events, first):
        digest = hash_record(sequence, stamp, node, digest, event)
        hashes.append(digest)
    after = first + len(events)
    expected = (
        (trail.hash,) if after > trail.last else reader.row("SELECT previous FROM chunks WHERE first = ?", (after,))
    )
    if expected != (digest,) or len(hashes[0]) != len(digest):
        raise _build_chain_error(first)
    return events, hashes


def _build_chain_error(sequence: int) -> Corrupt:
    return Corrupt("audit.chain_broken", f"the hash chain is broken near record {sequence}", sequence=sequence)
