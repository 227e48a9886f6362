"""Answers the queries with which regions compare their copies of a bucket (anti-entropy).

The queries read the bucket's Merkle tree, and whether each object version has been delivered to a given region.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import assert_never

from dwd.base.crdt.merkle import DIGEST_BYTES, FANOUT, MODULUS, leaf_of
from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION, is_hidden_version
from dwd.meta.core.shard.replication import entries, filters
from dwd.meta.core.shard.replication.commands import STEP_ROWS
from dwd.meta.core.shard.replication.queries import (
    CountPosition,
    Delivery,
    PendingPage,
    Sighting,
    SightingsAnswer,
    SumTree,
    SurveyFailures,
    SurveyKey,
    SurveyLeaves,
    SurveyPending,
    SurveyQuery,
    TreeAnswer,
    TreeNode,
)
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import Reader, Row

PAGE_ROWS = STEP_ROWS
"""The most entries in a page. It is chosen so that one command can add a whole page to the retry queue."""
_COLUMNS = ", ".join(f"e.{column}" for column in entries.COLUMNS.split(", "))
_SIGHTINGS = f"""
SELECT {_COLUMNS}, coalesce(d.since, e.since), coalesce(d.reason, ''),
    coalesce(
        1 + d.parked, (e.source != ?2 OR e.changed <= coalesce(f.sifted, 0)) AND e.changed > coalesce(f.cursor, 0)
    ) AS delivery
FROM entries AS e
LEFT JOIN feeds AS f ON f.bucket = ?1 AND f.region = ?2
LEFT JOIN debts AS d ON d.bucket = ?1 AND d.key = e.key AND d.slot = e.slot AND d.region = ?2
WHERE e.bucket = ?1 AND e.leaf = ?3
"""
_IS_QUEUED = "SELECT 1 FROM debts WHERE bucket = ? AND key = ? AND slot = ? AND region = ?"


def run_query(reader: Reader, query: SurveyQuery) -> object:
    """Runs an anti-entropy query, and raises the errors that the query documents.

    After a split, the shard first has to remove the rows that now belong to the other shard. Until then, it answers
    only queries for single keys.
    """
    if not isinstance(query, SurveyKey):
        bounds.require_trimmed(reader)
    match query:
        case SumTree():
            return _sum_tree(reader, query)
        case SurveyLeaves():
            return _build_page(reader, query, _read_leaf_entries(reader, query))
        case SurveyKey():
            return _build_page(reader, query, _read_key_entries(reader, query))
        case SurveyFailures():
            return _build_page(reader, query, _read_failed_deliveries(reader, query))
        case SurveyPending():
            return _list_pending(reader, query)
        case _:
            assert_never(query)


def sum_nodes(terms: Iterable[Row]) -> tuple[TreeNode, ...]:
    """Builds Merkle tree nodes from rows of (node number, digest, version count), sorted by node number.

    The digests and counts of rows with the same node number are added up.
    """
    sums: dict[int, tuple[int, int]] = {}
    for number, digest, versions in terms:
        before = sums.get(number, (0, 0))
        sums[number] = (before[0] + int.from_bytes(digest), before[1] + versions)
    return tuple(
        TreeNode(number=number, digest=(total % MODULUS).to_bytes(DIGEST_BYTES), versions=versions)
        for number, (total, versions) in sorted(sums.items())
    )


def leaf_sort_key(slot: Slot | None) -> tuple[int, bytes, int]:
    """Returns a sort key that orders versions by Merkle leaf, key and version ID. None sorts first."""
    return (-1, b"", 0) if slot is None else (leaf_of(slot.key.encode()), slot.key.encode(), slot.name)


def _sum_tree(reader: Reader, query: SumTree) -> TreeAnswer:
    ready = "SELECT 1 FROM shares WHERE bucket = ? AND identity = ? AND own != 0 AND walk_key IS NULL"
    if not reader.row(ready, (query.bucket, query.identity)):
        raise entries.make_not_replicated_error(query.bucket)
    if not query.branches:
        statement = "SELECT leaf / ?, digest, versions FROM leaves WHERE bucket = ?"
        return TreeAnswer(nodes=sum_nodes(reader.rows(statement, (FANOUT, query.bucket))))
    statement = "SELECT leaf, digest, versions FROM leaves WHERE bucket = ? AND leaf >= ? AND leaf < ?"
    firsts = [branch * FANOUT for branch in range(FANOUT) if branch in query.branches]
    rows = (row for first in firsts for row in reader.rows(statement, (query.bucket, first, first + FANOUT)))
    return TreeAnswer(nodes=sum_nodes(rows))


def _read_leaf_entries(reader: Reader, query: SurveyLeaves) -> list[Row]:
    statement = f"{_SIGHTINGS} AND (e.key, e.slot) > (?4, ?5) ORDER BY e.key, e.slot LIMIT ?6"
    after = leaf_sort_key(query.after)
    rows: list[Row] = []
    for leaf in sorted(set(query.leaves)):
        if leaf >= after[0] and len(rows) <= PAGE_ROWS:
            start = max(after, (leaf, b"", 0))
            rows += reader.rows(statement, (query.bucket, query.region, *start, PAGE_ROWS + 1 - len(rows)))
    return rows


def _read_key_entries(reader: Reader, query: SurveyKey) -> list[Row]:
    """Reads the newest entries of each delivery status. Sorting the key's whole history would take much longer."""
    bucket, region, key, limit = query.bucket, query.region, query.key.encode(), PAGE_ROWS + 1
    feed = reader.row("SELECT cursor, sifted FROM feeds WHERE bucket = ? AND region = ?", (bucket, region)) or (0, 0)
    own = "SELECT slot FROM entries WHERE bucket = ? AND leaf = ? AND key = ?"
    unsent = f"{own} AND +changed > ? AND (changed <= ? OR source != ?) ORDER BY slot DESC LIMIT ?"
    queued = (
        "SELECT slot FROM debts WHERE bucket = ? AND key = ? AND +region = ? AND parked = ? ORDER BY slot DESC LIMIT ?"
    )
    names = {
        *reader.rows(f"{own} ORDER BY slot DESC LIMIT ?", (bucket, leaf_of(key), key, limit)),
        *reader.rows(unsent, (bucket, leaf_of(key), key, *feed, region, limit)),
        *(row for parked in (0, 1) for row in reader.rows(queued, (bucket, key, region, parked, limit))),
    }
    statement = f"{_SIGHTINGS} AND e.key = ?4 AND e.slot = ?5"
    rows = (reader.row(statement, (bucket, region, leaf_of(key), key, name)) for (name,) in names)
    return sorted(filter(None, rows), key=lambda row: (row[-1], row[1]), reverse=True)


def _read_failed_deliveries(reader: Reader, query: SurveyFailures) -> list[Row]:
    debts = reader.rows(
        "SELECT key, slot FROM debts WHERE bucket = ? AND (key, slot) > (?, ?) AND +region = ?"
        " AND parked = ? AND (parked OR reason != '') ORDER BY key, slot LIMIT ?",
        (query.bucket, *leaf_sort_key(query.after)[1:], query.region, int(query.parked), PAGE_ROWS + 1),
    )
    statement = f"{_SIGHTINGS} AND e.key = ?4 AND e.slot = ?5"
    rows = (reader.row(statement, (query.bucket, query.region, leaf_of(key), key, name)) for key, name in list(debts))
    return [row for row in rows if row is not None]


def _list_pending(reader: Reader, query: SurveyPending) -> PendingPage:
    """Reads one page. The queue comes first, because an entry that changes meanwhile moves to the end of the feed."""
    bucket, region = query.bucket, query.region
    if (feed := reader.row("SELECT cursor FROM feeds WHERE bucket = ? AND region = ?", (bucket, region))) is None:
        raise entries.make_not_replicated_error(bucket)
    position = query.position or CountPosition(cursor=feed[0], changed=feed[0])
    following: CountPosition | None
    if position.is_queue_counted:
        statement = "SELECT key, slot, changed FROM entries WHERE bucket = ? AND changed > ? ORDER BY changed LIMIT ?"
        rows = list(reader.rows(statement, (bucket, position.changed, PAGE_ROWS)))
        following = replace(position, changed=rows[-1][2]) if len(rows) == PAGE_ROWS else None
    else:
        statement = (
            "SELECT key, slot FROM debts WHERE bucket = ? AND (key, slot) > (?, ?) AND +region = ?"
            " ORDER BY key, slot LIMIT ?"
        )
        rows = list(reader.rows(statement, (bucket, *leaf_sort_key(position.queued)[1:], region, PAGE_ROWS)))
        last = Slot(key=rows[-1][0].decode(), name=rows[-1][1]) if len(rows) == PAGE_ROWS else None
        following = replace(position, queued=last, is_queue_counted=last is None)
    rules, _ = filters.read_feed_filters(reader, bucket, region)
    pending = []
    for key, name, *_ in rows:
        entry = _find_change(reader, query, rules, position.cursor, key, name)
        if entry is None or entry.delivery is Delivery.ACKNOWLEDGED:
            continue
        if (entry.changed > position.cursor) != position.is_queue_counted:
            continue
        # A conflict record is as old as its conflict. The changes that it stands for were made to the key itself.
        if is_hidden_version(name) and (own := _find_change(reader, query, rules, position.cursor, key, NULL_VERSION)):
            entry = replace(entry, since=min(entry.since, own.since) if own.changed > position.cursor else entry.since)
        pending.append(entry)
    return PendingPage(sightings=tuple(pending), position=following)


def _find_change(
    reader: Reader, query: SurveyPending, rules: str, cursor: int, key: bytes, name: int
) -> Sighting | None:
    """Reads one entry. Its `since` is not that of an earlier change which only another region lacks."""
    bucket, region = query.bucket, query.region
    statement = f"{_SIGHTINGS} AND e.key = ?4 AND e.slot = ?5"
    if (row := reader.row(statement, (bucket, region, leaf_of(key), key, name))) is None:
        return None
    entry = _decode_entry_status(reader, bucket, rules, row)
    if entry.since <= cursor < entry.changed and not reader.row(_IS_QUEUED, (bucket, key, name, region)):
        return replace(entry, since=entry.changed)
    return entry


def _build_page(reader: Reader, query: SurveyLeaves | SurveyKey | SurveyFailures, rows: list[Row]) -> SightingsAnswer:
    rules, _ = filters.read_feed_filters(reader, query.bucket, query.region)
    sightings = tuple(_decode_entry_status(reader, query.bucket, rules, row) for row in rows[:PAGE_ROWS])
    return SightingsAnswer(sightings=sightings, more=len(rows) > PAGE_ROWS)


def _decode_entry_status(reader: Reader, bucket: str, rules: str, row: Row) -> Sighting:
    entry, (since, reason, delivery) = entries.decode_entry(row[:-3]), row[-3:]
    return Sighting(
        slot=entry.slot,
        dot=entry.register.dot,
        dated=entry.register.client_dot,
        deleted=entry.register.deleted,
        edits=entry.register.notes.seen,
        has_replacement=entry.register.replacement is not None,
        etag=entry.etag,
        size=entry.size,
        changed=entry.changed,
        since=Stamp(since),
        delivery=Delivery(delivery),
        reason=reason,
        left_out=filters.is_filtered_out(reader, bucket, rules, entry),
    )
