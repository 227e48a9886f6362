"""Reads the change feed: the latest state of every key and version that changed after a log index.

Invariant: all changes made by one command are returned in the same page.
"""

import json
from itertools import chain, zip_longest
from typing import LiteralString

from dwd.base.errors import Conflict
from dwd.base.ids import LogIndex, Stamp
from dwd.base.versions import CURRENT, NULL_VERSION
from dwd.meta.core.shard import versions
from dwd.meta.core.shard.queries import ChangesAnswer, ChangesPage, ListRecentKeys, RecentKeys
from dwd.meta.core.shard.read_objects import cap_page_limit
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.rows import Change
from dwd.meta.core.tx import Reader, Row

CHANGES_MAX = 10_000
"""An upper bound on the changes that one command can make."""
_OBJECTS = "SELECT changed, modified, bucket, key, size, etag, part_count, 0, 0 FROM objects WHERE changed > ?"
_VERSIONS = (
    "SELECT changed, stamp, bucket, key, size, etag, part_count, marker, is_null FROM versions WHERE changed > ?"
)
_TOMBSTONES = "SELECT changed, stamp, bucket, key, 0, '', 0, 1, 0 FROM tombstones WHERE changed > ?"
RECENT_KEYS_MAX, RECENT_ROWS_MAX, RECENT_INDEX_ROWS_MAX = 200, 50_000, 1_000_000
"""For each table: the most keys returned, rows of the bucket read, and changes of any bucket passed over."""
_RECENT_TABLES: tuple[tuple[LiteralString, LiteralString, LiteralString], ...] = (
    ("objects", "version", "modified >= ?4 AND (?5 IS NULL OR instr(headers, ?5))"),
    ("versions", "stamp", "stamp >= ?4 AND (?5 IS NULL OR instr(headers, ?5))"),
    ("tombstones", "changed", "stamp >= ?4"),
)


def list_recent_keys(reader: Reader, query: ListRecentKeys) -> RecentKeys:
    """Reads the change feed backward, so that the cost does not depend on where the keys sort."""
    keys = bounds.read_listing_range(reader, query.bucket, query.prefix.encode(), query.after_key.encode())
    writer = json.dumps(query.writer).encode() if query.writer else None
    values = (query.bucket, *keys, query.since, writer, RECENT_INDEX_ROWS_MAX, RECENT_ROWS_MAX, RECENT_KEYS_MAX)
    samples: list[list[str]] = []
    for table, column, condition in _RECENT_TABLES:
        newest = f"SELECT bucket, key, {column} FROM {table} ORDER BY changed DESC LIMIT ?6"
        own = f"SELECT * FROM ({newest}) WHERE bucket = ?1 AND key >= ?2 AND key < ?3 LIMIT ?7"
        statement = f"SELECT key FROM ({own}) CROSS JOIN {table} USING (bucket, key, {column}) WHERE {condition}"
        samples.append([key.decode() for (key,) in reader.rows(f"{statement} LIMIT ?8", values)])
    return RecentKeys(keys=tuple(dict.fromkeys(filter(None, chain.from_iterable(zip_longest(*samples))))))


def read_change_feed(reader: Reader, query: ChangesPage) -> ChangesAnswer:
    """Returns a page of the change feed.

    Raises Conflict meta.feed_truncated if tombstones after `query.after` have been removed, unless `query.gaps` is set.
    A reader that starts at index 0 never gets this error, because it needs no earlier deletions.
    """
    limit = cap_page_limit(query.limit)
    start = reader.row("SELECT value FROM counters WHERE name = 'feed_start'")
    if start is not None and 0 < query.after < start[0] and not query.gaps:
        raise Conflict(
            "meta.feed_truncated", "deletions after this cursor are no longer retained; start from the beginning"
        )

    page = _read_page(reader, query.after, limit)
    more = len(page) == limit
    if more and page[0].changed == page[-1].changed:
        page = [change for change in _read_page(reader, query.after, CHANGES_MAX) if change.changed == page[0].changed]
    elif more:  # the last command may have changed more: it comes whole with the next page
        page = [change for change in page if change.changed != page[-1].changed]
    return ChangesAnswer(changes=tuple(page), next_after=page[-1].changed if page else query.after, more=more)


def _read_page(reader: Reader, after: LogIndex, limit: int) -> list[Change]:
    own = bounds.own_rows_sql(reader)

    def read_rows(statement: LiteralString) -> list[Row]:
        return list(reader.rows(f"{statement} AND {own} ORDER BY changed LIMIT ?", (after, limit)))

    version_rows = read_rows(_VERSIONS) if versions.supports_versioning(reader) else []
    known = {(row[0], row[2], row[3]) for row in version_rows}
    others = [row for row in (*read_rows(_OBJECTS), *read_rows(_TOMBSTONES)) if (row[0], row[2], row[3]) not in known]
    merged = [*(_decode_change(row, kept=True) for row in version_rows), *(_decode_change(row) for row in others)]
    return sorted(merged, key=lambda change: change.changed)[:limit]


def _decode_change(row: Row, *, kept: bool = False) -> Change:
    name = CURRENT
    if kept:
        name = NULL_VERSION if row[8] else row[1]
    return Change(
        changed=LogIndex(row[0]),
        stamp=Stamp(row[1]),
        bucket=row[2],
        key=row[3].decode(),
        size=row[4],
        etag=row[5],
        part_count=row[6],
        deleted=bool(row[7]),
        version=name,
    )
