"""Answers the queries of a shard's trash."""

import re
from collections.abc import Iterator
from functools import partial
from typing import LiteralString

from dwd.base import gates
from dwd.base.ids import stamp_from_unix_ms
from dwd.base.units import KIB
from dwd.meta.core.shard import objects
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX
from dwd.meta.core.shard.ranges import prefix_end
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.trash import schema
from dwd.meta.core.shard.trash.commands import (
    END_OF_TIME,
    Cause,
    GetTrashTotals,
    ListTrash,
    TrashCursor,
    TrashEntry,
    TrashId,
    TrashPage,
    TrashQuery,
    TrashTotal,
    TrashTotals,
)
from dwd.meta.core.tx import Reader, Row, has_version

SCANNED_MAX = 20_000
PAGE_BYTES = 512 * KIB
_START = TrashCursor(key="", entry=TrashId(modified=END_OF_TIME, removed=END_OF_TIME))
_CREATED = re.compile("[0-3][0-9a-f]{15}")
_COLUMNS = f"{objects.VERSION_COLUMNS}, removed, cause, user, access_key, restored, {{thinned}}"
_REST_OF_KEY = f"""
SELECT {_COLUMNS}, removed >= ?5 FROM trash WHERE bucket = ?1 AND created = ?2 AND key = ?6 AND ?6 >= ?3 AND ?6 < ?4
AND stamp <= ?7 AND (stamp < ?7 OR removed < ?8) ORDER BY stamp DESC, removed DESC
"""
_LATER_KEYS = f"""
SELECT {_COLUMNS}, removed >= ?5 FROM trash WHERE bucket = ?1 AND +created = ?2 AND key >= ?3 AND key < ?4
ORDER BY key, created, stamp DESC, removed DESC
"""
_BY_TIME = f"""
SELECT {_COLUMNS}, key >= ?3 AND key < ?4 FROM trash INDEXED BY trash_removed WHERE bucket = ?1 AND created = ?2
AND removed >= ?5 AND (removed, key, stamp) < (?8, ?6, ?7) ORDER BY removed DESC, key DESC, stamp DESC
"""
_TOTALS = f"""
SELECT created, entries, {schema.WEIGHTS},
    (SELECT min(removed) FROM trash INDEXED BY trash_removed WHERE bucket = ?1 AND created = trash_totals.created)
FROM trash_totals WHERE bucket = ?1 AND created > ?2 ORDER BY created LIMIT ?3
"""
_RECOUNT = """
SELECT created, count(*), sum(size), sum(block_bytes), sum(meta_bytes), min(removed) FROM trash
WHERE bucket = ?1 AND key >= ?4 AND key < ?5 AND +created > ?2 GROUP BY +created ORDER BY +created LIMIT ?3
"""


def answer(reader: Reader, query: TrashQuery) -> TrashPage | TrashTotals:
    return _list_entries(reader, query) if isinstance(query, ListTrash) else _read_totals(reader, query)


def read_key_range(reader: Reader, bucket: str, prefix: str, *, exact: bool) -> tuple[bytes, bytes]:
    """Returns the range [first, end) of this shard's keys that have the prefix, or equal it."""
    (first, end), start = bounds.read_own_key_range(reader, bucket), prefix.encode()
    return max(first, start), min(end, start + b"\0" if exact else prefix_end(start))


def _list_entries(reader: Reader, query: ListTrash) -> TrashPage:
    if not schema.is_supported(reader):
        return TrashPage(entries=())
    entries, size, limit = list[TrashEntry](), 0, max(1, min(query.limit, QUERY_PAGE_MAX))
    previous: Row = ()
    for scanned, row in enumerate(_iter_rows(reader, query)):
        is_selected = row[-1]
        if scanned == SCANNED_MAX or (is_selected and (len(entries) == limit or size > PAGE_BYTES)):
            return TrashPage(entries=tuple(entries), next=_decode_entry(previous).cursor)
        if is_selected:
            entries.append(_decode_entry(row))
            size += objects.listing_entry_size(row)
        previous = row
    return TrashPage(entries=tuple(entries))


def _iter_rows(reader: Reader, query: ListTrash) -> Iterator[Row]:
    """Yields the entries after the query's cursor. The last column says whether the query selects the entry."""
    first, end = read_key_range(reader, query.bucket, query.prefix, exact=query.exact)
    first, after = max(first, query.after_key.encode() + b"\0"), query.after or _START
    key = after.key.encode()
    values = (query.bucket, query.created, first, end, query.since, key, after.entry.modified, after.entry.removed)
    thinned: LiteralString = "thinned" if schema.records_thinning(reader) else "NULL"
    if query.by_time:
        yield from reader.rows(_BY_TIME.format(thinned=thinned), values)
    else:
        yield from reader.rows(_REST_OF_KEY.format(thinned=thinned), values)
        later = (query.bucket, query.created, max(first, key + b"\0"), end, query.since)
        yield from reader.rows(_LATER_KEYS.format(thinned=thinned), later)


def _decode_entry(row: Row) -> TrashEntry:
    *_, removed, cause, user, access_key, restored, thinned, _ = row
    return TrashEntry(
        object=objects.decode_version_row(row),
        removed=removed,
        cause=Cause(cause),
        user=user,
        access_key=access_key,
        restored=bool(restored),
        thinned=thinned or 0,
    )


def _read_totals(reader: Reader, query: GetTrashTotals) -> TrashTotals:
    if not schema.is_supported(reader):
        return TrashTotals(buckets=(), complete_since=END_OF_TIME)
    after, _, digits = query.after.partition(" ")
    created = int(digits, 16) if _CREATED.fullmatch(digits) else END_OF_TIME
    own = bounds.read_trim_bounds(reader) or bounds.EVERYTHING
    # Release 1.5 takes a page to end with a whole name, and would forget the keys of the buckets that it misses.
    iter_totals = partial(
        _iter_totals, reader, own, QUERY_PAGE_MAX if has_version(reader, gates.UNCOUNTED_TRASH) else -1
    )
    if query.bucket:
        ((began,),) = reader.rows("SELECT started_unix_ms FROM migrations WHERE number = ?", (schema.MIGRATION.number,))
        (gap,) = reader.row("SELECT through FROM trash_gaps WHERE bucket = ?", (query.bucket,)) or (0,)
        since = max(gap, stamp_from_unix_ms(began))
        namesakes = tuple(iter_totals(query.bucket, created if after == query.bucket else -1))
        return TrashTotals(buckets=namesakes, more=len(namesakes) == QUERY_PAGE_MAX, complete_since=since)
    totals = list(iter_totals(after, created)) if digits else []
    while row := reader.row("SELECT bucket FROM trash_totals WHERE bucket > ? ORDER BY bucket LIMIT 1", (after,)):
        if len(totals) >= QUERY_PAGE_MAX:
            return TrashTotals(buckets=tuple(totals), more=True)
        totals += iter_totals(after := row[0], -1)
    return TrashTotals(buckets=tuple(totals), more=len(totals) >= QUERY_PAGE_MAX)


def _iter_totals(
    reader: Reader, own: bounds.Bounds, limit: int, bucket: str, after_created: int
) -> Iterator[TrashTotal]:
    """Yields a page of a name's totals. After a split, the stored ones include the sibling's entries for a while."""
    keys, values = own.bucket_key_range(bucket), (bucket, after_created, limit)
    is_whole = keys == bounds.EVERYTHING.bucket_key_range(bucket)
    rows = reader.rows(_TOTALS, values) if is_whole else reader.rows(_RECOUNT, (*values, *keys))
    for created, entries, size, block_bytes, meta_bytes, oldest in rows:
        yield TrashTotal(
            bucket=bucket,
            created=created,
            entries=entries,
            size=size,
            block_bytes=block_bytes,
            meta_bytes=meta_bytes,
            oldest=oldest,
        )
