"""Makes new versions from entries of the trash, by sharing their data."""

from dwd.base.ids import Stamp
from dwd.base.versions import Versioning
from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.replication import local_writes, slots
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash import schema
from dwd.meta.core.shard.trash.commands import TrashId
from dwd.meta.core.shard.trash.keep import COPIES_MAX, find_first_block
from dwd.meta.core.tx import At, Reader


def find(reader: Reader, bucket: str, key: bytes, created: int, entry: TrashId) -> versions.Version | None:
    """Returns the version that an entry holds, or None."""
    statement = f"SELECT {versions.COLUMNS} FROM trash WHERE {schema.ONE}"
    primary_key = (bucket, key, created, entry.modified, entry.removed)
    row = reader.row(statement, primary_key) if schema.is_supported(reader) else None
    return None if row is None else versions.parse_version(row)


def reuse(
    shard: Shard, bucket: str, key: bytes, created: int, entry: TrashId, headers: bytes, *, inline_id: int = 0
) -> objects.NewObject | None:
    """Marks an entry as restored, and returns an object with its data, which the caller must store under `key`."""
    tx = shard.tx
    if (version := find(tx, bucket, key, created, entry)) is None:
        return None
    first = find_first_block(shard, version.content.blocks, version.content.manifest)
    primary_key = (bucket, key, created, entry.modified, entry.removed)
    tx.run(f"UPDATE trash SET restored = 1, shared = ? WHERE {schema.ONE}", (first, *primary_key))
    if first:  # dropping the entries with this data no longer frees it
        statement = f"SELECT block_bytes, {schema.PRIMARY_KEY} FROM trash WHERE shared = ? LIMIT ?"
        copies = list(tx.rows(statement, (first, COPIES_MAX + 1)))
        for block_bytes, *copy in copies if len(copies) <= COPIES_MAX else ():
            if block_bytes:
                tx.run(f"UPDATE trash SET block_bytes = 0 WHERE {schema.ONE}", copy)
                shard.trash.add_totals(bucket, created, 0, 0, -block_bytes, 0)
    return objects.share_data(shard, version.content, headers, inline_id=inline_id)


def is_id_taken(reader: Reader, bucket: str, key: bytes, old: versions.Version) -> bool:
    return any(versions.find(reader, bucket, key, name) for name in (old.name, old.stamp))


def put_back(
    shard: Shard, bucket: str, key: str, old: versions.Version, new: objects.NewObject, at: At, *, is_versioned: bool
) -> None:
    """Stores what `reuse` has returned under the former ID and time of `old`. That ID must be free."""
    content = Content(size=new.size, etag=new.etag, modified=Stamp(old.stamp), marker=old.marker, lock=old.lock)
    store(shard, bucket, Slot(key=key, name=old.name), (content, new), at, is_versioned=is_versioned)


def store(
    shard: Shard, bucket: str, slot: Slot, coming: tuple[Content, objects.NewObject], at: At, *, is_versioned: bool
) -> None:
    """Stores a version with a given time, as a write of this region. With versioning, the slot must be empty."""
    versioning, new = Versioning.ENABLED if is_versioned else Versioning.OFF, coming[1]
    slots.replace_version(shard, bucket, slot, coming, at, versioning=versioning, keep_as=0, is_vacant=is_versioned)
    written = local_writes.make_version_time(shard, bucket, at)
    local_writes.record_write(shard, bucket, slot.key.encode(), slot.name, written, size=new.size, etag=new.etag)
