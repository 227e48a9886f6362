"""Stores the object versions of versioned buckets. Requires shard schema version 5.

    versions   every version of a key, newest first, including delete markers
    objects    a copy of each key's latest version, unless it is a marker; listings and plain reads use only this table
    displaced  writes that lost to another region's writes, with the columns of `versions` (from schema version 12)
    drafts     uncommitted writes to strongly consistent buckets, with the same columns

A bucket that was never versioned has rows only in `objects`. The first change of a key after versioning is enabled
preserves the existing object as the "null" version (`preserve_null_version`).

Invariants:
* if a key has rows in `versions`, `objects` holds a copy of the newest row, or nothing if that is a delete marker;
* the object's data belongs to the row in `versions`, and is released with that row;
* once a bucket has rows in `versions`, writers that still see it as unversioned are refused. Their writes would release
  data that a version still needs. The shard may not have been told yet that versioning is on, so the first versioned
  write itself advances the bucket's epoch in the shard.

Source: AWS, "How S3 Versioning works".
"""

from typing import LiteralString

from dwd.base import gates, writers
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.notifications import Event
from dwd.base.versions import (
    CURRENT,
    LATEST,
    NULL_VERSION,
    UNLOCKED,
    Lock,
    LockMode,
    Versioning,
    is_draft,
    is_hidden_version,
)
from dwd.meta.core.shard import objects, shared_versions
from dwd.meta.core.shard.outbox import recorder
from dwd.meta.core.shard.outbox.rows import ObjectChange, make_creation_change
from dwd.meta.core.shard.replication import local_writes, version_notes
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash.commands import Cause
from dwd.meta.core.shard.trash.keep import keep_version
from dwd.meta.core.tx import At, Reader, Row, Tx, has_table, has_version

VERSION = gates.OBJECT_VERSIONING
"""The first shard version that supports object versioning."""
CONTENT = "size, etag, headers, checksum, part_count, inline_id, blocks, manifest, inline_bytes, sealing"
_TABLE = """
CREATE TABLE versions (
    bucket TEXT NOT NULL,
    key BLOB NOT NULL,
    stamp INTEGER NOT NULL,            -- of the command that wrote it: names the version
    is_null INTEGER NOT NULL,          -- 1: it is called "null"; a key has at most one such
    marker INTEGER NOT NULL,           -- 1: a delete marker, without content
    changed INTEGER NOT NULL,          -- log index
    size INTEGER NOT NULL,             -- from here on as in objects
    etag TEXT NOT NULL,
    headers BLOB NOT NULL,
    checksum TEXT NOT NULL,
    part_count INTEGER NOT NULL,
    inline_id INTEGER,
    blocks BLOB,
    manifest INTEGER,
    inline_bytes INTEGER NOT NULL,
    sealing BLOB NOT NULL,
    lock_mode INTEGER NOT NULL,        -- dwd.base.versions.LockMode
    lock_until INTEGER NOT NULL,       -- Unix ms
    held INTEGER NOT NULL,             -- 1: a legal hold
    PRIMARY KEY (bucket, key, stamp DESC)
) STRICT, WITHOUT ROWID
"""
_OF_KEY = "FROM versions WHERE bucket = ? AND key = ?"
COLUMNS = f"stamp, is_null, marker, lock_mode, lock_until, held, {objects.PRESENT}"

_COPY_TO_VERSIONS = (
    f"INSERT INTO versions (bucket, key, stamp, is_null, marker, changed, {CONTENT}, lock_mode, lock_until, held)"
    f" SELECT bucket, key, modified, ?, 0, changed, {CONTENT}, ?, ?, ? FROM objects"
    " WHERE bucket = ? AND key = ? AND version = 0"
)
_CURRENT = f"SELECT {objects.PRESENT}, modified FROM objects WHERE bucket = ? AND key = ? AND version = 0"


@frozen
class Version:
    """An object version. If `stored` is False, it has a row only in `objects`."""

    stamp: int
    is_null: bool
    marker: bool
    content: objects.Present
    lock: Lock = UNLOCKED
    stored: bool = True

    @property
    def name(self) -> int:
        """The version ID: NULL_VERSION for the "null" version, and otherwise the timestamp of the write."""
        return NULL_VERSION if self.is_null else self.stamp


def upgrade(tx: Tx) -> None:
    """Creates the `versions` table. Does nothing in a database that is not a shard's."""
    if not has_table(tx, "objects"):
        return
    tx.run(_TABLE)
    tx.run("CREATE INDEX versions_null ON versions (bucket, key) WHERE is_null = 1")
    tx.run("CREATE INDEX versions_changed ON versions (changed)")


def create_conflict_tables(tx: Tx) -> None:
    """Creates the tables for writes that lost a conflict, and for uncommitted writes to strongly consistent buckets.

    In both tables, the `stamp` column is the version ID.
    """
    if has_table(tx, "objects"):
        tx.run(_TABLE.replace("TABLE versions", "TABLE displaced"))
        tx.run(_TABLE.replace("TABLE versions", "TABLE drafts"))


def table_of(name: int) -> LiteralString:
    """Returns the table that stores the version with this ID."""
    if not is_hidden_version(name):
        return "versions"
    return "drafts" if is_draft(name) else "displaced"


def supports_versioning(reader: Reader) -> bool:
    """Returns whether the shard's current schema version supports object versioning."""
    return has_version(reader, VERSION)


def check(shard: Shard, versioning: Versioning, lock: Lock = UNLOCKED) -> None:
    """Validates the versioning mode and lock of a write. Raises Conflict or InvalidArgument."""
    if versioning is not Versioning.OFF and not supports_versioning(shard.tx):
        raise Conflict("meta.version_needed", f"versions of objects need version {VERSION} of their shard")
    if lock != UNLOCKED and versioning is not Versioning.ENABLED:
        raise InvalidArgument("meta.lock", "only a bucket that keeps versions locks them")
    if (lock.mode is LockMode.NONE) != (lock.until_unix_ms == 0):
        raise InvalidArgument("meta.lock", "a lock has a mode and an end")


def write(
    shard: Shard,
    bucket: str,
    key: bytes,
    new: objects.NewObject,
    old: objects.Present | None,
    at: At,
    *,
    versioning: Versioning,
    lock: Lock = UNLOCKED,
) -> int:
    """Writes `new` as the latest version and returns its ID. `old` is the current object. Call `check` first."""
    at = local_writes.make_version_time(shard, bucket, at)
    name = at.stamp if versioning is Versioning.ENABLED else NULL_VERSION
    local_writes.record_write(shard, bucket, key, name, at, size=new.size, etag=new.etag)
    if shard.outbox.has_rules(bucket):
        version = CURRENT if versioning is Versioning.OFF else name
        shard.outbox.add(bucket, key, make_creation_change(version, new.size, new.etag, new.part_count))
    if versioning is Versioning.OFF:
        objects.write(shard, bucket, key, new, old, at)
        return CURRENT
    _prepare_for_new_version(shard, bucket, key, old, at, versioning, new.headers)
    shard.history.mark_changed(bucket, key, name)
    objects.put_row(shard, bucket, key, new, at)
    _copy_to_versions(shard, bucket, key, is_null=versioning is Versioning.SUSPENDED, lock=lock)
    shard.add_usage(bucket, objects=1, size=new.size)
    return name


def write_marker(
    shard: Shard,
    bucket: str,
    key: bytes,
    old: objects.Present | None,
    at: At,
    *,
    versioning: Versioning,
    headers: bytes = b"",
) -> int:
    """Writes a delete marker as the latest version and returns its ID. `old` is the current object."""
    _prepare_for_new_version(shard, bucket, key, old, at, versioning, headers)
    at, is_null = local_writes.make_version_time(shard, bucket, at), versioning is Versioning.SUSPENDED
    name = NULL_VERSION if is_null else at.stamp
    shard.history.mark_changed(bucket, key, name)
    local_writes.record_write(shard, bucket, key, name, at)
    if shard.outbox.has_rules(bucket):
        shard.outbox.add(bucket, key, ObjectChange(Event.MARKED, name))
    if headers and not has_version(shard.tx, writers.VERSION):
        headers = b""  # a replica of an earlier release stores none
    shard.tx.run(
        "INSERT INTO versions VALUES (?, ?, ?, ?, 1, ?, 0, '', ?, '', 0, NULL, NULL, NULL, -1, x'', 0, 0, 0)",
        (bucket, key, at.stamp, int(is_null), at.index, headers),
    )
    objects.remove_row(shard, bucket, key, at)
    shard.add_usage(bucket, objects=1)
    return name


def find(reader: Reader, bucket: str, key: bytes, version: int) -> Version | None:
    """Looks up a version by its timestamp, or by NULL_VERSION, LATEST or CURRENT."""
    row = select_version_row(reader, COLUMNS, bucket, key, version)
    if row is not None:
        return parse_version(row)
    return _find_current(reader, bucket, key) if is_current(reader, bucket, key, version) else None


def select_version_row(reader: Reader, columns: LiteralString, bucket: str, key: bytes, version: int) -> Row | None:
    """Returns the given columns of a version's row in `versions`, `displaced` or `drafts`."""
    if version == CURRENT or not supports_versioning(reader):
        return None
    statement = f"SELECT {columns} FROM {table_of(version)} WHERE bucket = ? AND key = ?"
    if version == LATEST:
        return reader.row(f"{statement} ORDER BY stamp DESC LIMIT 1", (bucket, key))
    if version == NULL_VERSION:
        # Without the hint, SQLite searches the key's whole history.
        null = "FROM versions INDEXED BY versions_null WHERE bucket = ? AND key = ? AND is_null = 1"
        return reader.row(f"SELECT {columns} {null}", (bucket, key))
    return reader.row(f"{statement} AND stamp = ?", (bucket, key, version))


def is_current(reader: Reader, bucket: str, key: bytes, version: int) -> bool:
    """Returns whether the version ID refers to the key's current object, which is its row in `objects`.

    Call this only after `select_version_row` has found no row for the ID.
    """
    if version == CURRENT:
        return True
    if version not in {LATEST, NULL_VERSION}:
        return False
    return not supports_versioning(reader) or reader.row(f"SELECT 1 {_OF_KEY} LIMIT 1", (bucket, key)) is None


def has_older(reader: Reader, bucket: str, key: bytes, found: Version) -> bool:
    """Returns whether the key has a version older than `found`."""
    return reader.row(f"SELECT 1 {_OF_KEY} AND stamp < ? LIMIT 1", (bucket, key, found.stamp)) is not None


def delete(shard: Shard, bucket: str, key: bytes, found: Version, at: At) -> None:
    """Deletes a version permanently. The newest remaining version becomes the latest."""
    if not found.stored:
        objects.remove(shard, bucket, key, found.content, at)
        return
    _delete_row(shard, bucket, key, found, at)
    local_writes.record_deletion(shard, bucket, key, found.name, at)
    if shard.outbox.has_rules(bucket):
        shard.outbox.add(bucket, key, ObjectChange(Event.DELETED, found.name))
    sync_current_row(shard, bucket, key, at)


def sync_current_row(shard: Shard, bucket: str, key: bytes, at: At) -> None:
    """Updates `objects` to match the key's newest row in `versions`, after versions were added or deleted."""
    newest = shard.tx.row(f"SELECT stamp, marker, changed {_OF_KEY} ORDER BY stamp DESC LIMIT 1", (bucket, key))
    shown = _find_current(shard.tx, bucket, key)
    if newest is None or newest[1]:
        if shown is not None:
            objects.remove_row(shard, bucket, key, at)
    elif shown is None or shown.stamp != newest[0] or newest[2] == at.index:
        shard.tx.run(
            f"INSERT OR REPLACE INTO objects (bucket, key, version, modified, changed, {CONTENT})"
            f" SELECT bucket, key, 0, stamp, ?, {CONTENT} {_OF_KEY} AND stamp = ?",
            (at.index, bucket, key, newest[0]),
        )


def preserve_null_version(shard: Shard, bucket: str, key: bytes) -> None:
    """Preserves an object from before versioning was enabled as the key's "null" version."""
    shard.fence_stale_writers(bucket)
    if shard.tx.row(f"SELECT 1 {_OF_KEY} LIMIT 1", (bucket, key)) is None:
        _copy_to_versions(shard, bucket, key, is_null=True)
        if shard.tx.changed():
            shard.history.mark_changed(bucket, key, NULL_VERSION)


def lock(shard: Shard, bucket: str, key: bytes, found: Version, wanted: Lock, at: At) -> None:
    """Sets a version's lock and records it for replication.

    The lock is recorded even if it is unchanged. It then takes precedence if another region releases the lock
    concurrently.
    """
    set_lock(shard, bucket, key, found, wanted, at)
    before, after = (found.content.headers, found.lock), (found.content.headers, wanted)
    repeated = version_notes.OF_LOCKS if wanted == found.lock else ()
    local_writes.record_edit(shard, bucket, key, found.name, at, before=before, after=after, repeated=repeated)


def replace_headers(shard: Shard, bucket: str, key: bytes, found: Version, headers: bytes, at: At) -> None:
    """Replaces a version's headers and records the change for replication."""
    set_headers(shard, bucket, key, found, headers, at)
    before, after = (found.content.headers, found.lock), (headers, found.lock)
    local_writes.record_edit(shard, bucket, key, found.name, at, before=before, after=after)


def set_lock(shard: Shard, bucket: str, key: bytes, found: Version, wanted: Lock, at: At) -> None:
    """Updates the lock in the version's row."""
    preserve_null_version(shard, bucket, key)
    shard.history.mark_changed(bucket, key, found.name)
    shard.tx.run(
        "UPDATE versions SET lock_mode = ?, lock_until = ?, held = ?, changed = ?"
        " WHERE bucket = ? AND key = ? AND stamp = ?",
        (wanted.mode, wanted.until_unix_ms, int(wanted.hold), at.index, bucket, key, found.stamp),
    )


def set_headers(shard: Shard, bucket: str, key: bytes, found: Version, headers: bytes, at: At) -> None:
    """Updates a version's headers in both `versions` and `objects`."""
    if shard.outbox.has_rules(bucket):
        old, version = found.content, found.name if found.stored else CURRENT
        for edit in recorder.list_header_events(
            old.headers, headers, at.origin, version=version, size=old.size, etag=old.etag
        ):
            shard.outbox.add(bucket, key, edit)
    shard.history.mark_changed(bucket, key, found.name)
    change = "SET headers = ?, changed = ? WHERE bucket = ? AND key = ?"
    values = (headers, at.index, bucket, key)
    if found.stored:
        shard.tx.run(f"UPDATE versions {change} AND stamp = ?", (*values, found.stamp))
    shard.tx.run(f"UPDATE objects {change} AND version = 0 AND modified = ?", (*values, found.stamp))


def _prepare_for_new_version(
    shard: Shard, bucket: str, key: bytes, old: objects.Present | None, at: At, versioning: Versioning, headers: bytes
) -> None:
    """Prepares a key for a new version, by making sure that its current object has a row in `versions`.

    If versioning is suspended, this also deletes the "null" version, because the new version replaces it.
    """
    shard.fence_stale_writers(bucket)
    if old is not None:
        preserve_null_version(shard, bucket, key)
    if versioning is Versioning.SUSPENDED:
        replaced = select_version_row(shard.tx, COLUMNS, bucket, key, NULL_VERSION)
        if replaced is not None:
            _delete_row(shard, bucket, key, parse_version(replaced), at, by=headers, cause=Cause.OVERWRITE)


def _copy_to_versions(shard: Shard, bucket: str, key: bytes, *, is_null: bool, lock: Lock = UNLOCKED) -> None:
    """Copies the key's row in `objects`, if any, to `versions`."""
    shard.tx.run(
        _COPY_TO_VERSIONS,
        (int(is_null), lock.mode, lock.until_unix_ms, int(lock.hold), bucket, key),
    )


def _delete_row(
    shard: Shard, bucket: str, key: bytes, version: Version, at: At, *, by: bytes = b"", cause: Cause = Cause.DELETE
) -> None:
    kept = keep_version(shard, bucket, key, at, stamp=version.stamp, by=by, cause=cause)
    shard.tx.run(f"DELETE {_OF_KEY} AND stamp = ?", (bucket, key, version.stamp))
    shard.add_usage(bucket, objects=-1, size=-version.content.size)
    shared_versions.schedule_move(shard.tx, bucket, key, version.name, version.content, at)
    objects.release(shard, bucket, key, version.name, version.content, at, kept=kept)


def parse_version(row: Row) -> Version:
    """Decodes a row of COLUMNS."""
    return Version(
        stamp=row[0],
        is_null=bool(row[1]),
        marker=bool(row[2]),
        lock=Lock(mode=LockMode(row[3]), until_unix_ms=row[4], hold=bool(row[5])),
        content=objects.decode_existing_object(row[6:]),
    )


def _find_current(reader: Reader, bucket: str, key: bytes) -> Version | None:
    row = reader.row(_CURRENT, (bucket, key))
    if row is None:
        return None
    return Version(stamp=row[-1], is_null=True, marker=False, content=objects.decode_existing_object(row), stored=False)
