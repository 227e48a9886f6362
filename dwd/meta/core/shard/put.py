"""Applies the commands that put, delete and copy objects."""

from dwd.base.errors import Conflict, InvalidArgument, InvariantViolation, NotFound
from dwd.base.limits import INLINE_BYTES_MAX, OBJECT_BYTES_MAX
from dwd.base.units import KIB
from dwd.base.versions import CURRENT, NULL_VERSION, Versioning
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import blocks, classes, extents, imports, lists, objects, quotas, versions
from dwd.meta.core.shard.bundles import apply as bundles
from dwd.meta.core.shard.commands import (
    INLINE_BLOCKS_MAX,
    CompleteUpload,
    CopyInsideShard,
    DeleteObject,
    DeleteSeen,
    PutObject,
)
from dwd.meta.core.shard.replication import reservations
from dwd.meta.core.shard.state import Shard, check_key_envelope, check_metadata
from dwd.meta.core.shard.strong import drafts
from dwd.meta.core.shard.trash import restore
from dwd.meta.core.shard.trash.commands import TrashSource
from dwd.meta.core.tx import At

INLINE_SEALING_BYTES_MAX = 1 * KIB
"""The most bytes that encryption may add to an object's inline data."""
Draftable = PutObject | DeleteObject | CopyInsideShard | CompleteUpload
"""The commands that can write to a strong (linearizable) bucket.

For such a bucket, the command's `era` field is set to the epoch of the bucket's config. The command then only stores a
tentative write (a draft), which Paxos must accept. Receipt.version_id is the draft's ID.
"""


def put_object(shard: Shard, command: PutObject, at: At) -> Receipt:
    key = command.key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    check_metadata(size=command.size, etag=command.etag, headers=command.headers, checksum=command.checksum)
    check_key_envelope(command.sealing)
    versions.check(shard, command.versioning, command.lock)
    classes.check(shard.tx, command.storage_class)
    imports.check(shard, command, at)
    member = command.member
    first = member is not None and bundles.check_bundled_put(shard, command, member, at)
    staged = _check_data_source(shard, command, key, at) if member is None else None
    old = objects.find(shard.tx, command.bucket, key)
    objects.check_precondition(command.precondition, old)
    reservations.check(shard, command.bucket, command.key, command.reservation)
    quotas.check(shard, command.bucket, key, command.size, old, command.versioning, command.room)

    encoded_extents: bytes | None = None
    if member is not None:
        encoded_extents = bundles.add_to_bundle(shard, command, member, at, first=first)
    elif staged is not None:
        lists.append(shard, staged, command.blocks, at, hold=True, storage_class=command.storage_class)
        lists.make_manifest(shard, ((0, staged.list, command.size),))
    elif command.blocks:
        blocks.add(shard, command.blocks, command.bucket, key, command.storage_class)
        encoded_extents = extents.encode_whole(command.blocks)
    new = objects.NewObject(
        size=command.size,
        etag=command.etag,
        headers=command.headers,
        checksum=command.checksum,
        part_count=command.part_count,
        sealing=command.sealing,
        inline=command.inline,
        blocks=encoded_extents,
        manifest=None if staged is None else staged.list,
    )
    name = store_object(shard, command, new, old, at)
    return Receipt(index=at.index, stamp=at.stamp, existed=old is not None, size=command.size, count=name)


def store_object(
    shard: Shard,
    command: PutObject | CopyInsideShard | CompleteUpload,
    new: objects.NewObject,
    old: objects.Present | None,
    at: At,
) -> int:
    """Stores the object, and returns its version ID.

    It normally becomes the latest version. An imported version keeps its original timestamp instead.

    In a strongly consistent bucket, the object is only stored as a draft: a tentative write that Paxos must still
    accept. The result is then the draft's ID.
    """
    if command.era:
        return drafts.write(shard, command.bucket, command.key, new, at)
    if not isinstance(command, CopyInsideShard) and command.imported is not None:
        return imports.insert_imported(shard, command, command.imported, new, at)
    key = command.key.encode()
    name = versions.write(shard, command.bucket, key, new, old, at, versioning=command.versioning, lock=command.lock)
    if command.reservation is not None:
        reservations.mark_write(shard, command.bucket, command.key, name, at)
    return name


def _check_data_source(shard: Shard, command: PutObject, key: bytes, at: At) -> lists.Staged | None:
    """Checks that the put has one data source of the stated size.

    Returns the temporary block list that earlier StageBlocks commands filled, or None if the put has no such list.
    """
    if command.inline is not None:
        if command.blocks or command.staged:
            raise InvalidArgument("meta.two_sources", "an object is inline or in blocks, not both")
        if command.size > INLINE_BYTES_MAX or len(command.inline) > INLINE_BYTES_MAX + INLINE_SEALING_BYTES_MAX:
            raise InvalidArgument("meta.inline_length", f"more than {INLINE_BYTES_MAX} inline bytes")
        return None
    if not command.blocks and not command.staged:
        raise InvalidArgument("meta.no_source", "an object needs inline bytes or blocks")
    if len(command.blocks) > INLINE_BLOCKS_MAX or command.size > OBJECT_BYTES_MAX:
        raise InvalidArgument("meta.object_too_large", f"more than {INLINE_BLOCKS_MAX} blocks must be staged")
    blocks.check_new(shard, command.blocks, at)
    staged = lists.find_temporary_list(shard, command.staged, command.bucket, key) if command.staged else None
    length = sum(b.plain_length for b in command.blocks) + (0 if staged is None else staged.length)
    if length != command.size:
        raise InvalidArgument("meta.length", f"the blocks hold {length} bytes, the object says {command.size}")
    return staged


def delete_object(shard: Shard, command: DeleteObject, at: At) -> Receipt:
    key = command.key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    versions.check(shard, command.versioning)
    old = objects.find(shard.tx, command.bucket, key)
    objects.check_precondition(command.precondition, old)
    reservations.check(shard, command.bucket, command.key, command.reservation)
    if (imported := command.imported) is not None:
        imports.check(shard, command, at)
        check_metadata(size=0, etag="", headers=imported.marker_headers, checksum="")
        marker = objects.NewObject(size=0, etag="", headers=imported.marker_headers, checksum="", part_count=0)
        return Receipt(
            index=at.index, stamp=at.stamp, count=imports.insert_imported(shard, command, imported, marker, at)
        )
    if command.era:
        draft = drafts.write(shard, command.bucket, command.key, None, at, by=command.marker_headers)
        return Receipt(index=at.index, stamp=at.stamp, count=draft)
    return _delete(shard, command, old, at)


def delete_if_unchanged(shard: Shard, command: DeleteSeen, at: At) -> Receipt:
    key = command.key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    versions.check(shard, command.versioning)
    old = objects.find(shard.tx, command.bucket, key)
    if (0 if old is None else old.changed) != command.seen:
        raise Conflict("meta.object_changed", "the object is not what it was when its deletion was decided")
    reservations.check(shard, command.bucket, command.key, command.reservation)
    return _delete(shard, command, old, at)


def _delete(shard: Shard, command: DeleteObject | DeleteSeen, old: objects.Present | None, at: At) -> Receipt:
    key, name = command.key.encode(), CURRENT
    if command.versioning is not Versioning.OFF:
        name = versions.write_marker(
            shard, command.bucket, key, old, at, versioning=command.versioning, headers=command.marker_headers
        )
    elif old is not None:
        objects.remove(shard, command.bucket, key, old, at)
    else:  # a running restore may be about to create the key
        shard.trackers.record_change(command.bucket, key, NULL_VERSION, deleted=True)
    if command.reservation is not None and name != CURRENT:
        reservations.mark_write(shard, command.bucket, command.key, name, at)
    return Receipt(index=at.index, stamp=at.stamp, existed=old is not None, count=name)


def _restore_from_trash(shard: Shard, command: CopyInsideShard, source: TrashSource, at: At) -> Receipt:
    bucket, key = command.bucket, command.key.encode()
    version = restore.find(shard.tx, bucket, key, source.created, source.entry)
    if version is None or (version.marker and not source.in_place):
        raise NotFound("trash.no_such_entry", "the object is not in the trash")
    size, headers = version.content.size, version.content.headers if command.headers is None else command.headers
    check_metadata(size=size, etag="", headers=headers, checksum="")
    old = objects.find(shard.tx, bucket, key)
    if source.in_place:
        if command.era or (command.versioning is Versioning.OFF and (version.marker or not version.is_null)):
            raise InvalidArgument("meta.needs_versioning", f"bucket {bucket} keeps no versions")
        if restore.is_id_taken(shard.tx, bucket, key, version):
            raise Conflict("objects.precondition_failed", "the version exists already")
        quotas.check(shard, bucket, key, size, None, Versioning.ENABLED, command.room)
    else:
        objects.check_precondition(command.precondition, old)
        quotas.check(shard, bucket, key, size, old, command.versioning, command.room)
    reservations.check(shard, bucket, command.key, command.reservation)

    new = restore.reuse(shard, bucket, key, source.created, source.entry, headers)
    if new is None:
        raise InvariantViolation("an entry left the trash during its restore")
    if not source.in_place:
        name = store_object(shard, command, new, old, at)
        return Receipt(index=at.index, stamp=at.stamp, existed=old is not None, size=size, count=name)
    is_versioned = command.versioning is not Versioning.OFF
    restore.put_back(shard, bucket, command.key, version, new, at, is_versioned=is_versioned)
    return Receipt(index=at.index, stamp=at.stamp, size=size, count=version.name)


def copy_inside_shard(shard: Shard, command: CopyInsideShard, at: At) -> Receipt:
    key, source_key = command.key.encode(), command.source_key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    versions.check(shard, command.versioning, command.lock)
    if command.trashed is not None:
        return _restore_from_trash(shard, command, command.trashed, at)
    if command.bucket == command.source_bucket:
        shard.require_key_in_shard(command.bucket, source_key)
    version = versions.find(shard.tx, command.source_bucket, source_key, command.source_version)
    if version is None or version.marker:
        raise NotFound("objects.no_such_key", "the source of the copy is not there")
    source = version.content
    changed = shard.supports_remote_tiers() and command.source_seen not in {0, source.changed}
    if changed or source.etag != command.source_etag or source.sealing != command.source_sealing:
        raise Conflict("meta.source_changed", "the source of the copy changed meanwhile")
    if command.bucket != command.source_bucket:
        raise InvalidArgument(
            "meta.copy_across_buckets",
            "each bucket has its own blocks; put the bytes anew",  # stored text
        )
    if source.inline_id is not None:
        raise InvalidArgument("meta.copy_inline", "inline bytes are sealed for their key; put them anew")  # stored text
    onto_itself = (command.bucket, key) == (command.source_bucket, source_key)
    if onto_itself and command.headers is None and command.versioning is Versioning.OFF:
        raise InvalidArgument("meta.copy_onto_itself", "a copy onto itself must change the headers")
    headers = source.headers if command.headers is None else command.headers
    checksum = source.checksum if command.checksum is None else command.checksum
    check_key_envelope(command.sealing)
    check_metadata(size=source.size, etag=source.etag, headers=headers, checksum=checksum)
    old = objects.find(shard.tx, command.bucket, key)
    objects.check_precondition(command.precondition, old)
    reservations.check(shard, command.bucket, command.key, command.reservation)
    quotas.check(shard, command.bucket, key, source.size, old, command.versioning, command.room)

    objects.add_data_reference(shard, source)
    new = objects.NewObject(
        size=source.size,
        etag=source.etag,
        headers=headers,
        checksum=checksum,
        part_count=source.part_count,
        blocks=source.blocks,
        manifest=source.manifest,
        sealing=command.sealing,
    )
    name = store_object(shard, command, new, old, at)
    return Receipt(index=at.index, stamp=at.stamp, existed=old is not None, size=source.size, count=name)
