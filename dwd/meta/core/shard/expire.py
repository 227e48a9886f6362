"""Deletes expired versions, abandoned block lists and uploads, old records of completed uploads, and old tombstones.

Hazard: a lifecycle scan selects the versions to expire, and clients may write, delete or lock them before the command
is applied. For example, a noncurrent version becomes the latest again if the newer one is deleted. So each version is
checked again here, including its number of newer versions.
"""

from dwd.base.errors import InvalidArgument
from dwd.base.ids import stamp_ms
from dwd.base.sql_text import placeholders
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import completed_uploads, drain, objects, versions
from dwd.meta.core.shard.commands import EXPIRED_MAX, ExpireAbandoned, Expired, ExpireVersions, TrimTombstones
from dwd.meta.core.shard.drain import DRAIN_LIMIT_MAX
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At

_NEWER = "SELECT 1 FROM versions WHERE bucket = ? AND key = ? AND stamp > ? LIMIT 1 OFFSET ?"
_UNVERSIONED = (
    f"SELECT {objects.PRESENT}, key FROM objects o WHERE bucket = ? AND version = 0"
    " AND NOT EXISTS (SELECT 1 FROM versions v WHERE v.bucket = o.bucket AND v.key = o.key) AND key IN"
)


def expire_versions(shard: Shard, command: ExpireVersions, at: At) -> Receipt:
    if len(command.versions) > EXPIRED_MAX:
        raise InvalidArgument("meta.limit", f"at most {EXPIRED_MAX} versions expire at a time")
    for candidate in command.versions:
        shard.check_local_write(command.bucket, candidate.key.encode(), command.bucket_epoch)
    if unchanged := _find_if_all_unchanged(shard, command):
        objects.remove_expired(shard, command.bucket, unchanged, at)
        return Receipt(index=at.index, stamp=at.stamp, count=len(unchanged))
    count = sum(_expire(shard, command, candidate, at) for candidate in command.versions)
    return Receipt(index=at.index, stamp=at.stamp, count=count)


def _find_if_all_unchanged(shard: Shard, command: ExpireVersions) -> dict[bytes, objects.Present]:
    """Returns the candidates' rows in order, if each is an unchanged object without versions, and otherwise none."""
    if command.versioning is not Versioning.OFF:
        return {}
    keys = [candidate.key.encode() for candidate in command.versions]
    found = shard.tx.rows(f"{_UNVERSIONED} ({placeholders(len(keys))})", (command.bucket, *keys))
    rows = {row[-1]: objects.decode_existing_object(row) for row in found}
    is_unchanged = len(rows) == len(keys) and all(
        candidate.version == NULL_VERSION and not candidate.newer and candidate.seen == rows[key].changed
        for key, candidate in zip(keys, command.versions, strict=True)
    )
    return {key: rows[key] for key in keys} if is_unchanged else {}


def _expire(shard: Shard, command: ExpireVersions, candidate: Expired, at: At) -> bool:
    """Expires one version if it still qualifies, and returns whether the version was expired."""
    bucket, key = command.bucket, candidate.key.encode()
    version = versions.find(shard.tx, bucket, key, candidate.version)
    if (
        version is None
        or version.content.changed != candidate.seen
        or not _has_newer(shard, bucket, key, version, candidate.newer)
    ):
        return False
    if candidate.newer:
        return _delete_unless_locked(shard, bucket, key, version, at)
    if version.stored and _has_newer(shard, bucket, key, version, 1):
        return False  # it was superseded, and must now age as a noncurrent version
    if version.marker:
        return not versions.has_older(shard.tx, bucket, key, version) and _delete_unless_locked(
            shard, bucket, key, version, at
        )
    if command.versioning is Versioning.OFF:
        objects.remove(shard, bucket, key, version.content, at, expired=True)
    else:
        versions.write_marker(
            shard, bucket, key, version.content, at, versioning=command.versioning, headers=command.marker_headers
        )
    return True


def _delete_unless_locked(shard: Shard, bucket: str, key: bytes, version: versions.Version, at: At) -> bool:
    if version.lock.forbids_deletion(stamp_ms(at.stamp)):
        return False
    versions.delete(shard, bucket, key, version, at)
    return True


def _has_newer(shard: Shard, bucket: str, key: bytes, version: versions.Version, count: int) -> bool:
    """Returns whether the key has at least `count` newer versions."""
    return count <= 0 or shard.tx.row(_NEWER, (bucket, key, version.stamp, count - 1)) is not None


def expire_abandoned(shard: Shard, command: ExpireAbandoned, at: At) -> Receipt:
    """Discards abandoned temporary block lists, idle multipart uploads, and old records of completed uploads."""
    if not 0 < command.limit <= DRAIN_LIMIT_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {DRAIN_LIMIT_MAX} rows")
    if shard.is_trimming():  # an upload of the sibling must not let go of its blocks before they are claimed
        return Receipt(index=at.index, stamp=at.stamp)
    lists = list(
        shard.tx.rows(
            "SELECT list FROM lists WHERE held = 0 AND touched < ? ORDER BY touched, list LIMIT ?",
            (command.lists_before, command.limit),
        )
    )
    for (target,) in lists:
        drain.discard_list(shard, target)
    uploads = list(
        shard.tx.rows(
            "SELECT bucket, key, upload FROM uploads WHERE touched < ? ORDER BY touched, bucket, key, upload LIMIT ?",
            (command.uploads_before, command.limit - len(lists)),
        )
    )
    for bucket, key, upload in uploads:
        drain.discard_upload(shard, bucket, key, upload)
    count = len(lists) + len(uploads)
    count += completed_uploads.delete_expired(shard, command.uploads_before, command.limit - count)
    return Receipt(index=at.index, stamp=at.stamp, count=count, more=count == command.limit)


def trim_tombstones(shard: Shard, command: TrimTombstones, at: At) -> Receipt:
    """Deletes old tombstones in log order, so that only a prefix of the change feed is lost.

    Hazard: a merged shard has tombstones with the log indexes of both parents. Until these are trimmed, `feed_start`
    can lie before a trimmed tombstone, so a reader of the feed may miss an old deletion without meta.feed_truncated.
    """
    if not 0 < command.limit <= DRAIN_LIMIT_MAX:
        raise InvalidArgument("meta.limit", f"a limit of 1 to {DRAIN_LIMIT_MAX} rows")
    rows = list(
        shard.tx.rows(
            "SELECT bucket, key, changed, stamp FROM tombstones ORDER BY changed LIMIT ?",
            (command.limit,),
        )
    )
    expired = [row for row in rows if row[3] < command.before]
    for bucket, key, _, _ in expired:
        shard.tx.run("DELETE FROM tombstones WHERE bucket = ? AND key = ?", (bucket, key))
    if expired:
        shard.tx.run("UPDATE counters SET value = ? WHERE name = 'feed_start'", (expired[-1][2],))
    return Receipt(index=at.index, stamp=at.stamp, count=len(expired), more=len(expired) == command.limit)
