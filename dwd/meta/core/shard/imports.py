"""Imports a version from another server with its original timestamp, instead of making it the latest.

Invariant: the only version that an import can replace is the key's "null" version. That version must be unlocked, and
must be the one that the command names in `Imported.replaces`.
"""

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.ids import stamp_ms
from dwd.base.strong_buckets import strong_unsupported_error
from dwd.base.versions import CURRENT, LATEST, NULL_VERSION, UNLOCKED, Versioning
from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.commands import CompleteUpload, DeleteObject, Imported, PutObject
from dwd.meta.core.shard.replication import local_writes, slots
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At

Importing = PutObject | CompleteUpload | DeleteObject


def check(shard: Shard, command: Importing, at: At) -> None:
    """Validates an import before the first write. Raises the errors that `Imported` lists."""
    if (imported := command.imported) is None:
        return
    bucket, key = command.bucket, command.key.encode()
    if command.era:
        raise strong_unsupported_error(bucket, "importing versions")
    if command.versioning is Versioning.OFF and (isinstance(command, DeleteObject) or not imported.is_null):
        raise InvalidArgument("meta.needs_versioning", f"bucket {bucket} keeps no versions")
    if imported.stamp <= LATEST:
        raise InvalidArgument("meta.version_name", "a version cannot be older than 1970")
    if imported.stamp >= local_writes.make_version_time(shard, bucket, at).stamp:
        raise Unavailable(
            "meta.clock_behind",
            "the version is younger than this cluster's time, and would hide what clients write",
            hint="synchronize the clocks of the nodes and the server",
        )
    null = versions.find(shard.tx, bucket, key, NULL_VERSION)
    null_stamp = 0 if null is None else null.stamp
    is_taken = null_stamp == imported.stamp or versions.find(shard.tx, bucket, key, imported.stamp) is not None
    if is_taken or (imported.is_null and null_stamp != imported.replaces):
        raise Conflict("objects.precondition_failed", "the versions of the key were changed meanwhile")
    if imported.is_null and null is not None and null.lock.forbids_deletion(stamp_ms(at.stamp)):
        raise PermissionDenied("objects.locked", "the null version is locked")


def insert_imported(shard: Shard, command: Importing, imported: Imported, new: objects.NewObject, at: At) -> int:
    """Inserts the imported version, and returns its version ID. Call `check` first."""
    bucket, slot = command.bucket, Slot(key=command.key, name=NULL_VERSION if imported.is_null else imported.stamp)
    marker, lock = (True, UNLOCKED) if isinstance(command, DeleteObject) else (False, command.lock)
    content = Content(size=new.size, etag=new.etag, modified=imported.stamp, marker=marker, lock=lock)
    slots.replace_version(shard, bucket, slot, (content, new), at, versioning=command.versioning, keep_as=0)
    dotted = local_writes.make_version_time(shard, bucket, at)
    local_writes.record_write(shard, bucket, slot.key.encode(), slot.name, dotted, size=new.size, etag=new.etag)
    return CURRENT if command.versioning is Versioning.OFF else slot.name
