"""Makes new versions from entries of the trash, by sharing their data."""

from __future__ import annotations

from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash import schema
from dwd.meta.core.shard.trash.commands import TrashId
from dwd.meta.core.shard.trash.keep import COPIES_MAX, find_first_block
from dwd.meta.core.tx import Reader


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
