"""Deletes what is old: versions that lifecycle rules expire, abandoned lists and uploads, completions and deletions.

Hazard: between the look and the command anybody may write, delete or lock. A version that was noncurrent may be the
latest again, because the one before it was deleted: so the versions in front of it are counted here once more.
"""

from __future__ import annotations

from dwd.base.errors import InvalidArgument
from dwd.base.ids import stamp_ms
from dwd.base.versions import Versioning
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import completed_uploads, drain, objects, versions
from dwd.meta.core.shard.commands import EXPIRED_MAX, ExpireAbandoned, Expired, ExpireVersions, TrimTombstones
from dwd.meta.core.shard.drain import DRAIN_LIMIT_MAX
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At

_NEWER = "SELECT 1 FROM versions WHERE bucket = ? AND key = ? AND stamp > ? LIMIT 1 OFFSET ?"


def expire_versions(shard: Shard, command: ExpireVersions, at: At) -> Receipt:
    if len(command.versions) > EXPIRED_MAX:
        raise InvalidArgument("meta.limit", f"at most {EXPIRED_MAX} versions expire at a time")
    for one in command.versions:
        shard.admit(command.bucket, one.key.encode(), command.bucket_epoch)
    gone = sum(_expire(shard, command, one, at) for one in command.versions)
    return Receipt(index=at.index, stamp=at.stamp, count=gone)


def _expire(shard: Shard, command: ExpireVersions, one: Expired, at: At) -> bool:
    """False: it stays."""
    bucket, key = command.bucket, one.key.encode()
    found = versions.find(shard.tx, bucket, key, one.version)
    if found is None or found.content.changed != one.seen or not _has_newer(shard, bucket, key, found, one.newer):
        return False
    if one.newer:
        return _delete(shard, bucket, key, found, at)
    if found.stored and _has_newer(shard, bucket, key, found, 1):
        return False  # another version has taken its place: it is to age as what it is now
    if found.marker:
        return not versions.has_older(shard.tx, bucket, key, found) and _delete(shard, bucket, key, found, at)
    if command.versioning is Versioning.OFF:
        objects.remove(shard, bucket, key, found.content, at, expired=True)
    else:
        versions.write_marker(shard, bucket, key, found.content, at, versioning=command.versioning)
    return True


def _delete(shard: Shard, bucket: str, key: bytes, found: versions.Version, at: At) -> bool:
    if found.lock.protects(stamp_ms(at.stamp)):
        return False
    versions.delete(shard, bucket, key, found, at)
    return True


def _has_newer(shard: Shard, bucket: str, key: bytes, found: versions.Version, count: int) -> bool:
    """Whether so many versions of the key, or more, are newer."""
    return count <= 0 or shard.tx.row(_NEWER, (bucket, key, found.stamp, count - 1)) is not None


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
    count += completed_uploads.forget(shard, command.uploads_before, command.limit - count)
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
