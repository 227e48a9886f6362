"""ExpireVersions: what lifecycle rules delete, if it still is what it was when they were asked.

Hazard: between the look and the command anybody may write, delete or lock. A version that was noncurrent may be the
latest again, because the one before it was deleted: so the versions in front of it are counted here once more.
"""

from __future__ import annotations

from dwd.base.errors import InvalidArgument
from dwd.base.ids import stamp_ms
from dwd.base.versions import Versioning
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.commands import EXPIRED_MAX, Expired, ExpireVersions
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
