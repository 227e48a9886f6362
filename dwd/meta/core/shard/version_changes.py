"""DeleteVersion, DeleteVersions, LockVersion, DescribeObject.

Source: AWS, "Locking objects with Object Lock": compliance can only be prolonged; governance gives way to who may pass
it.
"""

from __future__ import annotations

from typing import assert_never

from dwd.base.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.ids import stamp_ms
from dwd.base.versions import CURRENT, LATEST, Lock, LockMode, Versioning, is_displaced
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import versions
from dwd.meta.core.shard.commands import (
    BATCH_MAX,
    DeleteVersion,
    DeleteVersions,
    DescribeObject,
    LockVersion,
    NamedVersion,
    VersionCommand,
)
from dwd.meta.core.shard.replication import local_writes
from dwd.meta.core.shard.state import Shard, check_facts
from dwd.meta.core.tx import At


def apply(shard: Shard, command: VersionCommand, at: At) -> Receipt:
    """Raises the DwError the command earned, before its first write."""
    shard.admit(command.bucket, command.key.encode(), command.bucket_epoch)
    match command:
        case DeleteVersion():
            return _delete_version(shard, command, at)
        case LockVersion():
            return _lock_version(shard, command, at)
        case DescribeObject():
            return _describe_object(shard, command, at)
        case _:
            assert_never(command)


def delete_versions(shard: Shard, command: DeleteVersions, at: At) -> Receipt:
    """Raises the DwError the command earned, before its first write."""
    if len(command.versions) > BATCH_MAX:
        raise InvalidArgument("meta.limit", f"at most {BATCH_MAX} versions are deleted at a time")
    for one in command.versions:
        shard.admit(command.bucket, one.key.encode(), command.bucket_epoch)
        if is_displaced(one.version) or (one.version == CURRENT) == (command.marking is Versioning.OFF):
            raise InvalidArgument(
                "meta.version_name", "a version is deleted by its name, and marked as the current one"
            )
    gone = sum(_delete_listed(shard, command, one, at) for one in command.versions)
    return Receipt(index=at.index, stamp=at.stamp, count=gone)


def _delete_listed(shard: Shard, command: DeleteVersions, one: NamedVersion, at: At) -> bool:
    """Returns False if the version stays, or was gone before."""
    bucket, key = command.bucket, one.key.encode()
    found = versions.find(shard.tx, bucket, key, one.version)
    if found is None or found.stamp > command.until:
        return False
    if command.marking is not Versioning.OFF:
        versions.write_marker(shard, bucket, key, found.content, at, versioning=command.marking)
        return True
    latest = found.marker and found == versions.find(shard.tx, bucket, key, LATEST)
    if latest and versions.has_older(shard.tx, bucket, key, found):
        return False  # a deleted object would come back
    try:
        _require_unlocked(shard, bucket, one.key, found, at, bypass=False)
    except PermissionDenied:
        return False
    versions.delete(shard, bucket, key, found, at)
    return True


def _delete_version(shard: Shard, command: DeleteVersion, at: At) -> Receipt:
    key = command.key.encode()
    found = versions.find(shard.tx, command.bucket, key, command.version)
    if found is None:  # a restore may still be about to bring it
        shard.trackers.touch(command.bucket, key, command.version, deleted=True)
        return Receipt(index=at.index, stamp=at.stamp, count=command.version)
    if command.expected_stamp not in {0, found.stamp}:
        raise Conflict("meta.object_changed", "it was written again meanwhile")
    _require_unlocked(shard, command.bucket, command.key, found, at, bypass=command.bypass)
    versions.delete(shard, command.bucket, key, found, at)
    return Receipt(index=at.index, stamp=at.stamp, existed=True, count=found.name, more=found.marker)


def _lock_version(shard: Shard, command: LockVersion, at: At) -> Receipt:
    key = command.key.encode()
    found = versions.find(shard.tx, command.bucket, key, command.version)
    if found is None or found.marker:
        raise NotFound("objects.no_such_version", "there is no such version to lock")
    if command.replaces not in {None, found.lock}:
        raise Conflict("meta.object_changed", "the lock was changed meanwhile")
    wanted = found.lock if command.retention is None else command.retention
    if (wanted.mode is LockMode.NONE) != (wanted.until_unix_ms == 0):
        raise InvalidArgument("meta.lock", "a lock has a mode and an end")
    if _is_weaker(wanted, found.lock, at) and not (found.lock.mode is LockMode.GOVERNANCE and command.bypass):
        raise PermissionDenied("objects.locked", "the version's lock can only be prolonged")
    _require_compliance_kept(shard, command.bucket, command.key, found, wanted.until_unix_ms, at)
    hold = found.lock.hold if command.hold is None else command.hold
    versions.lock(
        shard,
        command.bucket,
        key,
        found,
        Lock(mode=wanted.mode, until_unix_ms=wanted.until_unix_ms, hold=hold),
        at,
    )
    return Receipt(index=at.index, stamp=at.stamp, existed=True, count=found.name)


def _describe_object(shard: Shard, command: DescribeObject, at: At) -> Receipt:
    key = command.key.encode()
    check_facts(size=0, etag="", headers=command.headers, checksum="")
    found = versions.find(shard.tx, command.bucket, key, command.version)
    if found is None or found.marker:
        raise NotFound("objects.no_such_key", "there is no such object to describe")
    if found.content.changed != command.seen:
        raise Conflict("meta.object_changed", "the object changed meanwhile")
    versions.describe(shard, command.bucket, key, found, command.headers, at)
    name = CURRENT if command.version == CURRENT else found.name
    return Receipt(index=at.index, stamp=at.stamp, existed=True, count=name)


def _require_unlocked(shard: Shard, bucket: str, key: str, found: versions.Version, at: At, *, bypass: bool) -> None:
    if found.lock.protects(stamp_ms(at.stamp), bypass=bypass):
        raise PermissionDenied(
            "objects.locked",
            "the version is locked",
            hint="it can be deleted once its retention and legal hold are over",
        )
    _require_compliance_kept(shard, bucket, key, found, 0, at)


def _require_compliance_kept(
    shard: Shard, bucket: str, key: str, found: versions.Version, until_unix_ms: int, at: At
) -> None:
    """Refuses to end a governance lock before the compliance that another region set at the same time."""
    if found.lock.mode is not LockMode.GOVERNANCE:
        return
    now, end = stamp_ms(at.stamp), local_writes.compliance_until(shard, bucket, key, found.name)
    if end > now and end >= until_unix_ms:
        raise PermissionDenied(
            "objects.locked",
            f"two regions locked the version at once, and it is under compliance for {(end - now) // 1000 + 1} s more",
            hint="its governance can be passed after that",
        )


def _is_weaker(wanted: Lock, present: Lock, at: At) -> bool:
    """Whether `wanted` would end before `present`, which still holds, or is of another mode."""
    if present.mode is LockMode.NONE or present.until_unix_ms <= stamp_ms(at.stamp):
        return False
    return wanted.mode is not present.mode or wanted.until_unix_ms < present.until_unix_ms
