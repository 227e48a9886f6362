"""Answers queries about write conflicts between regions.

The write that lost a conflict is kept as a hidden version, called a conflict record, until the conflict is resolved.
"""

from functools import partial
from typing import assert_never

from dwd.base import gates
from dwd.base.crdt.clock import dot_at
from dwd.base.crdt.register import Register
from dwd.base.crdt.resolutions import holds_restored_version, is_conditional, is_settled_by_client
from dwd.base.ids import RegionId
from dwd.base.versions import LATEST, NULL_VERSION, conflict_version_id
from dwd.meta.core.shard import read_objects
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX, HeadObject
from dwd.meta.core.shard.ranges import prefix_end
from dwd.meta.core.shard.replication import conflict_commands as asked
from dwd.meta.core.shard.replication import conflict_records, entries
from dwd.meta.core.shard.replication.commands import DROP_COPIES_VERSION
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import Reader, has_version

_PAGE = """
SELECT key, stamp FROM displaced WHERE bucket = ?1 AND key >= ?2 AND key < ?3 AND (key > ?4 OR stamp < ?5)
ORDER BY key, stamp DESC LIMIT ?6
"""
_COUNTS = "SELECT bucket, count(*), sum(size) FROM displaced WHERE {own} GROUP BY bucket"
_DECISIONS = """
SELECT key, dot, keep, who, decided, suffix, loser_region, current_region FROM decisions
WHERE bucket = ? AND {own} ORDER BY number
"""


def run_query(reader: Reader, query: asked.ConflictQuery) -> object:
    """Lists or counts the open conflicts, or lists past decisions."""
    own = bounds.own_rows_sql(reader)
    match query:
        case asked.ConflictsPage():
            return _read_page(reader, query)
        case asked.CountConflicts():
            rows = reader.rows(_COUNTS.format(own=own))
            counts = (asked.ConflictCount(bucket=row[0], records=row[1], bytes=row[2]) for row in rows)
            return asked.ConflictCountsAnswer(buckets=tuple(counts))
        case asked.GetDecisions():
            rows = reader.rows(_DECISIONS.format(own=own), (query.bucket,))
            decisions = (
                asked.ConflictDecision(
                    key=key.decode(),
                    dot=dot,
                    keep=asked.Keep(keep),
                    who=who,
                    decided=decided,
                    suffix=suffix,
                    loser_region=lost,
                    current_region=won,
                )
                for key, dot, keep, who, decided, suffix, lost, won in rows
            )
            return asked.DecisionsAnswer(decisions=tuple(decisions))
        case _:
            assert_never(query)


def find(reader: Reader, bucket: str, slot: Slot) -> asked.ConflictRecord | None:
    """Returns the conflict record that `slot` identifies.

    Returns None if the conflict is not open, or if the bucket's replication state is being deleted.
    """
    entry, own = entries.find(reader, bucket, slot), _read_own_region(reader, bucket)
    lost = read_objects.head_object(reader, HeadObject(bucket=bucket, key=slot.key, version=slot.name)).object
    if entry is None or lost is None or not own:
        return None
    latest = read_objects.head_object(reader, HeadObject(bucket=bucket, key=slot.key, version=LATEST)).object
    holding = contested = entries.find(reader, bucket, Slot(key=slot.key, name=NULL_VERSION))
    if latest is not None and latest.version != NULL_VERSION:
        holding = entries.find(reader, bucket, Slot(key=slot.key, name=latest.version))
    if is_conditional(entry.register) and has_version(reader, gates.RESERVATIONS):  # it may have lost to a version
        contested = entries.find(reader, bucket, Slot(key=slot.key, name=entry.register.lost_to)) or contested
    unadopted = None if latest is None else Register(dot=dot_at(latest.modified, own))
    loser, current = entry.register, unadopted if holding is None else holding.register
    winner = None if contested is None else contested.register
    superseded = partial(conflict_records.is_superseded, reader, bucket, slot.key)
    is_early = winner is not None and (winner.client_dot < loser.lost_to or winner.rank <= loser.rank)
    return asked.ConflictRecord(
        loser=loser,
        loser_row=lost,
        current=current,
        current_row=latest,
        recorded=entry.changed,
        is_early=is_early and not (loser.lacked_quorum and has_version(reader, DROP_COPIES_VERSION)),
        is_overtaken=winner is None or is_settled_by_client(loser, winner) or superseded(loser),
        is_current_overtaken=current is not None and holds_restored_version(current) and superseded(current),
        is_loser_deleted=has_version(reader, asked.LOSER_DELETED_VERSION)
        and conflict_records.is_deleted(reader, bucket, slot.key, loser, winner),
    )


def _read_own_region(reader: Reader, bucket: str) -> RegionId:
    (own,) = reader.row("SELECT own FROM shares WHERE bucket = ?", (bucket,)) or (0,)
    return RegionId(own)


def _read_page(reader: Reader, query: asked.ConflictsPage) -> asked.ConflictsAnswer:
    prefix, after = query.prefix.encode(), query.after_key.encode()
    limit = max(1, min(query.limit, asked.RECORDS_PAGE_MAX))
    first, end = bounds.read_own_key_range(reader, query.bucket)
    keys = (max(prefix, after, first), min(prefix_end(prefix), end), after, conflict_version_id(query.after_dot))
    records: list[asked.ConflictRecord] = []
    weight = 0
    for key, name in list(reader.rows(_PAGE, (query.bucket, *keys, limit + 1))):
        if len(records) == limit or weight > PAGE_BYTES_MAX:
            return asked.ConflictsAnswer(records=tuple(records), more=True)
        if record := find(reader, query.bucket, Slot(key=key.decode(), name=name)):
            records.append(record)
            # Tags may come twice: in the headers, and as notes.
            weight += sum(len(key) + 2 * len(row.headers) for row in (record.loser_row, record.current_row) if row)
    return asked.ConflictsAnswer(records=tuple(records), more=False)
