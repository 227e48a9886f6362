"""The change feed: the latest state of every key, and of every version, that changed since.

Invariant: what one command changed comes in one page.
"""

from __future__ import annotations

from typing import LiteralString

from dwd.base.errors import Conflict
from dwd.base.ids import LogIndex, Stamp
from dwd.base.versions import CURRENT, NULL_VERSION
from dwd.meta.core.shard import versions
from dwd.meta.core.shard.queries import ChangesAnswer, ChangesPage
from dwd.meta.core.shard.read_objects import page_limit
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.rows import Change
from dwd.meta.core.tx import Reader, Row

CHANGES_MAX = 10_000
"""More than one command can make."""
_OBJECTS = "SELECT changed, modified, bucket, key, size, etag, part_count, 0, 0 FROM objects WHERE changed > ?"
_VERSIONS = (
    "SELECT changed, stamp, bucket, key, size, etag, part_count, marker, is_null FROM versions WHERE changed > ?"
)
_TOMBSTONES = "SELECT changed, stamp, bucket, key, 0, '', 0, 1, 0 FROM tombstones WHERE changed > ?"


def changes(reader: Reader, query: ChangesPage) -> ChangesAnswer:
    """Merges the indexes. A cursor of 0 is a newcomer, who needs no deletions from before it came."""
    limit = page_limit(query.limit)
    start = reader.row("SELECT value FROM counters WHERE name = 'feed_start'")
    if start is not None and 0 < query.after < start[0] and not query.gaps:
        raise Conflict(
            "meta.feed_truncated", "deletions after this cursor are no longer retained; start from the beginning"
        )

    found = _page(reader, query.after, limit)
    more = len(found) == limit
    if more and found[0].changed == found[-1].changed:
        found = [one for one in _page(reader, query.after, CHANGES_MAX) if one.changed == found[0].changed]
    elif more:  # the last command may have changed more: it comes whole with the next page
        found = [one for one in found if one.changed != found[-1].changed]
    return ChangesAnswer(changes=tuple(found), next_after=found[-1].changed if found else query.after, more=more)


def _page(reader: Reader, after: LogIndex, limit: int) -> list[Change]:
    own = bounds.own_rows(reader)

    def rows(statement: LiteralString) -> list[Row]:
        return list(reader.rows(f"{statement} AND {own} ORDER BY changed LIMIT ?", (after, limit)))

    kept = rows(_VERSIONS) if versions.are_kept(reader) else []
    known = {(row[0], row[2], row[3]) for row in kept}
    others = [row for row in (*rows(_OBJECTS), *rows(_TOMBSTONES)) if (row[0], row[2], row[3]) not in known]
    found = [*(_change(row, kept=True) for row in kept), *(_change(row) for row in others)]
    return sorted(found, key=lambda one: one.changed)[:limit]


def _change(row: Row, *, kept: bool = False) -> Change:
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
