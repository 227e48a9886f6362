"""Forgetting what is old: lists and uploads that were abandoned, completions, deletions."""

from __future__ import annotations

from dwd.base.errors import InvalidArgument
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import completed, drain
from dwd.meta.core.shard.commands import ExpireAbandoned, TrimTombstones
from dwd.meta.core.shard.drain import DRAIN_LIMIT_MAX
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At


def expire_abandoned(shard: Shard, command: ExpireAbandoned, at: At) -> Receipt:
    """Give up lists and uploads that nobody touched for long, and forget what completed uploads came to."""
    if not 0 < command.limit <= DRAIN_LIMIT_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {DRAIN_LIMIT_MAX} rows")
    if shard.trims():  # an upload of the sibling must not let go of its blocks before they are claimed
        return Receipt(index=at.index, stamp=at.stamp)
    lists = list(
        shard.tx.rows(
            "SELECT list FROM lists WHERE held = 0 AND touched < ? ORDER BY touched, list LIMIT ?",
            (command.lists_before, command.limit),
        )
    )
    for (target,) in lists:
        drain.give_up_list(shard, target)
    uploads = list(
        shard.tx.rows(
            "SELECT bucket, key, upload FROM uploads WHERE touched < ? ORDER BY touched, bucket, key, upload LIMIT ?",
            (command.uploads_before, command.limit - len(lists)),
        )
    )
    for bucket, key, upload in uploads:
        drain.give_up_upload(shard, bucket, key, upload)
    count = len(lists) + len(uploads)
    count += completed.forget(shard, command.uploads_before, command.limit - count)
    return Receipt(index=at.index, stamp=at.stamp, count=count, more=count == command.limit)


def trim_tombstones(shard: Shard, command: TrimTombstones, at: At) -> Receipt:
    """Forget deletions, the oldest first: what is forgotten is a prefix of the feed."""
    if not 0 < command.limit <= DRAIN_LIMIT_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {DRAIN_LIMIT_MAX} rows")
    rows = list(
        shard.tx.rows(
            "SELECT bucket, key, changed, stamp FROM tombstones ORDER BY changed LIMIT ?",
            (command.limit,),
        )
    )
    gone = [row for row in rows if row[3] < command.before]
    for bucket, key, _, _ in gone:
        shard.tx.run("DELETE FROM tombstones WHERE bucket = ? AND key = ?", (bucket, key))
    if gone:
        shard.tx.run("UPDATE counters SET value = ? WHERE name = 'feed_start'", (gone[-1][2],))
    return Receipt(index=at.index, stamp=at.stamp, count=len(gone), more=len(gone) == command.limit)
