"""Counts the changes of a bucket that another region has not received, a bounded number of rows at a time.

A count reads the replication feed from the region's cursor on, and then the region's retry queue. Every page also
reads what was added to the feed since the previous page.

Invariant: the pages of a count include every change that was pending when the count began and still is, and every later
change. A change that moves from the feed to the retry queue between two pages may be counted twice.
"""

from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.ids import RegionId, Stamp
from dwd.meta.core.shard.replication.queries import (
    COUNTED_ROWS_MAX,
    BacklogPage,
    BacklogsAnswer,
    CountBacklog,
    CountPosition,
    GetBacklogs,
)
from dwd.meta.core.shard.replication.rows import Backlog, Slot
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import INTEGER_MAX, Reader

_FEED_END = "SELECT changed FROM entries WHERE bucket = ? AND changed > ? ORDER BY changed LIMIT 1 OFFSET ?"
_FEED_SUM = """
SELECT count(*), sum(size), max(min(since), ?5), 0, max(changed) FROM entries
WHERE bucket = ?1 AND changed > ?3 AND changed <= ?4 AND (source != ?2 OR changed <= ?6) AND {own}
"""
_QUEUE_END = "SELECT key, slot FROM debts WHERE bucket = ? AND (key, slot) > (?, ?) ORDER BY key, slot LIMIT 1 OFFSET ?"
_QUEUE_SUM = """
SELECT count(*), sum(size), min(since), sum(parked), max(changed) FROM debts
WHERE bucket = ?1 AND (key, slot) > (?2, ?3) AND (key, slot) <= (?4, ?5) AND +region = ?6 AND {own} GROUP BY parked
"""
_AFTER_ALL_KEYS = b"\xff"


def count_page(reader: Reader, query: CountBacklog) -> BacklogPage:
    if not 0 < query.rows_max <= COUNTED_ROWS_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {COUNTED_ROWS_MAX} rows")
    return _count(reader, query)


def count_all(reader: Reader, query: GetBacklogs) -> BacklogsAnswer:
    """Counts every region's backlog in one go, however long that takes."""
    backlogs = []
    for (region,) in list(reader.rows("SELECT region FROM feeds WHERE bucket = ? ORDER BY region", (query.bucket,))):
        page = _count(reader, CountBacklog(bucket=query.bucket, region=region, rows_max=INTEGER_MAX))
        backlogs.append(sum_parts(page.parts, without_parked=query.without_parked))
    return BacklogsAnswer(backlogs=tuple(filter(None, backlogs)))


def sum_parts(parts: tuple[Backlog, ...], *, without_parked: bool = False) -> Backlog | None:
    """Sums backlogs of one bucket and region. `without_parked` omits the parts that consist of dead letters."""
    if not (counted := [part for part in parts if not (without_parked and part.parked)]):
        return None
    return replace(
        counted[0],
        operations=sum(part.operations for part in counted),
        bytes=sum(part.bytes for part in counted),
        oldest=min(part.oldest for part in counted),
        parked=sum(part.parked for part in counted),
        newest=max(part.newest for part in counted),
        is_estimate=any(part.is_estimate for part in counted),
    )


def _count(reader: Reader, query: CountBacklog) -> BacklogPage:
    bucket, region = query.bucket, query.region
    own = bounds.own_rows_sql(reader)
    feed = reader.row("SELECT cursor, sifted FROM feeds WHERE bucket = ? AND region = ?", (bucket, region))
    if feed is None:
        return BacklogPage(parts=(), position=CountPosition(cursor=0, changed=0, is_queue_counted=True), more=False)
    position = query.position or CountPosition(cursor=feed[0], changed=feed[0])
    page_end = reader.row(_FEED_END, (bucket, position.changed, query.rows_max - 1))
    feed_range = (position.changed, INTEGER_MAX if page_end is None else page_end[0])
    sums = list(reader.rows(_FEED_SUM.format(own=own), (bucket, region, *feed_range, position.cursor, feed[1])))
    (until,) = page_end or reader.row("SELECT head FROM shares WHERE bucket = ?", (bucket,)) or (0,)
    position = replace(position, changed=max(position.changed, until))
    if page_end is None and not position.is_queue_counted:
        after = (bucket, b"", 0) if (slot := position.queued) is None else (bucket, slot.key.encode(), slot.name)
        last = reader.row(_QUEUE_END, (*after, query.rows_max - 1))
        sums += reader.rows(_QUEUE_SUM.format(own=own), (*after, *(last or (_AFTER_ALL_KEYS, 0)), region))
        queued = None if last is None else Slot(key=last[0].decode(), name=last[1])
        position = replace(position, queued=queued, is_queue_counted=last is None)
    return BacklogPage(
        parts=tuple(_decode_sum(bucket, region, *row) for row in sums if row[0]),
        position=position,
        more=page_end is not None or not position.is_queue_counted,
    )


def _decode_sum(bucket: str, region: RegionId, *row: int) -> Backlog:
    count, size, oldest, parked, newest = row
    return Backlog(
        bucket=bucket,
        region=region,
        operations=count,
        bytes=size,
        oldest=Stamp(oldest),
        parked=parked,
        newest=Stamp(newest),
    )
