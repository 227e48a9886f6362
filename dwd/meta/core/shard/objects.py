"""Reads, replaces and deletes object rows, and checks the preconditions of writes."""

from collections.abc import Mapping

from dwd.base.errors import Conflict, NotFound
from dwd.base.frozen import fast_dataclass
from dwd.base.ids import BlockId, LogIndex, Stamp
from dwd.base.notifications import Event
from dwd.base.versions import CURRENT, NULL_VERSION, UNLOCKED, Lock, LockMode
from dwd.meta.core.shard import extents, references
from dwd.meta.core.shard.commands import Precondition
from dwd.meta.core.shard.drain import release_manifest
from dwd.meta.core.shard.outbox.rows import ObjectChange
from dwd.meta.core.shard.replication import local_writes
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash.commands import Cause
from dwd.meta.core.shard.trash.keep import keep_version
from dwd.meta.core.tx import At, Reader, Row

COLUMNS = (
    "bucket, key, size, etag, modified, changed, headers, checksum, part_count, manifest, inline_bytes, inline_id,"
    " blocks, sealing"
)
VERSION_COLUMNS = (
    "bucket, key, size, etag, stamp, changed, headers, checksum, part_count, manifest, inline_bytes, inline_id, blocks,"
    " sealing, is_null, marker, lock_mode, lock_until, held"
)
"""The columns of the table `versions`: first those that correspond to COLUMNS, then those that only versions have."""


@fast_dataclass
class Present:
    """An existing object's row, as commands use it."""

    size: int
    etag: str
    part_count: int
    headers: bytes
    checksum: str
    inline_id: int | None
    blocks: bytes | None
    manifest: int | None
    sealing: bytes
    changed: LogIndex


@fast_dataclass
class NewObject:
    """An object row to be written. One of `inline`, `blocks` and `manifest` says where the bytes are."""

    size: int
    etag: str
    headers: bytes
    checksum: str
    part_count: int
    sealing: bytes = b""
    inline: bytes | None = None
    blocks: bytes | None = None
    manifest: int | None = None
    inline_id: int = 0
    """The ID of the inline data, for commands that write several objects. If 0, the log index is used."""


PRESENT = "size, etag, part_count, headers, checksum, inline_id, blocks, manifest, sealing, changed"
"""The columns that are read to build a `Present`, the row of an existing object."""
_FIND = f"SELECT {PRESENT} FROM objects WHERE bucket = ? AND key = ? AND version = 0"
_DELETE = "DELETE FROM objects WHERE bucket = ? AND key = ? AND version = 0"
_ADD_TOMBSTONE = "INSERT OR REPLACE INTO tombstones VALUES (?, ?, ?, ?)"


def find(reader: Reader, bucket: str, key: bytes) -> Present | None:
    row = reader.row(_FIND, (bucket, key))
    return None if row is None else decode_existing_object(row)


def decode_existing_object(row: Row) -> Present:
    """Decodes a row of the PRESENT columns."""
    return Present(
        size=row[0],
        etag=row[1],
        part_count=row[2],
        headers=row[3],
        checksum=row[4],
        inline_id=row[5],
        blocks=row[6],
        manifest=row[7],
        sealing=row[8],
        changed=LogIndex(row[9]),
    )


def decode_object_row(
    row: Row, *, version: int = CURRENT, latest: bool = False, marker: bool = False, lock: Lock = UNLOCKED
) -> ObjectRow:
    """Decodes a row of COLUMNS."""
    return ObjectRow(
        bucket=row[0],
        key=row[1].decode(),
        size=row[2],
        etag=row[3],
        modified=Stamp(row[4]),
        changed=LogIndex(row[5]),
        headers=row[6],
        checksum=row[7],
        part_count=row[8],
        manifest=row[9] or 0,
        inline_bytes=row[10],
        sealing=row[13],
        version=version,
        marker=marker,
        latest=latest,
        lock=lock,
    )


def listing_entry_size(row: Row) -> int:
    """Returns the total bytes of the key, headers and wrapped encryption key in a row of COLUMNS.

    Listings use it to limit the size of a page.
    """
    return len(row[1]) + len(row[6]) + len(row[13])


def decode_version_row(row: Row, *, latest: bool = False) -> ObjectRow:
    """Decodes a row of VERSION_COLUMNS."""
    lock = Lock(mode=LockMode(row[16]), until_unix_ms=row[17], hold=bool(row[18])) if any(row[16:19]) else UNLOCKED
    version = NULL_VERSION if row[14] else row[4]
    return decode_object_row(row, version=version, latest=latest, marker=bool(row[15]), lock=lock)


def check_precondition(precondition: Precondition, present: Present | None) -> None:
    """Checks a write's preconditions as S3 does (RFC 9110, section 13.2.2). Raises Conflict or NotFound."""
    if precondition.if_match:
        if present is None:
            raise NotFound("objects.no_such_key", "there is no such object to match")
        if "*" not in precondition.if_match and present.etag not in precondition.if_match:
            raise Conflict("objects.precondition_failed", "the object is not the one named", condition="If-Match")
    if (
        precondition.if_none_match
        and present is not None
        and ("*" in precondition.if_none_match or present.etag in precondition.if_none_match)
    ):
        raise Conflict("objects.precondition_failed", "the object is there already", condition="If-None-Match")


def write(shard: Shard, bucket: str, key: bytes, new: NewObject, old: Present | None, at: At) -> None:
    """Writes the object, and releases the data of the object `old` that it replaces.

    The caller must already have added the references to the new object's blocks.
    """
    kept = old is not None and keep_version(shard, bucket, key, at, by=new.headers, cause=Cause.OVERWRITE)
    put_row(shard, bucket, key, new, at)
    if old is None:
        shard.history.mark_changed(bucket, key, NULL_VERSION)
        shard.add_usage(bucket, objects=1, size=new.size)
    else:
        shard.add_usage(bucket, size=new.size - old.size)
        release(shard, bucket, key, NULL_VERSION, old, at, kept=kept)


def put_row(shard: Shard, bucket: str, key: bytes, new: NewObject, at: At) -> None:
    """Writes the row and its inline data, replacing any existing row."""
    inline_id = None
    if new.inline is not None:
        inline_id = new.inline_id or at.index
        shard.tx.run("INSERT INTO inline_data VALUES (?, ?)", (inline_id, new.inline))
    shard.tx.run(
        "INSERT OR REPLACE INTO objects VALUES (?, ?, 0, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            bucket,
            key,
            new.size,
            new.etag,
            at.stamp,
            at.index,
            new.headers,
            new.checksum,
            new.part_count,
            inline_id,
            new.blocks,
            new.manifest,
            -1 if new.inline is None else len(new.inline),
            new.sealing,
        ),
    )


def remove(
    shard: Shard, bucket: str, key: bytes, old: Present, at: At, *, expired: bool = False, by: bytes = b""
) -> None:
    """Deletes the object, releases its data and leaves a tombstone. `by` are headers that name the remover."""
    kept = keep_version(shard, bucket, key, at, by=by)
    remove_row(shard, bucket, key, at)
    shard.add_usage(bucket, objects=-1, size=-old.size)
    release(shard, bucket, key, NULL_VERSION, old, at, kept=kept)
    local_writes.record_deletion(shard, bucket, key, NULL_VERSION, at, expired=expired)
    if shard.outbox.has_rules(bucket):
        shard.outbox.add(bucket, key, ObjectChange(Event.DELETED, CURRENT))


def remove_expired(shard: Shard, bucket: str, expired: Mapping[bytes, Present], at: At) -> None:
    """Removes expired objects with fewer statements than `remove`.

    Hazard: the tables must end up as after one call to `remove` for each object, in order. Replicas that run an earlier
    release apply the same command that way.
    """
    kept = {key for key in expired if keep_version(shard, bucket, key, at)}
    shard.tx.run_many(_DELETE, [(bucket, key) for key in expired])
    shard.tx.run_many(_ADD_TOMBSTONE, [(bucket, key, at.index, at.stamp) for key in expired])
    shard.add_usage(bucket, objects=-len(expired), size=-sum(old.size for old in expired.values()))
    released: list[BlockId] = []
    for key, old in expired.items():
        if key in kept:
            release(shard, bucket, key, NULL_VERSION, old, at, kept=True)
        elif old.inline_id is None and old.blocks is not None and not shard.history.covers(bucket, key, NULL_VERSION):
            released += extents.decode_block_ids(old.blocks)
        else:
            release(shard, bucket, key, NULL_VERSION, old, at)
        local_writes.record_deletion(shard, bucket, key, NULL_VERSION, at, expired=True)
        if shard.outbox.has_rules(bucket):
            shard.outbox.add(bucket, key, ObjectChange(Event.DELETED, CURRENT))
    references.release_many(shard, released, at)


def remove_row(shard: Shard, bucket: str, key: bytes, at: At) -> None:
    """Deletes the row without releasing its data, and leaves a tombstone for readers of the change feed."""
    shard.tx.run(_DELETE, (bucket, key))
    shard.tx.run(_ADD_TOMBSTONE, (bucket, key, at.index, at.stamp))


def add_data_reference(shard: Shard, source: Present | NewObject) -> None:
    """Adds one reference to the blocks of an object."""
    if source.manifest is not None:
        shard.tx.run("UPDATE manifests SET refs = refs + 1 WHERE manifest = ?", (source.manifest,))
    elif source.blocks is not None:
        for block in extents.decode_block_ids(source.blocks):
            references.add_reference(shard, block)


def share_data(shard: Shard, source: Present, headers: bytes, *, inline_id: int = 0) -> NewObject:
    """Returns a new object for the same key, which references the source's blocks or repeats its inline data."""
    (inline,) = shard.tx.row("SELECT data FROM inline_data WHERE id = ?", (source.inline_id,)) or (None,)
    add_data_reference(shard, source)
    return NewObject(
        size=source.size,
        etag=source.etag,
        headers=headers,
        checksum=source.checksum,
        part_count=source.part_count,
        sealing=source.sealing,
        inline=inline,
        blocks=source.blocks,
        manifest=source.manifest,
        inline_id=inline_id,
    )


def release(shard: Shard, bucket: str, key: bytes, version: int, old: Present, at: At, *, kept: bool = False) -> None:
    """Releases a removed version's data, unless it is `kept` in the trash, or a backup's changelog still needs it."""
    shard.history.mark_changed(bucket, key, version)
    place = (old.inline_id, old.blocks, old.manifest)
    # Nobody has seen the inline bytes that this very command wrote, and it may need their id again.
    holders = (
        0 if old.inline_id == at.index else shard.history.retain_deleted_data(bucket, key, version, old.size, place, at)
    )
    if kept:
        holders += 1
    if not holders:
        release_data(shard, *place, at)
    for _ in range(1, holders):
        add_data_reference(shard, old)


def release_data(shard: Shard, inline_id: int | None, named: bytes | None, manifest: int | None, at: At) -> None:
    """Drops one reference to an object's data: its inline bytes, its blocks (`named`), or its manifest."""
    if inline_id is not None:
        shard.tx.run("DELETE FROM inline_data WHERE id = ?", (inline_id,))
    elif named is not None:
        for block in extents.decode_block_ids(named):
            references.release(shard, block, at)
    elif manifest is not None:
        release_manifest(shard, manifest)
