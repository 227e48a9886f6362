"""Applies the commands that delete, lock or change the headers of object versions.

Source: AWS, "Locking objects with Object Lock". Compliance retention can only be extended. Governance retention can be
bypassed with permission.
"""

from typing import assert_never

from dwd.base.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.ids import stamp_ms
from dwd.base.versions import CURRENT, LATEST, Lock, LockMode, Versioning, is_hidden_version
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
from dwd.meta.core.shard.state import Shard, check_metadata
from dwd.meta.core.tx import At


def apply(shard: Shard, command: VersionCommand, at: At) -> Receipt:
    """Applies a command to one version. Raises DwError before writing anything if the command is refused."""
    shard.check_local_write(command.bucket, command.key.encode(), command.bucket_epoch)
    match command:
        case DeleteVersion():
            return _delete_version(shard, command, at)
        case LockVersion():
            return _lock_version(shard, command, at)
        case DescribeObject():
            return _replace_headers(shard, command, at)
        case _:
            assert_never(command)


def delete_versions(shard: Shard, command: DeleteVersions, at: At) -> Receipt:
    """Deletes a batch of versions. Raises DwError before writing anything if the command is refused."""
    if len(command.versions) > BATCH_MAX:
        raise InvalidArgument("meta.limit", f"at most {BATCH_MAX} versions are deleted at a time")
    for target in command.versions:
        shard.check_local_write(command.bucket, target.key.encode(), command.bucket_epoch)
        if is_hidden_version(target.version) or (target.version == CURRENT) == (command.marking is Versioning.OFF):
            raise InvalidArgument(
                "meta.version_name", "a version is deleted by its name, and marked as the current one"
            )
    deleted_count = sum(_delete_batch_item(shard, command, target, at) for target in command.versions)
    return Receipt(index=at.index, stamp=at.stamp, count=deleted_count)


def _delete_batch_item(shard: Shard, command: DeleteVersions, target: NamedVersion, at: At) -> bool:
    """Deletes one version of a batch, or adds a delete marker. Returns False if nothing changed."""
    bucket, key = command.bucket, target.key.encode()
    version = versions.find(shard.tx, bucket, key, target.version)
    if version is None or version.stamp > command.until:
        return False
    if command.marking is not Versioning.OFF:
        versions.write_marker(
            shard, bucket, key, version.content, at, versioning=command.marking, headers=command.marker_headers
        )
        return True
    latest = version.marker and version == versions.find(shard.tx, bucket, key, LATEST)
    if latest and versions.has_older(shard.tx, bucket, key, version):
        return False  # a deleted object would come back
    try:
        _require_unlocked(shard, bucket, target.key, version, at, bypass=False)
    except PermissionDenied:
        return False
    versions.delete(shard, bucket, key, version, at)
    return True


def _delete_version(shard: Shard, command: DeleteVersion, at: At) -> Receipt:
    key = command.key.encode()
    version = versions.find(shard.tx, command.bucket, key, command.version)
    if version is None:  # a restore may still be about to write this version
        shard.trackers.record_change(command.bucket, key, command.version, deleted=True)
        return Receipt(index=at.index, stamp=at.stamp, count=command.version)
    if command.expected_stamp not in {0, version.stamp}:
        raise Conflict("meta.object_changed", "it was written again meanwhile")
    _require_unlocked(shard, command.bucket, command.key, version, at, bypass=command.bypass)
    versions.delete(shard, command.bucket, key, version, at)
    return Receipt(index=at.index, stamp=at.stamp, existed=True, count=version.name, more=version.marker)


def _lock_version(shard: Shard, command: LockVersion, at: At) -> Receipt:
    key = command.key.encode()
    version = versions.find(shard.tx, command.bucket, key, command.version)
    if version is None or version.marker:
        raise NotFound("objects.no_such_version", "there is no such version to lock")
    if command.replaces not in {None, version.lock}:
        raise Conflict("meta.object_changed", "the lock was changed meanwhile")
    retention = version.lock if command.retention is None else command.retention
    if (retention.mode is LockMode.NONE) != (retention.until_unix_ms == 0):
        raise InvalidArgument("meta.lock", "a lock has a mode and an end")
    if _shortens_lock_or_changes_mode(retention, version.lock, at) and not (
        version.lock.mode is LockMode.GOVERNANCE and command.bypass
    ):
        raise PermissionDenied("objects.locked", "the version's lock can only be prolonged")
    _check_compliance_lock(shard, command.bucket, command.key, version, retention.until_unix_ms, at)
    hold = version.lock.hold if command.hold is None else command.hold
    versions.lock(
        shard,
        command.bucket,
        key,
        version,
        Lock(mode=retention.mode, until_unix_ms=retention.until_unix_ms, hold=hold),
        at,
    )
    return Receipt(index=at.index, stamp=at.stamp, existed=True, count=version.name)


def _replace_headers(shard: Shard, command: DescribeObject, at: At) -> Receipt:
    key = command.key.encode()
    check_metadata(size=0, etag="", headers=command.headers, checksum="")
    version = versions.find(shard.tx, command.bucket, key, command.version)
    if version is None or version.marker:
        raise NotFound("objects.no_such_key", "there is no such object to describe")
    if version.content.changed != command.seen:
        raise Conflict("meta.object_changed", "the object changed meanwhile")
    versions.replace_headers(shard, command.bucket, key, version, command.headers, at)
    name = CURRENT if command.version == CURRENT else version.name
    return Receipt(index=at.index, stamp=at.stamp, existed=True, count=name)


def _require_unlocked(shard: Shard, bucket: str, key: str, version: versions.Version, at: At, *, bypass: bool) -> None:
    if version.lock.forbids_deletion(stamp_ms(at.stamp), bypass=bypass):
        raise PermissionDenied(
            "objects.locked",
            "the version is locked",
            hint="it can be deleted once its retention and legal hold are over",
        )
    _check_compliance_lock(shard, bucket, key, version, 0, at)


def _check_compliance_lock(
    shard: Shard, bucket: str, key: str, version: versions.Version, until_unix_ms: int, at: At
) -> None:
    """Checks that ending a governance lock at `until_unix_ms` would not cut short a compliance lock.

    A version has both locks if two regions locked it concurrently. Raises PermissionDenied if the compliance lock is
    unexpired and lasts at least until that time.
    """
    if version.lock.mode is not LockMode.GOVERNANCE:
        return
    now, end = stamp_ms(at.stamp), local_writes.compliance_until(shard, bucket, key, version.name)
    if end > now and end >= until_unix_ms:
        raise PermissionDenied(
            "objects.locked",
            f"two regions locked the version at once, and it is under compliance for {(end - now) // 1000 + 1} s more",
            hint="its governance can be passed after that",
        )


def _shortens_lock_or_changes_mode(wanted: Lock, present: Lock, at: At) -> bool:
    """Returns whether `wanted` would shorten the unexpired lock `present`, or change its mode."""
    if present.mode is LockMode.NONE or present.until_unix_ms <= stamp_ms(at.stamp):
        return False
    return wanted.mode is not present.mode or wanted.until_unix_ms < present.until_unix_ms
