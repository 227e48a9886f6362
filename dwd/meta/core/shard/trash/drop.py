"""Permanently drops entries of the trash, and releases their data."""

import heapq
from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from dwd.base.ids import BLOCK_ID_BYTES, Stamp
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import objects
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash import schema, thinning
from dwd.meta.core.shard.trash.commands import DROPPED_MAX, END_OF_TIME, DropTrash
from dwd.meta.core.shard.trash.read import read_key_range
from dwd.meta.core.shard.trash.state import Loss
from dwd.meta.core.tx import At

READ_AT_ONCE = 32
_COLUMNS = f"{schema.PRIMARY_KEY}, {schema.WEIGHTS}, inline_id, blocks, manifest, shared, user, access_key"
_BY_KEY = f"""
SELECT {_COLUMNS} FROM trash WHERE bucket = ?1 AND key >= ?2 AND key < ?3 AND ?4 IN (0, created) AND +removed <= ?5
AND ?6 IN (0, stamp) AND ?7 IN (0, removed) ORDER BY key, created, stamp DESC, removed DESC LIMIT ?8
"""
_BY_AGE = f"""
SELECT {_COLUMNS} FROM trash INDEXED BY trash_removed WHERE bucket = ? AND created = ? AND removed <= ?
AND key >= ? AND key < ? ORDER BY removed, key, stamp LIMIT ?
"""
_ONE = f"SELECT {_COLUMNS} FROM trash WHERE {schema.ONE} AND removed <= ?"
_STATES = f"SELECT {_COLUMNS} FROM (SELECT * {schema.NEWEST_OF_KEY}) WHERE is_null"
_MARK_THINNED = f"UPDATE trash SET thinned = ? WHERE {schema.ONE} AND thinned IS NULL"  # any other is later
_OLDEST_BUCKETS = """
SELECT bucket, created FROM trash_totals AS total WHERE ?1 IN (0, created) ORDER BY (
    SELECT removed FROM trash INDEXED BY trash_removed WHERE bucket = total.bucket AND created = total.created AND {own}
    ORDER BY removed LIMIT 1
) NULLS LAST, bucket, created LIMIT ?2
"""


class _Entry(NamedTuple):
    bucket: str
    key: bytes
    created: int
    stamp: int
    removed: Stamp
    size: int
    block_bytes: int
    meta_bytes: int
    inline_id: int | None
    blocks: bytes | None
    manifest: int | None
    shared: bytes | None
    user: str
    access_key: str

    @property
    def primary_key(self) -> tuple[str, bytes, int, int, int]:
        return self.bucket, self.key, self.created, self.stamp, self.removed


def drop_trash(shard: Shard, command: DropTrash, at: At) -> Receipt:
    count = freed = work = 0
    for entry in _select_by_key(shard, command) if command.prefix or command.exact else _iter_oldest(shard, command):
        if count >= command.limit or work >= DROPPED_MAX or 0 < command.bytes_max <= freed:
            return Receipt(index=at.index, stamp=at.stamp, count=count, size=freed, more=True)
        _drop_entry(shard, entry, at)
        shard.trash.record_gap(entry.bucket, entry.removed)
        count, freed = count + 1, freed + entry.block_bytes
        work += max(1, len(entry.blocks or b"") // BLOCK_ID_BYTES)
    return Receipt(index=at.index, stamp=at.stamp, count=count, size=freed)


def thin_crowded_keys(shard: Shard, at: At) -> None:
    """Drops the surplus states of the keys that the current command has rewritten.

    The next state records the loss. A gap in the whole bucket would let one busy key spoil every undo.
    """
    for bucket, key in shard.trash.crowded:
        rows = shard.tx.rows(_STATES, (bucket, key, shard.trash.created))
        states = sorted(map(_Entry._make, rows), key=attrgetter("removed", "stamp"))
        surplus = thinning.choose_surplus([(state.removed, (state.user, state.access_key)) for state in states])
        shard.trash.losses[bucket, Loss.THINNED] += len(surplus)
        for index in surplus:
            _drop_entry(shard, states[index], at)
            if index + 1 not in surplus and schema.records_thinning(shard.tx):
                shard.tx.run(_MARK_THINNED, (states[index].removed, *states[index + 1].primary_key))
    shard.trash.crowded.clear()


def _select_by_key(shard: Shard, command: DropTrash) -> list[_Entry]:
    keys = read_key_range(shard.tx, command.bucket, command.prefix, exact=command.exact or command.entry is not None)
    stamps = (command.entry.modified, command.entry.removed) if command.entry else (0, 0)
    if command.created and all(stamps) and keys[0] < keys[1]:
        rows = shard.tx.rows(_ONE, (command.bucket, keys[0], command.created, *stamps, command.through))
        return list(map(_Entry._make, rows))
    values = (command.bucket, *keys, command.created, command.through, *stamps, DROPPED_MAX + 1)
    return list(map(_Entry._make, shard.tx.rows(_BY_KEY, values)))


def _iter_oldest(shard: Shard, command: DropTrash) -> Iterator[_Entry]:
    """Yields the matching entries of all buckets, oldest first. Each must be dropped before the next is read."""

    def iter_bucket(bucket: str, created: int) -> Iterator[_Entry]:
        values, limit = (bucket, created, command.through, *bounds.read_own_key_range(shard.tx, bucket)), 1
        while rows := list(shard.tx.rows(_BY_AGE, (*values, limit))):
            yield from map(_Entry._make, rows)
            limit = READ_AT_ONCE

    shard.trash.flush()
    if command.bucket:
        statement = "SELECT bucket, created FROM trash_totals WHERE bucket = ? AND created BETWEEN ? AND ?"
        buckets = sorted(shard.tx.rows(statement, (command.bucket, command.created, command.created or END_OF_TIME)))
    else:  # one command reaches no more buckets than entries
        statement = _OLDEST_BUCKETS.format(own=bounds.own_rows_sql(shard.tx))
        buckets = sorted(shard.tx.rows(statement, (command.created, DROPPED_MAX + 1)))
    return iter(heapq.merge(*(iter_bucket(*bucket) for bucket in buckets), key=attrgetter("removed")))


def _drop_entry(shard: Shard, entry: _Entry, at: At) -> None:
    shard.tx.run(f"DELETE FROM trash WHERE {schema.ONE}", entry.primary_key)
    shard.trash.add_totals(entry.bucket, entry.created, -1, -entry.size, -entry.block_bytes, -entry.meta_bytes)
    if entry.shared is None:  # no read has begun since the removal, so garbage collection need not wait again
        at = At(index=at.index, stamp=entry.removed)
    elif shard.tx.row("SELECT 1 FROM history WHERE bucket IS NULL AND inline_id = ?", (entry.inline_id,)):
        return
    objects.release_data(shard, entry.inline_id, entry.blocks, entry.manifest, at)
