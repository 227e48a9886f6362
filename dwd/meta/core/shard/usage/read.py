"""Answers the queries for the usage of buckets, from counters, and of folders, by a scan."""

from collections import Counter, defaultdict
from typing import LiteralString

from dwd.meta.core.shard.queries import FolderUsage, FolderUsagePage, GetUsage, SumFolders, UsageAnswer
from dwd.meta.core.shard.read_objects import cap_page_limit
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.rows import Usage
from dwd.meta.core.shard.usage import schema
from dwd.meta.core.tx import Reader, Row

_PARTS = "(SELECT coalesce(sum(size), 0) FROM parts WHERE parts.upload = uploads.upload)"
_IN_RANGE = "bucket = ?1 AND key >= ?2 AND key < ?3"
_FOLDER = "substr(key, 1, ?4 + instr(substr(key, ?4 + 1), x'2f'))"
_SUMMED: tuple[tuple[LiteralString, dict[str, LiteralString], LiteralString], ...] = (
    ("objects", {"objects": "count(*)", "bytes": "sum(size)"}, "TRUE"),
    (
        "versions",
        {"noncurrent": "sum(NOT marker)", "noncurrent_bytes": "sum(size)", "markers": "sum(marker)"},
        schema.IS_OLD,
    ),
    ("uploads", {"uploads": "count(*)", "upload_bytes": f"sum({_PARTS})"}, "TRUE"),
    ("trash", {"deleted": "count(*)", "deleted_bytes": "sum(size)"}, "TRUE"),
)
"""Each table, the fields of `FolderUsage` that it provides, and the condition for its rows."""


def read_bucket_usage(reader: Reader, query: GetUsage) -> UsageAnswer:
    limit = cap_page_limit(query.limit)
    old: LiteralString = (
        "coalesce(noncurrent, 0), coalesce(size, 0), coalesce(markers, 0)"
        " FROM buckets LEFT JOIN old_totals USING (bucket)"
        if schema.is_supported(reader)
        else "0, 0, 0 FROM buckets"
    )
    sql = f"SELECT bucket, objects, bytes, uploads, packed, stored, {old} WHERE "
    if query.bucket:
        rows = list(reader.rows(sql + "bucket = ?", (query.bucket,)))
    else:
        rows = list(reader.rows(sql + "bucket > ? ORDER BY bucket LIMIT ?", (query.after, limit + 1)))
    usages = tuple(_decode_usage(reader, row, with_parts=query.with_parts) for row in rows[:limit])
    return UsageAnswer(buckets=usages, more=len(rows) > limit)


def count_old_versions(reader: Reader) -> int:
    """Returns the number of noncurrent versions and delete markers in the shard."""
    if not schema.is_supported(reader):
        return 0
    ((count,),) = reader.rows("SELECT coalesce(sum(noncurrent + markers), 0) FROM old_totals")
    return int(count)


def sum_folders(reader: Reader, query: SumFolders) -> FolderUsagePage:
    own_first, own_end = bounds.read_own_key_range(reader, query.bucket)
    first, end = max(query.first, own_first), min(query.end, own_end)
    stop = end
    for table, _, _ in _SUMMED:
        statement = f"SELECT key FROM {table} WHERE {_IN_RANGE} ORDER BY key LIMIT 1 OFFSET ?4"
        if row := reader.row(statement, (query.bucket, first, stop, cap_page_limit(query.limit))):
            stop = max(row[0], first + b"\0")
    folders = defaultdict[bytes, Counter[str]](Counter)
    for table, fields, condition in _SUMMED:
        statement = (
            f"SELECT {_FOLDER}, {', '.join(fields.values())} FROM {table} WHERE {_IN_RANGE} AND {condition} GROUP BY 1"
        )
        for folder, *sums in reader.rows(statement, (query.bucket, first, stop, len(query.prefix.encode()))):
            folders[folder].update(dict(zip(fields, sums, strict=True)))
    return FolderUsagePage(
        folders=tuple(FolderUsage(name=name.decode(), **sums) for name, sums in sorted(folders.items())),
        next=stop if stop < end else b"",
    )


def _decode_usage(reader: Reader, row: Row, *, with_parts: bool) -> Usage:
    bucket, objects, size, uploads, packed, stored, noncurrent, noncurrent_bytes, markers = row
    upload_bytes = 0
    if with_parts and uploads:
        statement = f"SELECT coalesce(sum({_PARTS}), 0) FROM uploads WHERE {_IN_RANGE}"
        ((upload_bytes,),) = reader.rows(statement, (bucket, *bounds.read_own_key_range(reader, bucket)))
    return Usage(
        bucket=bucket,
        objects=objects,
        bytes=size,
        uploads=uploads,
        packed=packed,
        stored=stored,
        noncurrent=noncurrent,
        noncurrent_bytes=noncurrent_bytes,
        markers=markers,
        upload_bytes=upload_bytes,
    )
