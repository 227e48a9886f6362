"""Tracks the temporary local copies of archived object versions, from the shard's schema version 11 on.

The table `restores` has one row for each copy, with the key (bucket, key, version). Its column `until` is the time at
which the copy expires, in Unix milliseconds. A negative value instead marks a storage class change that must be retried
(`dwd.meta.core.shard.deferred_moves`). For values from 2**62 on, see `waiting_moves`.

A storage class may keep its data in a remote tier, but uploads always write to local devices. So from version 11 on,
`dwd.meta.core.shard.blocks` marks each new block outside the standard class, so that it is moved later.
"""

from dwd.base.errors import InvalidArgument
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import classes, deferred_moves, moves, versions
from dwd.meta.core.shard.commands import DueRestores, GetSchemeUse, Restored, RestoresAnswer, RestoreVersion, SchemeUse
from dwd.meta.core.shard.read_objects import cap_page_limit
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.state import Shard, check_metadata
from dwd.meta.core.tx import At, Reader

_ROW = "bucket = ? AND key = ? AND version = ?"


def restore_version(shard: Shard, command: RestoreVersion, at: At) -> Receipt:
    """Starts, extends or ends the temporary restore of an archived version. Raises InvalidArgument."""
    target, key = command.version, command.key.encode()
    if target.key != command.key or command.until_unix_ms < 0 or not command.storage_class:
        raise InvalidArgument("meta.restore", "a version is restored by its key, for a class, until a time")
    classes.check(shard.tx, command.storage_class)
    check_metadata(size=0, etag="", headers=target.headers, checksum="")
    row = (command.bucket, key, target.version)
    version = versions.find(shard.tx, command.bucket, key, target.version)
    if version is None or version.marker or not target.seen:
        shard.tx.run(f"DELETE FROM restores WHERE {_ROW}", row)
        return Receipt(index=at.index, stamp=at.stamp)
    shard.check_key_writable(command.bucket, key, command.bucket_epoch)
    is_restoring = bool(command.until_unix_ms)
    (until,) = shard.tx.row(f"SELECT until FROM restores WHERE {_ROW}", row) or (0,)
    if not moves.change_storage_class(
        shard, command.bucket, target, command.storage_class, at, shared=is_restoring, again=until < 0
    ):
        return Receipt(index=at.index, stamp=at.stamp)
    if command.until_unix_ms:
        shard.tx.run("INSERT OR REPLACE INTO restores VALUES (?, ?, ?, ?)", (*row, command.until_unix_ms))
    else:  # the move may just have replaced this row with a deferred move
        shard.tx.run(f"DELETE FROM restores WHERE {_ROW} AND until = ?", (*row, until))
    return Receipt(index=at.index, stamp=at.stamp, count=1)


def run_query(reader: Reader, query: DueRestores | GetSchemeUse) -> RestoresAnswer | SchemeUse:
    return _list_due_restores(reader, query) if isinstance(query, DueRestores) else _count_scheme_use(reader, query)


def _list_due_restores(reader: Reader, query: DueRestores) -> RestoresAnswer:
    if not classes.supports_remote_tiers(reader):
        return RestoresAnswer(restored=(), next_unix_ms=0)
    rows = reader.rows(
        "SELECT bucket, key, version, until FROM restores INDEXED BY restores_until WHERE until > ? AND until <= ?"
        f" AND {bounds.own_rows_sql(reader)} ORDER BY until, bucket, key, version LIMIT ?",
        (deferred_moves.read_due_threshold(reader), query.before_unix_ms, cap_page_limit(query.limit)),
    )
    restored = tuple(Restored(bucket=b, key=k.decode(), version=v, until_unix_ms=until) for b, k, v, until in rows)
    following = reader.row("SELECT min(until) FROM restores WHERE until > ?", (query.before_unix_ms,))
    return RestoresAnswer(restored=restored, next_unix_ms=(following or (0,))[0] or 0)


def _count_scheme_use(reader: Reader, query: GetSchemeUse) -> SchemeUse:
    """Counts the live blocks and the garbage blocks that use a redundancy scheme.

    This is cheap, because live blocks have running totals and the `gc` table is small.
    """
    held = reader.row("SELECT coalesce(sum(blocks), 0) FROM bucket_blocks WHERE profile = ?", (query.scheme,))
    garbage = reader.row("SELECT count(*) FROM gc WHERE profile = ?", (query.scheme,))
    return SchemeUse(blocks=(held or (0,))[0], given_up=(garbage or (0,))[0])
