"""Inserts, replaces and removes single object versions when changes from other regions are merged.

A `Slot` identifies the version, which need not be its key's latest. The caller must update the version's replication
entry itself. After an insert or removal, the table `objects` may not show the key's latest version until
`versions.sync_current_row` has run.

The losing versions of conflicts are in the table `displaced`. They do not count as bucket usage, and clients cannot
address them.
"""

from dwd.base.notifications import Event
from dwd.base.sql_text import placeholders
from dwd.base.versions import CURRENT, NULL_VERSION, Lock, Versioning, is_hidden_version
from dwd.meta.core.shard import objects, shared_versions, versions
from dwd.meta.core.shard.outbox.rows import ObjectChange, make_creation_change
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash.commands import Cause
from dwd.meta.core.shard.trash.keep import keep_version
from dwd.meta.core.tx import At, Reader, Value

_ONE = "WHERE bucket = ? AND key = ? AND stamp = ?"
_ROW = f"(bucket, key, stamp, is_null, marker, changed, {versions.CONTENT}, lock_mode, lock_until, held)"


def find(reader: Reader, bucket: str, slot: Slot) -> versions.Version | None:
    """Returns the object version that `slot` identifies, or None."""
    return versions.find(reader, bucket, slot.key.encode(), slot.name)


def insert(shard: Shard, bucket: str, slot: Slot, content: Content, new: objects.NewObject, at: At) -> None:
    """Inserts a version into a versioned bucket, or a hidden version such as the loser of a conflict.

    The version ID must be unused.
    """
    displaced = is_hidden_version(slot.name)
    inline_id, inline_bytes = (None, -1) if new.inline is None else (new.inline_id or at.index, len(new.inline))
    if new.inline is not None:
        shard.tx.run("INSERT INTO inline_data VALUES (?, ?)", (inline_id, new.inline))
    row: tuple[Value, ...] = (
        *(bucket, slot.key.encode(), slot.name if displaced else content.modified),
        *(int(slot.name == NULL_VERSION), int(content.marker), at.index),
        *(new.size, new.etag, new.headers, new.checksum, new.part_count),
        *(inline_id, new.blocks, new.manifest, inline_bytes, new.sealing),
        *(content.lock.mode, content.lock.until_unix_ms, int(content.lock.hold)),
    )
    shard.tx.run(f"INSERT INTO {versions.table_of(slot.name)} {_ROW} VALUES ({placeholders(len(row))})", row)
    shard.history.mark_changed(bucket, slot.key.encode(), slot.name)
    if not displaced:
        shard.add_usage(bucket, objects=1, size=new.size)


def remove_version(
    shard: Shard, bucket: str, slot: Slot, found: versions.Version, at: At, *, keep_as: int = 0, kept: bool = False
) -> None:
    """Removes a version and releases its data, unless that is `kept` in the trash.

    If `keep_as` is not 0, the data is instead kept as the loser of a conflict, under that version ID.
    """
    key = slot.key.encode()
    table = versions.table_of(slot.name)
    source = f"{table} {_ONE}" if found.stored else "objects WHERE bucket = ? AND key = ? AND modified = ?"
    if keep_as:
        shard.history.mark_changed(bucket, key, found.name)
        shard.history.mark_changed(bucket, key, keep_as)
        shard.tx.run(
            f"INSERT INTO displaced {_ROW} SELECT bucket, key, ?, 0, 0, ?, {versions.CONTENT}, 0, 0, 0 FROM {source}",
            (keep_as, at.index, bucket, key, found.stamp),
        )
    else:
        shared_versions.schedule_move(shard.tx, bucket, key, found.name, found.content, at)
        objects.release(shard, bucket, key, found.name, found.content, at, kept=kept)
    shard.tx.run(f"DELETE FROM {source}", (bucket, key, found.stamp))
    if not is_hidden_version(slot.name):
        shard.add_usage(bucket, objects=-1, size=-found.content.size)


def set_metadata(
    shard: Shard, bucket: str, slot: Slot, found: versions.Version, headers: bytes, lock: Lock, at: At
) -> None:
    """Replaces a version's headers and lock. Conflict records have no lock."""
    key = slot.key.encode()
    shard.trackers.record_change(bucket, key, slot.name)
    if is_hidden_version(slot.name):
        shard.history.mark_changed(bucket, key, slot.name)
        shard.tx.run(f"UPDATE displaced SET headers = ? {_ONE}", (headers, bucket, key, found.stamp))
        return
    versions.set_headers(shard, bucket, key, found, headers, at)
    if lock != found.lock:
        versions.set_lock(shard, bucket, key, found, lock, at)


def replace_version(
    shard: Shard,
    bucket: str,
    slot: Slot,
    coming: tuple[Content, objects.NewObject] | None,
    at: At,
    *,
    versioning: Versioning,
    keep_as: int,
    notifies: bool = True,
    is_vacant: bool = False,
    by: bytes = b"",
) -> None:
    """Replaces the slot's version with `coming`, or deletes it, and updates the key's latest version.

    With `notifies`, it also emits a bucket notification event. `is_vacant` promises that the slot has no version.
    `by` are headers that name who deletes it.
    """
    key = slot.key.encode()
    shard.trackers.record_change(bucket, key, slot.name, deleted=coming is None)
    visible = not is_hidden_version(slot.name)
    versioned = visible and versioning is not Versioning.OFF
    if versioned:
        versions.preserve_null_version(shard, bucket, key)
    existing = None if is_vacant else find(shard.tx, bucket, slot)
    if existing is not None:
        kept = visible and not keep_as and _keep_in_trash(shard, bucket, key, existing, coming, by, at)
        remove_version(shard, bucket, slot, existing, at, keep_as=keep_as, kept=kept)
    if coming is not None:
        content, new = coming
        if versioned or not visible:
            insert(shard, bucket, slot, content, new, at)
        else:
            objects.write(shard, bucket, key, new, None, At(index=at.index, stamp=content.modified))
    elif existing is not None and not existing.stored:
        objects.remove_row(shard, bucket, key, at)
    if versioned:
        versions.sync_current_row(shard, bucket, key, at)
    if notifies and visible and (coming or existing) and shard.outbox.has_rules(bucket):
        shard.outbox.add(bucket, key, _describe_change(slot.name if versioned else CURRENT, coming))


def _keep_in_trash(
    shard: Shard,
    bucket: str,
    key: bytes,
    old: versions.Version,
    coming: tuple[Content, objects.NewObject] | None,
    by: bytes,
    at: At,
) -> bool:
    cause = Cause.DELETE
    if coming is not None:
        content, new = coming
        if (content.modified, new.etag) == (old.stamp, old.content.etag):  # the version stays, as in a repair
            return False
        by, cause = new.headers, Cause.DELETE if content.marker else Cause.OVERWRITE
    return keep_version(shard, bucket, key, at, stamp=old.stamp if old.stored else 0, by=by, cause=cause)


def _describe_change(version: int, coming: tuple[Content, objects.NewObject] | None) -> ObjectChange:
    if coming is None:
        return ObjectChange(Event.DELETED, version)
    content, new = coming
    return (
        ObjectChange(Event.MARKED, version)
        if content.marker
        else make_creation_change(version, new.size, new.etag, new.part_count)
    )
